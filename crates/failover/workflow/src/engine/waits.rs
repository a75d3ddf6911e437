//! Ends `wait` stages early. A wait changes nothing, so its call can be aborted at any time.

use super::Engine;
use crate::execution::Execution;
use crate::stage::Phase;
use crate::{Call, DialOp, Op, Outcome, WaitOp};

/// A step of a dial whose wait is running.
#[derive(Clone, Copy, Debug)]
pub struct DialStep<'a> {
    /// Identifies the wait.
    pub intent: WaitId,
    /// The shares of the step.
    pub dial: &'a DialOp,
    /// The source region.
    pub from: &'a str,
}

/// Identifies a running wait.
#[derive(Clone, Copy, Debug)]
pub struct WaitId {
    /// The number of its execution.
    execution: u64,
    /// The position of its stage.
    position: usize,
    /// The journal index of its intent.
    intent: u64,
}

impl Engine {
    /// The dial steps whose wait is running.
    pub fn steps(&self) -> impl Iterator<Item = DialStep<'_>> {
        self.executions.iter().flat_map(|(number, execution)| {
            (1..execution.stages.len())
                .filter_map(|position| running_dial_step(*number, execution, position))
        })
    }

    /// Ends a wait with this outcome instead of the outcome of its call.
    pub fn end_wait(&mut self, wait: WaitId, outcome: &Outcome) {
        if let Some(execution) = self.executions.get_mut(&wait.execution) {
            let stage = &mut execution.stages[wait.position];
            stage.in_flight.accept_answer(wait.intent, outcome);
            execution.request_evaluation();
        }
    }

    /// Whether a call is a wait whose result no longer matters: it has another outcome, or its
    /// execution has moved on.
    pub fn is_obsolete_wait(&self, call: &Call) -> bool {
        matches!(call.op.inner(), Op::Wait(_)) && !self.is_awaited_in_active_part(call)
    }

    fn is_awaited_in_active_part(&self, call: &Call) -> bool {
        let Some(execution) = self.execution_with_number_of(&call.execution) else {
            return false;
        };
        let Some(stage) = execution.stage(&call.stage) else {
            return false;
        };

        execution.is_in_active_part(stage) && stage.awaited_act(call.token.index).is_some()
    }
}

/// The dial step whose wait is the stage at `position`, if that wait is running. A step consists of
/// a `dial` stage and the `wait` stage that directly follows it.
fn running_dial_step(number: u64, execution: &Execution, position: usize) -> Option<DialStep<'_>> {
    let Op::Dial(dial) = &execution.stages[position - 1].plan.op else {
        return None;
    };

    let wait = &execution.stages[position];
    let Phase::Running { intent } = wait.phase else {
        return None;
    };
    let is_step = matches!(wait.plan.op, Op::Wait(WaitOp { step: true, .. }));
    if !is_step || !wait.in_flight.is_unanswered(intent.index) {
        return None;
    }

    Some(DialStep {
        intent: WaitId {
            execution: number,
            position,
            intent: intent.index,
        },
        dial,
        from: &execution.plan.deactivate,
    })
}
