//! Role `writer`: fences every other node that may be the writer, and promotes this one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_postgres::types::PgLsn;

use super::fence::{Fence, fence, stands};
use super::give_back::give_back;
use super::node::{Missing, Node};
use super::record::{Notes, Record, Stage, TookOver};
use super::risk::{self, Risk};
use super::scene::Scene;
use super::takeover::{TakenOver, promote, replay, take_over};
use super::words::Progress;
use super::{Task, mysql, not_applied, patroni, stopped, written};
use crate::agent::{Step, unknown};
use crate::base::Timestamp;
use crate::io::{Clock, show};
use crate::workflow::{DatabaseOp, DatabaseRole, Op, Outcome, Owed, Retry};

/// How long a standby may take to catch up with a live writer before the writer is fenced.
pub(super) const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// Time limit of the last try to reach a silent old writer, right before the promotion.
pub(super) const LAST_TRY: Duration = Duration::from_secs(1);
/// This fraction of an attempt's time (one third) is kept for the promotion itself.
pub(super) const PROMOTION_SHARE: u32 = 3;
/// How much later than its deadline an attempt is aborted if a step does not keep to it.
const GRACE: Duration = Duration::from_millis(500);

pub(super) async fn apply(task: &Arc<Task>) -> Outcome {
    let mut progress = Progress::default();
    let done = tokio::time::timeout(task.deadline.left() + GRACE, run(task, &mut progress)).await;
    let outcome = match done {
        Ok(Ok(done)) => return done,
        Ok(Err(outcome)) => outcome,
        Err(_) if progress.promoting => unknown("the time is up in the middle of the promotion"),
        Err(_) => not_applied("the time is up", Retry::Backoff),
    };
    progress.explain(task, outcome)
}

async fn run(task: &Arc<Task>, progress: &mut Progress) -> Step<Outcome> {
    if task.op.mysql.is_some() {
        return mysql::make_writer(task, progress).await;
    }
    let mut scene = Scene::look(task, progress).await?;
    if !scene.target.facts.in_recovery {
        return already(task, progress, &scene).await;
    }
    let outcome = match take(task, progress, &mut scene).await {
        Err(outcome @ Outcome::NotApplied { .. }) => outcome,
        other => return other,
    };
    // The promotion did not happen: let the applications in again that were shut out for it, if that is safe.
    give_back(task, progress, &mut scene).await;
    Err(outcome)
}

/// Takes the writer role from the node that has it, and gives it to the target.
async fn take(task: &Arc<Task>, progress: &mut Progress, scene: &mut Scene) -> Step<Outcome> {
    for node in scene.primaries.iter().chain([&scene.target]) {
        node.not_pooled(task).await?;
    }
    scene.may_be_promoted(task).await?;
    let risk = risk::weigh(task, scene).await?;
    risk::may_write(task).await?;

    // Before anything is taken from the old writer: make sure that the target can catch up.
    let current = scene.current();
    let writer = current.map(|writer| &scene.primaries[writer]);
    match writer.map(|writer| (writer.region().to_owned(), writer.facts.received)) {
        Some((writer, position)) => {
            let caught_up = catch_up(task, scene, &writer, position).await;
            caught_up.map_err(|outcome| progress.nothing(&writer, outcome))?;
        }
        None => {
            let received = scene.target.facts.received;
            replay(&mut scene.target, task, received, before_promotion(task)).await?;
        }
    }

    let fences = fence_all(task, progress, &scene.primaries).await?;
    if let Some(writer) = current {
        replay(&mut scene.target, task, fences[writer].lsn, before_promotion(task)).await?;
    }
    last_look(task, scene, &fences, &risk).await?;

    let snapshot = snapshot(&scene.target, task).await?;
    progress.promoting = true;
    let promoted = promote(&mut scene.target, task).await;
    // A promotion that the server refuses does not happen later.
    progress.promoting = !matches!(promoted, Err(Outcome::NotApplied { .. }));
    let promoted_at = promoted?;
    progress.promoted = true;
    let owed = owed_to(&risk.suspects);
    let took_over = owed.as_ref().map(|_| TookOver { position: promoted_at.into(), snapshot });
    let notes = Notes { loss: risk.loss, took_over, promoted: Some(task.call.token), ..Notes::default() };
    let taken = take_over(&scene.target, task, owed.as_deref(), notes).await?;
    Ok(done(task, scene, &fences, &taken, Some(promoted_at), &risk, "was promoted"))
}

