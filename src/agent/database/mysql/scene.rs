//! Finds the servers of a cluster, and refuses a change that could not end well, before anything is changed.

use std::sync::Arc;

use super::node::Node;
use super::settings::Settings;
use super::stopped;
use crate::agent::Step;
use crate::agent::database::loss::Loss;
use crate::agent::database::node::Receiver;
use crate::agent::database::opening::{Missing, open_each};
use crate::agent::database::record::{Record, Stage, not_stale};
use crate::agent::database::risk::{self, Situation};
use crate::agent::database::scene::{fenced_before, fenced_by_another, never_denied};
use crate::agent::database::words::{Progress, amount, question_primary};
use crate::agent::database::{Task, not_applied};
use crate::config::LagUnit;
use crate::io::mysql::{MysqlFailure, Product, ServerRole};
use crate::workflow::{DatabaseNode, Outcome, Retry};

/// The servers of a cluster, as they were found.
pub(super) struct Scene {
    pub target: Node,
    /// Other servers that accept writes, or that follow nobody: each may have transactions that no other has.
    pub writers: Vec<Node>,
    /// Other servers that are replicas.
    pub replicas: Vec<Node>,
    pub missing: Vec<Missing>,
}

impl Scene {
    pub(super) async fn look(task: &Arc<Task>, progress: &mut Progress) -> Step<Self> {
        let (mut nodes, missing) = open_each::<Node>(task, task.op.nodes.clone()).await;
        for node in &nodes {
            let ours = node.record.as_ref().filter(|record| record.is_of(&task.call));
            let shut = ours.filter(|record| record.stage != Stage::Writer && record.region == node.region());
            if let Some(record) = shut.filter(|_| node.role() == ServerRole::Idle) {
                progress.begun.nodes.push((node.region().to_owned(), Vec::new()));
                progress.since = Some(record.since);
            }
        }
        let target = nodes.iter().position(|node| task.op.candidate() == Some(&node.spec));
        let target = target.ok_or_else(|| task.no_candidate(&missing))?;
        let mut target = nodes.swap_remove(target);
        for node in &nodes {
            not_stale(node.record.as_ref(), node.region(), task)?;
        }
        target.lock(task).await?;
        target.look(task).await?;
        for node in std::iter::once(&target).chain(&nodes) {
            replicates_well(node)?;
        }
        if let Some(why) = same_server(nodes.iter().chain([&target])) {
            return Err(not_applied(why, Retry::Backoff));
        }
        if let Some(other) = nodes.iter().find(|node| node.state.product != target.state.product) {
            let why = format!(
                "{} and {} are of different products, which do not replicate by GTID",
                target.region(),
                other.region()
            );
            return Err(not_applied(why, Retry::Never));
        }
        let (replicas, writers) =
            nodes.into_iter().partition::<Vec<_>, _>(|node| node.role() == ServerRole::Replica);
        let mut scene = Self { target, writers, replicas, missing };
        scene.no_split_brain()?;
        scene.one_history(task).await?;
        Ok(scene)
    }

    /// Refuses two writers of which no promotion has left one behind: which one is right cannot be decided here.
    fn no_split_brain(&self) -> Step<()> {
        let all = || std::iter::once(&self.target).chain(&self.writers);
        let newest = all().map(Node::timeline).max().unwrap_or_default();
        let rivals = all().filter(|node| node.role() == ServerRole::Writer && node.timeline() == newest);
        let rivals: Vec<&str> = rivals.map(Node::region).collect();
        if rivals.len() < 2 {
            return Ok(());
        }
        let why = format!(
            "{} accept writes, and no promotion has left one of them behind: a split brain, which only a person can judge",
            rivals.join(" and ")
        );
        Err(not_applied(why, Retry::Never))
    }

    /// The position in `writers` of the server whose transactions the target needs: the writer, or the one that was it
    /// until it was fenced or restarted. `None` if it does not answer, or if the target itself was promoted last.
    pub(super) fn current(&self) -> Option<usize> {
        let is_source =
            |node: &Node| self.target.state.source.as_ref().is_some_and(|source| source.id == node.state.id);
        let newest = |node: &Node| {
            (node.timeline(), node.role() == ServerRole::Writer, is_source(node), node.state.executed.count())
        };
        let writers = self.writers.iter().enumerate().filter(|(_, node)| !self.is_spare(node));
        let (n, node) = writers.max_by_key(|(_, node)| newest(node))?;
        let promoted_since = self.target.timeline() > node.timeline() || self.was_promoted();
        (!promoted_since).then_some(n)
    }

