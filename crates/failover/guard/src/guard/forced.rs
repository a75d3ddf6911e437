//! What a guard does after an operator has forced its server to be the writer.
//!
//! The guard then neither vouches for the server nor stops it. It tells the leader of the order as
//! soon as it reaches etcd, and returns to its usual rules once the order is settled.

use pointsman_etcd_protocol::EtcdRequest;
use pointsman_etcd_protocol::messages::{Operation, Range, Transaction};
use pointsman_stored_state::guards::{FORCED, ForcedPrimary};

use super::Guard;
use crate::output::GuardOutput;
use crate::role::GuardedRole;
use crate::stored::StoredGuards;
use crate::trust::{Permission, Reading};

impl Guard {
    /// Applies a read, before its renewal begins.
    pub(super) fn follow_forced_order(
        &mut self,
        stored: &StoredGuards,
        reading: &Reading,
        permission: &Permission,
    ) {
        if let Some(order) = &self.forced
            && let Some(why) = self.end_of(order, reading, permission)
        {
            self.forced = None;
            self.state.held.is_forced = false;
            self.exchange.output(GuardOutput::EndForcedOrder(why));
        }

        // The leader deletes the key when it applies the order.
        let wanted = if self.is_recorded_in(reading) {
            None
        } else {
            self.forced.as_ref()
        };
        let terms = &self.state.terms;
        if stored.forced.get(&terms.name) == wanted {
            return;
        }

        let key = terms.own_key(FORCED);
        let change = match wanted {
            Some(order) => Operation::put(key, serde_json::json!(order).to_string(), 0),
            None => Operation::Delete(Range::key(key)),
        };
        let request = EtcdRequest::Transaction(Transaction::of([change]));
        self.exchange.output(GuardOutput::Publish(request));
    }

    /// Why the order is settled; `None` if it is not.
    fn end_of(
        &self,
        order: &ForcedPrimary,
        reading: &Reading,
        permission: &Permission,
    ) -> Option<&'static str> {
        if reading.doubt.is_some() || matches!(permission, Permission::Withheld(_)) {
            return None;
        }

        let is_granted = *permission == Permission::Granted;
        let has_no_record = !reading.has_series || self.recorded_writer.is_denied();
        let is_outdated = reading
            .record
            .as_ref()
            .is_some_and(|it| order.is_outdated_by(it));

        if self.is_responsive && self.observed_role == GuardedRole::Reader {
            Some("the server is a standby")
        } else if self.is_recorded_in(reading) {
            is_granted.then_some("the server is the recorded primary")
        } else if is_outdated {
            Some("the sites have decided on the primary since, so they ignore the order")
        } else {
            (has_no_record && is_granted).then_some("etcd is back, and has no bar")
        }
    }

    fn is_recorded_in(&self, reading: &Reading) -> bool {
        let terms = &self.state.terms;
        let record = reading.record.as_ref();
        record.is_some_and(|it| it.names(&terms.region, terms.address.as_deref()))
    }
}
