//! Ends a triggered execution whose outage is over, for as long as it has neither fenced nor moved
//! anything.
//!
//! A call in flight may be taking that first step at any moment. So the execution is only
//! *withdrawn*: the agent is asked to yield, and the execution is cancelled once the outcome shows
//! that nothing was changed. Otherwise it continues.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Timestamp};

use super::Engine;
use crate::cause::{Cause, OrderVerb};
use crate::execution::Execution;
use crate::record::Record;
use crate::stage::{Phase, Settled, Stage, WRITER_UPTIME_MIN_IN_LOST_REGION};
use crate::{Call, Plan, SeenDatabase};

impl Engine {
    /// The triggered executions that are not known to have fenced or moved anything, by number.
    pub fn provisional(&self) -> impl Iterator<Item = (u64, &Cause, &Plan)> {
        self.executions
            .iter()
            .filter(|(_, execution)| execution.is_provisional())
            .map(|(number, execution)| (*number, &execution.cause, &execution.plan))
    }

    /// Sets which provisional executions are no longer needed, and why. The keys are their numbers.
    pub fn withdraw(&mut self, mut reasons: BTreeMap<u64, String>) {
        for (number, execution) in &mut self.executions {
            let why = reasons.remove(number);
            if execution.withdrawn != why {
                execution.withdrawn = why;
                execution.request_evaluation();
            }
        }
    }

    /// Whether a call should stop early. That applies in two cases:
    ///
    /// - Its execution is withdrawn, so the call should yield instead of making its first change.
    /// - It completes a request to a provider, but its stage no longer awaits it, because an
    ///   operator has resolved the stage.
    pub fn is_withdrawn(&self, call: &Call) -> bool {
        if let Some(execution) = self.execution_awaiting(call) {
            return execution.withdrawn.is_some();
        }

        let op = call.op.database();
        op.is_some_and(|op| op.sent_request().is_some())
    }

    /// The value of [`DatabaseOp::lost_writer`](crate::DatabaseOp::lost_writer): the source region,
    /// if the call should yield when it finds the writer there. An agent sees a writer return
    /// before the checks of its region do.
    ///
    /// `lost_at` says when a region was lost.
    pub fn lost_writer(
        &self,
        call: &Call,
        database: &SeenDatabase,
        lost_at: &dyn Fn(&str) -> Option<Timestamp>,
        now: Mono,
    ) -> Option<String> {
        let execution = self.execution_awaiting(call)?;
        if !execution.is_provisional() {
            return None;
        }
        let source = &execution.plan.deactivate;
        let node = database.nodes.get(source)?;

        // A region that recovers layer by layer flips again after its writer is back. The outage
        // began no later than the execution, whatever the time of the newest flip.
        let outage_start = lost_at(source)?.min(execution.started);

        // An execution yields only once. Otherwise a writer that comes and goes would delay the
        // failover for ever.
        if execution.stages.iter().any(|stage| stage.has_yielded) {
            return None;
        }

        let has_just_returned =
            node.since > outage_start && now.since(node.seen) < WRITER_UPTIME_MIN_IN_LOST_REGION;
        if has_just_returned || !node.role.answers() {
            Some(source.clone())
        } else {
            None
        }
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

    /// Whether a flip has started the execution, and its first real change is still ahead. A
    /// workflow that only notifies or scales has no such change, and so nothing to reconsider.
    fn is_provisional(&self) -> bool {
        matches!(self.cause, Cause::Flip { .. })
            && self.returned.is_none()
            && self.ending.is_none()
            && self.moving_stages().any(|stage| !stage.is_settled())
            && !self.moving_stages().any(|stage| self.may_have_acted(stage))
    }

    /// Whether the journal leaves it possible that a stage has changed something.
    fn may_have_acted(&self, stage: &Stage) -> bool {
        let Some(op) = stage.plan.op.database() else {
            return stage.attempts > 0;
        };

        match stage.phase {
            Phase::Settled(Settled::Vouched) | Phase::Fenced => true,
            // A deferred fence waits for the execution's promotion. Without a promotion, it is due
            // at once.
            Phase::Settled(Settled::Deferred) if self.planned_promotion(&op.cluster).is_none() => {
                true
            }
            // A question counts as a change, because it does not say whether the agent wrote a bar
            // before it asked.
            _ => stage.has_touched_target || stage.shut.is_some() || stage.question_count > 0,
        }
    }

    /// The order that cancels a withdrawn execution, once no call can change anything.
    pub(crate) fn withdrawal_record(&self) -> Option<Record> {
        let why = self.withdrawn.as_ref()?;
        if !self.is_provisional() || self.moving_stages().any(Stage::is_open) {
            return None;
        }

        let why = self.describe_early_end(why);
        self.daemon_order_record(self.subject(), OrderVerb::Cancel, &why)
    }
}