    /// Whether a server that follows nobody is a former replica, and the writer is among the missing ones: it has only
    /// a part of what the target has.
    fn is_spare(&self, node: &Node) -> bool {
        let (own, target) = (&node.state.executed, &self.target.state);
        !self.missing.is_empty()
            && node.role() == ServerRole::Idle
            && own.lacks(&target.executed) > 0
            && target.received.lacks(own) == 0
    }

    /// Whether the last promotion was that of the target, even if it accepts no writes now.
    pub(super) fn was_promoted(&self) -> bool {
        let record = self.target.record.as_ref();
        self.target.state.source.is_none()
            && record.is_some_and(|record| {
                record.stage == Stage::Writer
                    && record.region == self.target.region()
                    && self.writers.iter().all(|node| node.timeline() < record.timeline)
            })
    }

    /// Refuses a target that has transactions which the writer lacks: a promotion has left it behind, or somebody wrote
    /// to it. Also one that a promotion has passed without leaving anything of its own.
    async fn one_history(&mut self, task: &Task) -> Step<()> {
        let Some(writer) = self.current() else { return Ok(()) };
        // The target was looked at before the writer, so that it has nothing newer.
        let writer = &mut self.writers[writer];
        writer.look(task).await?;
        let (new, old) = (self.target.region(), writer.region());
        let errant = writer.state.executed.lacks(&self.target.state.executed);
        if errant > 0 && self.target.role() != ServerRole::Writer {
            let why = format!(
                "{new} has {} that {old} lacks: it was left behind by a promotion, or somebody wrote to it; make it a copy of {old} first",
                amount(errant, LagUnit::Entries)
            );
            return Err(not_applied(why, Retry::Never));
        }
        if self.target.role() == ServerRole::Writer && writer.timeline() > self.target.timeline() {
            let why =
                format!("{new} accepts writes, and was left behind when {old} was promoted: fence it first");
            return Err(not_applied(why, Retry::Never));
        }
        Ok(())
    }

    /// Whether the target can be promoted, as far as that can be checked in advance.
    pub(super) async fn may_be_promoted(&mut self, task: &Task) -> Step<()> {
        let region = self.target.region().to_owned();
        let settings = Settings::of(&mut self.target, task).await;
        let settings = settings.map_err(|error| stopped(&format!("cannot look at {region}"), &error))?;
        if let Some(setting) = settings.not_followable() {
            let why = format!("{region}: nobody could follow it: write `{setting}` into its configuration");
            return Err(not_applied(why, Retry::Backoff));
        }
        self.target.may_act(task).await
    }

    /// The target accepts writes already. It may be the current writer, or a promotion elsewhere may have left it
    /// behind; only the missing servers could show that.
    pub(super) fn undisputed(&self, task: &Task) -> Step<()> {
        let record = self.target.record.as_ref();
        let ours = record.filter(|record| record.is_of(&task.call) && record.stage == Stage::Writer);
        if self.missing.is_empty() || ours.is_some() {
            return Ok(());
        }
        never_denied(&self.missing)?;
        let doubt = record.is_some_and(|record| fenced_by_another(record, task));
        match task.call.approved || (risk::accepted(task, &self.missing) && !doubt) {
            true => Ok(()),
            false => Err(Outcome::Ask {
                question: question_primary(task, "accepts writes", record, &self.missing),
                hazards: Vec::new(),
                shut: None,
            }),
        }
    }
}

/// Refuses a replica that could not be promoted, or would go on writing.
fn replicates_well(node: &Node) -> Step<()> {
    match replication_fault(node) {
        None => Ok(()),
        Some(why) => Err(not_applied(why, Retry::Backoff)),
    }
}

/// Two regions whose addresses lead to one server, such as those of a proxy that knows the writer: it would be fenced and
/// promoted at once. Servers with the same number do not replicate from one another either.
pub(super) fn same_server<'a>(nodes: impl Iterator<Item = &'a Node> + Clone) -> Option<String> {
    let pairs = nodes
        .clone()
        .enumerate()
        .flat_map(|(n, one)| nodes.clone().skip(n + 1).map(move |other| (one, other)));
    let (one, other) = pairs.into_iter().find(|(one, other)| one.state.id == other.state.id)?;
    Some(format!(
        "{} ({}) and {} ({}) are the same server, or have the same server_id or UUID ({}): write each server's own host and port into `mysql:`",
        one.region(),
        one.spec.target.address,
        other.region(),
        other.spec.target.address,
        one.state.id
    ))
}

