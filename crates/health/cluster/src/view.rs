//! The results of asking the members of a group once.

use std::time::Duration;

use pointsman_base::{GroupId, Mono};

use crate::facts::{Facts, LinearizableResult, RaftFacts};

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
    /// This round began before the previous round ended, so its answers may be older than the
    /// previous answers. At most two rounds run at once.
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

    /// The answers with one kind of facts, such as [`Facts::as_raft`], ordered by position.
    pub(crate) fn answers<'a, T: 'a>(
        &'a self,
        select: fn(&Facts) -> Option<&T>,
    ) -> impl Iterator<Item = Answer<'a, T>> {
        self.views
            .iter()
            .enumerate()
            .filter_map(move |(position, view)| {
                let facts = select(view.facts()?)?;
                Some(Answer { position, facts })
            })
    }

    /// The facts of all raft members that answered.
    pub(crate) fn raft_facts(&self) -> impl Iterator<Item = &RaftFacts> {
        self.answers(Facts::as_raft).map(|answer| answer.facts)
    }

    /// Like [`Self::raft_facts`], for correcting the facts before they are judged.
    pub(crate) fn raft_facts_mut(&mut self) -> impl Iterator<Item = &mut RaftFacts> {
        self.views.iter_mut().filter_map(|view| match view {
            NodeView::Answered(Facts::Raft(facts)) => Some(facts),
            _ => None,
        })
    }
}

/// The facts that one member reported in a round.
pub(crate) struct Answer<'a, T> {
    /// The member's position in the group.
    pub(crate) position: usize,
    pub(crate) facts: &'a T,
}

// A derived implementation would require `T: Copy`.
impl<T> Copy for Answer<'_, T> {}

impl<T> Clone for Answer<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

/// Whether one of the `answers` comes from the member at `position`.
pub(crate) fn includes_member<T>(answers: &[Answer<'_, T>], position: usize) -> bool {
    answers.iter().any(|answer| answer.position == position)
}

/// What one voter reported, or why there is no report.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all of them are answers")]
pub enum NodeView {
    /// The member sent a valid answer.
    Answered(Facts),
    /// No process listens at the address: the connection was refused, or reset before any data
    /// came.
    Refused(String),
    /// No answer within the timeout. A stopped process looks like this too: the kernel keeps
    /// accepting connections for it.
    Silent(String),
    /// The member rejects our login, or throttles us. That says nothing about its health.
    Denied(String),
    /// The answer is invalid: this is not the expected system, or TLS fails.
    Malformed(String),
    /// The probe could not be sent, for lack of a route, a socket, name resolution or a secret.
    Unmeasured(String),
}

impl NodeView {
    /// Whether the linearizable probe can pass at this member.
    pub fn can_prove_quorum(&self) -> bool {
        match self {
            Self::Answered(Facts::Raft(facts)) => !facts.cannot_prove,
            view => view.is_answered(),
        }
    }

    pub(crate) fn is_answered(&self) -> bool {
        matches!(self, Self::Answered(_))
    }

    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Denied(_))
    }

    /// What the member reported; `None` if it did not answer.
    pub(crate) fn facts(&self) -> Option<&Facts> {
        match self {
            Self::Answered(facts) => Some(facts),
            _ => None,
        }
    }

    /// Why there is no report; `None` if the member answered.
    pub(crate) fn error(&self) -> Option<&str> {
        match self {
            Self::Answered(_) => None,
            Self::Refused(error)
            | Self::Silent(error)
            | Self::Denied(error)
            | Self::Malformed(error)
            | Self::Unmeasured(error) => Some(error),
        }
    }
}

/// The result of a read or write that needs a quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Linearizable {
    /// When the probe ended.
    pub at: Mono,
    /// The member that the probe went through, by position in the group.
    pub member: usize,
    /// How the probe ended.
    pub result: LinearizableResult,
}
