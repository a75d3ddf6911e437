//! One call to an agent, and how it ended.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::HostPort;
use serde::{Deserialize, Serialize};

use super::{
    Approval, DatabaseNode, DatabaseOp, DatabaseRole, Hazard, Op, OwedFence, PromotionRequest,
};
use crate::TookOver;
use crate::agents::approval::ApprovalOp;
use crate::agents::database::op::Lowered;

pub use pointsman_base::Token;

/// Id of one execution: the workflow's name, the journal index of the execution's first record, and
/// a random tag, as in `petstore-failover-417-k3fq`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ExecutionId(pub String);

impl ExecutionId {
    /// Joins the three parts.
    pub fn new(workflow: &str, number: u64, tag: &str) -> Self {
        Self(format!("{workflow}-{number}-{tag}"))
    }

    /// Journal index of the execution's first record; `None` if this is not a valid id.
    pub fn number(&self) -> Option<u64> {
        self.0.rsplit('-').nth(1)?.parse().ok()
    }

    /// The name of its workflow.
    pub fn workflow(&self) -> Option<&str> {
        self.0.rsplitn(3, '-').nth(2)
    }
}

impl fmt::Display for ExecutionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A request to an agent. Its intent is in the journal before the agent sees it.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// Execution that the call belongs to.
    pub execution: ExecutionId,
    /// Name of the stage.
    pub stage: String,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Whether to act, or to check whether an earlier call took effect.
    pub act: Act,
    /// Fencing token: targets refuse calls with an older token.
    pub token: Token,
    /// The operation to perform.
    pub op: Op,
    /// How long the agent may try; after that the outcome is unknown.
    pub timeout: Duration,
    /// When the stage's first call was made, possibly by an earlier process.
    pub began: Option<Timestamp>,
    /// Whether an operator has approved the agent's question.
    pub approved: bool,
    /// The text of the agent's last question.
    pub asked: String,
    /// The hazards of that question. `None` if the question or the call comes from release 0.1,
    /// which has none.
    pub hazards: Option<Vec<Hazard>>,
}

impl Call {
    /// Whether the call continues if its site stops leading. The next leader must wait for its
    /// timeout anyway, and an interrupted hook would leave the outcome unknown.
    pub fn outlasts_leadership(&self) -> bool {
        self.act == Act::Apply && !self.op.refuses_old_tokens()
    }

    /// What an operator has approved.
    pub fn approval(&self) -> Approval<'_> {
        match (self.approved, &self.hazards) {
            (false, _) => Approval::None,
            (true, Some(hazards)) => Approval::Hazards(hazards),
            (true, None) => Approval::Text(&self.asked),
        }
    }

    /// Key that is the same for all attempts of a stage, so that a target acts only once.
    pub fn idempotency_key(&self) -> String {
        format!("{}/{}", self.execution, self.stage)
    }

    /// Time beyond the timeout in which a promotion that has failed may undo its fence. The timeout
    /// may be the very cause of the failure, and applications have no writer until the fence is
    /// undone.
    pub fn undo_time(&self) -> Duration {
        let promotes =
            |op: &DatabaseOp| op.role == DatabaseRole::Writer && op.spanning_patroni().is_none();
        match self.op.database() {
            Some(op) if self.act == Act::Apply && promotes(op) => UNDO_TIME,
            _ => Duration::ZERO,
        }
    }

    /// Time after which an agent that has not ended is aborted, so that it cannot act after a check
    /// has found nothing done.
    pub fn aborted_after(&self) -> Duration {
        self.timeout + self.undo_time() + CLOSE_MAX
    }
}

/// Enough to log in at all servers again, lock them, and wait until an earlier promotion would
/// show.
const UNDO_TIME: Duration = Duration::from_secs(15);

/// The time that an agent has, after its timeout, to close what it has opened.
pub(super) const CLOSE_MAX: Duration = Duration::from_secs(3);

/// The purpose of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// Perform the operation.
    Apply,
    /// Check whether an earlier call with an unknown outcome took effect. Changes nothing, except
    /// that it completes a [`PromotionRequest`].
    Observe,
}

