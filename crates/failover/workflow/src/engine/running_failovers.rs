//! Reports how far the triggered executions have come, and carries out the decision to stop one.
//! That decision belongs to the crate `failover`.
//!
//! A call in flight may be making its first change at any moment. So an execution is only
//! *withdrawn*: its agent is asked to yield, and it is cancelled once the outcome shows that nothing
//! was changed. Otherwise it continues.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Timestamp};

use super::Engine;
use crate::cause::{Cause, DAEMON, OrderVerb};
use crate::command_lines::command;
use crate::execution::{Execution, Withdrawal};
use crate::record::Record;
use crate::stage::{Phase, ReportedChanges, Settled, Stage};
use crate::{Call, Plan};

/// An execution that a flip has started, and that has yet to move a writer or traffic.
#[derive(Clone, Copy, Debug)]
pub struct RunningFailover<'a> {
    /// The flip.
    pub cause: &'a Cause,
    /// What the execution moves.
    pub plan: &'a Plan,
    /// When it started.
    pub started: Timestamp,
    /// What its attempts have reported so far.
    pub changes: ReportedChanges,
    /// An attempt has found the old writer working, and has stopped for that reason.
    pub has_yielded: bool,
    /// An operator has confirmed the loss of the region, or is being asked to.
    pub is_left_to_operator: bool,
}

impl Engine {
    /// The running failovers, by the numbers of their executions.
    pub fn running_failovers(&self) -> impl Iterator<Item = (u64, RunningFailover<'_>)> {
        self.executions
            .iter()
            .filter_map(|(number, execution)| Some((*number, execution.as_running_failover()?)))
    }

    /// The running failover that awaits this call.
    pub fn failover_of(&self, call: &Call) -> Option<RunningFailover<'_>> {
        self.execution_awaiting(call)?.as_running_failover()
    }

    /// Sets which executions must make no change. The keys are their numbers.
    pub fn withdraw(&mut self, mut withdrawals: BTreeMap<u64, Withdrawal>, now: Mono) {
        for (number, execution) in &mut self.executions {
            let withdrawal = withdrawals.remove(number);
            if execution.withdrawal == withdrawal {
                continue;
            }

            if execution.is_suspended() {
                execution.restart_timeouts(now);
            }
            execution.withdrawal = withdrawal;
            execution.request_evaluation();
        }
    }

    /// Whether a call should stop early. That applies in two cases:
    ///
    /// - Its execution is withdrawn, so the call should yield instead of making its first change.
    /// - It completes a request to a provider, but its stage no longer awaits it, because an
    ///   operator has resolved the stage.
    pub fn is_withdrawn(&self, call: &Call) -> bool {
        if let Some(execution) = self.execution_awaiting(call) {
            return execution.withdrawal.is_some();
        }

        let op = call.op.database();
        op.is_some_and(|op| op.sent_request().is_some())
    }

    /// The execution whose stage awaits this call; `None` also for the call of an obligation.
    fn execution_awaiting(&self, call: &Call) -> Option<&Execution> {
        let execution = self.execution_with_number_of(&call.execution)?;
        let stage = execution.stage(&call.stage)?;

        let is_awaited = stage.awaited_act(call.token.index).is_some();
        is_awaited.then_some(execution)
    }
}

impl Execution {
    /// The main stages that do more than notify, wait or add capacity.
    fn moving_stages(&self) -> impl Iterator<Item = &Stage> {
        self.main_stages().filter(|stage| {
            stage.plan.left_out.is_none() && !stage.plan.op.operation().is_harmless()
        })
    }

    /// A workflow that only notifies or scales moves nothing, and so is no failover.
    fn as_running_failover(&self) -> Option<RunningFailover<'_>> {
        let is_running = matches!(self.cause, Cause::Flip { .. })
            && self.returned.is_none()
            && self.ending.is_none()
            && self.moving_stages().any(|stage| !stage.is_settled());
        if !is_running {
            return None;
        }

        let is_approved_by_daemon = |stage: &Stage| stage.approved_by == [DAEMON];
        let mut confirmations = self.stages.iter().filter(|stage| stage.plan.confirms_loss);

        Some(RunningFailover {
            cause: &self.cause,
            plan: &self.plan,
            started: self.started,
            changes: self.changes(),
            has_yielded: self.stages.iter().any(|stage| stage.has_yielded),
            is_left_to_operator: confirmations.any(|stage| !is_approved_by_daemon(stage)),
        })
    }

    fn changes(&self) -> ReportedChanges {
        let of_stage = |stage: &Stage| {
            // A deferred fence waits for the execution's promotion. Without a promotion, it is due
            // at once.
            if stage.phase == Phase::Settled(Settled::Deferred)
                && let Some(op) = stage.plan.op.database()
                && self.planned_promotion(&op.cluster).is_none()
            {
                return ReportedChanges::Made;
            }
            stage.changes()
        };

        let changes = self.moving_stages().map(of_stage);
        changes.max().unwrap_or(ReportedChanges::None)
    }

    pub(crate) fn is_suspended(&self) -> bool {
        matches!(self.withdrawal, Some(Withdrawal::Suspend(_)))
    }

    /// Why the execution is suspended, and how an operator can overrule that.
    pub(crate) fn describe_suspension(&self) -> Option<String> {
        let Some(Withdrawal::Suspend(why)) = &self.withdrawal else {
            return None;
        };

        let cancel = command(OrderVerb::Cancel, &self.id.0, None);
        Some(format!(
            "{why}. To move anyway, start the workflow yourself after {cancel}"
        ))
    }

    /// The order that cancels a withdrawn execution, once no call can change anything.
    pub(crate) fn withdrawal_record(&self) -> Option<Record> {
        let Some(Withdrawal::End(why)) = &self.withdrawal else {
            return None;
        };

        let failover = self.as_running_failover()?;
        if failover.changes != ReportedChanges::None || self.moving_stages().any(Stage::is_open) {
            return None;
        }

        let why = self.describe_early_end(why);
        self.daemon_order_record(self.subject(), OrderVerb::Cancel, &why)
    }
}
