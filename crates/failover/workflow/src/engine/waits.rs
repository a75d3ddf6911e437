//! Ends `wait` stages early. A wait changes nothing, so its call can be aborted at any time.

use pointsman_base::Mono;

use super::Engine;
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

/// A running wait: the number of its execution, the position of its stage, and the index of its
/// intent.
#[derive(Clone, Copy, Debug)]
pub struct WaitId(u64, usize, u64);

impl Engine {
    /// The dial steps whose wait is running.
    pub fn steps(&self) -> impl Iterator<Item = DialStep<'_>> {
        self.executions.iter().flat_map(|(number, execution)| {
            execution
                .stages
                .windows(2)
                .enumerate()
                .filter_map(|(position, pair)| {
                    let (
                        Op::Dial(dial),
                        Op::Wait(WaitOp { step: true, .. }),
                        Phase::Running { intent },
                    ) = (&pair[0].plan.op, &pair[1].plan.op, &pair[1].phase)
                    else {
                        return None;
                    };

                    let in_flight = &pair[1].in_flight;
                    let waits = in_flight.overdue(intent.index).is_some()
                        && in_flight.answer(intent.index).is_none();
                    let intent = WaitId(*number, position + 1, intent.index);
                    waits.then_some(DialStep {
                        intent,
                        dial,
                        from: &execution.plan.deactivate,
                    })
                })
        })
    }

    /// Ends a wait with this outcome instead of the outcome of its call.
    pub fn end_wait(&mut self, WaitId(number, position, intent): WaitId, outcome: &Outcome) {
        if let Some(execution) = self.executions.get_mut(&number) {
            execution.stages[position]
                .in_flight
                .accept_answer(intent, outcome);
            execution.evaluate_at = Mono::default();
        }
    }

    /// Whether a call is a wait whose result no longer matters: it has another outcome, or its
    /// execution has moved on.
    pub fn waits_in_vain(&self, call: &Call) -> bool {
        let matters = || {
            let execution = self.executions.get(&call.execution.number()?)?;
            let stage = &execution.stages[execution.position(&call.stage)?];
            if execution.is_in_active_part(stage) {
                stage.awaits(call.token.index)
            } else {
                None
            }
        };
        matches!(call.op.inner(), Op::Wait(_)) && matters().is_none()
    }
}
