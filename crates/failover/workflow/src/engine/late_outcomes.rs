//! Outcomes of calls that an earlier leader has made and could not journal.

use serde::{Deserialize, Serialize};

use super::Engine;
use super::outcomes::truncate_outcome;
use crate::stage::Phase;
use crate::{Act, Call, ExecutionId, Outcome, Token};

/// The certain outcome of one attempt of a stage.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LateOutcome {
    execution: ExecutionId,
    stage: String,
    attempt: u32,
    token: Token,
    outcome: Outcome,
}

impl LateOutcome {
    /// Keeps the outcome of a call for the next leader; `None` if that leader would gain nothing
    /// from the outcome.
    pub fn of(call: &Call, outcome: &Outcome) -> Option<Self> {
        let is_certain = matches!(
            outcome,
            Outcome::Applied { .. } | Outcome::NotApplied { .. }
        );
        if !is_certain || !call.outlasts_leadership() {
            return None;
        }

        Some(Self {
            execution: call.execution.clone(),
            stage: call.stage.clone(),
            attempt: call.attempt,
            token: call.token,
            outcome: truncate_outcome(outcome.clone()),
        })
    }

    /// The token of its call.
    pub fn token(&self) -> Token {
        self.token
    }
}

impl Engine {
    /// Whether the attempt is still open. A later attempt or an operator's decision closes it.
    pub fn awaits(&self, late: &LateOutcome) -> bool {
        self.awaiting_stage(late).is_some()
    }

    /// Accepts the outcome if its attempt is still open. It takes effect once it is durable.
    pub fn accept_late(&mut self, late: &LateOutcome) {
        let Some(position) = self.awaiting_stage(late) else {
            return;
        };
        let Some(execution) = self.open_execution_mut(&late.execution) else {
            return;
        };

        let in_flight = &mut execution.stages[position].in_flight;
        if in_flight.accept_answer(late.token.index, &late.outcome) {
            execution.request_evaluation();
        }
    }

    /// The position of the stage that awaits an outcome, within the outcome's execution.
    fn awaiting_stage(&self, late: &LateOutcome) -> Option<usize> {
        let execution = self.open_execution(&late.execution)?;
        let position = execution.position(&late.stage)?;
        let stage = &execution.stages[position];

        // A restored store can give the same journal index to another call.
        if matches!(stage.phase, Phase::Running { intent } if intent != late.token) {
            return None;
        }

        let is_open = stage.attempts == late.attempt
            && stage.awaited_act(late.token.index) == Some(Act::Apply);
        is_open.then_some(position)
    }
}
