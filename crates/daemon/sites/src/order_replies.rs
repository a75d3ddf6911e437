//! Stores the result of an order together with its effect, for repetitions of the order.

use pointsman_order::{KeyClaim, OrderKind};
use pointsman_store_protocol::StateKey;

use crate::Sites;
use crate::isolated_orders::subject;

/// Maximum number of values that are tied into one write. Etcd takes 128 operations in one request.
const TIED_MAX: usize = 80;

impl Sites {
    /// The claim to this idempotency key, if an order that the leader does not have yet holds it.
    pub fn owed_claim(&self, key: &str) -> Option<&KeyClaim> {
        self.orders.owed_claims().find(|claim| claim.key == key)
    }

    /// Whether one write can hold another result together with its order's effect.
    pub fn has_room_for_answer(&self) -> bool {
        self.outbox.longest_tie() < TIED_MAX
    }

    /// Makes the leader store the result under `key` in the same write as what the order changed.
    pub fn tie_to_effect(&mut self, key: &str, subject: StateKey<'_>) {
        let subject_key = subject.to_string();
        let stamp = StateKey::Ordered(&subject_key);
        let release_time = match subject {
            StateKey::Override(region) => Some(StateKey::Release(region)),
            _ => None,
        };

        let keys = [StateKey::Other(key), subject, stamp]
            .into_iter()
            .chain(release_time);
        self.outbox.tie(keys.map(StateKey::shared));
    }
}

/// The state key that holds the effect of an order.
pub fn tied_subject(kind: &OrderKind) -> Option<StateKey<'_>> {
    match kind {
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
        | OrderKind::Steer { .. } => subject(kind),
    }
}
