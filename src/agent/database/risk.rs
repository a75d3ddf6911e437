//! Decides whether to promote while the old writer cannot be fenced: the risks, and who accepts them.
//!
//! A configuration may accept in advance that an unreachable old writer is still alive (`unreachable_writer: promote`).
//! It accepts no more than that: an operator must decide about every other known risk, about all of them at once. An
//! approval covers only what the question said.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::loss::Loss;
use super::node::{Missing, Node, Receiver};
use super::receivers::{self, CONNECTED, Connected, Heard, LIVES};
use super::record::Record;
use super::scene::{Scene, fenced_by_another, never_denied};
use super::words::question;
use super::writer::before_promotion;
use super::{Task, not_applied};
use crate::agent::Step;
use crate::agent::guard::Passage;
use crate::config::{MaximumLag, UnreachableWriter};
use crate::io::Class;
use crate::workflow::{DatabaseNode, Outcome, Retry, STOPPED_BY_GUARD};

/// The risk that a promotion takes.
pub(super) struct Risk {
    /// Nodes that may be the writer and cannot be fenced.
    pub suspects: Vec<Missing>,
    /// What would be lost, if anything may be and the amount is known.
    pub loss: Option<Loss>,
    /// Whether an operator has approved it, knowing what standbys receive from the old writer.
    pub approved: bool,
    /// The regions whose servers are stopped by guards before the promotion.
    pub guarded: Vec<Passage>,
}

/// The servers of a database as they were found, as far as the risk of a promotion depends on them.
pub(super) trait Situation {
    /// The region of the server that is to take over.
    fn new_region(&self) -> &str;
    /// How far that server is, in words.
    fn standing(&self) -> String;
    /// Servers that do not answer.
    fn missing(&self) -> &[Missing];
    /// The fence record of a server that does not answer, if the new writer has replayed it.
    fn fenced_before(&self) -> Option<&Record>;
    /// Whether the server that the new writer has followed answers, even if it takes no writes any more.
    fn old_writer_answers(&self) -> bool;
    /// The timeline of the server that is to take over.
    fn timeline(&self) -> u32;
    /// The standby that has most of the log, if that is more than the new writer has, and how much more.
    fn ahead(&self) -> Option<(&DatabaseNode, u64)>;
    /// What would be lost; `None` if that is unknown.
    fn loss(&self, task: &Task) -> Option<Loss>;
    /// Looks at every standby again. Returns those that are connected to a server which does not answer, by region.
    async fn receivers(&mut self, task: &Task) -> Vec<(String, Receiver)>;
}

/// Part of the question's text if no log position of the old writer is known.
pub(super) const UNKNOWN_LOSS: &str = "How much would be lost nobody can say";
/// Part of the question's text if more would be lost than is allowed without asking.
pub(super) const GREAT_LOSS: &str = "That is more than may be lost without asking";
/// Part of the question's text if another standby has more of the log.
pub(super) const AHEAD: &str = "more of the log than";

/// Decides whether the promotion may continue: because the writer answers, because the configuration accepts the risk,
/// or because an operator has approved it.
pub(super) async fn weigh(task: &Task, scene: &mut Scene) -> Step<Risk> {
    let left_behind =
        |node: &Node| node.record.as_ref().is_some_and(|record| fenced_by_another(record, task));
    if scene.current().is_some_and(|writer| !left_behind(&scene.primaries[writer])) {
        // The writer is known and answers; the missing nodes are its standbys.
        return Ok(Risk::none());
    }
    of_unseen(task, scene).await
}