/// The transactions that a standby has seen end. Commits of the old writer beyond them are missing there.
async fn snapshot(target: &Node, task: &Task) -> Step<String> {
    let row = target.session.row("SELECT txid_current_snapshot()::text", &[], task.statement()).await;
    row.map(|row| row.get(0)).map_err(|error| stopped(&format!("cannot look at {}", target.region()), &error))
}

/// The deadline by which everything must be ready for the promotion.
pub(super) fn before_promotion(task: &Task) -> crate::io::Deadline {
    task.deadline.less(task.call.timeout / PROMOTION_SHARE)
}

/// Waits until the standby follows the live writer closely: once the writer is fenced, every second
/// of catching up is a second without a writer.
async fn catch_up(task: &Task, scene: &mut Scene, writer: &str, position: PgLsn) -> Step<()> {
    let until = task.deadline.within(CATCH_UP_MAX.min(task.call.timeout / PROMOTION_SHARE));
    let target = &mut scene.target;
    replay(target, task, position, until).await?;
    while target.facts.receiver.is_none() {
        let region = target.region().to_owned();
        if !super::node::pause(until).await {
            let why = format!("{region} receives nothing from {writer}: it would never get the last writes.");
            return Err(not_applied(why, Retry::Backoff));
        }
        let refreshed = target.refresh(task.statement()).await.map(|_| ());
        refreshed.map_err(|error| stopped(&format!("cannot look at {region}"), &error))?;
    }
    match written::would_hang(target, task).await {
        Ok(None) => Ok(()),
        Ok(Some(why)) => Err(not_applied(why, Retry::Backoff)),
        Err(error) => Err(stopped(&format!("cannot look at {}", target.region()), &error)),
    }
}

async fn fence_all(task: &Task, progress: &mut Progress, primaries: &[Node]) -> Step<Vec<Fence>> {
    let mut fences = Vec::new();
    for primary in primaries {
        primary.lock(task).await?;
        let fenced = fence(primary, task, &mut progress.begun).await?;
        progress.since = Some(progress.since.map_or(fenced.since, |since| since.min(fenced.since)));
        fences.push(fenced);
    }
    Ok(fences)
}

/// Right before the promotion: checks that all conditions still hold.
async fn last_look(task: &Arc<Task>, scene: &mut Scene, fences: &[Fence], risk: &Risk) -> Step<()> {
    for (primary, fence) in scene.primaries.iter().zip(fences) {
        // A primary that no longer answers has not lost its fence: the fence was on its disk before
        // the standby could replay it.
        if let Ok(false) = stands(primary, task, &fence.roles).await {
            let why = format!("{}: somebody has let applications in again", fence.region);
            return Err(not_applied(why, Retry::Backoff));
        }
    }
    for suspect in &risk.suspects {
        if answers_again(task, suspect).await {
            let why = format!("{} answers again: it is fenced first", suspect.spec.region);
            return Err(not_applied(why, Retry::Backoff));
        }
    }
    risk::still_holds(task, scene, risk).await?;
    let received = scene.target.facts.received;
    replay(&mut scene.target, task, received, before_promotion(task)).await?;
    scene.may_be_promoted(task).await
}

/// Whether an old writer could be fenced now. Under Patroni a standby may well answer in a region without a leader.
async fn answers_again(task: &Arc<Task>, suspect: &Missing) -> bool {
    let opened = Node::open(task, &suspect.spec, LAST_TRY).await;
    match &task.op.patroni {
        None => opened.is_ok(),
        Some(rest) => {
            opened.is_ok_and(|node| !node.facts.in_recovery)
                || patroni::has_leader(task, rest, &suspect.spec.region).await
        }
    }
}

