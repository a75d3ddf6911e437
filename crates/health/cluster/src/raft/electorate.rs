//! The list of voters, for systems that decide on it themselves.
//!
//! Elasticsearch keeps its own list of voters. It removes nodes that are gone, and leaves one out
//! if their number is even. Consul and Nomad remove servers that are gone too.
//!
//! One member's list proves nothing, because a list that has shrunk to the remaining members makes
//! a minority look complete. A list counts once the leader reports it and a majority *of that list*
//! follows this leader in this term. The system itself needs the same before it may commit. The
//! last confirmed list applies until another one is confirmed.

use std::collections::{BTreeMap, BTreeSet};

use super::leader::Voter;

/// The last confirmed list of voters, and the name of each member in such lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Electorate {
    /// The name that each member reports for itself, by position in the group.
    names: BTreeMap<usize, String>,
    /// The confirmed list; empty as long as none is confirmed.
    voters: BTreeSet<String>,
}

impl Electorate {
    /// Remembers the names of the members that report a list of voters.
    pub(super) fn record_names(&mut self, answered: &[Voter<'_>]) {
        for voter in answered {
            if !voter.facts.electorate.is_empty() {
                self.names
                    .insert(voter.position, voter.facts.member.clone());
            }
        }
    }

    /// Adopts the list that the leader reports, if a majority of that list follows the leader.
    pub(super) fn confirm(&mut self, reported: &BTreeSet<String>, followers: &BTreeSet<usize>) {
        let confirming = followers
            .iter()
            .filter_map(|position| self.names.get(position))
            .filter(|name| reported.contains(*name))
            .count();

        if confirming > reported.len() / 2 {
            self.voters.clone_from(reported);
        }
    }

    /// The number of voters in the confirmed list, or `configured` if there is no such list.
    pub(super) fn size(&self, configured: usize) -> usize {
        if self.voters.is_empty() {
            configured
        } else {
            self.voters.len()
        }
    }

    /// Whether the member at `position` may be in the list of voters.
    pub(super) fn may_include(&self, position: usize) -> bool {
        if self.voters.is_empty() {
            return true;
        }

        match self.names.get(&position) {
            Some(name) => self.voters.contains(name),
            // A member that never reported its name may be any voter that is not identified yet.
            None => self.voters.iter().any(|voter| !self.is_identified(voter)),
        }
    }

    /// Whether some member has reported `voter` as its own name.
    fn is_identified(&self, voter: &str) -> bool {
        self.names.values().any(|name| name == voter)
    }
}