/// Decides whether to promote although the writer is one of the servers that do not answer.
pub(super) async fn of_unseen(task: &Task, scene: &mut impl Situation) -> Step<Risk> {
    never_denied(scene.missing())?;
    let until = before_promotion(task);
    let suspects = task.in_other_regions(scene.missing());
    let was_promoted_since = task.op.writer_log.as_ref().is_some_and(|log| log.timeline > scene.timeline());
    if let ([], [Missing { spec, failure }, ..]) = (suspects.as_slice(), scene.missing())
        && (was_promoted_since || !scene.old_writer_answers())
    {
        let why = format!(
            "{} may be the writer and does not answer ({}), and the role moves only between regions: move it to another region, or take that server out of the configuration if it is gone for good",
            task.op.name_of(spec),
            failure.words
        );
        return Err(not_applied(why, Retry::Backoff));
    }
    let guarded = guarded(task, &suspects).await;
    let mut heard = receivers::listen(task, scene, until).await;
    loop {
        let doubts = Doubts::about(task, scene, &heard, !guarded.is_empty());
        let approved = task.call.approved && doubts.were_told(task);
        if !approved && doubts.any() {
            return Err(Outcome::Ask {
                question: question(task, scene, &heard, &doubts),
                hazards: Vec::new(),
                shut: None,
            });
        }
        // An operator who approved while a standby was connected has accepted not to wait for it.
        let approved = approved && (heard == Heard::Nothing || was_told(task, CONNECTED));
        // A guard stops the old writer, whatever its standbys are still waiting for.
        if approved || heard == Heard::Nothing || !guarded.is_empty() {
            return Ok(Risk { suspects, loss: doubts.loss, approved, guarded });
        }
        heard = receivers::wait(task, scene, until).await.map_err(|(connected, left)| {
            let words: Vec<String> = connected.iter().map(Connected::words).collect();
            let why = format!(
                "nobody is promoted while a standby is connected to the old writer: {}",
                words.join(" ")
            );
            not_applied(why, Retry::After(left))
        })?;
    }
}

impl Risk {
    /// Adds to the outcome of a promotion what it has lost, and what became of servers that do not answer.
    pub(super) fn report(&self, task: &Task, detail: &mut String, outputs: &mut BTreeMap<String, String>) {
        if let Some(loss) = &self.loss {
            detail.push_str(&format!("; {}", loss.words(&task.op, &task.op.region)));
            loss.report(&task.op, outputs);
        }
        for Missing { spec, failure } in &self.suspects {
            let (name, why) = (task.op.name_of(spec), &failure.words);
            if self.guarded.iter().any(|guarded| guarded.region == spec.region) {
                outputs.insert(STOPPED_BY_GUARD.to_owned(), spec.region.clone());
                detail.push_str(&format!("; {name} does not answer ({why}), and its guard has stopped it"));
            } else {
                detail.push_str(&format!("; {name} could not be fenced: {why}"));
            }
        }
    }

    /// The writer answers.
    pub(super) fn none() -> Self {
        Self { suspects: Vec::new(), loss: None, approved: false, guarded: Vec::new() }
    }
}

/// The risks that an operator must decide about.
pub(super) struct Doubts {
    /// The configuration does not accept that the old writer is away, or more than that is wrong.
    not_accepted: bool,
    /// Standbys still hear from the old writer.
    lives: bool,
    /// A standby would wait for the old writer for ever.
    never_ends: bool,
    /// Another standby has more of the log: its name, and how much more.
    pub ahead: Option<(String, u64)>,
    /// What would be lost; `None` if that is unknown, or nothing.
    pub loss: Option<Loss>,
    /// More would be lost than is allowed, or the amount is unknown.
    pub loses: bool,
    /// Guards stop the old writer before the promotion.
    pub guarded: bool,
}

impl Doubts {
    fn about(task: &Task, scene: &impl Situation, heard: &Heard, guarded: bool) -> Self {
        // If all nodes of the other regions answer, nothing is lost. The same holds if the fence was replayed, whatever
        // else the old writer has logged since.
        let whole = task.in_other_regions(scene.missing()).is_empty();
        let loss = if whole { None } else { scene.loss(task) };
        let fenced = scene.fenced_before().is_some();
        let time = if fenced { Duration::MAX } else { task.op.maximum_lag.time };
        let most = MaximumLag { time, ..task.op.maximum_lag };
        // No guard stops a server in the region that takes over.
        let all_stopped =
            guarded && scene.missing().iter().all(|missing| missing.spec.region != task.op.region);
        Self {
            not_accepted: !all_stopped && !accepted(task, scene.missing()),
            guarded,
            lives: matches!(heard, Heard::Lives(_)),
            never_ends: !guarded
                && matches!(heard, Heard::Silence(all) if all.iter().any(|one| one.gives_up_in().is_none())),
            ahead: scene.ahead().map(|(node, more)| (task.op.name_of(node), more)),
            loses: !whole && loss.map_or(!fenced, |loss| loss.exceeds(most)),
            loss,
        }
    }