/// How a call ended.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The operation took effect.
    Applied {
        /// What was done, for operators.
        detail: String,
        /// Further results by name, such as log positions, for operators.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        outputs: BTreeMap<String, String>,
        /// An obligation: work that could not be done now and must be done later.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owed: Option<Box<Owed>>,
        /// Further obligations. A record opens only one, so each of these gets a record of its own.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        also_owed: Vec<Owed>,
    },
    /// The operation did not take effect, and can no longer do so.
    NotApplied {
        /// Reason shown to operators.
        reason: String,
        /// Whether to try again.
        retry: RetryAdvice,
        /// Applications that the attempt leaves shut out of their database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shut: Option<Box<Shut>>,
        /// How far an attempt to change the roles of a database has come.
        #[serde(default, skip_serializing_if = "Effect::is_possible")]
        effect: Effect,
    },
    /// The target is unreachable, and nothing was sent. A stage that can become an obligation is
    /// deferred; any other stage is retried.
    Unreachable {
        /// Reason shown to operators.
        reason: String,
        /// Applications that the attempt leaves shut out of their database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shut: Option<Box<Shut>>,
    },
    /// The operation may have taken effect, or may still do so. Only a check or an operator can
    /// resolve this.
    Unknown {
        /// Reason shown to operators.
        reason: String,
        /// Applications that the attempt leaves shut out of their database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shut: Option<Box<Shut>>,
    },
    /// The target has seen a newer token: another owner controls it now.
    Stale {
        /// Reason shown to operators.
        reason: String,
    },
    /// The agent needs an operator's approval to continue.
    Ask {
        /// The question to the operator.
        question: String,
        /// The risks that an approval accepts.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        hazards: Vec<Hazard>,
        /// Applications that the attempt leaves shut out of their database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shut: Option<Box<Shut>>,
    },
}

/// What an unfinished attempt has done to a database. Earlier releases neither write nor read this.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// It may have fenced, barred or promoted a server.
    #[default]
    Possible,
    /// It ended before any such step.
    None,
    /// It stopped before any such step, because the outage may be over.
    Yielded,
}

impl Effect {
    pub(super) fn is_possible(&self) -> bool {
        *self == Self::Possible
    }
}

impl Outcome {
    /// Every kind of outcome, as a metric label.
    pub const KINDS: [&str; 6] = [
        "applied",
        "not_applied",
        "unreachable",
        "unknown",
        "stale",
        "ask",
    ];

    /// A failure that says nothing about fences.
    pub fn not_applied(reason: impl Into<String>, retry: RetryAdvice) -> Self {
        Self::NotApplied {
            reason: reason.into(),
            retry,
            shut: None,
            effect: Effect::Possible,
        }
    }

    /// The outcome of an attempt that has changed nothing, because the outage may be over.
    pub fn yielded(reason: String) -> Self {
        Self::NotApplied {
            reason,
            retry: RetryAdvice::Backoff,
            shut: None,
            effect: Effect::Yielded,
        }
    }

    pub(super) fn has_yielded(&self) -> bool {
        matches!(
            self,
            Self::NotApplied {
                effect: Effect::Yielded,
                ..
            }
        )
    }

    /// A successful outcome that leaves these obligations. An obligation within the new writer's
    /// region is never put first, because release 0.1 sees only the first obligation.
    pub fn applied_owing(
        detail: String,
        outputs: BTreeMap<String, String>,
        mut owed: Vec<Owed>,
    ) -> Self {
        let first = owed
            .iter()
            .position(|owed| owed.fence().is_none_or(|fence| fence.within.is_none()));
        Self::Applied {
            detail,
            outputs,
            owed: first.map(|first| Box::new(owed.remove(first))),
            also_owed: owed,
        }
    }

    /// Applications that an unfinished attempt leaves shut out of their database.
    pub fn shut(&self) -> Option<&Shut> {
        match self {
            Self::NotApplied { shut, .. }
            | Self::Unreachable { shut, .. }
            | Self::Unknown { shut, .. }
            | Self::Ask { shut, .. } => shut.as_deref(),
            Self::Applied { .. } | Self::Stale { .. } => None,
        }
    }

    /// The promotion that an unfinished attempt has seen.
    pub fn promoted(&self) -> Option<&Promoted> {
        self.shut()?.promoted.as_ref()
    }

    /// The request to a provider that an unfinished attempt leaves.
    pub fn request(&self) -> Option<&PromotionRequest> {
        self.shut()?.request.as_ref()
    }

    /// The kind of outcome (a metric label), and its text.
    pub fn kind_and_text(&self) -> (&'static str, &str) {
        match self {
            Self::Applied { detail, .. } => ("applied", detail),
            Self::NotApplied { reason, .. } => ("not_applied", reason),
            Self::Unreachable { reason, .. } => ("unreachable", reason),
            Self::Unknown { reason, .. } => ("unknown", reason),
            Self::Stale { reason } => ("stale", reason),
            Self::Ask { question, .. } => ("ask", question),
        }
    }
}

