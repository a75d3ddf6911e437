//! Finds the nodes of a cluster, and checks whether the requested change is possible with them:
//! everything that is refused, or asked about, before anything is changed.

use std::sync::Arc;

use super::loss::Loss;
use super::node::{Missing, Node, Receiver, open_all};
use super::record::{Record, Stage, not_stale};
use super::risk::Situation;
use super::takeover::paused;
use super::words::{Progress, bytes_between, lag, question_primary};
use super::{Task, not_applied, out_of_reach, patroni, risk, stopped};
use crate::agent::Step;
use crate::io::Class;
use crate::workflow::{DatabaseNode, Outcome, Retry};

/// The nodes of a cluster, as they were found.
pub(super) struct Scene {
    pub target: Node,
    /// Other nodes that accept writes.
    pub primaries: Vec<Node>,
    /// Other nodes that are in recovery.
    pub standbys: Vec<Node>,
    pub missing: Vec<Missing>,
}

impl Scene {
    /// Opens every node, and refuses a change that could not end well.
    pub(super) async fn look(task: &Arc<Task>, progress: &mut Progress) -> Step<Self> {
        let (mut nodes, missing) = open_all(task, task.op.nodes.clone()).await;
        progress.find(task, &nodes).await?;
        if task.op.patroni.is_some()
            && let Some(own) = missing.iter().find(|missing| missing.spec.region == task.op.region)
        {
            return Err(out_of_reach(&own.spec.region, &own.failure));
        }
        let target = choose(&nodes, task).ok_or_else(|| task.no_candidate(&missing))?;
        let mut target = nodes.swap_remove(target);
        for node in std::iter::once(&target).chain(&nodes) {
            not_stale(node.record.as_ref(), node.region(), task)?;
        }
        target.lock(task).await?;
        // What was read before the lock was taken may have been an intermediate state.
        let refreshed = target.refresh(task.statement()).await.map(|_| ());
        refreshed.map_err(|error| stopped(&format!("cannot look at {}", target.region()), &error))?;
        one_history(task, &target, &nodes)?;
        let (standbys, primaries) = nodes.into_iter().partition::<Vec<_>, _>(|node| node.facts.in_recovery);
        let scene = Self { target, primaries, standbys, missing };
        scene.no_split_brain()?;
        scene.follows_the_writer(task)?;
        if let Some(writer) = scene.current() {
            task.not_within_region(&scene.primaries[writer].spec)?;
        }
        Ok(scene)
    }

    /// The position in `primaries` of the node whose log the target needs: the writer, or the one that was it until it
    /// was fenced. `None` if it does not answer. Any other primary has diverged.
    pub(super) fn current(&self) -> Option<usize> {
        self.primaries.iter().position(|node| node.by_history(&self.target).is_eq())
    }

    /// Refuses two primaries of which neither has the later history: which one is right cannot be decided here.
    fn no_split_brain(&self) -> Step<()> {
        let timeline = self.target.facts.timeline;
        let all = std::iter::once(&self.target).chain(&self.primaries);
        let rivals = all.filter(|node| !node.facts.in_recovery && node.by_history(&self.target).is_eq());
        let rivals: Vec<&str> = rivals.map(Node::region).collect();
        if rivals.len() < 2 {
            return Ok(());
        }
        let regions = rivals.join(" and ");
        let why = format!(
            "{regions} are primaries on the same timeline {timeline}: a split brain, which only a person can judge"
        );
        Err(not_applied(why, Retry::Never))
    }

