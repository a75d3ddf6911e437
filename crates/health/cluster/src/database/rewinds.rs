//! Notices that the log of a primary has gone backwards, and keeps that on record in [`Branches`].

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::Branches;
use crate::facts::accepts_writes;
use crate::{DatabaseFacts, Facts, GtidSet, NodeView, Round};

/// The size of a page of PostgreSQL's log. Only at the end of a page can a flushed log end within a
/// record.
const PAGE: u64 = 8192;

/// What one site knows about the rewinds of a database. Servers are named by their configured
/// addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Rewinds {
    ends: BTreeMap<String, End>,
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

/// The end of a server's log when it last answered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct End {
    at: Timestamp,
    system: u64,
    name: String,
    started: u64,
    is_primary: bool,
    /// This process was a standby before, so it has never resumed an older state of its timeline.
    was_promoted: bool,
    timeline: u32,
    position: u64,
    /// The last position on this timeline that is known to be the end of a record.
    boundary: u64,
    gtids: Option<GtidSet>,
    /// The servers that have GTIDs which this one would use again, with the number of such GTIDs.
    holders: BTreeMap<String, u64>,
    /// Set from a rewind until the server writes again: the standbys that have nothing of the part
    /// that it has lost.
    unaffected: Option<BTreeSet<String>>,
}

impl End {
    fn of(facts: &DatabaseFacts, before: Option<&Self>, at: Timestamp) -> Self {
        // A crash may lose what was not flushed, and no standby has that.
        let position = facts.received.saturating_sub(facts.unflushed);
        let before = before.filter(|it| it.started == facts.started);
        let was_promoted = before.is_some_and(|it| it.was_promoted || !it.is_primary);
        let before = before.filter(|it| it.is_primary);
        Self {
            at,
            system: facts.system,
            name: facts.name.clone(),
            started: facts.started,
            is_primary: !facts.standby,
            was_promoted,
            timeline: facts.timeline,
            position,
            boundary: if position.is_multiple_of(PAGE) {
                before.map_or(0, |it| it.boundary)
            } else {
                position
            },
            gtids: facts.gtids.clone(),
            holders: BTreeMap::new(),
            unaffected: None,
        }
    }

    /// Whether a primary has lost a part of the log that ended here.
    fn is_lost_by(&self, now: &DatabaseFacts) -> bool {
        // A busy server may have passed its old position before the first probe.
        let resumed_at = if now.started == self.started {
            None
        } else {
            now.resumed_at
        };
        let is_shorter =
            now.received < self.position || resumed_at.is_some_and(|at| at < self.boundary);

        // MySQL's timeline is also 0 if its record has become unreadable, but that takes a
        // transaction on a writer.
        let may_be_older = if has_wal(now) {
            now.started != self.started
        } else {
            now.timeline > 0 || now.fenced || now.received == self.position
        };
        now.timeline <= self.timeline
            && (is_shorter || (may_be_older && now.timeline < self.timeline))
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
        servers
            .iter()
            .for_each(|server| self.record.branches.split(servers, [server]));
    }

    /// Records that a server has the data of `source`, because it was rebuilt or an operator says
    /// so.
    pub fn settle(&mut self, servers: &[String], server: &str, source: &str, now: Timestamp) {
        self.record
            .removed
            .extend(self.record.branches.join(servers, server, source));
        self.record.settled = self.record.settled.max(now);
        self.ends.remove(server);
        self.ends
            .values_mut()
            .for_each(|end| end.holders.retain(|holder, _| holder != server));

        // This site has been watching the source, so a rewind from now on is a new one.
        self.ends
            .entry(source.to_owned())
            .and_modify(|end| end.at = end.at.max(now));
    }

    /// Adopts the shared record if it has changed. Returns this site's record if the shared one
    /// lacks something.
    pub fn reconcile(&mut self, shared: Option<&RewindRecord>) -> Option<&RewindRecord> {
        if let Some(shared) =
            shared.filter(|it| **it != self.shared && it.settled >= self.record.settled)
        {
            self.record = shared.clone();
            self.shared = shared.clone();
        }
        Some(&self.record).filter(|own| *own != shared.unwrap_or(&RewindRecord::default()))
    }

