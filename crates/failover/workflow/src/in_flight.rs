//! What this process knows of its calls beyond the journal.

use std::time::Duration;

use pointsman_base::Mono;

use super::{Act, Call, Outcome};

/// An agent that has not answered this long after it must have been aborted never will.
const OVERDUE_AFTER: Duration = Duration::from_secs(2);

/// Calls that were dispatched, and answers that are not in the journal yet.
#[derive(Clone, Debug, Default)]
pub(super) struct InFlight {
    /// The intent of the dispatched call, and when its answer is overdue.
    sent: Option<(u64, Mono)>,
    /// An answer, and the intent it answers.
    received: Option<(u64, Outcome)>,
    /// Intent of a call to act that was given up without an answer.
    given_up: Option<u64>,
}

impl InFlight {
    /// Records that a call was dispatched, and returns when its answer is overdue.
    pub fn send(&mut self, call: &Call, now: Mono) -> Mono {
        let overdue = now + call.aborted_after() + OVERDUE_AFTER;
        self.sent = Some((call.token.index, overdue));
        overdue
    }

    /// When the answer to this intent is overdue; `None` if its call was not dispatched.
    pub fn overdue(&self, intent: u64) -> Option<Mono> {
        self.sent
            .filter(|(sent, _)| *sent == intent)
            .map(|(_, overdue)| overdue)
    }

    /// The answer to this intent, if it has come.
    pub fn answer(&self, intent: u64) -> Option<&Outcome> {
        self.received
            .as_ref()
            .filter(|(received, _)| *received == intent)
            .map(|(_, outcome)| outcome)
    }

    /// Keeps the first answer to an awaited intent. Returns whether it was kept.
    pub fn accept_answer(&mut self, intent: u64, outcome: &Outcome) -> bool {
        let certain = matches!(
            outcome,
            Outcome::Applied { .. } | Outcome::NotApplied { .. }
        );

        // A late answer to a call that was given up counts only if it is certain.
        if self.answer(intent).is_some() || (self.overdue(intent).is_none() && !certain) {
            return false;
        }

        self.received = Some((intent, outcome.clone()));
        true
    }

    /// Forgets a call whose answer is in the journal.
    pub fn clear(&mut self, intent: u64, act: Act) {
        if act == Act::Apply {
            let unheard = self.overdue(intent).is_some() && self.answer(intent).is_none();
            self.given_up = unheard.then_some(intent);
        }
        self.sent = None;
        self.received = None;
    }

    /// Whether a call to act was given up without an answer. Returns `true` only once.
    pub fn take_given_up(&mut self, intent: u64) -> bool {
        self.given_up
            .take_if(|given_up| *given_up == intent)
            .is_some()
    }

    /// Forgets all calls: their answers are in the journal.
    pub fn settle(&mut self) {
        self.sent = None;
        self.received = None;
    }
}
