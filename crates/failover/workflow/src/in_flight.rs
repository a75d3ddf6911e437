//! What this process knows of its calls beyond the journal.

use std::time::Duration;

use pointsman_base::Mono;

use super::{Act, Call, Outcome};

/// The time after which an agent that must have been aborted is no longer expected to answer.
const OVERDUE_AFTER: Duration = Duration::from_secs(2);

/// The dispatched call of a stage or an obligation, and an answer that is not in the journal yet.
/// Calls are identified by the journal index of their intent.
#[derive(Clone, Debug, Default)]
pub(super) struct InFlight {
    sent: Option<SentCall>,
    received: Option<ReceivedAnswer>,
    /// The intent of an attempt that was given up without an answer.
    given_up: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct SentCall {
    intent: u64,
    overdue_at: Mono,
}

#[derive(Clone, Debug)]
struct ReceivedAnswer {
    intent: u64,
    outcome: Outcome,
}

impl InFlight {
    /// Records that a call was dispatched, and returns when its answer is overdue.
    pub fn note_sent(&mut self, call: &Call, now: Mono) -> Mono {
        let overdue_at = now + call.aborted_after() + OVERDUE_AFTER;
        self.sent = Some(SentCall {
            intent: call.token.index,
            overdue_at,
        });
        overdue_at
    }

    /// When the answer to this intent is overdue; `None` if its call was not dispatched.
    pub fn overdue_at(&self, intent: u64) -> Option<Mono> {
        let sent = self.sent?;
        (sent.intent == intent).then_some(sent.overdue_at)
    }

    /// Whether the call of this intent was dispatched, and its answer is not in the journal yet.
    pub fn was_sent(&self, intent: u64) -> bool {
        self.overdue_at(intent).is_some()
    }

    /// Whether the call of this intent was dispatched, and no answer has arrived.
    pub fn is_unanswered(&self, intent: u64) -> bool {
        self.was_sent(intent) && self.answer(intent).is_none()
    }

    /// The answer to this intent, if it has arrived.
    pub fn answer(&self, intent: u64) -> Option<&Outcome> {
        let received = self.received.as_ref()?;
        (received.intent == intent).then_some(&received.outcome)
    }

    /// Stores the first answer to an awaited intent. Returns whether the answer was stored.
    pub fn accept_answer(&mut self, intent: u64, outcome: &Outcome) -> bool {
        if self.answer(intent).is_some() {
            return false;
        }

        // A late answer to a call that was given up counts only if it is certain.
        let is_certain = matches!(
            outcome,
            Outcome::Applied { .. } | Outcome::NotApplied { .. }
        );
        if !self.was_sent(intent) && !is_certain {
            return false;
        }

        self.received = Some(ReceivedAnswer {
            intent,
            outcome: outcome.clone(),
        });
        true
    }

    /// Forgets a call whose answer is in the journal. An attempt that its agent has not answered is
    /// remembered for [`Self::take_given_up`].
    pub fn finish_call(&mut self, intent: u64, act: Act) {
        if act == Act::Apply {
            self.given_up = self.is_unanswered(intent).then_some(intent);
        }
        self.clear();
    }

    /// Whether this attempt was given up without an answer. Returns `true` only once.
    pub fn take_given_up(&mut self, intent: u64) -> bool {
        self.given_up
            .take_if(|given_up| *given_up == intent)
            .is_some()
    }

    /// Forgets the dispatched call and its answer.
    pub fn clear(&mut self) {
        self.sent = None;
        self.received = None;
    }
}

/// How a call has ended, before it is decided what follows.
pub(super) struct CallResult {
    /// The journal index of the call's intent.
    pub intent: u64,
    pub act: Act,
    pub outcome: Outcome,
    /// The daemon itself is the reason why no answer came: it was restarted, or it never dispatched
    /// the call.
    pub lost: bool,
}

impl CallResult {
    /// The result of a call that its agent has answered.
    pub fn answered(intent: u64, act: Act, outcome: Outcome) -> Self {
        Self {
            intent,
            act,
            outcome,
            lost: false,
        }
    }

    /// The result of a call whose answer is overdue.
    pub fn overdue(intent: u64, act: Act) -> Self {
        let reason = "the agent never answered".to_owned();
        Self {
            intent,
            act,
            outcome: Outcome::Unknown { reason, shut: None },
            lost: false,
        }
    }

    /// The result of a call that an earlier process has left unanswered.
    pub fn lost_in_restart(intent: u64, act: Act) -> Self {
        let reason = "the daemon was restarted before the answer came".to_owned();
        Self {
            intent,
            act,
            outcome: Outcome::Unknown { reason, shut: None },
            lost: true,
        }
    }
}
