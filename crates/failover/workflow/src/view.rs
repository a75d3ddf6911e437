//! How executions and obligations are shown to people and scripts.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::call::ObligationId;
use super::cause::{Cause, OrderVerb};
use super::moves::Move;
use super::seen::moment;
use super::{CountedLoss, Drill, ExecutionId, Hazard, Incident};
use crate::Subject;

/// Identifies a question. A stage gets a new ID each time it asks, and when an operator declines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct QuestionId(pub String);

impl fmt::Display for QuestionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The state of an execution.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A stage is running, or will start without an operator.
    Running,
    /// It waits for an operator, or until new work is allowed again.
    Paused,
    /// A stage failed. The execution ends once no call is in flight.
    Failing,
    /// An operator cancelled the execution. It ends once no call is in flight.
    Cancelling,
    /// Ended: every stage was done.
    Succeeded,
    /// Ended: a stage was skipped or deferred, or failed without stopping the others.
    SucceededWithExceptions,
    /// Ended: a stage failed.
    Failed,
    /// Ended: the execution was cancelled.
    Cancelled,
}

impl State {
    /// The state as shown to people.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Failing => "failing",
            Self::Cancelling => "cancelling",
            Self::Succeeded => "succeeded",
            Self::SucceededWithExceptions => "succeeded with exceptions",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    /// Whether the execution has ended.
    pub fn is_over(self) -> bool {
        matches!(
            self,
            Self::Succeeded | Self::SucceededWithExceptions | Self::Failed | Self::Cancelled
        )
    }
}

/// One execution, as shown.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ExecutionView {
    /// Id of the execution.
    pub id: ExecutionId,
    /// The workflow's name.
    pub workflow: String,
    /// The hash of the workflow's file at admission.
    pub hash: String,
    /// The site that runs it, or has run it, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why it was started.
    pub cause: Cause,
    /// The target region.
    pub activate: String,
    /// The source region.
    pub deactivate: String,
    /// The state of the execution.
    pub state: State,
    /// Where applications can write or where clients are sent, since when writes have been
    /// unavailable, and the command that recovers.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub headline: String,
    /// The reason for the state, unless it is obvious.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// Why the execution stays open although the reason for its start is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stays_because: Option<String>,
    /// A warning that names the other services that would lose their database through this move,
    /// and the command that moves them too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strands: Option<String>,
    /// What an operator must decide.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<Decision>,
    /// When it was admitted.
    pub started: Timestamp,
    /// When it ended; `None` while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Timestamp>,
    /// Its stages, in the order of the file.
    pub stages: Vec<StageView>,
    /// The databases and services that it moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// The execution's role in a whole drill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<Drill>,
    /// Lost transactions that agents have counted, also after its end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<CountedLoss>,
    /// The facts for the incident report; `None` if an earlier release started or ended the
    /// execution.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Box<Incident>>,
    /// The timeline of orders, questions and failed attempts, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub turns: Vec<Turn>,
}

/// Something that an operator must decide.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Decision {
    /// The stage; `None` if it is about the whole execution.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    /// Description of the decision.
    pub what: String,
    /// The part of `what` that follows the state of the stage. Only the daemon has it.
    #[serde(skip)]
    pub reason: String,
    /// The orders that an operator may give.
    pub choices: Vec<OrderVerb>,
    /// The same orders as commands, the most likely one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
    /// The risks that an approval accepts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hazards: Vec<Hazard>,
    /// Identifies the question, if the stage can be approved or declined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<QuestionId>,
    /// The text of a question that was declined, and can still be approved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declined_question: Option<String>,
    /// The stage is tried again without an operator while the outage lasts. Only the daemon has this.
    #[serde(skip)]
    pub is_repeated: bool,
}

impl Decision {
    /// The last sentence of the question that can be approved, which says what an approval does.
    pub fn headline(&self) -> Option<&str> {
        if self.question.is_none() || !self.choices.contains(&OrderVerb::Approve) {
            return None;
        }

        // In `what`, the question follows a prefix that ends with a colon.
        let question = match &self.declined_question {
            Some(question) => question.as_str(),
            None => self.what.split_once(": ")?.1,
        };

        match question.rfind('?') {
            Some(end) => question[..=end].rsplit(". ").next(),
            None => question.lines().next(),
        }
    }

    /// All that an operator must read before deciding: `what`, and a declined question on a line of
    /// its own.
    pub fn describe(&self) -> String {
        match &self.declined_question {
            Some(question) => format!("{}\nIts question: {question}", self.what),
            None => self.what.clone(),
        }
    }
}

