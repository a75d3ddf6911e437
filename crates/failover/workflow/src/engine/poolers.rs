//! Finds the agents that pause PgBouncer for a move.

use pointsman_config::Config;

use super::Engine;
use crate::{Cause, DatabaseOp, ExecutionId, PlannedAgent};

impl Engine {
    /// The agents for a call of this execution, or without one for a test of readiness. Only the
    /// stages of a planned move have any: a triggered move must not wait for an agent in the failed
    /// region.
    pub fn poolers(
        &self,
        config: &Config,
        op: &DatabaseOp,
        execution: Option<&ExecutionId>,
    ) -> Vec<PlannedAgent> {
        let is_planned = op.owed.is_none()
            && execution.is_none_or(|id| {
                self.open_execution(id)
                    .is_some_and(|it| matches!(it.cause, Cause::Person(_)))
            });
        let own = config
            .agents
            .iter()
            .filter(|(_, it)| is_planned && it.pgbouncer_for.as_ref() == Some(&op.cluster));
        own.map(|(name, it)| PlannedAgent {
            name: name.clone(),
            reached: it.reached.clone(),
        })
        .collect()
    }
}
