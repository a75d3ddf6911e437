//! The results of asking the members of a group once.

use std::time::Duration;

use pointsman_base::{GroupId, Mono};

use super::Facts;
use crate::facts::LinearizableResult;

/// The results of asking every voter of a group once, by position in the group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Round {
    /// Group that was asked.
    pub group: GroupId,
    /// One view per member.
    pub views: Vec<NodeView>,
    /// The newest result of the linearizable probe, which has a budget and a schedule of its own.
    pub linearizable: Option<Linearizable>,
    /// How long the round took.
    pub took: Duration,
    /// Time from the last answer or refusal to the end of the round, spent waiting for silent
    /// members.
    pub waited: Duration,
    /// It began before the previous round ended, so its answers may be older than those of that
    /// round. At most two rounds run at once.
    pub overlaps: bool,
}

impl Round {
    /// A round that took no time, and has no linearizable probe.
    pub fn of(group: GroupId, views: Vec<NodeView>) -> Self {
        Self {
            group,
            views,
            linearizable: None,
            took: Duration::ZERO,
            waited: Duration::ZERO,
            overlaps: false,
        }
    }
}

/// What one voter reported, or why there is no report.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all of them are answers")]
pub enum NodeView {
    /// The member sent a valid answer.
    Answered(Facts),
    /// Nobody listens there: the connection was refused, or reset before any data came.
    Refused(String),
    /// No answer within the timeout. A stopped process looks like this too: the kernel keeps
    /// accepting connections for it.
    Silent(String),
    /// It rejects our login, or throttles us: says nothing about its health.
    Denied(String),
    /// The answer is invalid: this is not the expected system, or TLS fails.
    Malformed(String),
    /// We could not even ask: no route, no socket, no name resolution, no secret.
    Unmeasured(String),
}

impl NodeView {
    /// Whether the linearizable probe can pass at this member.
    pub fn can_prove_quorum(&self) -> bool {
        match self {
            Self::Answered(Facts::Raft(facts)) => !facts.cannot_prove,
            view => matches!(view, Self::Answered(_)),
        }
    }
}

/// The result of a read or write that needs a quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Linearizable {
    /// When it ended.
    pub at: Mono,
    /// Member that it went through, by position in the group.
    pub member: usize,
    /// How it ended.
    pub result: LinearizableResult,
}