    fn any(&self) -> bool {
        self.not_accepted || self.lives || self.never_ends || self.loses || self.ahead.is_some()
    }

    /// Whether the approval that was given covers these risks.
    fn were_told(&self, task: &Task) -> bool {
        let told = |words: &str| was_told(task, words);
        (!self.lives || told(LIVES))
            && (!self.never_ends || told(CONNECTED))
            && (self.ahead.is_none() || told(AHEAD))
            && (!self.loses || told(UNKNOWN_LOSS) || told(GREAT_LOSS))
    }
}

/// Whether the approved question contained this text.
fn was_told(task: &Task, words: &str) -> bool {
    task.call.asked.is_empty() || task.call.asked.contains(words)
}

/// Whether the configuration accepts the risk. `unreachable_writer: promote` covers an old writer that may still be
/// alive, but not that this site may be unable to measure, or be the one that is cut off.
pub(super) fn accepted(task: &Task, suspects: &[Missing]) -> bool {
    let Some(first) = suspects.first() else { return true };
    let away = |missing: &Missing| matches!(missing.failure.class, Class::Refused | Class::Silent);
    task.op.unreachable_writer == UnreachableWriter::Promote
        && first.spec.region != task.op.region
        && suspects.iter().all(|missing| away(missing) && missing.spec.region == first.spec.region)
}

/// The regions of these servers, if all of them have guards. A site that is cut off from etcd cannot tell.
async fn guarded(task: &Task, missing: &[Missing]) -> Vec<Passage> {
    let regions: BTreeSet<&str> = missing.iter().map(|missing| missing.spec.region.as_str()).collect();
    let mut guarded = Vec::new();
    for region in regions {
        let servers = task.op.nodes.iter().filter(|node| node.region == region).count();
        match task.guards.passage(&task.op.cluster, region, servers).await {
            Some(passage) => guarded.push(passage),
            None => return Vec::new(),
        }
    }
    guarded
}

/// Before anything is taken from the old writer: makes sure that no guard would stop the new one.
pub(super) async fn may_write(task: &Task) -> Step<()> {
    task.guards.open(&task.op.cluster, &task.op.region, before_promotion(task)).await
}

/// Right before the promotion: has guards stop the old writer, and checks that no standby has connected to it again.
pub(super) async fn still_holds(task: &Task, scene: &mut impl Situation, risk: &Risk) -> Step<()> {
    let (cluster, by) = (&task.op.cluster, task.call.idempotency_key());
    for passage in &risk.guarded {
        let _ = task.barred.set(passage.region.clone());
        task.guards.close(cluster, passage, &by, before_promotion(task)).await?;
    }
    // A guard that was stopped in good order is not known to etcd, and comes back together with its server.
    for Missing { spec, .. } in risk.suspects.iter().filter(|_| risk.guarded.is_empty()) {
        if task.guards.bar(cluster, &spec.region, &by).await? {
            let _ = task.barred.set(spec.region.clone());
        }
    }
    may_write(task).await?;
    if risk.approved || risk.suspects.is_empty() || !risk.guarded.is_empty() {
        return Ok(());
    }
    match receivers::look(task, scene).await {
        Heard::Nothing => Ok(()),
        Heard::Lives(_) | Heard::Silence(_) => {
            let why = "a standby has connected to the old writer again: nobody is promoted past it";
            Err(not_applied(why, Retry::Backoff))
        }
    }
}
