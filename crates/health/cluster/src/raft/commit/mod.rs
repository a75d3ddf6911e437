//! Leaders that cannot commit: where some voters have no data, a majority of votes is not a
//! majority of copies (a MongoDB primary with an arbiter and no secondary).
//!
//! 1. How many more voters can be lost depends on both majorities: the smaller margin counts.
//! 2. Whether the leader commits is taken from its own report, since it may reach voters that we do
//!    not: the index that a majority has must not stand still for the time to truth while the
//!    leader's log grows.
//! 3. A new leader has the whole time to truth. If too few members with data follow it, the time of
//!    its election counts too, because nothing was committed then either.

use std::collections::BTreeSet;

use pointsman_base::Mono;

use super::leader::Voter;
use crate::RaftFacts;

/// How many more of the voters that follow the leader can be lost; where not all voters have data,
/// also how many more of those that do.
pub(super) fn margin(
    answered: &[Voter<'_>],
    voting: &BTreeSet<usize>,
    voters: usize,
    majority: usize,
) -> i64 {
    let votes = voting.len() as i64 - majority as i64;
    if answered.iter().all(|(_, facts)| facts.has_data()) {
        votes
    } else {
        votes.min(spare_copies(answered, voting, voters, majority).max(0))
    }
}

/// How many more members with data follow the leader than a write needs; negative if too few do.
pub(super) fn spare_copies(
    answered: &[Voter<'_>],
    voting: &BTreeSet<usize>,
    voters: usize,
    majority: usize,
) -> i64 {
    let without = answered
        .iter()
        .filter(|(_, facts)| !facts.has_data())
        .count();
    let with = answered
        .iter()
        .filter(|(position, facts)| voting.contains(position) && facts.has_data());
    with.count() as i64 - majority.min(voters.saturating_sub(without)) as i64
}

/// Whether what the leader writes reaches a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Stall {
    /// The leader's term and the index that a majority has, and since when that has stood still
    /// short of the end of the leader's log.
    standing: Option<((u64, u64), Mono)>,
    /// The index that a majority had when a leader last reported it.
    committed: Option<u64>,
    /// The leader's newest report shows that a majority has all its writes, or more of them than
    /// before.
    pub(super) is_committing: bool,
}

impl Stall {
    /// Since when a leader that keeps writing has brought none of it to a majority. `began`: the
    /// moment that counts if this is the first report of it.
    pub(super) fn since(&mut self, leader: Option<&RaftFacts>, began: Mono) -> Option<Mono> {
        let behind = leader
            .and_then(|facts| Some((facts.term, facts.committed.filter(|at| *at < facts.index)?)));

        let committed = leader.and_then(|facts| facts.committed);
        let has_advanced = self.committed.is_some() && committed > self.committed;
        self.is_committing = leader.is_some() && (behind.is_none() || has_advanced);
        self.committed = committed.or(self.committed);

        self.standing = behind.map(|behind| match self.standing {
            Some((known, since)) if known == behind => (known, since),
            _ => (behind, began),
        });
        self.standing.map(|(_, since)| since)
    }
}

#[cfg(test)]
mod tests;
