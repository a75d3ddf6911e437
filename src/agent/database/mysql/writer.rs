//! Role `writer`: fences every other server that may be the writer, and promotes this one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::changes::{accept_writes, catch_up, go_on_replicating, promote, prove, replay};
use super::fence::{Fence, fence, stands};
use super::follow::{follow, follows};
use super::node::Node;
use super::record::age;
use super::scene::Scene;
use crate::agent::Step;
use crate::agent::database::opening::Opened;
use crate::agent::database::record::{Entry, Notes, Stage};
use crate::agent::database::risk::{self, Risk};
use crate::agent::database::scene::fenced_by_another;
use crate::agent::database::words::Progress;
use crate::agent::database::writer::{CATCH_UP_MAX, LAST_TRY, PROMOTION_SHARE, before_promotion, owed};
use crate::agent::database::{Task, not_applied};
use crate::io::mysql::ServerRole;
use crate::io::{Clock, show};
use crate::workflow::{Outcome, Retry};

/// What an earlier attempt had asked for just before its session ended shows within this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);

pub(in crate::agent::database) async fn make_writer(
    task: &Arc<Task>,
    progress: &mut Progress,
) -> Step<Outcome> {
    let mut scene = Scene::look(task, progress).await?;
    if scene.target.role() == ServerRole::Writer {
        return already(task, progress, &mut scene).await;
    }
    let outcome = match take(task, progress, &mut scene).await {
        Err(outcome @ Outcome::NotApplied { .. }) => outcome,
        other => return other,
    };
    // The promotion did not happen: let applications write again where they did, if that is safe.
    if !progress.begun.nodes.is_empty() && !progress.promoting {
        match give_back(task, progress, &mut scene).await {
            Ok(words) => {
                progress.begun.nodes.clear();
                progress.given_back = Some(words);
            }
            Err(why) => progress.not_given_back = Some(why),
        }
    }
    Err(outcome)
}

/// Takes the writer role from the server that has it, and gives it to the target.
async fn take(task: &Arc<Task>, progress: &mut Progress, scene: &mut Scene) -> Step<Outcome> {
    if let Some(writer) = scene.current() {
        task.not_within_region(&scene.writers[writer].spec)?;
    }
    scene.may_be_promoted(task).await?;
    for node in &mut scene.writers {
        node.may_act(task).await?;
    }
    let risk = weigh(task, scene).await?;
    risk::may_write(task).await?;

    // Before anything is taken from the old writer: make sure that the target can catch up.
    let current = scene.current();
    let until = task.deadline.within(CATCH_UP_MAX.min(task.call.timeout / PROMOTION_SHARE));
    let replicates = match current {
        Some(writer) => {
            let old = &scene.writers[writer];
            let (region, executed) = (old.region().to_owned(), old.state.executed.clone());
            let caught_up = catch_up(&mut scene.target, task, &executed, until).await;
            caught_up.map_err(|outcome| progress.nothing(&region, outcome))?
        }
        None => {
            replay_received(task, scene).await?;
            false
        }
    };

    // Where nobody replicates it, a record would be one more transaction that only the old writer has.
    let recorded = current.filter(|_| replicates);
    let mut fences = fence_all(task, progress, scene, recorded).await?;
    if let Some(writer) = current {
        let executed = fences[writer].executed.clone();
        replay(&mut scene.target, task, &executed, before_promotion(task)).await?;
    }
    last_look(task, scene, &risk).await?;
    scene.target.reread(task).await?;

    let timeline =
        1 + scene.writers.iter().chain([&scene.target]).map(Node::timeline).max().unwrap_or_default();
    // An earlier attempt of this stage may have got as far as the record.
    let timeline = if scene.was_promoted() { scene.target.timeline() } else { timeline };
    let owed_to = risk.suspects.first().map(|suspect| suspect.spec.region.clone());
    let notes = Notes { loss: risk.loss, ..Notes::default() };
    let region = scene.target.region().to_owned();
    let entry = Entry { stage: Stage::Writer, region: &region, timeline, owed: owed_to.as_deref(), notes };
    let earlier = scene.target.record.as_ref().filter(|record| record.stage == Stage::Fenced).map(age);
    let promoted = promote(&mut scene.target, task, progress, &entry).await;
    if promoted.is_err() && !progress.promoting {
        go_on_replicating(&mut scene.target, task).await;
    }
    promoted?;
    progress.promoted = true;
    let words = prove(&mut scene.target, task, owed_to.as_deref()).await?;
    let since = fences.iter().filter_map(|fence| fence.since).min();
    let without_writer = since
        .map(|since| Duration::try_from(Clock.now().wall.duration_since(since)).unwrap_or_default())
        .or(earlier);
    let followers = have_followed(task, scene, &mut fences).await?;
    Ok(Done { how: "was promoted", words, without_writer, followers }.outcome(task, scene, &fences, &risk))
}

