//! Adopts the databases' fencing tokens after the state directory was lost or restored.

use pointsman_base::Now;
use pointsman_order::{Accepted, Order, Refused};
use pointsman_workflow::NodeFenceRecord;

use crate::daemon::Daemon;
use crate::events::Event;
use crate::orders::reply::OrderId;
use crate::storage::Pending;

impl Daemon {
    /// Adopts the fencing tokens of the databases, on an operator's order. New tokens continue
    /// above the highest one, and nothing that the outdated state records as open is started again.
    ///
    /// # Errors
    /// There is nothing to adopt, or the order has no owner or no reason.
    pub fn adopt(
        &mut self,
        found: &[NodeFenceRecord],
        order: &Order,
        now: Now,
    ) -> Result<OrderId, Refused> {
        let ticket = self.storage.ticket(&order.what);
        order.check_signed()?;

        let adoption = self
            .arming
            .begin_adoption(&mut self.engine, &mut self.storage, found)?;
        for cluster in self.oversight.watched_databases() {
            self.databases.adopt_promotion(&self.engine, cluster, found);
        }
        let mut lines = adoption.lines;

        // The databases have seen calls that the state does not record. Its open executions, its
        // triggers and its dials may therefore be out of date.
        if adoption.was_behind {
            lines.extend(self.arming.cancel_outdated(&mut self.engine, found, order));
            lines.extend(self.triggers.skip_old_flips(
                &self.setup,
                &mut self.engine,
                &self.arming,
                &mut self.storage,
            ));
            lines.extend(edit_traffic!(self, follow_writers(true, now)));
        }

        self.arming.arm();
        self.events.push(Event::Adopted {
            epoch: self.storage.epoch(),
            owner: order.owner.clone(),
            reason: order.reason.clone(),
            description: lines.join("; "),
        });
        self.arming.sync_engine_arming(&mut self.engine);
        self.notices.stale = true;

        let pending = Pending::Write(Accepted::stored(lines.join("\n")), ticket);
        Ok(self.replies.add_client(None, pending))
    }
}