/// Whether to try again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetryAdvice {
    /// Try again after the stage's backoff.
    Backoff,
    /// Try again after this long, as the target asked (`Retry-After`), or after the backoff if that
    /// is longer.
    After(Duration),
    /// Do not retry: another attempt would fail in the same way.
    Never,
}

/// An obligation: work that must be done before a region may serve again.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Owed {
    /// The region that is quarantined until the obligation is met.
    pub region: String,
    /// A description of the obligation, for operators.
    pub what: String,
    /// The operation that meets the obligation.
    pub op: Op,
}

impl Owed {
    /// The fence that is owed, if the obligation names its promotion or its server.
    pub fn fence(&self) -> Option<&OwedFence> {
        self.op.database()?.owed.as_deref()
    }

    /// Whether `other` is about the same server, or about its whole region.
    pub(super) fn is_met_by(&self, other: &Self) -> bool {
        let server = |owed: &'_ Self| owed.fence().and_then(|fence| fence.server.clone());
        self.region == other.region && server(other).is_none_or(|other| server(self) == Some(other))
    }
}

/// Applications that an attempt has shut out of their database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shut {
    /// The latest time at which the applications were shut out.
    pub since: Timestamp,
    /// Region of the database node, if the agent reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// SQL statements that let the applications write again, if the agent reported them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub way_back: String,
    /// The agent has confirmed that applications can write again. An answer that merely mentions no
    /// fence does not prove that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lifted: bool,
    /// The new writer is promoted, and the attempt could not verify it. The other fields then mean
    /// nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted: Option<Promoted>,
    /// The request to a provider that the attempt leaves. Without a `region`, it reports no fence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<PromotionRequest>,
}

impl Shut {
    /// A report without details.
    pub fn since(since: Timestamp) -> Self {
        Self {
            since,
            region: None,
            way_back: String::new(),
            lifted: false,
            promoted: None,
            request: None,
        }
    }
}

impl DatabaseOp {
    /// The obligation to fence `node`, which this promotion has replaced. Under Patroni it covers
    /// the whole region, because any of its servers may become the leader.
    ///
    /// An obligation quarantines the region that it names, and release 0.1 fences all servers of
    /// that region. So a server in the new writer's region is given a region of its own, named
    /// after the server.
    pub fn fence_of(&self, node: &DatabaseNode, mut fence: OwedFence) -> Owed {
        let name = if self.patroni.is_some() {
            node.region.clone()
        } else {
            self.name_of(node)
        };
        let mut op = Self {
            role: DatabaseRole::Reader,
            ..self.planned()
        };
        fence.server = self.patroni.is_none().then(|| node.target.address.clone());
        fence.within = (node.region == self.region).then(|| node.region.clone());
        op.region = if fence.within.is_some() {
            name.clone()
        } else {
            node.region.clone()
        };
        for own in op.nodes.iter_mut().filter(|own| *own == node) {
            own.region.clone_from(&op.region);
        }

        op.owed = Some(Box::new(fence));
        let what = format!(
            "fence the old writer of `{}` in {name}, which {} has replaced",
            op.cluster, self.region
        );
        Owed {
            region: op.region.clone(),
            what,
            op: Op::Database(op),
        }
    }
}

/// Number of an obligation: the index of the record that opened it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ObligationId(pub u64);

impl fmt::Display for ObligationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What an attempt that has not completed reports about a server that it has seen promoted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Promoted {
    /// The token under which the database records the promotion; `None` if it has no record yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// The servers that may be writers, and could not be fenced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unfenced: Vec<HostPort>,
    /// Where the new writer took over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_over: Option<TookOver>,
    /// The setting that was changed so that the new writer can commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lowered: Option<Lowered>,
}

impl ApprovalOp {
    /// The outcome of the stage: it asks until it is approved.
    pub fn outcome(&self, approved: bool) -> Outcome {
        let more = if self.persons > 1 {
            format!(" {} persons must approve", self.persons)
        } else {
            String::new()
        };
        if approved {
            Outcome::Applied {
                detail: "it was approved".to_owned(),
                outputs: BTreeMap::new(),
                owed: None,
                also_owed: Vec::new(),
            }
        } else {
            Outcome::Ask {
                question: format!("{}{more}", self.question),
                hazards: Vec::new(),
                shut: None,
            }
        }
    }
}
