//! Chooses the executions to watch, and passes the daemon's observations to them.

use pointsman_base::Mono;

use super::Engine;
use crate::Op;
use crate::execution::Execution;
use crate::seen::Seen;

impl Engine {
    /// Whether the engine needs observations: there is an obligation, or an execution that is
    /// ending or waits for an operator.
    pub fn needs_observations(&self) -> bool {
        !self.watched.is_empty() || !self.obligations.is_empty()
    }

    /// The executions that are ending or wait for an operator.
    pub(super) fn watched_executions(&self) -> impl Iterator<Item = &Execution> {
        self.watched
            .iter()
            .filter_map(|number| self.executions.get(number))
    }

    /// The services that the watched executions dial.
    pub fn dials(&self) -> impl Iterator<Item = &str> {
        self.watched_executions()
            .flat_map(|execution| &execution.plan.stages)
            .filter_map(|stage| match &stage.op {
                Op::Dial(dial) => Some(dial),
                _ => None,
            })
            .flat_map(|dial| dial.services())
    }

    /// The health keys that the watched executions depend on: those of their targets and sources,
    /// and of the regions whose triggered starts they block.
    pub fn health_keys(&self) -> impl Iterator<Item = String> {
        self.watched_executions().flat_map(|execution| {
            let plan = &execution.plan;
            let target = plan.health_key(&plan.activate);
            let source = plan.health_key(&plan.deactivate);
            let blocked = execution
                .blocked_start
                .as_ref()
                .map(|start| start.health_key.clone());

            [target, source].into_iter().chain(blocked)
        })
    }

    /// Compares the watched executions with new observations. If the observations have changed, all
    /// obligations are evaluated again.
    pub fn observe(&mut self, seen: Seen, now: Mono) {
        for number in &self.watched {
            if let Some(execution) = self.executions.get_mut(number) {
                execution.observe(&seen, now);
            }
        }

        if self.seen != seen {
            for obligation in self.obligations.values_mut() {
                obligation.evaluate_at = obligation.evaluate_at.min(now);
            }
        }

        self.seen = seen;
    }

    /// Updates what depends on the state of an execution: whether it is watched, and whether its
    /// obligations are due.
    pub(super) fn note_execution_changed(&mut self, number: u64) {
        let needs_watching = self
            .executions
            .get(&number)
            .is_some_and(|execution| execution.ending.is_some() || execution.waits_for_operator());
        if needs_watching {
            self.watched.insert(number);
        } else {
            self.watched.remove(&number);
        }

        for obligation in self.obligations.values_mut() {
            if obligation.execution.number() == Some(number) {
                obligation.request_evaluation();
            }
        }
    }
}
