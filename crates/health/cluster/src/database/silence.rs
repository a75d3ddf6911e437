//! Decides whether a writer that does not answer is lost.
//!
//! Silence alone proves nothing, because the writer may serve everybody but us. It counts together
//! with a second witness: a guard whose lease has expired, or standbys that have lost the writer
//! too.

use pointsman_base::Mono;
use pointsman_config::{Group, SilentMeans};

use super::crashes::Crashes;
use super::{Server, has_local_standby, sender};
use crate::case::Case;

/// What is known about a database's writer apart from the round that is judged. Servers are given
/// by their position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriterClues {
    /// The last writer, also if only an earlier process has seen it.
    pub writer: Option<usize>,
    /// The standbys that streamed until that writer stopped answering.
    pub followers: Vec<usize>,
    /// The lease of the writer's guard has expired.
    pub is_stopped: bool,
    /// The silence may be caused by this site's own network.
    pub is_doubtful: bool,
    /// Patroni or Sentinels replace a lost writer within its region.
    pub is_managed: bool,
    /// An earlier process has last seen the writer unable to commit.
    pub was_stuck: bool,
}

impl WriterClues {
    /// The same with positions in `judged`, which lacks the members of `all` that are another name
    /// of one server.
    pub(crate) fn among(&self, all: &Group, judged: &Group) -> Self {
        let find = |position: &usize| {
            let endpoint = &all.members.get(*position)?.endpoint;
            judged
                .members
                .iter()
                .position(|member| member.endpoint == *endpoint)
        };
        Self {
            writer: self.writer.as_ref().and_then(find),
            followers: self.followers.iter().filter_map(find).collect(),
            ..*self
        }
    }
}

/// What is remembered of a database between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct WriterHistory {
    /// The member that was last the writer.
    pub writer: Option<usize>,
    pub silent_since: Option<Mono>,
    pub crashes: Crashes,
    /// The writer whose last conclusive heartbeat has failed.
    pub stuck: Option<usize>,
    /// See [`Memory::presumes_loss`](crate::Memory::presumes_loss).
    pub presumes_loss: bool,
}

/// Why a silent writer counts as lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Witness {
    Guard,
    Standbys,
}

impl Witness {
    /// `None` if the writer may still work.
    pub(super) fn find(
        case: &Case<'_>,
        clues: &WriterClues,
        answered: &[Server<'_>],
    ) -> Option<Self> {
        let standbys = || answered.iter().filter(|(_, facts)| facts.standby);

        // A standby that streams from a server which answers says nothing about the silent one.
        let is_heard = standbys().any(|(_, facts)| {
            (facts.streaming || facts.only_receives) && sender(case, facts).is_none()
        });
        let has_followed = standbys().any(|(position, _)| clues.followers.contains(position));
        let has_local_successor =
            clues.is_managed && has_local_standby(case, clues.writer, answered);
        match case.cluster.silent_means {
            Some(SilentMeans::Unknown) => None,
            _ if clues.is_doubtful || has_local_successor => None,
            _ if clues.is_stopped => Some(Self::Guard),
            _ if is_heard => None,
            Some(SilentMeans::NoQuorum) => Some(Self::Standbys),
            None => has_followed.then_some(Self::Standbys),
        }
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Guard => "the lease of its guard has expired",
            Self::Standbys => "no standby hears from it",
        }
    }
}