    /// Refuses to take the role from a primary that takes writes if the target has none of them, whatever timelines and
    /// records say: they mislead after a restore from a backup, for instance.
    fn follows_the_writer(&self, task: &Task) -> Step<()> {
        let (target, record) = (&self.target, self.target.record.as_ref());
        let is_apart = |writer: &&Node| match target.facts.in_recovery {
            // The target may follow one of the missing nodes, which has taken over from this writer.
            true => {
                self.current().is_none()
                    && (self.missing.is_empty() || writer.facts.timeline >= target.facts.timeline)
            }
            false => target.fenced && record.is_some_and(|record| fenced_by_another(record, task)),
        };
        let Some(writer) = self.primaries.iter().filter(|node| !node.fenced).find(is_apart) else {
            return Ok(());
        };
        let (new, old) = (task.op.name_of(&target.spec), task.op.name_of(&writer.spec));
        let why = format!(
            "{old} takes writes (timeline {}), and {new} does not follow it (timeline {}), so that they would be lost: make {new} a copy of {old} first, or fence {old} by a stage with `role: reader` if they may be",
            writer.facts.timeline, target.facts.timeline
        );
        Err(not_applied(why, Retry::Backoff))
    }

    /// Whether a standby gets its log from another standby that answers.
    pub(super) fn cascades(&self, standby: &Node) -> bool {
        let sender = standby.facts.receiver.as_ref().and_then(|receiver| receiver.sender.as_ref());
        sender.is_some_and(|sender| self.standbys.iter().chain([&self.target]).any(|node| node.is_at(sender)))
    }

    /// Standbys that get their log neither from the target nor from another standby, and so will not follow the target.
    pub(super) fn left_over(&self) -> impl Iterator<Item = &Node> {
        self.standbys.iter().filter(|standby| !self.cascades(standby))
    }

    /// Whether the target can be promoted, as far as that can be checked in advance.
    pub(super) async fn may_be_promoted(&self, task: &Task) -> Step<()> {
        if self.target.facts.paused {
            return Err(not_applied(paused(self.target.region()), Retry::Backoff));
        }
        if let Some(rest) = &task.op.patroni {
            patroni::may_promote(task, rest, &self.target).await?;
        }
        self.target.may_act(task).await
    }

    /// The region's node is a primary already. It may be the current writer, or a promotion
    /// elsewhere may have left it behind; only the missing nodes could show that.
    pub(super) fn undisputed(&self, task: &Task) -> Step<()> {
        let (target, missing) = (&self.target, &self.missing);
        if missing.is_empty() {
            return Ok(());
        }
        // This execution has promoted the node: the record says so, or the node's timeline is newer
        // than the fence that this execution put up earlier.
        let ours = target.record.as_ref().filter(|record| record.is_of(&task.call));
        if ours.is_some_and(|record| record.stage == Stage::Writer || target.facts.timeline > record.timeline)
        {
            return Ok(());
        }
        never_denied(missing)?;
        let doubt = target.record.as_ref().is_some_and(|record| fenced_by_another(record, task));
        match task.call.approved || (risk::accepted(task, missing) && !doubt) {
            true => Ok(()),
            false => {
                let what = format!("is a primary, on timeline {}", target.facts.timeline);
                let record = target.record.as_ref();
                Err(Outcome::Ask {
                    question: question_primary(task, &what, record, missing),
                    hazards: Vec::new(),
                    shut: None,
                })
            }
        }
    }
}

impl Situation for Scene {
    fn new_region(&self) -> &str {
        self.target.region()
    }

    fn standing(&self) -> String {
        lag(self.target.region(), &self.target.facts)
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
        self.target.facts.timeline
    }

    fn ahead(&self) -> Option<(&DatabaseNode, u64)> {
        let received = self.target.facts.received;
        let ahead = self.standbys.iter().filter(|node| node.facts.received > received);
        let ahead = ahead.max_by_key(|node| node.facts.received)?;
        Some((&ahead.spec, bytes_between(received, ahead.facts.received)))
    }

    fn loss(&self, task: &Task) -> Option<Loss> {
        Loss::of(task, self)
    }

