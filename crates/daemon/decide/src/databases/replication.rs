//! Determines from one round of probes which standbys follow the only writer, and whether the
//! database could survive the loss of the writer's region.

use std::time::Duration;

use pointsman_cluster::{DatabaseFacts, NodeView, WriterLog};
use pointsman_workflow::{DatabaseOp, NodeRole};
use serde::{Deserialize, Serialize};

use crate::situation::log_positions::Positions;
use crate::situation::nodes::{facts, role};

/// A standby may always take this long to apply what it has received, however little may be lost.
const REPLAY_LAG_MIN: Duration = Duration::from_secs(10);

/// Why a database could not survive the loss of its writer's region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unprotected {
    /// No server that answers accepts writes.
    NoWriter,
    /// More than one server accepts writes.
    SeveralWriters,
    /// No server outside the writer's region answers as a standby.
    NoStandby,
    /// The best standby may have other data than the writer, whose log went backwards.
    Diverged,
    /// The best standby does not stream from the writer.
    NotStreaming,
    /// The best standby's replay is paused, delayed or filtered.
    Delayed,
    /// The best standby receives the log, and does not keep up with applying it.
    NotApplying,
    /// The best standby lacks more than the cluster's lag bounds allow.
    Lagging,
    /// A reason that a later release has introduced.
    #[serde(other)]
    Other,
}

/// What one round says about a database's protection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Finding {
    /// `None`: the database is protected.
    pub(super) reason: Option<Unprotected>,
    pub(super) description: String,
}

/// One round of a database. Servers are identified by their position.
#[derive(Clone, Copy)]
pub(crate) struct Replication<'a> {
    pub(super) op: &'a DatabaseOp,
    pub(super) views: &'a [NodeView],
}

impl<'a> Replication<'a> {
    fn servers(self) -> impl Iterator<Item = usize> {
        0..self.views.len()
    }

    pub(super) fn role(self, server: usize) -> NodeRole {
        role(&self.views[server])
    }

