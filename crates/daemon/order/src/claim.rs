//! Identifies an order across its repetitions.

use pointsman_base::{Timestamp, stable_hash};
use serde::{Deserialize, Serialize};

use crate::{IdempotencyKey, Order, OrderKind, Refused, RefusedKind};

/// Prefix of the state keys; a hash of the owner and the idempotency key follow.
pub const CHOSEN_PREFIX: &str = "answered/";

/// The same for generated keys, which must not displace those of clients. A hash of the site
/// follows.
pub const GENERATED_PREFIX: &str = "results/";

/// A command that is run again computes its expiry again, so durations that differ by this much are
/// equal.
const SPAN_TOLERANCE_SECONDS: u64 = 30;

/// An order's claim to an idempotency key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyClaim {
    /// The state key of the answer.
    pub key: String,
    /// Identifies the order that claims the key.
    pub fingerprint: Fingerprint,
    /// Identifies the request; see [`OrderRequest::received`](super::OrderRequest::received).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received: Option<Timestamp>,
}

/// What distinguishes two orders.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fingerprint {
    /// Of the order without its expiry.
    digest: String,
    /// The expiry, and the seconds from the order until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires: Option<(Timestamp, i64)>,
}

impl KeyClaim {
    /// The claim to a key that the client has chosen.
    pub fn chosen(
        key: &IdempotencyKey,
        order: &Order,
        received: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self::new(
            format!(
                "{CHOSEN_PREFIX}{:016x}/{key}",
                stable_hash(order.owner.as_bytes())
            ),
            order,
            received,
            now,
        )
    }

    /// The claim to a new key, for an order without one.
    pub fn generated(site: &str, random: u64, order: &Order, now: Timestamp) -> Self {
        let key = format!(
            "{GENERATED_PREFIX}{:016x}/{}-{random:016x}",
            stable_hash(site.as_bytes()),
            now.as_millisecond()
        );
        Self::new(key, order, None, now)
    }

    /// Whether a client has chosen the key.
    pub fn is_chosen(&self) -> bool {
        self.key.starts_with(CHOSEN_PREFIX)
    }

    fn new(key: String, order: &Order, received: Option<Timestamp>, now: Timestamp) -> Self {
        let mut timeless = order.clone();
        let expires = match &mut timeless.what {
            OrderKind::Override { expires, .. }
            | OrderKind::AutomationOff { expires }
            | OrderKind::DrainSite { expires, .. }
            | OrderKind::Drill { expires, .. }
            | OrderKind::Dial {
                expires: Some(expires),
                ..
            } => Some(std::mem::take(expires)),
            _ => None,
        };

        let fingerprint = Fingerprint {
            digest: format!(
                "{:016x}",
                stable_hash(serde_json::json!(timeless).to_string().as_bytes())
            ),
            expires: expires.map(|at| (at, at.duration_since(now).as_secs())),
        };
        Self {
            key,
            fingerprint,
            received,
        }
    }

    /// # Errors
    /// The key was used for another order.
    pub fn check_repeats(&self, first: &Fingerprint) -> Result<(), Refused> {
        let ends_alike = self
            .fingerprint
            .expires
            .zip(first.expires)
            .is_none_or(|(mine, first)| {
                mine.0 == first.0 || mine.1.abs_diff(first.1) <= SPAN_TOLERANCE_SECONDS
            });
        if self.fingerprint.digest == first.digest && ends_alike {
            return Ok(());
        }

        let key = self.key.rsplit('/').next().unwrap_or_default();
        Err(RefusedKind::KeyReused.because(format!(
            "the idempotency key `{key}` was used for a different order: use a new key for each \
             order"
        )))
    }
}
