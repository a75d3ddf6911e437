//! What ties an execution to other workflows: a scope, a shared database, an evacuation.
//!
//! Earlier releases ignore all of it, and can still read and finish such an execution.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::health_key;

use super::execution::Execution;
use super::{Cause, Mark, Op, Plan, WaitOp};
use crate::moves::Occasion;

/// The services that use each database, where the configuration says that no others do.
pub type DatabaseUsers = BTreeMap<String, BTreeSet<String>>;

impl Plan {
    /// The name of the health that a region has for this plan.
    pub fn health_key(&self, region: &str) -> String {
        health_key(self.ties.scope.as_deref(), region)
    }

    /// Makes the start store this mark.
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
        self.ties.follows.insert(
            cluster.to_owned(),
            promotion.execution.number().unwrap_or_default(),
        );
    }
}

impl Execution {
    /// `None` if a release has started it that did not record the health of the source.
    pub(super) fn occasion(&self) -> Option<Occasion> {
        let incident = self.plan.incident.as_ref()?;
        Some(
            if incident.known.is_some() || matches!(self.cause, Cause::Flip { .. }) {
                Occasion::Failover
            } else if incident.is_routine {
                Occasion::Routine
            } else {
                Occasion::Planned
            },
        )
    }
}
