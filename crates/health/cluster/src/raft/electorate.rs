//! The list of voters, where the system decides on it itself.
//!
//! Elasticsearch keeps a list of voters of its own, removes nodes that are gone, and leaves one out
//! where their number is even; Consul and Nomad remove servers that are gone. What one member lists
//! proves nothing: a list that has shrunk to the members that are left makes a minority look
//! complete. A list counts once the leader reports it and a majority *of that list* follows this
//! leader in this term, which is what the system itself needs before it may commit anything. Until
//! another list is confirmed like that, the last one stays.

use std::collections::{BTreeMap, BTreeSet};

use crate::RaftFacts;

/// The voters that were last confirmed, and which member is which of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Electorate {
    /// The name that each member reports for itself, by position in the group.
    names: BTreeMap<usize, String>,
    /// The confirmed list; empty as long as none is confirmed.
    voters: BTreeSet<String>,
}

impl Electorate {
    /// Remembers the names of members that report a list of voters.
    pub(super) fn meet(&mut self, answered: &[(usize, &RaftFacts)]) {
        for (position, facts) in answered
            .iter()
            .filter(|(_, facts)| !facts.electorate.is_empty())
        {
            self.names.insert(*position, facts.member.clone());
        }
    }

    /// Adopts the list that the leader reports, if a majority of it follows the leader.
    pub(super) fn confirm(&mut self, reported: &BTreeSet<String>, followers: &BTreeSet<usize>) {
        let names = followers
            .iter()
            .filter_map(|position| self.names.get(position));
        let confirming = names.filter(|name| reported.contains(*name)).count();
        if confirming > reported.len() / 2 {
            self.voters.clone_from(reported);
        }
    }

    /// Number of voters: as listed, or else `configured`, the number of members that may vote.
    pub(super) fn size(&self, configured: usize) -> usize {
        if self.voters.is_empty() {
            configured
        } else {
            self.voters.len()
        }
    }

    /// Whether a member may have a vote. One that never reported its name may, as long as a listed
    /// voter is missing among the members that did.
    pub(super) fn may_vote(&self, position: usize) -> bool {
        match self.names.get(&position) {
            _ if self.voters.is_empty() => true,
            Some(name) => self.voters.contains(name),
            None => !self
                .voters
                .iter()
                .all(|voter| self.names.values().any(|name| name == voter)),
        }
    }
}