async fn weigh(task: &Task, scene: &mut Scene) -> Step<Risk> {
    let known = scene.current().is_some_and(|writer| {
        let node = &scene.writers[writer];
        let record = node.record.as_ref();
        // One that follows nobody and was not fenced by this execution may have been passed by a promotion that only a
        // missing server knows of.
        node.role() == ServerRole::Writer && !record.is_some_and(|record| fenced_by_another(record, task))
            || record.is_some_and(|record| record.is_of(&task.call) && record.stage != Stage::Writer)
    });
    if known { Ok(Risk::none()) } else { risk::of_unseen(task, scene).await }
}

/// Waits until everything that the target has received is applied.
async fn replay_received(task: &Task, scene: &mut Scene) -> Step<()> {
    let received = scene.target.look(task).await?.received.clone();
    replay(&mut scene.target, task, &received, before_promotion(task)).await
}

/// Fences all servers that accept writes or could; in their order. Only the one in this position gets a record: nobody
/// would replicate those of the others, which a promotion has left behind.
async fn fence_all(
    task: &Task,
    progress: &mut Progress,
    scene: &mut Scene,
    recorded: Option<usize>,
) -> Step<Vec<Fence>> {
    let mut fences = Vec::new();
    for (n, node) in scene.writers.iter_mut().enumerate() {
        node.lock(task).await?;
        let fenced = fence(node, task, &mut progress.begun, recorded == Some(n)).await?;
        progress.since = [progress.since, fenced.since].into_iter().flatten().min();
        fences.push(fenced);
    }
    Ok(fences)
}

/// Right before the promotion: checks that all conditions still hold.
async fn last_look(task: &Task, scene: &mut Scene, risk: &Risk) -> Step<()> {
    for node in &mut scene.writers {
        // A server that no longer answers has not lost its fence.
        if let Ok(false) = stands(node, task).await {
            let why = format!("{}: somebody has let applications write again", node.region());
            return Err(not_applied(why, Retry::Backoff));
        }
    }
    for suspect in &risk.suspects {
        if Node::try_open(task, &suspect.spec, LAST_TRY).await.is_ok() {
            let why = format!("{} answers again: it is fenced first", suspect.spec.region);
            return Err(not_applied(why, Retry::Backoff));
        }
    }
    risk::still_holds(task, scene, risk).await?;
    replay_received(task, scene).await
}

/// The target accepts writes already: an earlier attempt has promoted it, or it was the writer all along. Does the steps
/// that are still missing.
async fn already(task: &Arc<Task>, progress: &mut Progress, scene: &mut Scene) -> Step<Outcome> {
    scene.undisputed(task)?;
    progress.promoted = true;
    let ours = scene.target.record.clone().filter(|record| record.key == task.call.idempotency_key());
    scene.target.may_act(task).await?;
    let mut fences = fence_all(task, progress, scene, None).await?;
    let suspects = task.in_other_regions(&scene.missing);
    let owed_to = suspects.first().map(|missing| missing.spec.region.clone());
    let words = prove(&mut scene.target, task, owed_to.as_deref()).await?;
    let followers = have_followed(task, scene, &mut fences).await?;
    let how = if ours.is_some() { "was promoted by an earlier attempt" } else { "was the writer already" };
    let loss = ours.and_then(|record| record.notes.loss);
    let risk = Risk { suspects, loss, approved: task.call.approved, guarded: Vec::new() };
    Ok(Done { how, words, without_writer: None, followers }.outcome(task, scene, &fences, &risk))
}

