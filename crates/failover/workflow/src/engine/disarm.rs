//! Disarming: no database is changed while the engine's state may be older than the fence records
//! in the databases.

use pointsman_base::Mono;

use crate::engine::Engine;
use crate::trigger_mark::Mark;
use crate::{DatabaseRole, ExecutionId, ObligationId, Op, Plan};

/// An owed fence that quarantines a region.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuarantiningFence {
    /// The obligation.
    pub id: ObligationId,
    /// The database.
    pub cluster: String,
    /// The quarantined region.
    pub region: String,
}

impl Engine {
    /// Sets the reason why no database may be changed; `None` arms the engine again.
    pub fn disarm(&mut self, why: Option<String>) {
        if self.disarmed != why {
            self.disarmed = why;
            self.request_full_evaluation();
        }
    }

    /// Whether role changes are armed.
    pub fn is_armed(&self) -> bool {
        self.disarmed.is_none()
    }

    /// Why a plan may not run because role changes are disarmed; `None` if they are armed, or if
    /// the plan changes no role.
    pub(super) fn why_disarmed_for(&self, plan: &Plan) -> Option<&str> {
        if !plan.changes_roles() {
            return None;
        }
        self.disarmed.as_deref()
    }

    /// Time spent disarmed does not count against the timeouts of executions that move a database.
    pub(super) fn extend_timeouts_while_disarmed(&mut self, now: Mono) {
        if self.disarmed.is_some() {
            self.disarmed_since.get_or_insert(now);
            return;
        }
        let Some(since) = self.disarmed_since.take() else {
            return;
        };

        for execution in self.executions.values_mut() {
            if execution.plan.changes_roles() {
                execution.extend_timeouts(now.since(since));
            }
        }
    }

    /// Continues with tokens of a higher epoch. Calls in flight are treated as calls of an earlier
    /// process.
    pub fn raise_epoch(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
        self.request_full_evaluation();
    }

    /// Records that a workflow has run for a flip of a region, even if the journal does not show
    /// that.
    pub fn record_mark(&mut self, mark: Mark) {
        self.add_mark(mark);
    }

    /// The ids of the open executions.
    pub fn open(&self) -> Vec<ExecutionId> {
        self.executions
            .values()
            .map(|execution| execution.id.clone())
            .collect()
    }

    /// The owed fences that quarantine a region.
    pub fn owed_fences(&self) -> Vec<QuarantiningFence> {
        let mut fences = Vec::new();
        for obligation in self.obligations.values() {
            if let Op::Database(op) = &obligation.owed.op
                && op.role == DatabaseRole::Reader
                && obligation.owed.within().is_none()
            {
                fences.push(QuarantiningFence {
                    id: obligation.id,
                    cluster: op.cluster.clone(),
                    region: op.region.clone(),
                });
            }
        }

        fences
    }
}
