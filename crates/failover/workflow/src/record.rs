//! The journal records of executions, which are the only state that outlives the process.
//!
//! A record states a fact and the decision that was taken on it, and replay never decides again. A
//! later release, other random numbers or a slower clock therefore cannot change the meaning of an
//! old journal.
//!
//! The records of one execution form a *thread*, which its first record opens. A restart reads open
//! threads in full, and only the last record of each closed thread.

use std::time::Duration;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::cause::{By, Cause, OrderVerb};
use super::view::ExecutionView;
use super::{Act, Outcome, Owed, Plan, Token};
use crate::subject::{Subject, Thread};

/// Position and time of a record in the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// Epoch of the process that wrote the record, and the record's index.
    pub token: Token,
    /// The wall clock at that time, for people.
    pub at: Timestamp,
}

/// One fact in the journal.
#[derive(Clone, PartialEq, Debug)]
pub enum Record {
    /// An execution was admitted. Opens its thread; its id holds this record's index.
    Started(Box<Started>),
    /// A call is about to be made.
    Intent(Intent),
    /// A call has ended. Includes the decision on its outcome.
    Answer(Box<Answer>),
    /// An operator, or the daemon itself, has given an order.
    Order(ExecutionOrder),
    /// A timeout has passed.
    Expired(Expired),
    /// An obligation that no awaited answer has reported.
    Owes(Box<Owes>),
    /// An execution has ended. Closes its thread.
    Settled(Box<ExecutionView>),
}

/// An execution was admitted.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Started {
    /// Why it was started.
    pub cause: Cause,
    /// What it will do, with every target chosen.
    pub plan: Plan,
    /// The random part of the id. A lost or restored store reuses journal indices, and a target
    /// that remembers idempotency keys must not confuse this execution with an older one.
    pub tag: String,
    /// The return of a replaced writer that has started the execution. Earlier releases ignore
    /// this, and see an execution that an operator started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<super::Return>,
}

/// A call is about to be made.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Intent {
    /// The stage or obligation that the call is for.
    pub of: Subject,
    /// Whether the call is to act or to check.
    pub act: Act,
    /// Number of the attempt, from 1; a check has the number of the attempt that it asks about.
    pub attempt: u32,
    /// The latest status message of an obligation, whose earlier records are not replayed. Empty
    /// for stages.
    #[serde(rename = "heard", default, skip_serializing_if = "String::is_empty")]
    pub status_message: String,
}

/// A call has ended.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The stage or obligation that the call was for.
    pub of: Subject,
    /// The index of the call's intent.
    pub intent: u64,
    /// How it ended.
    pub outcome: Outcome,
    /// The decision taken on the outcome.
    pub then: Then,
    /// No answer came, because the process that waited for it was gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}

/// What follows from an outcome. Decided once, by `crate::retry_rules`, and stored.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Then {
    /// The operation is done.
    Done,
    /// Retry the operation.
    #[serde(rename = "again")]
    RetryAttempt {
        /// The delay, counted from the time at which the record is applied or replayed.
        after: Duration,
    },
    /// Check whether the operation took effect.
    #[serde(rename = "look")]
    CheckOutcome {
        /// The delay, counted from the time at which the record is applied or replayed.
        after: Duration,
    },
    /// An operator must answer the agent's question.
    Ask,
    /// Only an operator can determine whether the operation took effect.
    Unresolved,
    /// Another owner controls the target now.
    Fenced,
    /// The stage fails.
    Fail {
        /// Reason shown to operators.
        why: String,
    },
    /// The stage counts as settled, and its operation becomes an obligation.
    Defer(Box<Owed>),
}

/// An order to an execution, a stage or an obligation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExecutionOrder {
    /// What the order is about.
    pub of: Subject,
    /// The order itself.
    pub what: OrderVerb,
    /// Who gave the order, and why.
    pub by: By,
}

impl ExecutionOrder {
    /// An order that the daemon itself gives.
    pub(super) fn by_daemon(subject: Subject, verb: OrderVerb, why: &str) -> Self {
        Self {
            of: subject,
            what: verb,
            by: By::daemon(why),
        }
    }
}

/// A timeout has passed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Expired {
    /// The execution, or a stage between two attempts.
    pub of: Subject,
}

/// An obligation that no awaited answer has reported: the answer arrived after the call was
/// abandoned, or an operator has vouched for a promotion whose fences are unconfirmed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Owes {
    /// The stage that opened the obligation.
    pub of: Subject,
    /// What is owed.
    pub owed: Owed,
}

