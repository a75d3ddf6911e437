//! The rules that find servers with different data, and move them to separate branches.
//!
//! In all methods, `servers` are the configured addresses, and `answers` are those of one round.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;

use super::end::{ObservedEnd, has_wal};
use super::{Rewinds, ServerAnswer};
use crate::DatabaseFacts;
use crate::facts::accepts_writes;

impl Rewinds {
    /// Compares one server's answer with earlier rounds, and returns the new end of its log.
    pub(super) fn examine(
        &mut self,
        servers: &[String],
        server: ServerAnswer<'_>,
        answers: &[ServerAnswer<'_>],
        now: Timestamp,
    ) -> ObservedEnd {
        let mut end = ObservedEnd::new(server.facts, self.ends.get(server.address), now);
        end.holders = self.holders_of_reusable_gtids(servers, server);
        if !end.is_primary {
            return end;
        }

        end.unaffected = self.track_rewind(servers, server, answers);

        // Patroni gives a returning leader the timeline number of its successor, so the successor's
        // standbys seem to be ahead. The fence records show that case.
        if !end.was_promoted {
            self.split_standbys_ahead(servers, server, answers);
        }
        self.split_holders_of_reused_gtids(servers, server, &end.holders);

        end
    }

    /// Compares a primary with its last answer. If it has lost a part of its log, separates the
    /// affected servers as soon as the primary writes again.
    ///
    /// Returns the new value of [`ObservedEnd::unaffected`].
    fn track_rewind(
        &mut self,
        servers: &[String],
        primary: ServerAnswer<'_>,
        answers: &[ServerAnswer<'_>],
    ) -> Option<BTreeSet<String>> {
        let facts = primary.facts;
        let previous = self.previous_end_of_primary(servers, primary)?;
        let old_timeline = previous.timeline;

        let mut unaffected = if previous.is_lost_by(facts) {
            BTreeSet::new()
        } else if facts.timeline > old_timeline.saturating_add(1) {
            // A server that knows of two more promotions has been a standby in the meantime.
            return None;
        } else {
            previous.unaffected.clone()?
        };

        // The old and the new log agree up to where the primary resumed. That no longer helps if
        // the log has grown since the rewind was noticed.
        let has_grown = previous.unaffected.is_some() && facts.received > previous.position;
        let common_until = if has_grown { None } else { facts.resumed_at };
        if let Some(common_until) = common_until {
            for other in answers {
                let has_only_common_part = other.facts.standby
                    && other.facts.timeline == facts.timeline
                    && other.facts.received <= common_until;
                if has_only_common_part && !self.branches().differ(other.address, primary.address) {
                    unaffected.insert(other.address.clone());
                }
            }
        }

        // The logs can be compared until the primary reuses a position. PostgreSQL writes log even
        // while it is fenced, and so can an administrator of MySQL.
        let may_have_written =
            has_wal(facts) || accepts_writes(facts) || common_until != Some(facts.received);
        if !may_have_written {
            return Some(unaffected);
        }

        unaffected.insert(primary.address.clone());
        self.split_after_rewind(servers, &unaffected, old_timeline);
        None
    }

    /// The last end of this primary; `None` if the server was no primary then, or had another
    /// identity. A server with a new identity reuses no GTID or offset.
    fn previous_end_of_primary(
        &self,
        servers: &[String],
        primary: ServerAnswer<'_>,
    ) -> Option<&ObservedEnd> {
        let is_same_primary = |end: &ObservedEnd| {
            end.is_primary && end.system == primary.facts.system && end.name == primary.facts.name
        };

        if let Some(end) = self.ends.get(primary.address) {
            return is_same_primary(end).then_some(end);
        }

        // A snapshot is often restored under a new address, so the removed addresses count too.
        self.ends
            .iter()
            .find(|(address, end)| !servers.contains(address) && is_same_primary(end))
            .map(|(_, end)| end)
    }

    /// Separates a rewound primary and its `unaffected` standbys from all other servers.
    /// `old_timeline` is the primary's timeline before the rewind.
    fn split_after_rewind(
        &mut self,
        servers: &[String],
        unaffected: &BTreeSet<String>,
        old_timeline: u32,
    ) {
        let affected: Vec<&String> = servers
            .iter()
            .filter(|server| !unaffected.contains(*server))
            .collect();
        if affected.is_empty() {
            return;
        }
        self.record.branches.split(servers, unaffected);

        // Each affected standby continues in the new log at a position of its own, so they differ
        // from each other too. A server on a later timeline does not follow this primary.
        for server in affected {
            let may_follow = self
                .ends
                .get(server)
                .is_none_or(|end| end.timeline <= old_timeline);
            if may_follow {
                self.record.branches.split(servers, [server]);
            }
        }
    }

    /// Separates PostgreSQL standbys that had more log in an earlier round than their writer has
    /// now. That also shows a rewind from before this site's first probe.
    fn split_standbys_ahead(
        &mut self,
        servers: &[String],
        primary: ServerAnswer<'_>,
        answers: &[ServerAnswer<'_>],
    ) {
        let facts = primary.facts;
        let has_rival = self.ends.iter().any(|(address, end)| {
            address != primary.address && end.is_primary && end.timeline >= facts.timeline
        });
        if !has_wal(facts) || !accepts_writes(facts) || has_rival {
            return;
        }

        for standby in answers {
            if !standby.facts.standby || standby.facts.timeline != facts.timeline {
                continue;
            }

            // In this round the standby may merely have been probed later than the writer.
            let earlier_end = self.ends.get(standby.address);
            let was_ahead = earlier_end
                .is_some_and(|end| end.is_on_timeline_of(facts) && end.position > facts.received);

            // While a server does not answer, the standby may follow a writer that this site has
            // not seen.
            let may_have_other_source = standby.facts.streaming && answers.len() < servers.len();

            if was_ahead
                && !may_have_other_source
                && !self.branches().differ(standby.address, primary.address)
            {
                self.record.branches.split(servers, [standby.address]);
            }
        }
    }

    /// The value of [`ObservedEnd::holders`] for `server`. Only the other servers' answers of
    /// earlier rounds are used, because only those are certainly older than this answer.
    fn holders_of_reusable_gtids(
        &self,
        servers: &[String],
        server: ServerAnswer<'_>,
    ) -> BTreeMap<String, u64> {
        let mut holders = BTreeMap::new();
        let Some(gtids) = &server.facts.gtids else {
            return holders;
        };

        for other in servers.iter().filter(|other| *other != server.address) {
            let Some(other_gtids) = self.ends.get(other).and_then(|end| end.gtids.as_ref()) else {
                continue;
            };

            let count = gtids.would_reuse(&server.facts.name, other_gtids);
            if count > 0 {
                holders.insert(other.clone(), count);
            }
        }

        holders
    }

    /// Separates the servers that will skip new transactions of a MySQL primary, because they have
    /// other transactions with the same GTIDs. The primary may have lost those long ago, or while
    /// it was a replica.
    fn split_holders_of_reused_gtids(
        &mut self,
        servers: &[String],
        primary: ServerAnswer<'_>,
        current_holders: &BTreeMap<String, u64>,
    ) {
        let facts = primary.facts;
        let previous = self
            .ends
            .get(primary.address)
            .filter(|end| end.name == facts.name);

        // No GTID is reused until the primary writes.
        let has_grown = previous.is_some_and(|end| end.is_primary && facts.received > end.position);
        let has_written = has_grown && facts.resumed_at.is_none();
        if !accepts_writes(facts) && !has_written {
            return;
        }

        // Once the primary has reused GTIDs, its current set no longer shows all that it lacked.
        let holders = match previous {
            Some(end) if !end.holders.is_empty() => &end.holders,
            _ => current_holders,
        };

        // Servers that skip the same number of transactions still agree with each other.
        let mut holders_by_count: BTreeMap<u64, Vec<&String>> = BTreeMap::new();
        for (holder, count) in holders {
            if !self.branches().differ(holder, primary.address) {
                holders_by_count.entry(*count).or_default().push(holder);
            }
        }

        for group in holders_by_count.into_values() {
            self.record.branches.split(servers, group);
        }
    }

    /// Separates each standby that streams from a server with other data. Such a standby no longer
    /// has the same data as the other servers on its branch.
    pub(super) fn split_standbys_of_other_branches(
        &mut self,
        servers: &[String],
        answers: &[ServerAnswer<'_>],
    ) {
        for &ServerAnswer { address, facts } in answers {
            if !facts.standby || !facts.streaming {
                continue;
            }

            let differs = |other: &String| self.branches().differ(other, address);
            let shares_branch = servers
                .iter()
                .any(|other| other != address && !differs(other));
            if shares_branch && self.sources_of(servers, facts).any(differs) {
                self.record.branches.split(servers, [address]);
            }
        }
    }

    /// The configured servers that a standby names as its source, by address or by name.
    fn sources_of(
        &self,
        servers: &[String],
        standby: &DatabaseFacts,
    ) -> impl Iterator<Item = &String> {
        let sender = standby
            .sender
            .as_ref()
            .map(|(host, port)| format!("{host}:{port}"));

        self.ends
            .iter()
            .filter(move |(address, end)| {
                let is_named =
                    sender.as_ref() == Some(address) || standby.source.as_ref() == Some(&end.name);
                is_named && servers.contains(address)
            })
            .map(|(address, _)| address)
    }
}
