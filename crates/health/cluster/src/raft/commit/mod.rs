//! Finds leaders that cannot commit. Where some voters have no data, a majority of votes is not a
//! majority of copies. An example is a MongoDB primary with an arbiter and no secondary.
//!
//! 1. How many more voters can be lost depends on both majorities. The smaller margin counts.
//! 2. Whether the leader commits is taken from its own report, since it may reach voters that we do
//!    not. The index that a majority has must not stay the same for `time_to_truth` while the
//!    leader's log grows.
//! 3. A new leader gets the whole `time_to_truth`. If too few members with data follow it, the time
//!    of its election counts too, because nothing was committed then either.

use std::collections::BTreeSet;

use pointsman_base::Mono;

use super::votes::Votes;
use crate::RaftFacts;

/// How many of the leader's `followers` can be lost before the group cannot commit. If some voters
/// have no data, the spare copies limit this number too.
pub(super) fn margin(votes: &Votes<'_>, followers: &BTreeSet<usize>) -> i64 {
    let spare_votes = followers.len() as i64 - votes.majority as i64;
    if votes.answered.iter().all(|voter| voter.facts.has_data()) {
        return spare_votes;
    }

    spare_votes.min(spare_copies(votes, followers).max(0))
}

/// How many more of the leader's `followers` have data than a write needs; negative if too few do.
pub(super) fn spare_copies(votes: &Votes<'_>, followers: &BTreeSet<usize>) -> i64 {
    let without_data = votes
        .answered
        .iter()
        .filter(|voter| !voter.facts.has_data())
        .count();
    let needed = votes
        .majority
        .min(votes.voters.saturating_sub(without_data));

    let copies = votes
        .answered
        .iter()
        .filter(|voter| followers.contains(&voter.position) && voter.facts.has_data())
        .count();
    copies as i64 - needed as i64
}

/// Tracks whether the leader's writes reach a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct CommitProgress {
    /// Set while the committed index is short of the end of the leader's log.
    stall: Option<Stall>,
    /// The index that a majority had when a leader last reported it.
    committed: Option<u64>,
    /// The leader's newest report shows that a majority has all its writes, or more of them than
    /// before.
    pub(super) is_committing: bool,
}

/// A committed index that is short of the end of the leader's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Stall {
    term: u64,
    committed: u64,
    /// Since when `term` and `committed` have stayed the same.
    since: Mono,
}

impl CommitProgress {
    /// Records the leader's own report, if there is one. If the leader has uncommitted writes,
    /// returns since when the committed index has stayed the same. A new stall counts from `start`.
    pub(super) fn record(&mut self, leader: Option<&RaftFacts>, start: Mono) -> Option<Mono> {
        let Some(leader) = leader else {
            self.is_committing = false;
            self.stall = None;
            return None;
        };

        let has_advanced = self.committed.is_some() && leader.committed > self.committed;
        self.committed = leader.committed.or(self.committed);

        let Some(committed) = leader
            .committed
            .filter(|committed| *committed < leader.index)
        else {
            self.is_committing = true;
            self.stall = None;
            return None;
        };

        let since = match self.stall {
            Some(stall) if stall.term == leader.term && stall.committed == committed => stall.since,
            _ => start,
        };
        self.is_committing = has_advanced;
        self.stall = Some(Stall {
            term: leader.term,
            committed,
            since,
        });
        Some(since)
    }
}

#[cfg(test)]
mod tests;
