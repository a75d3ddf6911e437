//! What the daemon remembers about its announcement and the drains of sites.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Expiry, Mono};
use pointsman_store_protocol::StateKey;
use serde::Deserialize;
use serde_json::Value;

use super::advice::{Announcement, ProcessState};
use super::drain::SiteOrder;

/// Local state key: whether the previous process was announced normally when it closed the store.
pub(super) const ANNOUNCED: &str = "anycast/announced";

/// For how long nothing has prevented a normal announcement.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Stability {
    #[default]
    Blocked,
    UnblockedSince(Mono),
    /// There has been no blocker for at least `announce_after`.
    Settled,
}

impl Stability {
    /// The next state after a conclusion that has found no blocker.
    pub(super) fn without_blocker(self, now: Mono, announce_after: Duration) -> Self {
        let since = match self {
            Self::Blocked => now,
            Self::UnblockedSince(since) => since,
            Self::Settled => return Self::Settled,
        };

        if now.since(since) < announce_after {
            Self::UnblockedSince(since)
        } else {
            Self::Settled
        }
    }
}

/// The newest order for a site, once this process has applied it.
#[derive(Debug)]
pub(super) struct AppliedOrder {
    pub order: SiteOrder,
    /// When the drain ends; `None` for a release, and after the drain has expired.
    pub drain_ends: Option<Expiry>,
}

/// The advice for this site's BGP speaker, and the state from which it is derived.
#[derive(Debug, Default)]
pub struct Anycast {
    pub current: Announcement,
    pub process: ProcessState,
    pub is_serving: bool,
    /// Queries were answered on this site's sockets before this state machine began.
    pub(super) has_serving_predecessor: bool,
    /// The stored value of [`ANNOUNCED`].
    pub(super) was_announced: bool,
    pub(super) stability: Stability,
    /// The orders in the embedded store, by site. They apply only if the sites share no store.
    pub(super) embedded_orders: BTreeMap<String, SiteOrder>,
    /// By site; `None` before the first conclusion.
    pub(super) applied_orders: Option<BTreeMap<String, AppliedOrder>>,
}

impl Anycast {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let mut embedded_orders = BTreeMap::new();
        for (key, value) in state {
            if let StateKey::SiteDrain(site) = StateKey::parse(key)
                && let Ok(order) = SiteOrder::deserialize(value)
            {
                embedded_orders.insert(site.to_owned(), order);
            }
        }

        let was_announced = state
            .get(ANNOUNCED)
            .and_then(Value::as_bool)
            .unwrap_or(true);

        Self {
            embedded_orders,
            was_announced,
            ..Self::default()
        }
    }
}
