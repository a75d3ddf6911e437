//! Waits until workloads have their pods.

use std::time::Duration;

use pointsman_io::Deadline;
use pointsman_io::kubernetes::ApiError;
use pointsman_workflow::{Outcome, RetryAdvice};

use super::edit::Edit;
use super::goal::Goal;
use super::namespace::{Namespace, Part, is_final};
use super::note::Note;
use super::pods::{Available, not_created, pending};
use crate::{CallResult, not_applied};

/// The time between two checks of the pods.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time that is reserved for finding out why pods are missing.
const REASONS_TIME: Duration = Duration::from_secs(3);

/// Says how many pods each workload has in the end.
pub(super) async fn wait(
    namespace: &Namespace<'_>,
    goals: &[Goal],
    deadline: Deadline,
) -> CallResult<Vec<String>> {
    let mut sizes = Vec::new();
    let mut missing: Vec<(&Goal, u64)> = goals.iter().map(|goal| (goal, 0)).collect();
    loop {
        let is_last = deadline.left() <= REASONS_TIME + POLL_INTERVAL;
        for (goal, known) in std::mem::take(&mut missing) {
            match available(namespace, goal).await {
                Ok(Available {
                    pods,
                    is_current: true,
                    ..
                }) if pods >= u64::from(goal.pods) => {
                    sizes.push(format!("{} has {pods} pods", goal.workload));
                }
                Ok(available) => missing.push((goal, available.pods)),
                // Pods keep starting while the API is unavailable.
                Err(why) if !is_final(&why) && !is_last => missing.push((goal, known)),
                Err(why) => return Err(namespace.outcome(&goal.workload, &why)),
            }
        }

        if missing.is_empty() {
            return Ok(sizes);
        }
        if is_last {
            return Err(shortage(namespace, &missing).await);
        }

        let _ = deadline.sleep(POLL_INTERVAL).await;
    }
}

async fn available(namespace: &Namespace<'_>, goal: &Goal) -> Result<Available, ApiError> {
    let mut available = Available::of(&namespace.read(&goal.workload).await?);
    if let Some(name) = &available.stable_set
        && let Ok(set) = namespace
            .get(&format!(
                "/apis/apps/v1/namespaces/{}/replicasets/{name}",
                namespace.name()
            ))
            .await
    {
        available.pods = Available::of(&set).pods;
    }

    Ok(available)
}

/// Names the objects that no longer ask for their pods.
pub(super) async fn reverted(namespace: &Namespace<'_>, goals: &[Goal]) -> Vec<Note> {
    let mut notes = Vec::new();
    for goal in goals {
        let resource = goal.scaler.as_ref().unwrap_or(&goal.workload);
        let Ok(object) = namespace.read(resource).await else {
            break;
        };
        if !Edit::raise(resource.kind, &object, goal.pods).is_empty() {
            notes.push(Note::Reverted(resource.clone()));
        }
    }

    notes
}

/// Says which pods are missing, and why.
async fn shortage(namespace: &Namespace<'_>, missing: &[(&Goal, u64)]) -> Outcome {
    let mut description = Vec::new();
    for (goal, available) in missing {
        let why = reasons(namespace, goal)
            .await
            .map(|why| format!(" ({why})"))
            .unwrap_or_default();
        description.push(format!(
            "{}: {available} of {} pods are available{why}",
            goal.workload, goal.pods
        ));
    }

    not_applied(description.join(", "), RetryAdvice::Backoff)
}

async fn reasons(namespace: &Namespace<'_>, goal: &Goal) -> Option<String> {
    if let Ok(workload) = namespace.read(&goal.workload).await
        && let Some(why) = not_created(&workload)
    {
        return Some(why.to_owned());
    }

    let scale = namespace
        .get(&namespace.path(&goal.workload, Part::Scale))
        .await
        .ok()?;
    let mut url = reqwest::Url::parse("http://pods").ok()?;
    url.query_pairs_mut()
        .append_pair("labelSelector", scale["status"]["selector"].as_str()?);
    let path = format!(
        "/api/v1/namespaces/{}/pods?{}",
        namespace.name(),
        url.query()?
    );
    let pods = namespace.get(&path).await.ok()?;
    Some(pending(&pods["items"])).filter(|why| !why.is_empty())
}
