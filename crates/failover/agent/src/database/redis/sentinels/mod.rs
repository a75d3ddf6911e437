//! Stops and starts the Sentinels of each region as the writer moves;
//! [`pointsman_promotion::sentinels`] has the rules.
//!
//! The Sentinels themselves are the only state. Each step reads them again, so an attempt can end
//! anywhere.

mod group;
mod inspect;

use std::time::Duration;

pub(super) use inspect::defects;

use pointsman_io::{Deadline, Failure};
use pointsman_promotion::sentinels::{master, must_stop};
use pointsman_promotion::{Concern, WriteRole};
use pointsman_workflow::{Act, DatabaseNode, DatabaseRole, Outcome, RetryAdvice};

use self::group::{Group, Stopped};
use self::inspect::{has_more_than, region_of};
use super::node::Node;
use crate::database::task::Task;
use crate::{CallResult, not_applied};
use pointsman_attempt::Survey;

/// The part of an attempt's time that is kept for [`settle`], unless a quarter of that time is
/// less.
const SETTLE_TIME: Duration = Duration::from_secs(6);

/// Stops the Sentinels of a region that answer.
pub(super) async fn stop(task: Task<'_>, region: &str) -> Stopped {
    match Group::of(task, region) {
        Some(group) => group.stop().await,
        None => Stopped::default(),
    }
}

/// Stops the Sentinels of a region whose writer does not answer, so that they promote no second
/// writer there.
pub(super) async fn bar(task: Task<'_>, region: &str) -> CallResult<()> {
    undisturbed(region, &stop(task, region).await)
}

/// Ends the attempt if a failover was interrupted, so that the next attempt sees its effects.
pub(super) fn undisturbed(region: &str, stopped: &Stopped) -> CallResult<()> {
    if stopped.was_failing_over {
        Err(not_applied(
            format!("the Sentinels of {region} were stopped in the middle of a failover"),
            RetryAdvice::Backoff,
        ))
    } else {
        Ok(())
    }
}

/// Stops all Sentinels of a working writer before its fence, or refuses.
pub(super) async fn hand_over(node: &Node, task: Task<'_>) -> CallResult<()> {
    let Some(group) = Group::of(task, &node.spec.region) else {
        return Ok(());
    };

    let sentinels = group.read().await;
    let mut defects = group
        .monitoring(&sentinels, node)
        .defects(WriteRole::Writer)
        .into_iter();
    if let Some(defect) = defects.find(|defect| defect.concern == Concern::Handover) {
        return Err(not_applied(defect.what, RetryAdvice::Backoff));
    }

    let stopped = group.stop().await;
    undisturbed(group.region, &stopped)?;
    stopped
        .failure
        .map_or(Ok(()), |why| Err(not_applied(why, RetryAdvice::Backoff)))
}

/// Makes sure that no Sentinel monitors a server that is to follow the writer. Returns why one
/// still may.
///
/// Sentinels find each other by messages that are replicated. Through such a replica, a Sentinel of
/// another region would join the writer's group, and could impose its own master on that group.
pub(super) async fn release(
    node: &mut Node,
    task: Task<'_>,
    writer: &DatabaseNode,
) -> Result<Option<String>, Failure> {
    let region = region_of(task, &node.spec);
    if region != writer.region
        && let Some(why) = stop(task, region).await.failure
    {
        return Ok(Some(why));
    }

    Ok(has_more_than(node, task, 0)
        .await?
        .then(|| "Sentinels monitor it".to_owned()))
}