    pub(super) fn region(self, server: usize) -> &'a str {
        &self.op.nodes[server].region
    }

    pub(super) fn in_region(self, region: &str) -> impl Iterator<Item = usize> {
        self.servers().filter(move |at| self.region(*at) == region)
    }

    fn name(self, server: usize) -> String {
        self.op.name_of(&self.op.nodes[server])
    }

    /// Primaries that let applications in, even if their commits hang.
    fn unfenced(self) -> Vec<usize> {
        self.servers()
            .filter(|at| matches!(self.role(*at), NodeRole::Writer | NodeRole::Stuck))
            .collect()
    }

    /// The server that accepts writes, if no other lets applications in.
    pub(crate) fn only_writer(self) -> Option<usize> {
        match self.unfenced()[..] {
            [writer] if self.role(writer) == NodeRole::Writer => Some(writer),
            _ => None,
        }
    }

    /// The only server that lets applications in, if its commits wait for a synchronous standby.
    pub(super) fn waiting_writer(self) -> Option<usize> {
        let [server] = self.unfenced()[..] else {
            return None;
        };
        facts(&self.views[server])
            .is_some_and(|it| it.commits_wait && !it.read_only)
            .then_some(server)
    }

    /// Whether a standby is known to stream from another server than the writer.
    pub(super) fn cascades(self, server: usize, writer: usize) -> bool {
        facts(&self.views[server])
            .and_then(|standby| self.sender(standby))
            .is_some_and(|sender| sender != writer)
    }

    /// The standbys that answer and do not get the only writer's log. A delayed standby connects
    /// only once it has replayed the log that it has, so it is never among them.
    pub(super) fn stranded(self) -> Vec<usize> {
        let Some(writer) = self.only_writer() else {
            return Vec::new();
        };
        let is_stranded = |at: &usize| {
            facts(&self.views[*at]).is_some_and(|it| it.standby && !it.replays_late)
                && !self.follows(*at, writer)
        };
        self.servers().filter(is_stranded).collect()
    }

    /// Whether a server is a standby that streams from the writer, directly or through other
    /// standbys.
    pub(crate) fn follows(self, server: usize, writer: usize) -> bool {
        let Some(own) = facts(&self.views[writer]) else {
            return false;
        };

        let mut link = server;

        // A chain that is longer than the cluster is a circle.
        for _ in self.servers() {
            let streams =
                |it: &&DatabaseFacts| it.standby && it.streaming && it.system == own.system;
            let Some(standby) = facts(&self.views[link]).filter(streams) else {
                return false;
            };

            match self.sender(standby) {
                Some(sender) if sender == writer => return true,
                Some(sender) => link = sender,
                None => return self.follows_by_timeline(link, standby, own),
            }
        }

        false
    }

    /// Whether a recorded rewind separates a server from the writer.
    pub(super) fn has_diverged(self, positions: &Positions, server: usize, writer: usize) -> bool {
        let address = |at: usize| self.op.nodes[at].target.address.to_string();
        positions
            .branches(&self.op.cluster)
            .is_some_and(|branches| branches.differ(&address(server), &address(writer)))
    }

    fn sender(self, standby: &DatabaseFacts) -> Option<usize> {
        self.servers().find(|at| match &standby.sender {
            Some((host, port)) => {
                let address = &self.op.nodes[*at].target.address;
                (&address.host, address.port) == (host, *port)
            }
            None => {
                facts(&self.views[*at]).is_some_and(|it| standby.source.as_ref() == Some(&it.name))
            }
        })
    }

    /// Judges a standby that knows its sender by an address that is not in the configuration, or
    /// does not name it.
    fn follows_by_timeline(
        self,
        server: usize,
        standby: &DatabaseFacts,
        writer: &DatabaseFacts,
    ) -> bool {
        let is_fenced = |at: usize| self.role(at) == NodeRole::Fenced;

        // Patroni begins timelines in a fenced region too, so their numbers prove nothing there.
        if self.op.patroni.is_some() && self.in_region(self.region(server)).any(is_fenced) {
            return false;
        }

        // Without `pg_monitor` a standby reports no sender, and only the timeline of its last
        // checkpoint.
        let may_be_later =
            standby.sender.is_none() && standby.source.is_none() && !self.servers().any(is_fenced);
        standby.timeline == writer.timeline || (standby.timeline < writer.timeline && may_be_later)
    }

    /// Whether the database is protected; `None` if this round cannot tell.
    /// `hidden_writer`: a standby streams from a server that does not answer.
    pub(super) fn protection(self, positions: &Positions, hidden_writer: bool) -> Option<Finding> {
        let unprotected = |reason, description| {
            Some(Finding {
                reason: Some(reason),
                description,
            })
        };

        // The probe itself has failed, so the server may be in any state.
        let is_unmeasured = |at: usize| {
            matches!(
                self.views[at],
                NodeView::Denied(_) | NodeView::Malformed(_) | NodeView::Unmeasured(_)
            )
        };
        let Some(writer) = self.only_writer() else {
            let is_unknown = hidden_writer
                || self.servers().any(is_unmeasured)
                || self.servers().all(|at| self.role(at) == NodeRole::Silent);
            let names: Vec<String> = self
                .unfenced()
                .into_iter()
                .map(|at| self.name(at))
                .collect();
            return match names.len() {
                0 if is_unknown => None,
                0 | 1 => unprotected(Unprotected::NoWriter, "no server accepts writes".to_owned()),
                _ => unprotected(
                    Unprotected::SeveralWriters,
                    format!("{} accept writes", names.join(" and ")),
                ),
            };
        };

        let remote = || {
            self.servers()
                .filter(move |at| self.region(*at) != self.region(writer))
        };
        let findings = remote().map(|server| self.protection_by(server, writer, positions));

        // The later a reason is declared, the closer its server is to protecting the database.
        match findings.min_by_key(|finding| finding.reason.map(std::cmp::Reverse)) {
            Some(best) if best.reason.is_some() && remote().any(is_unmeasured) => None,
            Some(best) => Some(best),
            None => unprotected(
                Unprotected::NoStandby,
                format!("all servers are in {}", self.region(writer)),
            ),
        }
    }

    fn protection_by(self, server: usize, writer: usize, positions: &Positions) -> Finding {
        let name = self.name(server);
        let source = self.name(writer);
        let unprotected = |reason, description| Finding {
            reason: Some(reason),
            description,
        };
        let standby = facts(&self.views[server]).filter(|it| it.standby);
        let Some((standby, own)) = standby.zip(facts(&self.views[writer])) else {
            let state = match self.role(server) {
                NodeRole::Fenced => "is fenced",
                NodeRole::Refuses => "refuses connections",
                _ => "does not answer",
            };
            let description =
                format!("the writer in {source} has no standby in another region: {name} {state}");
            return unprotected(Unprotected::NoStandby, description);
        };

        if self.has_diverged(positions, server, writer) {
            let description = format!(
                "the standby in {name} may have other data, because the writer's log went \
                 backwards"
            );
            return unprotected(Unprotected::Diverged, description);
        }

        if !self.follows(server, writer) {
            let description =
                format!("the standby in {name} does not stream from the writer in {source}");
            return unprotected(Unprotected::NotStreaming, description);
        }

        if standby.replays_late {
            let description =
                format!("the replay of the standby in {name} is paused, delayed or filtered");
            return unprotected(Unprotected::Delayed, description);
        }

        let bounds = self.op.maximum_lag;
        let log = positions
            .of(&self.op.cluster)
            .filter(|log| (log.system, log.timeline) == (own.system, own.timeline));
        let exceeded = if own.received.saturating_sub(standby.received) > bounds.log {
            format!(
                "{} (`maximum_lag_on_failover`)",
                bounds.size(self.op.unit())
            )
        } else if log.is_some_and(|log| log.lacked_by(standby.received).behind > bounds.time) {
            format!(
                "{} (`maximum_lag_time_on_failover`)",
                pointsman_base::show_span(bounds.time)
            )
        } else if log.is_some_and(|log| {
            log.lacked_by(standby.replayed).behind > bounds.time.max(REPLAY_LAG_MIN)
        }) {
            let description = format!(
                "the standby in {name} receives the log, but does not keep up with applying it"
            );
            return unprotected(Unprotected::NotApplying, description);
        } else if log.is_some_and(WriterLog::was_rewound) {
            let description = "the writer or its log has changed outside a workflow, so a failover \
                 asks until all servers answer and follow it: repair the others, or remove them \
                 from the configuration";
            return unprotected(Unprotected::Diverged, description.to_owned());
        } else {
            let description = format!("the standby in {name} streams from the writer in {source}");
            return Finding {
                reason: None,
                description,
            };
        };

        unprotected(
            Unprotected::Lagging,
            format!("the standby in {name} is behind by more than {exceeded}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::Timestamp;
    use pointsman_cluster::{Facts, LogMark};
    use serde_json::json;

    use super::Unprotected::*;
    use super::*;

    const END: u64 = 1 << 30;

    /// One server for each letter of `regions`. Its host is `db` and its port is its position.
    fn op(regions: &str) -> DatabaseOp {
        let nodes = regions.chars().enumerate().map(|(port, region)| {
            let address = json!({"host": "db", "port": port});
            json!({"region": region, "target": {"address": address, "user": "", "database": "", "tls": "disable"}})
        });
        let op = json!({
            "cluster": "db", "role": "reader", "region": "a", "nodes": nodes.collect::<Vec<_>>(),
            "application": {"roles": []}, "unreachable_writer": "ask",
        });
        serde_json::from_value(op).unwrap()
    }

    fn server(change: impl FnOnce(&mut DatabaseFacts)) -> NodeView {
        let mut facts = DatabaseFacts {
            timeline: 2,
            received: END,
            ..DatabaseFacts::default()
        };
        change(&mut facts);
        NodeView::Answered(Facts::Database(facts))
    }

    fn standby(sender: u16, change: impl FnOnce(&mut DatabaseFacts)) -> NodeView {
        server(|it| {
            it.standby = true;
            it.streaming = true;
            it.sender = Some(("db".to_owned(), sender));
            change(it);
        })
    }

    #[test]
    fn only_a_current_standby_in_another_region_protects() {
        let writer = || server(|_| {});
        let fenced = || server(|it| it.fenced = true);
        let silent = || NodeView::Silent(String::new());
        let denied = || NodeView::Denied(String::new());
        let of = |sender| standby(sender, |_| {});
        let protected = Some(None);
        let not = |reason| Some(Some(reason));
        for (regions, views, expected) in [
            ("ab", vec![writer(), of(0)], protected),
            ("aab", vec![writer(), of(0), of(1)], protected),
            ("abc", vec![writer(), denied(), of(0)], protected),
            (
                "ab",
                vec![writer(), standby(0, |it| it.received -= 1 << 20)],
                protected,
            ),
            (
                "ab",
                vec![writer(), standby(0, |it| it.received -= (1 << 20) + 1)],
                not(Lagging),
            ),
            (
                "ab",
                vec![writer(), standby(0, |it| it.replays_late = true)],
                not(Delayed),
            ),
            (
                "ab",
                vec![writer(), standby(0, |it| it.streaming = false)],
                not(NotStreaming),
            ),
            (
                "ab",
                vec![writer(), standby(0, |it| it.system = 7)],
                not(NotStreaming),
            ),
            ("abc", vec![writer(), fenced(), of(1)], not(NotStreaming)),
            ("abc", vec![writer(), of(2), of(1)], not(NotStreaming)),
            // The sender is not in the configuration.
            ("ab", vec![writer(), of(9)], protected),
            (
                "ab",
                vec![writer(), standby(9, |it| it.timeline = 1)],
                not(NotStreaming),
            ),
            ("aab", vec![writer(), of(0), fenced()], not(NoStandby)),
            ("aa", vec![writer(), of(0)], not(NoStandby)),
            ("ab", vec![writer(), silent()], not(NoStandby)),
            ("abc", vec![writer(), writer(), of(0)], not(SeveralWriters)),
            (
                "ab",
                vec![server(|it| it.commits_wait = true), of(0)],
                not(NoWriter),
            ),
            ("ab", vec![fenced(), of(0)], not(NoWriter)),
            ("ab", vec![writer(), denied()], None),
            ("ab", vec![denied(), of(0)], None),
            ("ab", vec![silent(), silent()], None),
        ] {
            let found = Replication {
                op: &op(regions),
                views: &views,
            }
            .protection(&Positions::default(), false);
            assert_eq!(found.map(|it| it.reason), expected, "{regions}: {views:#?}");
        }

        assert_eq!(
            Replication {
                op: &op("ab"),
                views: &[silent(), of(0)]
            }
            .protection(&Positions::default(), true),
            None
        );
    }

    #[test]
    fn a_small_lag_counts_once_it_is_older_than_the_time_bound() {
        let views = [server(|_| {}), standby(0, |it| it.received -= 1)];
        for (seconds, reason) in [(10, None), (11, Some(Lagging))] {
            let mut log = WriterLog::new(
                0,
                2,
                LogMark {
                    position: END,
                    at: Timestamp::UNIX_EPOCH,
                },
            );
            log.note(LogMark {
                position: END,
                at: Timestamp::UNIX_EPOCH + Duration::from_secs(seconds),
            });
            let found = Replication {
                op: &op("ab"),
                views: &views,
            }
            .protection(&Positions::with_log(&op("ab").cluster, log), false);
            assert_eq!(found.unwrap().reason, reason);
        }
    }
}