    /// Processes a round of probes of these servers.
    pub fn hear(&mut self, servers: &[String], round: &Round, now: Timestamp) {
        // Two answers in the wrong order would look like a rewind. If all rounds overlap, every
        // second one counts.
        self.has_skipped = round.overlaps && !self.has_skipped;
        if self.has_skipped {
            return;
        }

        let answers = servers
            .iter()
            .zip(&round.views)
            .filter_map(|(server, view)| match view {
                NodeView::Answered(Facts::Database(facts)) => Some((server, facts)),
                _ => None,
            });
        let answers: Vec<(&String, &DatabaseFacts)> = answers.collect();
        let settled = self.record.settled;
        self.ends.retain(|_, end| end.at >= settled);
        for server in servers
            .iter()
            .filter(|server| self.record.removed.remove(*server))
        {
            self.record.branches.split(servers, [server]);
        }

        let mut ends = Vec::new();
        for &(server, facts) in &answers {
            let mut end = End::of(facts, self.ends.get(server), now);
            end.holders = self.holders(servers, (server, facts));
            if end.is_primary {
                end.unaffected = self.watch_primary(servers, (server, facts), &answers);
                // Patroni gives a returning leader the timeline number of its successor. The fence
                // records show that.
                if !end.was_promoted {
                    self.find_standbys_ahead(servers, (server, facts), &answers);
                }
                self.find_reused_gtids(servers, (server, facts), &end.holders);
            }

            ends.push((server.clone(), end));
        }

        self.ends.extend(ends);
        self.find_crossings(servers, &answers);
        let stopped = servers
            .iter()
            .zip(&round.views)
            .filter(|(_, view)| matches!(view, NodeView::Refused(_)));
        stopped.for_each(|(server, _)| self.complete_end(server, &answers));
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
        // With another identity a server reuses no GTID or offset. A snapshot is often restored
        // under a new address.
        let is_same =
            |end: &&End| end.is_primary && end.system == facts.system && end.name == facts.name;
        let mut removed = self
            .ends
            .iter()
            .filter(|(other, _)| !servers.contains(other))
            .map(|(_, end)| end);
        let before = self
            .ends
            .get(server)
            .or_else(|| removed.find(is_same))
            .filter(is_same)?;
        let mut unaffected = if before.is_lost_by(facts) {
            BTreeSet::new()
        } else {
            // A server that knows two more promotions has been a standby meanwhile.
            if facts.timeline > before.timeline.saturating_add(1) {
                return None;
            }
            before.unaffected.clone()?
        };

        // PostgreSQL writes log even while it is fenced, and so can an administrator of MySQL.
        let has_grown = before.unaffected.is_some() && facts.received > before.position;
        let common = if has_grown { None } else { facts.resumed_at };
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
        let affected: Vec<&String> = servers
            .iter()
            .filter(|other| !unaffected.contains(*other))
            .collect();
        if !affected.is_empty() {
            self.record.branches.split(servers, &unaffected);
        }

        // Each of its standbys continues in the new log at a position of its own.
        let may_follow = |other: &&String| {
            self.ends
                .get(*other)
                .is_none_or(|end| end.timeline <= before.timeline)
        };
        affected
            .into_iter()
            .filter(may_follow)
            .for_each(|other| self.record.branches.split(servers, [other]));
        None
    }

    /// Separates each standby that streams from a server with other data: it no longer has that of
    /// its former peers.
    fn find_crossings(&mut self, servers: &[String], answers: &[(&String, &DatabaseFacts)]) {
        for &(server, facts) in answers.iter().filter(|(_, it)| it.standby && it.streaming) {
            let sender = facts
                .sender
                .as_ref()
                .map(|(host, port)| format!("{host}:{port}"));
            let mut sources = self.ends.iter().filter(|(other, end)| {
                servers.contains(other)
                    && (sender.as_ref() == Some(other) || facts.source.as_ref() == Some(&end.name))
            });
            let has_peer = servers
                .iter()
                .any(|other| other != server && !self.branches().differ(other, server));
            if has_peer && sources.any(|(source, _)| self.branches().differ(source, server)) {
                self.record.branches.split(servers, [server]);
            }
        }
    }