/// What is wrong with how a server replicates, and the cure.
pub(super) fn replication_fault(node: &Node) -> Option<String> {
    let (region, state) = (node.region(), &node.state);
    let source = state.source.as_ref()?;
    if state.sources > 1 {
        return Some(format!("{region} replicates from {} servers; there must be one writer", state.sources));
    }
    if node.role() == ServerRole::WritableReplica {
        return Some(format!(
            "{region} replicates from {} and accepts writes: SET GLOBAL read_only = ON there",
            source.address
        ));
    }
    if !source.by_gtid && node.role() == ServerRole::Replica {
        let how = match state.product {
            Product::Mysql => "SOURCE_AUTO_POSITION = 1",
            Product::Mariadb => "MASTER_USE_GTID = slave_pos",
        };
        return Some(format!("{region} does not replicate by GTID: CHANGE REPLICATION SOURCE with {how}"));
    }
    None
}

impl Situation for Scene {
    fn new_region(&self) -> &str {
        self.target.region()
    }

    fn standing(&self) -> String {
        let (region, state) = (self.target.region(), &self.target.state);
        let waiting = state.executed.lacks(&state.received);
        let words = match waiting {
            0 => format!("{region} has applied everything it received"),
            n => format!("{region} has yet to apply {} that it received", amount(n, LagUnit::Entries)),
        };
        match state.source.as_ref().and_then(|source| source.trouble()) {
            Some(trouble) => format!("{words}; {trouble}."),
            None => format!("{words}."),
        }
    }

    fn missing(&self) -> &[Missing] {
        &self.missing
    }

    fn fenced_before(&self) -> Option<&Record> {
        fenced_before(self.target.record.as_ref(), &self.missing)
    }

    fn old_writer_answers(&self) -> bool {
        self.current().is_some()
    }

    fn timeline(&self) -> u32 {
        self.target.timeline()
    }

    fn ahead(&self) -> Option<(&DatabaseNode, u64)> {
        let own = &self.target.state.received;
        let each = self.replicas.iter().map(|node| (node, own.lacks(&node.state.received)));
        let (ahead, more) = each.max_by_key(|(_, more)| *more).filter(|(_, more)| *more > 0)?;
        Some((&ahead.spec, more))
    }

    fn loss(&self, task: &Task) -> Option<Loss> {
        let timeline = self.target.timeline();
        let log = task.op.writer_log.as_deref().filter(|log| log.timeline == timeline)?;
        Some(Loss::since(log, self.target.state.received.count()))
    }

    async fn receivers(&mut self, task: &Task) -> Vec<(String, Receiver)> {
        let mut connected = Vec::new();
        let known = self.writers.iter().chain(&self.replicas).chain([&self.target]);
        let answering: Vec<String> = known.map(|node| node.state.id.clone()).collect();
        for node in self.replicas.iter_mut().chain([&mut self.target]) {
            // Of a replica that no longer answers nothing is known, and it is not promoted.
            let Ok(Some(receiver)) = receiver(node, task, &answering).await else { continue };
            connected.push((node.region().to_owned(), receiver));
        }
        connected
    }
}

/// The connection of a replica to a server that is not among these; `None` if there is none.
async fn receiver(
    node: &mut Node,
    task: &Task,
    answering: &[String],
) -> Result<Option<Receiver>, MysqlFailure> {
    let source = node.refresh(task).await?.source.clone();
    let Some(source) = source.filter(|source| source.connected && !answering.contains(&source.id)) else {
        return Ok(None);
    };
    const HEARTBEATS: &str =
        "SELECT SUM(count_received_heartbeats) FROM performance_schema.replication_connection_status";
    let heartbeats = match node.state.product {
        Product::Mariadb => 0.0,
        Product::Mysql => node.value(task, HEARTBEATS).await?.parse().unwrap_or_default(),
    };
    let (setting, gives_up_after) = Settings::of(node, task).await?.receiver_timeout();
    Ok(Some(Receiver {
        pid: 0,
        sender: Some((source.address.host, source.address.port)),
        told: None,
        heard_at: Some(heartbeats + source.read as f64),
        heard_ago: None,
        gives_up_after,
        setting,
    }))
}
