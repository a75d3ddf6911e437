//! Disarming: no database is changed while the engine's state may be older than the fence records
//! in the databases.

use pointsman_base::Mono;

use crate::engine::Engine;
use crate::trigger_mark::Mark;
use crate::{DatabaseRole, ExecutionId, ObligationId, Op};

impl Engine {
    /// Sets the reason why no database may be changed; `None` arms the engine again.
    pub fn disarm(&mut self, why: Option<String>) {
        if self.disarmed != why {
            self.disarmed = why;
            self.touch_all();
        }
    }

    /// Time spent disarmed does not count against the timeouts of executions that move a database.
    pub(super) fn extend_timeouts_while_disarmed(&mut self, now: Mono) {
        match (&self.disarmed, self.disarmed_since) {
            (Some(_), None) => self.disarmed_since = Some(now),
            (None, Some(since)) => {
                self.disarmed_since = None;
                let own = self
                    .executions
                    .values_mut()
                    .filter(|it| it.plan.clusters().next().is_some());
                own.for_each(|execution| execution.extend_timeouts(now.since(since)));
            }
            _ => {}
        }
    }

    /// Continues with tokens of a higher epoch. Calls in flight are treated as calls of an earlier
    /// process.
    pub fn raise(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
        self.touch_all();
    }

    /// Records that a workflow has run for a flip of a region, even if the journal does not show
    /// that.
    pub fn has_run(&mut self, mark: Mark) {
        self.mark(mark);
    }

    /// The ids of the open executions.
    pub fn open(&self) -> Vec<ExecutionId> {
        self.executions
            .values()
            .map(|execution| execution.id.clone())
            .collect()
    }

    /// Fences that quarantine a region, each with its database cluster and region.
    pub fn owed_fences(&self) -> Vec<(ObligationId, String, String)> {
        let fences = self
            .obligations
            .values()
            .filter_map(|open| match &open.owed.op {
                Op::Database(op)
                    if op.role == DatabaseRole::Reader && open.owed.within().is_none() =>
                {
                    Some((open.id, op.cluster.clone(), op.region.clone()))
                }
                _ => None,
            });
        fences.collect()
    }
}
