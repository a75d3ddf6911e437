//! Accepts the outcomes of this process's calls.

use super::{Engine, OutcomeReceipt};
use crate::record::Owes;
use crate::subject::Subject;
use crate::{Call, Outcome};

/// The maximum length in bytes of an agent's text, which is stored in the journal.
const TEXT_BYTES_MAX: usize = 4096;
/// The maximum number of an agent's outputs that are stored in the journal.
const OUTPUTS_MAX: usize = 64;

impl Engine {
    /// Accepts the outcome of a call. The outcome takes effect once it is durable.
    pub fn outcome(&mut self, call: &Call, outcome: Outcome) -> OutcomeReceipt {
        if call.token.epoch != self.epoch {
            return OutcomeReceipt::Late;
        }

        let outcome = truncate_outcome(outcome);
        let intent = call.token.index;
        let mut obligations = self.obligations.values_mut();
        let Some(obligation) = obligations.find(|obligation| obligation.awaits(intent)) else {
            return self.accept_stage_outcome(call, outcome);
        };

        obligation.request_evaluation();
        if obligation.in_flight.accept_answer(intent, &outcome) {
            OutcomeReceipt::Taken
        } else {
            OutcomeReceipt::Late
        }
    }

    fn accept_stage_outcome(&mut self, call: &Call, outcome: Outcome) -> OutcomeReceipt {
        let Some(execution) = self.open_execution_mut(&call.execution) else {
            return OutcomeReceipt::Late;
        };
        let Some(position) = execution.position(&call.stage) else {
            return OutcomeReceipt::Late;
        };

        let intent = call.token.index;
        let stage = &mut execution.stages[position];
        let is_awaited = stage.awaited_act(intent).is_some();
        if is_awaited && stage.in_flight.accept_answer(intent, &outcome) {
            execution.request_evaluation();
            return OutcomeReceipt::Taken;
        }

        // The stage has given the attempt up and moved on, but the attempt has taken effect after
        // all. The obligations that it reports must still be met.
        if !is_awaited
            && let Outcome::Applied {
                owed: Some(first),
                also_owed,
                ..
            } = outcome
            && stage.in_flight.take_given_up(intent)
        {
            for owed in std::iter::once(*first).chain(also_owed) {
                let subject = Subject::Stage {
                    execution: call.execution.clone(),
                    stage: call.stage.clone(),
                };
                self.pending_obligations.push(Owes { of: subject, owed });
            }
        }

        OutcomeReceipt::Late
    }
}

/// Truncates an agent's texts and outputs, because they are stored in the journal.
pub(super) fn truncate_outcome(mut outcome: Outcome) -> Outcome {
    match &mut outcome {
        Outcome::Applied {
            detail,
            outputs,
            owed,
            also_owed,
            ..
        } => {
            truncate_text(detail);
            while outputs.len() > OUTPUTS_MAX {
                outputs.pop_last();
            }
            outputs.values_mut().for_each(truncate_text);
            for owed in owed.as_deref_mut().into_iter().chain(also_owed) {
                truncate_text(&mut owed.what);
            }
        }
        Outcome::NotApplied { reason, .. }
        | Outcome::Unreachable { reason, .. }
        | Outcome::Unknown { reason, .. }
        | Outcome::Stale { reason } => truncate_text(reason),
        Outcome::Ask { question, .. } => truncate_text(question),
    }

    outcome
}

fn truncate_text(text: &mut String) {
    if text.len() <= TEXT_BYTES_MAX {
        return;
    }

    let mut length = TEXT_BYTES_MAX;
    while !text.is_char_boundary(length) {
        length -= 1;
    }
    text.truncate(length);
    text.push('…');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Op, Owed};

    #[test]
    fn the_text_of_every_obligation_is_truncated() {
        let op = serde_json::json!({"approval": {"question": "go?", "persons": 1}});
        let owed = Owed {
            region: "eu".to_owned(),
            what: "x".repeat(2 * TEXT_BYTES_MAX),
            op: serde_json::from_value::<Op>(op).unwrap(),
        };
        let outcome = Outcome::Applied {
            detail: String::new(),
            outputs: Default::default(),
            owed: Some(Box::new(owed.clone())),
            also_owed: vec![owed],
        };

        let stored = serde_json::to_string(&truncate_outcome(outcome)).unwrap();
        assert_eq!(stored.matches("x…").count(), 2);
    }
}
