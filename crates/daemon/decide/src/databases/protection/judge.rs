//! Determines from one round of probes whether a database could survive the loss of its writer's
//! region.

use std::cmp::Reverse;
use std::time::Duration;

use pointsman_base::show_span;
use pointsman_cluster::{DatabaseFacts, NodeView};
use pointsman_database::{DatabaseModel, Topology};
use pointsman_workflow::NodeRole;
use serde::{Deserialize, Serialize};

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
    /// Despite `replication: synchronous`, the writer's commits wait for no standby.
    NotSynchronous,
    /// A reason that a later release has introduced.
    #[serde(other)]
    Other,
}

/// What one round shows about a database's protection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Finding {
    /// `None`: the database is protected.
    pub(super) reason: Option<Unprotected>,
    pub(super) description: String,
}

impl Finding {
    pub(super) fn unprotected(reason: Unprotected, description: impl Into<String>) -> Self {
        Self {
            reason: Some(reason),
            description: description.into(),
        }
    }

    pub(super) fn is_protected(&self) -> bool {
        self.reason.is_none()
    }
}

/// Whether the database is protected; `None` if this round cannot tell. `has_hidden_writer`: a
/// standby or another site reaches a writer that does not answer this site.
pub(super) fn protection(
    topology: Topology<'_>,
    model: &DatabaseModel,
    has_hidden_writer: bool,
) -> Option<Finding> {
    let Some(writer) = topology.only_writer() else {
        return protection_without_single_writer(topology, has_hidden_writer);
    };
    let remote_servers = || {
        topology
            .servers()
            .filter(move |&server| topology.region(server) != topology.region(writer))
    };

    // The later a reason is declared, the closer its server is to protecting the database.
    let best = remote_servers()
        .map(|server| protection_by(topology, server, writer, model))
        .min_by_key(|finding| finding.reason.map(Reverse));
    let Some(best) = best else {
        let description = format!("all servers are in {}", topology.region(writer));
        return Some(Finding::unprotected(Unprotected::NoStandby, description));
    };

    // A standby that denies the login may be in any state, but it cannot be promoted.
    let may_protect = |server| is_unmeasured(topology, server) && !is_denied(topology, server);
    if !best.is_protected() && remote_servers().any(may_protect) {
        return None;
    }
    Some(best)
}

fn protection_without_single_writer(
    topology: Topology<'_>,
    has_hidden_writer: bool,
) -> Option<Finding> {
    let primaries = topology.unfenced_primaries();
    if primaries.len() > 1 {
        let names: Vec<String> = primaries
            .iter()
            .map(|&server| topology.name(server))
            .collect();
        let description = format!("{} accept writes", names.join(" and "));
        return Some(Finding::unprotected(
            Unprotected::SeveralWriters,
            description,
        ));
    }

    if primaries.is_empty() && has_hidden_writer && is_every_standby_disconnected(topology) {
        return Some(Finding::unprotected(
            Unprotected::NotStreaming,
            "no standby streams from the primary, which does not answer this site",
        ));
    }

    let may_have_unseen_writer = has_hidden_writer
        || topology
            .servers()
            .any(|server| is_unmeasured(topology, server))
        || topology
            .servers()
            .all(|server| topology.role(server) == NodeRole::Silent);
    if primaries.is_empty() && may_have_unseen_writer {
        return None;
    }

    Some(Finding::unprotected(
        Unprotected::NoWriter,
        "no server accepts writes",
    ))
}

/// Whether all servers but one, which must be the writer, answer as standbys that receive nothing.
fn is_every_standby_disconnected(topology: Topology<'_>) -> bool {
    let is_disconnected = |server: usize| {
        topology
            .facts(server)
            .is_some_and(|facts| facts.standby && !facts.streaming)
    };
    let others = topology.servers().filter(|it| !is_disconnected(*it));
    others.count() == 1
}

/// Whether the probe itself has failed, so that the server may be in any state.
fn is_unmeasured(topology: Topology<'_>, server: usize) -> bool {
    matches!(
        topology.view(server),
        NodeView::Denied(_) | NodeView::Malformed(_) | NodeView::Unmeasured(_)
    )
}

fn is_denied(topology: Topology<'_>, server: usize) -> bool {
    matches!(topology.view(server), NodeView::Denied(_))
}

/// Whether one server in another region could take over from the writer.
fn protection_by(
    topology: Topology<'_>,
    server: usize,
    writer: usize,
    model: &DatabaseModel,
) -> Finding {
    let name = topology.name(server);
    let source = topology.name(writer);

    let standby = topology.facts(server).filter(|facts| facts.standby);
    let (Some(standby), Some(writer_facts)) = (standby, topology.facts(writer)) else {
        let state = match topology.role(server) {
            _ if is_denied(topology, server) => "rejects Pointsman's login",
            NodeRole::Fenced => "is fenced",
            NodeRole::Refuses => "refuses connections",
            _ => "does not answer",
        };
        let description =
            format!("the primary in {source} has no standby in another region: {name} {state}");
        return Finding::unprotected(Unprotected::NoStandby, description);
    };

    if topology.are_on_different_branches(model.branches(), server, writer) {
        let description = format!(
            "the standby in {name} may have other data, because the primary's log went \
                 backwards"
        );
        return Finding::unprotected(Unprotected::Diverged, description);
    }

    // Only PostgreSQL has an identifier, and Patroni may omit it.
    let systems = [standby.system, writer_facts.system];
    if standby.system != writer_facts.system && !systems.contains(&0) {
        let description = format!(
            "the standby in {name} has another system identifier than the primary in {source}, as \
             after a major upgrade, so it needs a new copy"
        );
        return Finding::unprotected(Unprotected::NotStreaming, description);
    }

    if !topology.follows(server, writer) {
        let description =
            format!("the standby in {name} does not stream from the primary in {source}");
        return Finding::unprotected(Unprotected::NotStreaming, description);
    }

    if standby.replays_late {
        let description =
            format!("the replay of the standby in {name} is paused, delayed or filtered");
        return Finding::unprotected(Unprotected::Delayed, description);
    }

    if let Some(finding) = log_problem(topology, &name, standby, writer_facts, model) {
        return finding;
    }

    Finding {
        reason: None,
        description: format!("the standby in {name} streams from the primary in {source}"),
    }
}

