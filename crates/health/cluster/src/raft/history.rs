//! What is remembered of a raft group between rounds.

use std::collections::BTreeSet;

use super::commit::CommitProgress;
use super::contacts::ContactHistory;
use super::electorate::Electorate;
use super::leader::LeaderId;
use crate::quorum_probes::QuorumProbes;

/// What is remembered of a raft group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RaftHistory {
    /// Members without a vote, as configured or as they reported.
    pub(super) learners: BTreeSet<usize>,
    /// Whether none of the members is a voter, as a leader last reported; `None` if no leader has.
    pub(super) are_voters_elsewhere: Option<bool>,
    /// The list of voters, for systems that decide on it themselves.
    pub(super) electorate: Electorate,
    /// When each follower last received a message from its leader.
    pub(super) contacts: ContactHistory,
    /// A leader that does not answer us, but is trusted because a majority keeps naming it.
    pub(super) accepted_leader: Option<LeaderId>,
    /// Whether the leader's writes reach a majority.
    pub(super) commits: CommitProgress,
    /// Voters at which operations that need a quorum hang.
    pub(super) probes: QuorumProbes,
}

impl RaftHistory {
    /// Whether the member at `position` may have a vote.
    pub(super) fn may_vote(&self, position: usize) -> bool {
        self.electorate.may_include(position) && !self.learners.contains(&position)
    }
}