/// A record as it is read back at a restart.
#[derive(Clone, PartialEq, Debug)]
pub struct Replayed {
    /// Position and time of the record.
    pub stamp: Stamp,
    /// Content of the record.
    pub record: Record,
    /// Whether the thread that the record opened is still open. For example, an answer that opened
    /// an obligation is read back with its execution even after the obligation is met.
    pub open: bool,
}

impl Record {
    /// Prefix of all kinds.
    pub const PREFIX: &str = "workflow.";

    /// The record's kind, as the journal names it.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Started(_) => "workflow.started",
            Self::Intent(_) => "workflow.intent",
            Self::Answer(_) => "workflow.answer",
            Self::Order(_) => "workflow.order",
            Self::Expired(_) => "workflow.expired",
            Self::Owes(_) => "workflow.owes",
            Self::Settled(_) => "workflow.settled",
        }
    }

    /// The record's content, as JSON.
    pub fn body(&self) -> String {
        let json = match self {
            Self::Started(started) => serde_json::to_string(started),
            Self::Intent(intent) => serde_json::to_string(intent),
            Self::Answer(answer) => serde_json::to_string(answer),
            Self::Order(order) => serde_json::to_string(order),
            Self::Expired(expired) => serde_json::to_string(expired),
            Self::Owes(owes) => serde_json::to_string(owes),
            Self::Settled(view) => serde_json::to_string(view),
        };
        json.expect("keys are texts and numbers are finite, so it always serialises")
    }

    /// Reads a record back. `None` if its kind belongs to another part of the program.
    ///
    /// # Errors
    /// When its JSON is not what Pointsman writes.
    pub fn read(kind: &str, body: &str) -> Option<Result<Self, String>> {
        let parsed = match kind.strip_prefix(Self::PREFIX)? {
            "started" => serde_json::from_str(body).map(Self::Started),
            "intent" => serde_json::from_str(body).map(Self::Intent),
            "answer" => serde_json::from_str(body).map(Self::Answer),
            "order" => serde_json::from_str(body).map(Self::Order),
            "expired" => serde_json::from_str(body).map(Self::Expired),
            "owes" => serde_json::from_str(body).map(Self::Owes),
            "settled" => serde_json::from_str(body).map(Self::Settled),
            other => return Some(Err(format!("`{other}` is a kind of a later version"))),
        };
        Some(parsed.map_err(|error| error.to_string()))
    }

    /// What the record is about; `None` for the first and the last record of an execution.
    pub(super) fn subject(&self) -> Option<&Subject> {
        match self {
            Self::Started(_) | Self::Settled(_) => None,
            Self::Intent(intent) => Some(&intent.of),
            Self::Answer(answer) => Some(&answer.of),
            Self::Order(order) => Some(&order.of),
            Self::Expired(expired) => Some(&expired.of),
            Self::Owes(owes) => Some(&owes.of),
        }
    }

    /// The obligation that the record opens.
    pub(super) fn opened_obligation(&self) -> Option<&Owed> {
        match self {
            Self::Answer(answer) => match (&answer.outcome, &answer.then) {
                (Outcome::Applied { owed, .. }, Then::Done) => owed.as_deref(),
                (_, Then::Defer(owed)) => Some(owed),
                _ => None,
            },
            Self::Owes(owes) => Some(&owes.owed),
            _ => None,
        }
    }

    /// The threads that the record belongs to: that of its subject, and that of an obligation which
    /// it opens.
    pub fn threads(&self) -> Vec<Thread> {
        let mut threads = Vec::from_iter(self.subject_thread());
        if self.opened_obligation().is_some() {
            threads.push(Thread::Opens);
        }
        threads
    }

    /// How the record belongs to the thread of its execution or obligation.
    fn subject_thread(&self) -> Option<Thread> {
        let subject = match self {
            Self::Started(_) => return Some(Thread::Opens),
            Self::Settled(view) => return view.id.number().map(Thread::Closes),
            _ => self.subject()?,
        };
        let Subject::Obligation(id) = subject else {
            return subject.thread();
        };

        match self {
            // An obligation's intent carries the whole state, so earlier calls need no replay.
            Self::Intent(_) => Some(Thread::Replaces(id.0)),
            Self::Answer(answer) if answer.then == Then::Done => Some(Thread::Ends(id.0)),
            Self::Order(order) if order.what == OrderVerb::Applied => Some(Thread::Ends(id.0)),
            _ => subject.thread(),
        }
    }
}