/// Why a standby that streams from the writer cannot be trusted to have the writer's log.
fn log_problem(
    topology: Topology<'_>,
    name: &str,
    standby: &DatabaseFacts,
    writer: &DatabaseFacts,
    model: &DatabaseModel,
) -> Option<Finding> {
    let bounds = topology.op.maximum_lag;
    let lagging = |exceeded: String| {
        let description = format!("the standby in {name} is behind by more than {exceeded}");
        Finding::unprotected(Unprotected::Lagging, description)
    };

    let log = model
        .writer_log()
        .filter(|log| log.system == writer.system && log.timeline == writer.timeline);

    // A site that is far from the writer reads its position later than the standby's. Under load,
    // the writer can add more than the bound in that time, in every round.
    let written = log
        .and_then(|log| log.previous_position())
        .unwrap_or(writer.received);
    if written.saturating_sub(standby.received) > bounds.log {
        let size = bounds.size(topology.op.unit());
        return Some(lagging(format!("{size} (`maximum_lag_on_failover`)")));
    }

    // The other tests need the recorded history of this writer's log.
    let log = log?;

    if log.lacked_by(standby.received).behind > bounds.time {
        let time = show_span(bounds.time);
        return Some(lagging(format!("{time} (`maximum_lag_time_on_failover`)")));
    }

    if log.lacked_by(standby.replayed).behind > bounds.time.max(REPLAY_LAG_MIN) {
        let description = format!(
            "the standby in {name} receives the log, but does not keep up with applying it"
        );
        return Some(Finding::unprotected(Unprotected::NotApplying, description));
    }

    if log.was_rewound() {
        let description = "the primary or its log has changed outside a workflow, so a failover \
                 asks until all servers answer and follow it: repair the others, or remove them \
                 from the configuration";
        return Some(Finding::unprotected(Unprotected::Diverged, description));
    }

    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::Timestamp;
    use pointsman_cluster::{Facts, LogMark, WriterLog};
    use pointsman_workflow::DatabaseOp;
    use serde_json::json;

    use super::Unprotected::*;
    use super::*;

    const END: u64 = 1 << 30;

    /// One server for each letter of `regions`. Its host is `db` and its port is its position.
    fn op(regions: &str) -> DatabaseOp {
        let nodes = regions.chars().enumerate().map(|(port, region)| {
            let address = json!({"host": "db", "port": port});
            let target = json!({"address": address, "user": "", "database": "", "tls": "disable"});
            json!({"region": region, "target": target})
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
            ("ab", vec![writer(), denied()], not(NoStandby)),
            ("ab", vec![denied(), of(0)], None),
            ("ab", vec![silent(), silent()], None),
        ] {
            let found = protection(
                Topology::new(&op(regions), &views),
                &DatabaseModel::default(),
                false,
            );
            assert_eq!(found.map(|it| it.reason), expected, "{regions}: {views:#?}");
        }

        // Only other sites, or the standby, reach the writer.
        let disconnected = || standby(0, |it| it.streaming = false);
        for (regions, views, expected) in [
            ("ab", vec![silent(), of(0)], None),
            ("ab", vec![silent(), disconnected()], not(NotStreaming)),
            ("abc", vec![silent(), disconnected(), silent()], None),
        ] {
            let op = op(regions);
            let found = protection(Topology::new(&op, &views), &DatabaseModel::default(), true);
            assert_eq!(found.map(|it| it.reason), expected, "{regions}: {views:#?}");
        }
    }

    #[test]
    fn what_a_busy_writer_adds_during_a_round_is_no_lag() {
        const MIB: u64 = 1 << 20;

        let mark = |position, second| LogMark {
            position,
            at: Timestamp::UNIX_EPOCH + Duration::from_secs(second),
        };
        let mut log = WriterLog::new(0, 2, mark(END - 5 * MIB, 0));
        log.note(mark(END, 1));
        let model = DatabaseModel::with_log(log);

        for (behind, reason) in [(2 * MIB, None), (7 * MIB, Some(Lagging))] {
            let views = [server(|_| {}), standby(0, |it| it.received -= behind)];
            let found = protection(Topology::new(&op("ab"), &views), &model, false);
            assert_eq!(found.unwrap().reason, reason);
        }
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
            let found = protection(
                Topology::new(&op("ab"), &views),
                &DatabaseModel::with_log(log),
                false,
            );
            assert_eq!(found.unwrap().reason, reason);
        }
    }
}
