//! Outcomes of calls that an earlier leader has made and could not journal.

use pointsman_base::Mono;
use serde::{Deserialize, Serialize};

use super::Engine;
use super::terms::clipped;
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
    /// `None` if the next leader would gain nothing from the outcome.
    pub fn of(call: &Call, outcome: &Outcome) -> Option<Self> {
        let is_certain = matches!(
            outcome,
            Outcome::Applied { .. } | Outcome::NotApplied { .. }
        );
        (is_certain && call.outlasts_leadership()).then(|| Self {
            execution: call.execution.clone(),
            stage: call.stage.clone(),
            attempt: call.attempt,
            token: call.token,
            outcome: clipped(outcome.clone()),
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
        self.awaiting(late).is_some()
    }

    /// Accepts the outcome if its attempt is still open. It takes effect once it is durable.
    pub fn accept_late(&mut self, late: &LateOutcome) {
        if let Some((number, position)) = self.awaiting(late)
            && let Some(execution) = self.executions.get_mut(&number)
            && execution.stages[position]
                .in_flight
                .accept_answer(late.token.index, &late.outcome)
        {
            execution.evaluate_at = Mono::default();
        }
    }

    /// The number of the execution and the position of the stage that await an outcome.
    fn awaiting(&self, late: &LateOutcome) -> Option<(u64, usize)> {
        let number = late.execution.number()?;
        let execution = self
            .executions
            .get(&number)
            .filter(|execution| execution.id == late.execution)?;
        let position = execution.position(&late.stage)?;
        let stage = &execution.stages[position];

        // A restored store can give the same index to another call.
        let is_other = matches!(stage.phase, Phase::Running { intent } if intent != late.token);
        let is_open =
            stage.attempts == late.attempt && stage.awaits(late.token.index) == Some(Act::Apply);
        (is_open && !is_other).then_some((number, position))
    }
}