/// The state of a stage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageState {
    /// Not begun yet.
    Waiting,
    /// A call is in flight.
    Running,
    /// Waits for the next attempt.
    BackingOff,
    /// An attempt may have taken effect, and will be checked.
    Uncertain,
    /// The outcome is being checked.
    Looking,
    /// Only an operator can determine whether the stage took effect.
    Unresolved,
    /// Waits for an approval.
    Asking,
    /// An operator has declined.
    Declined,
    /// Another owner controls the target.
    Fenced,
    /// Given up.
    Failed,
    /// Done, according to its agent.
    Applied,
    /// Done, according to an operator.
    Vouched,
    /// Skipped by an operator, or because of its condition.
    Skipped,
    /// Not done, and turned into an obligation.
    Deferred,
    /// A state that a later release has introduced.
    #[serde(other)]
    Other,
}

impl StageState {
    /// The state as written in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::BackingOff => "backing_off",
            Self::Uncertain => "uncertain",
            Self::Looking => "looking",
            Self::Unresolved => "unresolved",
            Self::Asking => "asking",
            Self::Declined => "declined",
            Self::Fenced => "fenced",
            Self::Failed => "failed",
            Self::Applied => "applied",
            Self::Vouched => "vouched",
            Self::Skipped => "skipped",
            Self::Deferred => "deferred",
            Self::Other => "other",
        }
    }
}

impl fmt::Display for StageState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One stage, as shown.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StageView {
    /// Name of the stage.
    pub name: String,
    /// Name of its agent.
    pub agent: String,
    /// The state of the stage.
    pub state: StageState,
    /// How often it was tried.
    pub attempts: u32,
    /// The latest status message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// Stages that must be settled before it begins, and are not yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<String>,
    /// All stages that must be settled before it begins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<String>,
    /// Who has approved its newest question.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approved_by: Vec<String>,
    /// The stage is a rollback or is in `finally`, and so runs after the main stages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub runs_last: bool,
    /// When its first call was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<Timestamp>,
    /// When it ended; `None` while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Timestamp>,
    /// When the next attempt or check starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Timestamp>,
    /// Values that its agent has returned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, String>,
}

/// One obligation, as shown.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ObligationView {
    /// Number of the obligation.
    pub id: ObligationId,
    /// The region that is quarantined until the obligation is met; with `within`, the name of a
    /// server.
    pub region: String,
    /// The region of that server, if it is the new writer's region. That region is not quarantined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
    /// A description of the obligation.
    pub what: String,
    /// The execution that opened the obligation.
    pub execution: ExecutionId,
    /// The stage that opened the obligation.
    pub stage: String,
    /// When the obligation was opened.
    pub since: Timestamp,
    /// Attempts to settle it so far.
    pub attempts: u32,
    /// The latest status message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// When it is tried again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Timestamp>,
    /// Whether an operator must decide about it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_operator: bool,
}

impl ObligationView {
    /// The region in which the obligation must be met.
    pub fn place(&self) -> &str {
        self.within.as_deref().unwrap_or(&self.region)
    }
}

impl ExecutionView {
    /// One of its stages as the subject of an order; without a stage, the execution itself.
    pub fn subject(&self, stage: Option<&str>) -> Subject {
        match stage {
            Some(stage) => Subject::Stage {
                execution: self.id.clone(),
                stage: stage.to_owned(),
            },
            None => Subject::Execution(self.id.clone()),
        }
    }

    /// Whether this is a drill that sends a share of the clients to another region for a while.
    pub fn is_partial_drill(&self) -> bool {
        let stage_names = self.stages.iter().map(|stage| stage.name.as_str());
        self.workflow.ends_with(Drill::SUFFIX) && stage_names.eq(Drill::STAGES)
    }

    /// Whether the two executions are the moves of one whole drill.
    pub fn shares_drill_with(&self, other: &Self) -> bool {
        self.reverts_drill(other) || other.reverts_drill(self)
    }

    /// Whether this execution moves back what `outbound` has moved in a whole drill.
    fn reverts_drill(&self, outbound: &Self) -> bool {
        matches!(&self.drill, Some(Drill::Back { of, .. }) if *of == outbound.id)
    }

    /// Describes when and why the execution ended.
    pub(super) fn describe_end(&self) -> String {
        let since = match self.ended {
            Some(ended) => format!(" since {}", moment(ended)),
            None => String::new(),
        };
        let why = match &self.why {
            Some(why) => format!(": {why}"),
            None => String::new(),
        };

        format!("`{}` has been over{since}{why}", self.id)
    }

    /// Time from its admission to its end, by the wall clock; `None` while it is open.
    pub fn took(&self) -> Option<Duration> {
        Duration::try_from(self.ended?.duration_since(self.started)).ok()
    }
}

/// An entry in the timeline of an execution: an order, a question or a failed attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Turn {
    /// When it was journaled.
    pub at: Timestamp,
    /// The stage; `None` if the entry concerns the whole execution.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    /// The order, and who gave it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<(OrderVerb, String)>,
    /// The reason for the order, or the outcome of the attempt.
    pub what: String,
}
