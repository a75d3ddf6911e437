//! Ends a triggered execution whose outage is over, for as long as it has neither fenced nor moved
//! anything.
//!
//! A call in flight may be taking that first step at any moment. So the execution is only
//! *withdrawn*: the agent is asked to yield, and the execution is cancelled once the outcome shows
//! that nothing was changed. Otherwise it continues.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Timestamp};

use super::Engine;
use crate::cause::{By, Cause, OrderVerb};
use crate::execution::Execution;
use crate::record::{ExecutionOrder, Record};
use crate::stage::LASTING_IN_A_LOST_REGION;
use crate::stage::{Phase, Settled, Stage};
use crate::subject::Subject;
use crate::{Call, Plan, SeenDatabase};

impl Engine {
    /// The triggered executions that are not known to have fenced or moved anything, by number.
    pub fn provisional(&self) -> impl Iterator<Item = (u64, &Cause, &Plan)> {
        let all = self
            .executions
            .iter()
            .filter(|(_, execution)| execution.is_provisional());
        all.map(|(number, execution)| (*number, &execution.cause, &execution.plan))
    }

    /// Sets which of those executions are no longer needed, and why.
    pub fn withdraw(&mut self, mut reasons: BTreeMap<u64, String>) {
        for (number, execution) in &mut self.executions {
            let why = reasons.remove(number);
            if execution.withdrawn != why {
                execution.withdrawn = why;
                execution.evaluate_at = Mono::default();
            }
        }
    }

    /// Whether a call should yield instead of making its first change, or stop completing a request
    /// that an operator has resolved.
    pub fn is_withdrawn(&self, call: &Call) -> bool {
        match self.execution_of(call) {
            Some(execution) => execution.withdrawn.is_some(),
            None => call
                .op
                .database()
                .is_some_and(|op| op.sent_request().is_some()),
        }
    }

    /// The value of [`DatabaseOp::lost_writer`](crate::DatabaseOp::lost_writer). An agent sees a
    /// writer return before the checks of its region do. `lost_at`: when a region was lost.
    pub fn lost_writer(
        &self,
        call: &Call,
        database: &SeenDatabase,
        lost_at: &dyn Fn(&str) -> Option<Timestamp>,
        now: Mono,
    ) -> Option<String> {
        let execution = self.execution_of(call).filter(|it| it.is_provisional())?;
        let source = &execution.plan.deactivate;
        let node = database.nodes.get(source)?;

        // A region that recovers layer by layer flips again after its writer is back.
        let lost_at = lost_at(source)?.min(execution.started);
        let has_just_returned =
            node.since > lost_at && now.since(node.seen) < LASTING_IN_A_LOST_REGION;

        // Only once, or a writer that comes and goes would delay the failover for ever.
        let may_yield = !execution.stages.iter().any(|stage| stage.has_yielded);
        (may_yield && (has_just_returned || !node.role.answers())).then(|| source.clone())
    }

    /// `None` for the call of an obligation.
    fn execution_of(&self, call: &Call) -> Option<&Execution> {
        let execution = self.executions.get(&call.execution.number()?)?;
        execution.stages[execution.position(&call.stage)?]
            .awaits(call.token.index)
            .map(|_| execution)
    }
}

impl Execution {
    fn moving_stages(&self) -> impl Iterator<Item = &Stage> {
        self.main().filter(|stage| {
            stage.plan.left_out.is_none() && !stage.plan.op.operation().is_harmless()
        })
    }

    /// A workflow that only notifies or scales has nothing to reconsider.
    fn is_provisional(&self) -> bool {
        matches!(self.cause, Cause::Flip { .. })
            && self.returned.is_none()
            && self.ending.is_none()
            && self.moving_stages().any(|stage| !stage.is_settled())
            && !self.moving_stages().any(|stage| self.may_have_acted(stage))
    }

    fn may_have_acted(&self, stage: &Stage) -> bool {
        let Some(op) = stage.plan.op.database() else {
            return stage.attempts > 0;
        };
        match stage.phase {
            Phase::Settled(Settled::Vouched) | Phase::Fenced => true,
            // The fence that is owed waits only for a `writer` stage.
            Phase::Settled(Settled::Deferred) if self.promotion(&op.cluster).is_none() => true,
            // A question does not say whether a bar was written before it.
            _ => stage.touched || stage.shut.is_some() || stage.questions > 0,
        }
    }

    /// The order that cancels a withdrawn execution, once no call can change anything.
    pub(crate) fn withdrawal_record(&self) -> Option<Record> {
        let why = self.withdrawn.as_ref()?;
        if !self.is_provisional() {
            return None;
        }

        let by = By::daemon(&self.describe_early_end(why));
        let order = ExecutionOrder {
            of: Subject::Execution(self.id.clone()),
            what: OrderVerb::Cancel,
            by,
        };
        (!self.moving_stages().any(Stage::is_open) && self.may(&order.of, order.what).is_ok())
            .then_some(Record::Order(order))
    }
}
