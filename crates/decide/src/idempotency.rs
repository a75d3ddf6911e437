//! Remembers the answers to orders, so that a repeated order does nothing.
//!
//! An order is identified by the idempotency key that its client has chosen. Sites that share a store repeat orders
//! too, so they generate a key for each order that has none.
//!
//! Invariants:
//! - An answer is stored in the same write as the order's effect: in the shared store by the leader, and otherwise in
//!   this site's own store.
//! - A refused order has done nothing and leaves no answer, so its key can be used again.

mod repeat;

use std::collections::BTreeMap;

use jiff::SignedDuration;
use pointsman_base::{Timestamp, stable_hash};
use pointsman_order::{IdempotencyKey, Order, OrderKind, Refused, RefusedKind};
use pointsman_workflow::Receipt;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Prefix of the state keys; a hash of the owner and the idempotency key follow.
pub(crate) const PREFIX: &str = "answered/";
/// The same for generated keys, which must not displace those of clients. A hash of the site follows.
pub(crate) const GENERATED_PREFIX: &str = "results/";
/// The most answers that are remembered for generated keys. An older order is still placed by its time.
const GENERATED_MAX: usize = 128;
/// How long an answer is remembered.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(24);
/// The most answers that are remembered.
const ANSWERS_MAX: usize = 1000;
/// The most characters of an answer that are remembered.
const ANSWER_LENGTH_MAX: usize = 4000;
/// The most expired answers that one order removes, so that its write stays small.
const REMOVED_MAX: usize = 8;
/// A command that is run again computes its expiry again, so durations that differ by this much are equal.
const SPAN_TOLERANCE_SECONDS: u64 = 30;

/// An order's claim to an idempotency key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// The state key of the answer.
    pub(crate) key: String,
    fingerprint: Fingerprint,
    /// Identifies the request; see [`OrderRequest::received`](super::OrderRequest::received).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    received: Option<Timestamp>,
}

/// What distinguishes two orders.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Fingerprint {
    /// Of the order without its expiry.
    digest: String,
    /// The expiry, and the seconds from the order until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires: Option<(Timestamp, i64)>,
}

/// What is stored about an order that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Answered {
    fingerprint: Fingerprint,
    at: Timestamp,
    answer: FirstAnswer,
    /// Identifies the request that was carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    received: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FirstAnswer {
    /// The answer to an order on traffic.
    Message(String),
    /// The workflow engine's reply.
    Reply(String),
    /// The ID of an execution contains its index in the journal, which is not known before the write.
    Started { workflow: String, tag: String, after: u64 },
}

/// The answers in this site's own store, and the orders that wait for the workflow engine.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    local: BTreeMap<String, Answered>,
    pub(crate) waiting: BTreeMap<Receipt, Claim>,
}

impl Answers {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let stored = state.iter().filter(|(key, _)| key.starts_with(PREFIX));
        let local = stored.filter_map(|(key, value)| Some((key.clone(), Answered::deserialize(value).ok()?)));
        Self { local: local.collect(), ..Self::default() }
    }

    /// Whether this site has carried out an order with this key without the shared store.
    pub(crate) fn has_local(&self, claim: &Claim) -> bool {
        self.local.contains_key(&claim.key)
    }
}

impl Claim {
    fn chosen(key: &IdempotencyKey, order: &Order, received: Option<Timestamp>, now: Timestamp) -> Self {
        Self::new(format!("{PREFIX}{:016x}/{key}", stable_hash(order.owner.as_bytes())), order, received, now)
    }

    fn generated(site: &str, random: u64, order: &Order, now: Timestamp) -> Self {
        let key = format!(
            "{GENERATED_PREFIX}{:016x}/{}-{random:016x}",
            stable_hash(site.as_bytes()),
            now.as_millisecond()
        );
        Self::new(key, order, None, now)
    }

    /// Whether a client has chosen the key.
    pub(crate) fn is_chosen(&self) -> bool {
        self.key.starts_with(PREFIX)
    }

    /// The prefix of the keys that it shares a limit with, and that limit.
    fn pool(&self) -> (&'static str, usize) {
        if self.is_chosen() { (PREFIX, ANSWERS_MAX) } else { (GENERATED_PREFIX, GENERATED_MAX) }
    }

    fn new(key: String, order: &Order, received: Option<Timestamp>, now: Timestamp) -> Self {
        let mut timeless = order.clone();
        let expires = match &mut timeless.what {
            OrderKind::Override { expires, .. }
            | OrderKind::AutomationOff { expires }
            | OrderKind::DrainSite { expires, .. }
            | OrderKind::Drill { expires, .. }
            | OrderKind::Dial { expires: Some(expires), .. } => Some(std::mem::take(expires)),
            _ => None,
        };
        let fingerprint = Fingerprint {
            digest: format!("{:016x}", stable_hash(serde_json::json!(timeless).to_string().as_bytes())),
            expires: expires.map(|at| (at, at.duration_since(now).as_secs())),
        };
        Self { key, fingerprint, received }
    }

    /// # Errors
    /// The key was used for another order.
    fn check_repeats(&self, first: &Fingerprint) -> Result<(), Refused> {
        let ends_alike = self.fingerprint.expires.zip(first.expires).is_none_or(|(mine, first)| {
            mine.0 == first.0 || mine.1.abs_diff(first.1) <= SPAN_TOLERANCE_SECONDS
        });
        if self.fingerprint.digest == first.digest && ends_alike {
            return Ok(());
        }
        let key = self.key.rsplit('/').next().unwrap_or_default();
        Err(RefusedKind::KeyReused.because(format!(
            "the idempotency key `{key}` was used for a different order: use a new key for each order"
        )))
    }

    fn answered(&self, answer: FirstAnswer, at: Timestamp) -> Answered {
        Answered { fingerprint: self.fingerprint.clone(), at, answer, received: self.received }
    }
}

impl Answered {
    fn is_expired(&self, now: Timestamp) -> bool {
        now.duration_since(self.at) > AGE_MAX
    }
}

impl FirstAnswer {
    /// Whole lines are dropped, because half a command must not be pasted.
    fn message(text: &str) -> Self {
        Self::Message(match text.char_indices().nth(ANSWER_LENGTH_MAX) {
            Some((end, _)) => format!("{}\n…", &text[..text[..end].rfind('\n').unwrap_or(end)]),
            None => text.to_owned(),
        })
    }
}

/// The keys to remove before another answer is added. If none has expired and there is no room, the owner with the
/// most answers loses the oldest, so that a busy program does not displace the keys of operators.
fn displaced(answers: &BTreeMap<String, Answered>, limit: usize, now: Timestamp) -> Vec<String> {
    let expired = answers.iter().filter(|(_, answered)| answered.is_expired(now));
    let expired: Vec<String> = expired.take(REMOVED_MAX).map(|(key, _)| key.clone()).collect();
    if !expired.is_empty() || answers.len() < limit {
        return expired;
    }
    let mut by_owner: BTreeMap<&str, Vec<(Timestamp, &String)>> = BTreeMap::new();
    for (key, answered) in answers {
        let owner = key.rsplit_once('/').map_or("", |(owner, _)| owner);
        by_owner.entry(owner).or_default().push((answered.at, key));
    }
    let busiest = by_owner.into_values().max_by_key(Vec::len).unwrap_or_default();
    busiest.into_iter().min().map(|(_, key)| key.clone()).into_iter().collect()
}
