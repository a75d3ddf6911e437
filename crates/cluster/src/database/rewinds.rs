//! Notices that the log of a primary has gone backwards, and keeps that on record in [`Branches`].

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::Branches;
use crate::facts::accepts_writes;
use crate::{DatabaseFacts, Facts, NodeView, Round};

/// The size of a page of PostgreSQL's log. Only at the end of a page can a flushed log end within a record.
const PAGE: u64 = 8192;

/// What one site knows about the rewinds of a database. Servers are named by their configured addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Rewinds {
    ends: BTreeMap<String, End>,
    record: RewindRecord,
    /// The shared record, as this site has last seen it.
    shared: RewindRecord,
}

/// The part of [`Rewinds`] that the sites share.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RewindRecord {
    branches: Branches,
    /// When a server was last rebuilt or confirmed. A site that was away must not report an earlier rewind again.
    settled: Timestamp,
}

/// The end of a server's log when it last answered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct End {
    at: Timestamp,
    system: u64,
    name: String,
    started: u64,
    is_primary: bool,
    timeline: u32,
    position: u64,
    /// Set from a rewind until the server writes again: the standbys that have nothing of the part that it has lost.
    unaffected: Option<BTreeSet<String>>,
}

impl End {
    fn of(facts: &DatabaseFacts, at: Timestamp) -> Self {
        Self {
            at,
            system: facts.system,
            name: facts.name.clone(),
            started: facts.started,
            is_primary: !facts.standby,
            timeline: facts.timeline,
            // A crash may lose what was not flushed, and no standby has that.
            position: facts.received.saturating_sub(facts.unflushed),
            unaffected: None,
        }
    }

    /// Whether a primary has lost a part of the log that ended here.
    fn is_lost_by(&self, now: &DatabaseFacts) -> bool {
        // A busy server may have passed its old position before the first probe.
        let resumed_at =
            now.resumed_at.filter(|_| now.started != self.started && !self.position.is_multiple_of(PAGE));
        let is_shorter = resumed_at.unwrap_or(now.received) < self.position;
        now.timeline <= self.timeline && (is_shorter || (has_wal(now) && now.timeline < self.timeline))
    }
}

fn has_wal(facts: &DatabaseFacts) -> bool {
    facts.system != 0
}

impl Rewinds {
    /// Which logs can be compared.
    pub fn branches(&self) -> &Branches {
        &self.record.branches
    }

    /// Records a rewind of which nothing else is known.
    pub fn assume(&mut self, servers: &[String]) {
        servers.iter().for_each(|server| self.record.branches.split(servers, [server]));
    }

    /// Records that a server has the data of `source`, because it was rebuilt or an operator says so.
    pub fn settle(&mut self, servers: &[String], server: &str, source: &str, now: Timestamp) {
        self.record.branches.join(servers, server, source);
        self.record.settled = self.record.settled.max(now);
        self.ends.remove(server);
        // This site has been watching the source, so a rewind from now on is a new one.
        self.ends.entry(source.to_owned()).and_modify(|end| end.at = end.at.max(now));
    }

    /// Adopts the shared record if it has changed. Returns this site's record if the shared one lacks something.
    pub fn reconcile(&mut self, shared: Option<&RewindRecord>) -> Option<&RewindRecord> {
        if let Some(shared) = shared.filter(|it| **it != self.shared && it.settled >= self.record.settled) {
            (self.record, self.shared) = (shared.clone(), shared.clone());
        }
        Some(&self.record).filter(|own| *own != shared.unwrap_or(&RewindRecord::default()))
    }