/// Has the old writer and all replicas follow the new one. What became of the old writer is added to its fence; returns
/// what became of the others.
async fn have_followed(task: &Task, scene: &mut Scene, fences: &mut [Fence]) -> Step<Vec<String>> {
    scene.target.look(task).await?;
    for (fence, node) in fences.iter_mut().zip(&mut scene.writers) {
        fence.words.push_str(&format!("; {}", follow(node, task, &scene.target).await));
    }
    let mut followers = Vec::new();
    for node in &mut scene.replicas {
        if !follows(node, &scene.target) {
            followers.push(follow(node, task, &scene.target).await);
        }
    }
    Ok(followers)
}

/// Lets applications write again at the old writer, after a promotion that did not happen. That is right only if no other
/// server is the writer, nor can become one through an earlier attempt: every server must answer, and this attempt must
/// hold their locks.
async fn give_back(task: &Task, progress: &Progress, scene: &mut Scene) -> Result<String, String> {
    let words = |outcome: Outcome| outcome.words().1.to_owned();
    if let Some(missing) = scene.missing.first() {
        return Err(format!("{} does not answer, and may be the writer", missing.spec.region));
    }
    for node in &mut scene.replicas {
        node.lock(task).await.map_err(words)?;
    }
    if task.call.attempt > 1 || !scene.replicas.is_empty() {
        task.deadline.sleep(SETTLES_WITHIN).await.map_err(|_| "the time of the attempt is up".to_owned())?;
    }
    for node in scene.replicas.iter_mut().chain([&mut scene.target]) {
        let region = node.region().to_owned();
        if node.look(task).await.map_err(words)?.role() != ServerRole::Replica {
            return Err(format!("{region} follows nobody any more"));
        }
    }
    let [(region, _)] = progress.begun.nodes.as_slice() else {
        return Err("more than one of them followed nobody".to_owned());
    };
    let current = scene.current().map(|writer| &mut scene.writers[writer]);
    let old = current.filter(|node| node.region() == region);
    let old = old.ok_or_else(|| format!("{region} was left behind by a promotion"))?;
    old.lock(task).await.map_err(words)?;
    let (timeline, notes) = (old.timeline(), Notes::default());
    let entry = Entry { stage: Stage::Writer, region, timeline, owed: None, notes };
    accept_writes(old, task, &entry).await.map_err(words)?;
    Ok(format!("{region} accepts writes again, and is the writer as before"))
}

/// A promotion that is done, for operators.
struct Done {
    how: &'static str,
    /// How it was proven that applications can write.
    words: String,
    without_writer: Option<Duration>,
    /// What became of the other replicas.
    followers: Vec<String>,
}

impl Done {
    fn outcome(self, task: &Task, scene: &Scene, fences: &[Fence], risk: &Risk) -> Outcome {
        let (region, timeline) = (&task.op.region, scene.target.timeline());
        let mut detail = format!("{region} {}, by move {timeline}; {}", self.how, self.words);
        let mut outputs = BTreeMap::from([
            ("region".to_owned(), region.clone()),
            ("timeline".to_owned(), timeline.to_string()),
            ("gtids".to_owned(), scene.target.state.executed.to_string()),
        ]);
        for fence in fences {
            detail.push_str(&format!("; {} is fenced: {}", fence.region, fence.words));
            outputs.insert("fence_gtids".to_owned(), fence.executed.to_string());
        }
        for words in &self.followers {
            detail.push_str(&format!("; {words}"));
        }
        if let Some(span) = self.without_writer {
            detail.push_str(&format!("; applications were without a writer for {}", show(span)));
            outputs.insert("seconds_without_writer".to_owned(), format!("{:.3}", span.as_secs_f64()));
        }
        risk.report(task, &mut detail, &mut outputs);
        let owed = risk.suspects.first().map(|suspect| Box::new(owed(&task.op, &suspect.spec.region)));
        Outcome::Applied { detail, outputs, owed, also_owed: Vec::new() }
    }
}
