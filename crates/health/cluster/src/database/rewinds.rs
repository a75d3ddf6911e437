//! Notices that the log of a primary has gone backwards, and keeps that on record in [`Branches`].

mod detect;
mod end;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use self::end::{ObservedEnd, has_wal};
use super::Branches;
use crate::facts::accepts_writes;
use crate::{DatabaseFacts, Facts, NodeView, Round};

/// What one site knows about the rewinds of a database. Servers are named by their configured
/// addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Rewinds {
    /// The end of each server's log when the server last answered.
    ends: BTreeMap<String, ObservedEnd>,
    /// This site's own record.
    record: RewindRecord,
    /// The shared record, as this site has last seen it.
    shared: RewindRecord,
    /// The previous round was not processed.
    #[serde(skip)]
    has_skipped: bool,
}

/// The part of [`Rewinds`] that the sites share.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RewindRecord {
    branches: Branches,
    /// When a server was last rebuilt or confirmed. A site that was away must not report an earlier
    /// rewind again.
    settled: Timestamp,
    /// Servers that were removed from the configuration while they had other data.
    removed: BTreeSet<String>,
}

/// The answer of one server, with the server's configured address.
#[derive(Clone, Copy)]
struct ServerAnswer<'a> {
    address: &'a String,
    facts: &'a DatabaseFacts,
}

impl Rewinds {
    /// Which logs can be compared.
    pub fn branches(&self) -> &Branches {
        &self.record.branches
    }

    /// Records a rewind of which nothing else is known, so that no two servers can be compared.
    pub fn assume(&mut self, servers: &[String]) {
        for server in servers {
            self.record.branches.split(servers, [server]);
        }
    }

    /// Records that a server has the data of `source`, because it was rebuilt or an operator says
    /// so.
    pub fn settle(&mut self, servers: &[String], server: &str, source: &str, now: Timestamp) {
        let removed = self.record.branches.join(servers, server, source);
        self.record.removed.extend(removed);
        self.record.settled = self.record.settled.max(now);

        // The server's earlier answers describe data that it no longer has.
        self.ends.remove(server);
        for end in self.ends.values_mut() {
            end.holders.remove(server);
        }

        // This site has been watching the source, so a rewind from now on is a new one.
        if let Some(end) = self.ends.get_mut(source) {
            end.at = end.at.max(now);
        }
    }

    /// Adopts the shared record if it has changed. Returns this site's record if the shared one
    /// lacks something.
    pub fn reconcile(&mut self, shared: Option<&RewindRecord>) -> Option<&RewindRecord> {
        // A restored store may bring back a record from before the last rebuild.
        if let Some(shared) = shared
            && *shared != self.shared
            && shared.settled >= self.record.settled
        {
            self.record = shared.clone();
            self.shared = shared.clone();
        }

        let is_shared_current = match shared {
            Some(shared) => self.record == *shared,
            None => self.record == RewindRecord::default(),
        };
        if is_shared_current {
            None
        } else {
            Some(&self.record)
        }
    }

    /// Looks for rewinds in a round of probes. `servers` are the addresses of the round's members.
    pub fn record_round(&mut self, servers: &[String], round: &Round, now: Timestamp) {
        // A round that overlaps the previous one may have the older answer, which would look like a
        // rewind. If all rounds overlap, every second round counts.
        self.has_skipped = round.overlaps && !self.has_skipped;
        if self.has_skipped {
            return;
        }

        let mut answers = Vec::new();
        for (address, view) in servers.iter().zip(&round.views) {
            if let NodeView::Answered(Facts::Database(facts)) = view {
                answers.push(ServerAnswer { address, facts });
            }
        }

        // An answer from before the last rebuild could show a rewind that is already repaired.
        let settled = self.record.settled;
        self.ends.retain(|_, end| end.at >= settled);

        // A server that was removed with other data still has that data when it is added again.
        for server in servers {
            if self.record.removed.remove(server) {
                self.record.branches.split(servers, [server]);
            }
        }

        // Every answer is compared with earlier rounds only, so the new ends are stored afterwards.
        let mut new_ends = Vec::new();
        for &answer in &answers {
            let end = self.examine(servers, answer, &answers, now);
            new_ends.push((answer.address.clone(), end));
        }
        self.ends.extend(new_ends);

        self.split_standbys_of_other_branches(servers, &answers);
        for (server, view) in servers.iter().zip(&round.views) {
            if view.is_refused() {
                self.extend_end_of_stopped_primary(server, &answers);
            }
        }

        // Until a writer answers, the end of a removed address is kept. Its server may return under
        // a new address.
        if answers.iter().any(|answer| accepts_writes(answer.facts)) {
            self.ends.retain(|server, _| servers.contains(server));
        }
    }

    /// Adds to the end of a stopped PostgreSQL primary what its standbys have replayed since its
    /// last answer. A later restart at an earlier position is then recognised as a rewind.
    fn extend_end_of_stopped_primary(&mut self, server: &str, answers: &[ServerAnswer<'_>]) {
        let Some(end) = self.ends.get(server) else {
            return;
        };

        // The standbys' log may come from another primary on the same or a later timeline.
        let current_primaries = self
            .ends
            .values()
            .filter(|other| other.is_primary && other.timeline >= end.timeline)
            .count();
        if !end.is_primary || current_primaries > 1 {
            return;
        }

        let mut boundary = end.boundary;
        for &ServerAnswer { address, facts } in answers {
            let has_same_log = has_wal(facts)
                && end.is_on_timeline_of(facts)
                && !self.branches().differ(address, server);
            if has_same_log && !facts.streaming {
                boundary = boundary.max(facts.replayed);
            }
        }

        if let Some(end) = self.ends.get_mut(server) {
            end.boundary = boundary;
        }
    }
}