    async fn receivers(&mut self, task: &Task) -> Vec<(String, Receiver)> {
        for node in self.standbys.iter_mut().chain([&mut self.target]) {
            // For a standby that no longer answers, its last report counts.
            let _ = node.refresh(task.statement()).await;
        }
        let nodes = || self.standbys.iter().chain(&self.primaries).chain([&self.target]);
        let answers = |sender: &(String, u16)| nodes().any(|node| node.is_at(sender));
        let standbys = nodes().filter(|node| node.facts.in_recovery);
        let connected = standbys.filter_map(|node| {
            let receiver = node.facts.receiver.as_ref()?;
            // A sender that answers is not the missing writer: it passes on the log of another server.
            let elsewhere = receiver.sender.as_ref().is_some_and(answers);
            (!elsewhere).then(|| (node.region().to_owned(), receiver.clone()))
        });
        connected.collect()
    }
}

/// The fence record of a server that does not answer, if this is the record that the new writer has.
pub(super) fn fenced_before<'a>(record: Option<&'a Record>, missing: &[Missing]) -> Option<&'a Record> {
    let is_missing = |record: &&Record| missing.iter().any(|missing| missing.spec.region == record.region);
    record.filter(|record| record.stage == Stage::Fenced).filter(is_missing)
}

/// Refuses nodes of another database system, and a target that a promotion has left behind.
fn one_history(task: &Task, target: &Node, others: &[Node]) -> Step<()> {
    // The target takes writes, or has the log of a primary that does.
    let is_written = std::iter::once(target)
        .chain(others)
        .any(|node| !node.facts.in_recovery && !node.fenced && node.by_history(target).is_eq());
    for node in others {
        let (new, other) = (task.op.name_of(&target.spec), task.op.name_of(&node.spec));
        if node.facts.system != target.facts.system {
            let why = format!(
                "{new} and {other} are not of one database system ({} and {}): {new} is no standby of {other}",
                target.facts.system, node.facts.system
            );
            return Err(not_applied(why, Retry::Never));
        }
        let (own, theirs) = (target.facts.timeline, node.facts.timeline);
        // A standby may just not have replayed the record of a promotion yet.
        let is_newer = if node.facts.in_recovery { theirs > own } else { node.by_history(target).is_gt() };
        // Somebody has promoted a node by hand, which no record tells, and the other one is out of the way.
        let has_taken_over = is_written && node.fenced && own > theirs;
        if is_newer && !has_taken_over {
            let why = match theirs > own {
                true => format!(
                    "{new} is on the older timeline {own}, {other} on {theirs}: what {new} has was left behind by a promotion; rewind it first (pg_rewind)"
                ),
                false if !is_written || node.fenced => format!(
                    "{other} was made the writer, and {new} has not followed it: make {new} a copy of {other} first"
                ),
                false => format!(
                    "{other} was made the writer, and {new} has other writes, which go on: a split brain, which only a person can judge; a stage with `role: reader` fences one of them"
                ),
            };
            // A standby may still follow to the newer timeline by itself; a primary never does.
            let retry = if target.facts.in_recovery { Retry::Backoff } else { Retry::Never };
            return Err(not_applied(why, retry));
        }
    }
    Ok(())
}

/// Of the candidates the one that is the writer already, else the one with most of the log.
fn choose(nodes: &[Node], task: &Task) -> Option<usize> {
    let own = nodes.iter().enumerate().filter(|(_, node)| task.candidates().any(|spec| *spec == node.spec));
    own.max_by_key(|(n, node)| {
        let facts = &node.facts;
        (!facts.in_recovery, facts.timeline, facts.received, std::cmp::Reverse(*n))
    })
    .map(|(n, _)| n)
}

/// A node that answers but does not let this program in is alive, and may be the writer: nobody may accept that risk.
pub(super) fn never_denied(suspects: &[Missing]) -> Step<()> {
    match suspects.iter().find(|missing| missing.failure.class == Class::Denied) {
        None => Ok(()),
        Some(Missing { spec, failure }) => {
            let why = format!("{} may be the writer and cannot be fenced: {}", spec.region, failure.words);
            Err(not_applied(why, Retry::Backoff))
        }
    }
}

/// Whether another execution has put up the fence that the record describes: it may have promoted another node.
pub(super) fn fenced_by_another(record: &Record, task: &Task) -> bool {
    record.stage != Stage::Writer && !record.is_of(&task.call)
}
