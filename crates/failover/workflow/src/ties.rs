//! What ties an execution to other workflows: a scope, a shared database, an evacuation.
//!
//! Earlier releases ignore these ties, and can still read and finish such an execution.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::health_key;

use super::execution::Execution;
use super::{Cause, Mark, Op, Plan, WaitOp};
use crate::Occasion;

/// The services that use each database, where the configuration says that no others do.
pub type DatabaseUsers = BTreeMap<String, BTreeSet<String>>;

impl Plan {
    /// The key under which the plan looks up the health of a region. It includes the plan's scope.
    pub fn health_key(&self, region: &str) -> String {
        health_key(self.ties.scope.as_deref(), region)
    }

    /// Has this mark stored together with the start, so that the execution starts only once.
    pub fn start_once(&mut self, mark: Mark) {
        self.ties.once = Some((mark.region, mark.generation));
    }

    /// Leaves out the stages for a database that another execution has promoted. Their operations
    /// are replaced, so that the plan does not hold the database, and all of its services can
    /// follow at once.
    pub fn follow(&mut self, cluster: &str, promotion: &super::Promotion) {
        for stage in self.all_stages_mut() {
            let op = match stage.op.inner() {
                Op::Database(op) => op,
                Op::Rejoin(op) => &op.database,
                _ => continue,
            };
            if op.cluster == cluster {
                stage.op = Op::Wait(WaitOp::instant());
                stage.left_out = Some(format!(
                    "{} has moved `{cluster}` already",
                    promotion.execution
                ));
            }
        }

        let promoted_by = promotion.execution.number().unwrap_or_default();
        self.ties.follows.insert(cluster.to_owned(), promoted_by);
    }
}

impl Execution {
    /// Why the execution moves a writer. `None` if it was started by a release that did not record
    /// the health of the source region.
    pub(super) fn occasion(&self) -> Option<Occasion> {
        let incident = self.plan.incident.as_ref()?;
        let source_had_failed = incident.known.is_some();

        if source_had_failed || matches!(self.cause, Cause::Flip { .. }) {
            Some(Occasion::Failover)
        } else if incident.is_routine {
            Some(Occasion::Routine)
        } else {
            Some(Occasion::Planned)
        }
    }
}
