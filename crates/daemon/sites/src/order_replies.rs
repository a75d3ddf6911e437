//! The answers to orders, in the shared store.

use pointsman_order::{KeyClaim, OrderKind};
use pointsman_store_protocol::StateKey;

use super::Sites;
use crate::isolated_orders::subject;

/// The most values that must be written together. Etcd takes 128 operations in one request.
const TIED_MAX: usize = 80;

impl Sites {
    /// The claim to this key of an order that the leader does not have yet.
    pub fn owed_claim(&self, key: &str) -> Option<&KeyClaim> {
        self.orders.owed_claims().find(|claim| claim.key == key)
    }

    /// The leader, if its release ignores idempotency keys, questions and credentials.
    pub fn outdated_leader(&self) -> Option<String> {
        let is_outdated = |site: &String| {
            self.peers
                .reports
                .get(site)
                .is_some_and(|it| !it.reads_strict_orders)
        };
        self.leader()
            .filter(|site| *site != self.name && is_outdated(site))
    }
}

/// The state key that holds the effect of an order.
pub fn tied_subject(what: &OrderKind) -> Option<StateKey<'_>> {
    match what {
        OrderKind::DrainSite { site, .. } | OrderKind::ReleaseSite { site } => {
            Some(StateKey::SiteDrain(site))
        }
        OrderKind::RollWithout { site } => Some(StateKey::Exempt(site)),
        OrderKind::Override { .. }
        | OrderKind::DrainPart { .. }
        | OrderKind::ReleasePart { .. }
        | OrderKind::Release { .. }
        | OrderKind::Dial { .. }
        | OrderKind::ReleaseDial { .. }
        | OrderKind::AutomationOff { .. }
        | OrderKind::AutomationOn
        | OrderKind::Run { .. }
        | OrderKind::Drill { .. }
        | OrderKind::EndDrill { .. }
        | OrderKind::Adopt
        | OrderKind::AdoptCopy { .. }
        | OrderKind::ConfirmStandby { .. }
        | OrderKind::Evacuate { .. }
        | OrderKind::SteerEvacuation { .. }
        | OrderKind::Revoke(_)
        | OrderKind::Reinstate(_)
        | OrderKind::StartEmpty
        | OrderKind::Update { .. }
        | OrderKind::ResetUpdates { .. }
        | OrderKind::ShareKeys { .. }
        | OrderKind::Steer { .. } => subject(what),
    }
}

impl Sites {
    /// Whether one write can hold another answer together with its order's effect.
    pub fn has_room_for_answer(&self) -> bool {
        self.outbox.longest_tie() < TIED_MAX
    }

    /// Makes the leader write an answer together with what its order has changed.
    pub fn tie_to_effect(&mut self, key: &str, subject: StateKey<'_>) {
        let name = subject.to_string();
        let release = if let StateKey::Override(region) = subject {
            Some(StateKey::Release(region))
        } else {
            None
        };
        let keys = [StateKey::Other(key), subject, StateKey::Ordered(&name)]
            .into_iter()
            .chain(release);
        self.outbox.tie(keys.map(StateKey::shared));
    }
}