    /// Adds to the end of a stopped PostgreSQL primary what its standbys have got since its last
    /// answer.
    fn complete_end(&mut self, server: &str, answers: &[(&String, &DatabaseFacts)]) {
        let is_last = |end: &End| {
            self.ends
                .values()
                .filter(|it| it.is_primary && it.timeline >= end.timeline)
                .count()
                == 1
        };

        let Some(end) = self
            .ends
            .get(server)
            .filter(|end| end.is_primary && is_last(end))
        else {
            return;
        };

        let standbys = answers.iter().filter(|(other, it)| {
            has_wal(it)
                && !it.streaming
                && (it.system, it.timeline) == (end.system, end.timeline)
                && !self.branches().differ(other, server)
        });
        let boundary = standbys
            .map(|(_, it)| it.replayed)
            .fold(end.boundary, u64::max);
        self.ends
            .entry(server.to_owned())
            .and_modify(|end| end.boundary = boundary);
    }

    /// The value of [`End::holders`]. Only answers of earlier rounds are certainly older than this
    /// one.
    fn holders(
        &self,
        servers: &[String],
        (server, facts): (&String, &DatabaseFacts),
    ) -> BTreeMap<String, u64> {
        let count = |other: &String| {
            Some(
                facts
                    .gtids
                    .as_ref()?
                    .would_reuse(&facts.name, self.ends.get(other)?.gtids.as_ref()?),
            )
        };

        let others = servers.iter().filter(|other| *other != server);
        others
            .filter_map(|other| Some((other.clone(), count(other).filter(|it| *it > 0)?)))
            .collect()
    }

    /// Finds the servers that will skip transactions of a MySQL primary, because they have others
    /// with the same GTIDs. The primary may have lost those long ago, or as a replica.
    fn find_reused_gtids(
        &mut self,
        servers: &[String],
        (server, facts): (&String, &DatabaseFacts),
        holders: &BTreeMap<String, u64>,
    ) {
        let before = self.ends.get(server).filter(|it| it.name == facts.name);
        let has_grown = before.is_some_and(|it| it.is_primary && facts.received > it.position);
        let has_logged = has_grown && facts.resumed_at.is_none();
        if !accepts_writes(facts) && !has_logged {
            return;
        }

        let earlier = before.map(|it| &it.holders).filter(|it| !it.is_empty());
        let mut groups: BTreeMap<u64, Vec<&String>> = BTreeMap::new();
        for (other, count) in earlier
            .unwrap_or(holders)
            .iter()
            .filter(|(it, _)| !self.branches().differ(it, server))
        {
            groups.entry(*count).or_default().push(other);
        }

        groups
            .into_values()
            .for_each(|group| self.record.branches.split(servers, group));
    }

    /// Finds PostgreSQL standbys that had more log in an earlier round than their writer has now.
    /// That also shows a rewind from before this site's first probe.
    fn find_standbys_ahead(
        &mut self,
        servers: &[String],
        (server, facts): (&String, &DatabaseFacts),
        answers: &[(&String, &DatabaseFacts)],
    ) {
        let has_rival = self.ends.iter().any(|(other, end)| {
            other != server && end.is_primary && end.timeline >= facts.timeline
        });
        if !has_wal(facts) || !accepts_writes(facts) || has_rival {
            return;
        }

        for (other, now) in answers
            .iter()
            .filter(|(_, it)| it.standby && it.timeline == facts.timeline)
        {
            let was_ahead = self.ends.get(*other).is_some_and(|end| {
                (end.system, end.timeline) == (facts.system, facts.timeline)
                    && end.position > facts.received
            });

            // It may follow a writer that this site has not seen.
            let has_other_source = now.streaming && answers.len() < servers.len();
            if was_ahead && !has_other_source && !self.branches().differ(other, server) {
                self.record.branches.split(servers, [*other]);
            }
        }
    }
}
