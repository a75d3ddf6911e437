//! Finds the agents that pause PgBouncer for a move.

use pointsman_config::Config;

use super::Engine;
use crate::{Cause, DatabaseOp, ExecutionId, PlannedAgent};

impl Engine {
    /// The agents that pause PgBouncer during a call of `execution`. A test of readiness passes no
    /// execution.
    ///
    /// Only the stages of a planned move have such agents, because a triggered move must not wait
    /// for an agent in the failed region.
    pub fn poolers(
        &self,
        config: &Config,
        op: &DatabaseOp,
        execution: Option<&ExecutionId>,
    ) -> Vec<PlannedAgent> {
        let is_obligation = op.owed.is_some();
        let is_planned = execution.is_none_or(|id| self.was_started_by_order(id));
        if is_obligation || !is_planned {
            return Vec::new();
        }

        config
            .agents
            .iter()
            .filter(|(_, agent)| agent.pgbouncer_for.as_ref() == Some(&op.cluster))
            .map(|(name, agent)| PlannedAgent {
                name: name.clone(),
                reached: agent.reached.clone(),
            })
            .collect()
    }

    /// Whether an execution is open, and was not started by a flip.
    fn was_started_by_order(&self, id: &ExecutionId) -> bool {
        self.open_execution(id)
            .is_some_and(|execution| matches!(execution.cause, Cause::Person(_)))
    }
}