/// Makes the Sentinels of the writer's region monitor it. Returns a description, if the region has
/// Sentinels.
///
/// A failure does not fail the stage, because clients wait for the next one. A readiness test
/// reports it.
pub(super) async fn resume(node: &mut Node, task: Task<'_>) -> Option<String> {
    let group = Group::of(task, &node.spec.region)?;
    let sentinels = group.read().await;
    let region = group.region;
    let name = node.name(task);
    let monitoring = group.monitoring(&sentinels, node);
    let dispute = monitoring.dispute();
    let known = monitoring.connections_max();
    let blocker = match has_more_than(node, task, known).await {
        Ok(true) => Some("other Sentinels monitor it".to_owned()),
        Ok(false) => dispute,
        Err(failure) => Some(failure.description),
    };
    if let Some(why) = blocker {
        return Some(format!(
            "the Sentinels of {region} were not started for {name}, because {why}"
        ));
    }

    let failed = group.start(&sentinels, &node.spec.target.address).await;
    pointsman_log::info!(
        region,
        failed = failed.len(),
        "started the Sentinels' monitoring"
    );
    Some(match failed.as_slice() {
        [] => format!("the Sentinels of {region} monitor {name}"),
        failed => format!(
            "{name} is not monitored by {}: after the repair, run a `role: writer` stage for \
             {region} again",
            failed.join(" or ")
        ),
    })
}

/// The deadline for the steps of an attempt, which leaves time for [`settle`].
pub(super) fn steps_deadline(task: Task<'_>) -> Deadline {
    match task.op.sentinels() {
        Some(_) => task.deadline.less(SETTLE_TIME.min(task.call.timeout / 4)),
        None => task.deadline,
    }
}

/// Completes an attempt. A move that failed leaves the writer monitored, whichever attempt stopped
/// its Sentinels. A fence is not done while a Sentinel of its region may monitor.
pub(super) async fn settle(task: Task<'_>, mut outcome: Outcome) -> Outcome {
    if task.op.sentinels().is_none() {
        return outcome;
    }

    match (task.op.role, &mut outcome) {
        (DatabaseRole::Reader, Outcome::Applied { detail, .. }) => {
            if let Some(why) = stop_fenced(task, true).await {
                let why = format!(
                    "{why}: start that Sentinel, or stop it for good and resolve this step. \
                     {detail}"
                );
                return not_applied(why, RetryAdvice::Backoff);
            }
        }
        (DatabaseRole::Reader, Outcome::Unreachable { .. }) => drop(stop_fenced(task, false).await),
        (
            DatabaseRole::Writer | DatabaseRole::Reader,
            Outcome::NotApplied { reason: text, .. }
            | Outcome::Unreachable { reason: text, .. }
            | Outcome::Unknown { reason: text, .. },
        ) => {
            if let Some(message) = keep_monitored(task).await {
                *text = format!("{}; {message}", text.trim_end_matches('.'));
            }
        }
        (_, Outcome::Ask { .. }) => drop(keep_monitored(task).await),
        _ => {}
    }

    outcome
}

/// Stops the Sentinels of the call's region, unless it has the writer. Returns why one may still
/// monitor.
async fn stop_fenced(task: Task<'_>, is_fenced: bool) -> Option<String> {
    let group = Group::of(task, &task.op.region)?;
    if !must_stop(
        Survey::<Node>::open(task, |_| false).await.snapshot(),
        task.op,
        is_fenced,
    ) {
        return None;
    }

    if task.call.act == Act::Apply {
        return group.stop().await.failure;
    }

    let sentinel = group
        .read()
        .await
        .into_iter()
        .find(|sentinel| sentinel.watch != Ok(None))?;
    Some(format!(
        "the Sentinel {} in {} may still monitor",
        sentinel.address, group.region
    ))
}

/// Starts the writer's Sentinels if any of them is stopped. Returns a description.
async fn keep_monitored(task: Task<'_>) -> Option<String> {
    // An obligation does not hold the cluster, so a move may be stopping these Sentinels now.
    if task.call.act != Act::Apply || task.op.owed.is_some() {
        return None;
    }

    let mut survey = Survey::<Node>::open(task, |_| false).await;
    let id = master(survey.snapshot(), task.op)?;
    let sentinels = Group::of(task, &task.op.nodes[id].region)?.read().await;
    sentinels
        .iter()
        .find(|sentinel| sentinel.watch == Ok(None))?;

    // Taking the lock reads the server again, and fails while a later attempt runs.
    survey.locked(id).await.ok()?;
    survey
        .read_state(id)
        .await
        .ok()
        .filter(|state| state.role == WriteRole::Writer)?;
    resume(survey.session(id).ok()?, task).await
}
