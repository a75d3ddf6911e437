//! Collects losses from the outcomes of calls, and reports them.

use pointsman_base::Now;
use pointsman_workflow::{Call, ExecutionView, Outcome};

use super::{DETAIL_MAX, Heard, Notice};
use crate::oversight::DatabaseEvent;
use crate::{Daemon, Event};

impl Daemon {
    /// Records the outcome of a call, if it went to a database.
    pub(crate) fn oversee_outcome(&mut self, call: &Call, outcome: &Outcome) {
        let Some(op) = call.op.database() else { return };
        let Outcome::Applied { detail, outputs, .. } = outcome else { return };
        self.oversight.called.insert(op.cluster.clone());
        if self.decides() {
            let (detail, outputs) = (detail.chars().take(DETAIL_MAX).collect(), outputs.clone());
            self.oversight.losses.heard.push(Heard { call: call.clone(), detail, outputs });
        }
    }

    pub(in crate::oversight) fn report_losses(&mut self, now: Now) {
        for heard in std::mem::take(&mut self.oversight.losses.heard) {
            let Some(op) = heard.call.op.database() else { continue };
            for Notice { incident, message, harmless } in self.oversight.losses.take(&heard, op, now.wall) {
                self.announce(&incident, "loss", &message, harmless);
                let (cluster, what) = (op.cluster.clone(), DatabaseEvent::Loss);
                self.events.push(Event::Database { cluster, what, words: message });
            }
        }
    }

    /// Adds the counted losses to the executions that they belong to.
    pub(crate) fn show_losses(&self, views: &mut [ExecutionView]) {
        self.oversight.losses.add_to(views);
    }
}
