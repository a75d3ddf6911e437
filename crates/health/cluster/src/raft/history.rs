//! What is remembered of a raft group between rounds.

use std::collections::BTreeSet;

use super::commit::Stall;
use super::contacts::ContactHistory;
use super::electorate::Electorate;
use crate::quorum_probes::QuorumProbes;

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RaftHistory {
    /// Members without a vote, as configured or as they reported.
    pub(super) learners: BTreeSet<usize>,
    /// Whether none of the members is a voter, as a leader last reported; `None` if none has.
    pub(super) elsewhere: Option<bool>,
    /// The list of voters, where the system decides on it itself.
    pub(super) electorate: Electorate,
    /// When each follower last heard its leader.
    pub(super) hearing: ContactHistory,
    /// Term and name of a leader that a majority names but that does not answer itself, once it was
    /// believed.
    pub(super) accepted_leader: Option<(u64, String)>,
    /// Whether what the leader writes reaches a majority.
    pub(super) stall: Stall,
    /// Voters at which operations that need a quorum hang.
    pub(super) proofs: QuorumProbes,
}