/// The region's node is the writer already: an earlier attempt has promoted it, or it was the
/// writer all along. Does the steps that are still missing.
async fn already(task: &Arc<Task>, progress: &mut Progress, scene: &Scene) -> Step<Outcome> {
    scene.undisputed(task)?;
    progress.promoted = true;
    let ours = scene.target.record.as_ref().filter(|record| record.key == task.call.idempotency_key());
    let fences = fence_all(task, progress, &scene.primaries).await?;
    let suspects = task.in_other_regions(&scene.missing);
    let owed = owed_to(&suspects);
    let is_recorded = |record: &Record| record.stage == Stage::Writer && record.region == task.op.region;
    let is_newest = scene.primaries.iter().all(|node| node.by_promotion(&scene.target).is_le());
    let promoted =
        (!(is_newest && scene.target.record.as_ref().is_some_and(is_recorded))).then_some(task.call.token);
    let taken =
        take_over(&scene.target, task, owed.as_deref(), Notes { promoted, ..Notes::default() }).await?;
    let words = if ours.is_some() { "was promoted by an earlier attempt" } else { "was the writer already" };
    let loss = ours.and_then(|record| record.notes.loss);
    let risk = Risk { suspects, loss, approved: task.call.approved, guarded: Vec::new() };
    Ok(done(task, scene, &fences, &taken, None, &risk, words))
}

fn owed_to(suspects: &[Missing]) -> Option<String> {
    suspects.first().map(|suspect| suspect.spec.region.clone())
}

fn done(
    task: &Task,
    scene: &Scene,
    fences: &[Fence],
    taken: &TakenOver,
    promoted_at: Option<PgLsn>,
    risk: &Risk,
    how: &str,
) -> Outcome {
    let suspects = &risk.suspects;
    let facts = &scene.target.facts;
    let mut detail = format!("{} {how}, on timeline {}; {}", task.op.region, facts.timeline, taken.words);
    let mut outputs: BTreeMap<String, String> =
        [("region".to_owned(), task.op.region.clone()), ("timeline".to_owned(), facts.timeline.to_string())]
            .into();
    for fence in fences {
        detail.push_str(&format!("; {} is fenced: {}", fence.region, fence.words));
        outputs.insert("fence_lsn".to_owned(), fence.lsn.to_string());
    }
    if let Some(position) = promoted_at {
        outputs.insert("promote_lsn".to_owned(), position.to_string());
    }
    if !taken.roles.is_empty() {
        detail.push_str(&format!("; logins given back to {}", taken.roles.join(", ")));
    }
    if let Some(seconds) = without_writer(fences, scene.target.record.as_ref(), promoted_at) {
        detail.push_str(&format!(
            "; applications were without a writer for {}",
            show(Duration::from_secs_f64(seconds))
        ));
        outputs.insert("seconds_without_writer".to_owned(), format!("{seconds:.3}"));
    }
    risk.report(task, &mut detail, &mut outputs);
    if task.op.patroni.is_none() && task.op.nodes.len() > 2 {
        let writer = &scene.target.spec.target.address;
        detail.push_str(&format!("; the writer is {writer}"));
        for standby in scene.left_over() {
            let name = task.op.name_of(&standby.spec);
            detail.push_str(&match promoted_at.is_some_and(|position| standby.facts.received > position) {
                true => format!(
                    "; {name} has more of the old log, and must be rewound (pg_rewind) before it can follow"
                ),
                false => format!("; {name} follows it once its primary_conninfo names that server"),
            });
        }
    }
    let owed = suspects.first().map(|suspect| Box::new(owed(&task.op, &suspect.spec.region)));
    Outcome::Applied { detail, outputs, owed, also_owed: Vec::new() }
}

/// Seconds from the fence until now, by this program's clock, if this attempt or an earlier one has
/// put up a fence.
fn without_writer(fences: &[Fence], record: Option<&Record>, promoted_at: Option<PgLsn>) -> Option<f64> {
    let earlier = record.filter(|record| promoted_at.is_some() && record.stage == Stage::Fenced);
    let since: Timestamp =
        fences.iter().map(|fence| fence.since).chain(earlier.map(|record| record.since)).min()?;
    Some(Clock.now().wall.duration_since(since).as_secs_f64().max(0.0))
}

/// The obligation to fence an old writer.
pub(in crate::agent) fn owed(op: &DatabaseOp, region: &str) -> Owed {
    Owed {
        region: region.to_owned(),
        what: format!(
            "fence the old writer of `{}` in {region}, and {} {}",
            op.cluster,
            if op.mysql.is_some() { "let it follow" } else { "rewind it to follow" },
            op.region
        ),
        op: Op::Database(DatabaseOp {
            role: DatabaseRole::Reader,
            region: region.to_owned(),
            writer_log: None,
            ..op.clone()
        }),
    }
}