    /// Processes a round of probes of these servers.
    pub fn hear(&mut self, servers: &[String], round: &Round, now: Timestamp) {
        let answers = servers.iter().zip(&round.views).filter_map(|(server, view)| match view {
            NodeView::Answered(Facts::Database(facts)) => Some((server, facts)),
            _ => None,
        });
        let answers: Vec<(&String, &DatabaseFacts)> = answers.collect();
        let settled = self.record.settled;
        self.ends.retain(|_, end| end.at >= settled);

        let mut ends = Vec::new();
        for &(server, facts) in &answers {
            let mut end = End::of(facts, now);
            if end.is_primary {
                end.unaffected = self.watch_primary(servers, (server, facts), &answers);
                self.find_standbys_ahead(servers, (server, facts), &answers);
            }
            ends.push((server.clone(), end));
        }
        self.ends.extend(ends);
        if answers.iter().any(|(_, facts)| accepts_writes(facts)) {
            self.ends.retain(|server, _| servers.contains(server));
        }
    }

    /// Compares a primary with its last answer. Returns the new value of [`End::unaffected`].
    fn watch_primary(
        &mut self,
        servers: &[String],
        (server, facts): (&String, &DatabaseFacts),
        answers: &[(&String, &DatabaseFacts)],
    ) -> Option<BTreeSet<String>> {
        // With another identity a server reuses no GTID or offset. A snapshot is often restored under a new address.
        let is_same = |end: &&End| end.is_primary && end.system == facts.system && end.name == facts.name;
        let mut removed = self.ends.iter().filter(|(other, _)| !servers.contains(other)).map(|(_, end)| end);
        let before = self.ends.get(server).or_else(|| removed.find(is_same)).filter(is_same)?;
        let mut unaffected = match before.is_lost_by(facts) {
            true => BTreeSet::new(),
            // A server that knows two more promotions has been a standby meanwhile.
            false => {
                before.unaffected.clone().filter(|_| facts.timeline <= before.timeline.saturating_add(1))?
            }
        };

        // PostgreSQL writes log even while it is fenced, and so can an administrator of MySQL.
        let has_grown = before.unaffected.is_some() && facts.received > before.position;
        let common = facts.resumed_at.filter(|_| !has_grown);
        let has_written = has_wal(facts) || accepts_writes(facts) || common != Some(facts.received);
        let within = answers.iter().filter(|(other, it)| {
            it.standby
                && it.timeline == facts.timeline
                && Some(it.received) <= common
                && !self.branches().differ(other, server)
        });
        unaffected.extend(within.map(|(other, _)| (*other).clone()));
        if !has_written {
            return Some(unaffected);
        }

        unaffected.insert(server.clone());
        let affected: Vec<&String> = servers.iter().filter(|other| !unaffected.contains(*other)).collect();
        if !affected.is_empty() {
            self.record.branches.split(servers, &unaffected);
        }
        // Each of its standbys continues in the new log at a position of its own.
        let may_follow =
            |other: &&String| self.ends.get(*other).is_none_or(|end| end.timeline <= before.timeline);
        affected
            .into_iter()
            .filter(may_follow)
            .for_each(|other| self.record.branches.split(servers, [other]));
        None
    }

    /// Finds PostgreSQL standbys that had more log in an earlier round than their writer has now. That also shows a
    /// rewind from before this site's first probe.
    fn find_standbys_ahead(
        &mut self,
        servers: &[String],
        (server, facts): (&String, &DatabaseFacts),
        answers: &[(&String, &DatabaseFacts)],
    ) {
        let has_rival = self
            .ends
            .iter()
            .any(|(other, end)| other != server && end.is_primary && end.timeline >= facts.timeline);
        if !has_wal(facts) || !accepts_writes(facts) || has_rival {
            return;
        }
        for (other, now) in answers.iter().filter(|(_, it)| it.standby && it.timeline == facts.timeline) {
            let was_ahead = self.ends.get(*other).is_some_and(|end| {
                (end.system, end.timeline) == (facts.system, facts.timeline) && end.position > facts.received
            });
            // It may follow a writer that this site has not seen.
            let has_other_source = now.streaming && answers.len() < servers.len();
            if was_ahead && !has_other_source && !self.branches().differ(other, server) {
                self.record.branches.split(servers, [*other]);
            }
        }
    }
}
