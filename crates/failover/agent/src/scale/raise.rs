//! Scales workloads up. An autoscaler would undo a larger number of pods, so its minimum is raised
//! first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use hyper::StatusCode;
use pointsman_io::Clock;
use pointsman_io::kubernetes::ApiError;
use pointsman_workflow::{Outcome, RetryAdvice};
use serde_json::Value;

use super::edit::{Edit, has_record};
use super::goal::{Goal, Scaler, goals};
use super::namespace::{Namespace, Part, Report, is_final};
use super::note::Note;
use super::pods::is_halted;
use super::resource::{Kind, Resource};
use crate::{CallResult, not_applied};

/// Time limit of the lists that are only needed for a note.
const LIST_TIME_MAX: Duration = Duration::from_secs(3);
/// Time limit of the second try to record the size of a workload. Clients wait meanwhile.
const RECORD_TIME_MAX: Duration = Duration::from_secs(3);

/// Returns the goals whose pods were requested.
pub(super) async fn raise(
    namespace: &Namespace<'_>,
    named: &BTreeMap<Resource, u32>,
    percent: u32,
    report: &mut Report,
) -> CallResult<Vec<Goal>> {
    let scalers = namespace.scalers(report).await?;
    let mut raised = Vec::new();
    let mut result = Ok(());
    for goal in goals(named, percent, &scalers, &mut report.notes) {
        match raise_one(namespace, goal, !named.is_empty(), report).await {
            Ok(goal) => raised.extend(goal),
            // The other workloads need their pods all the same.
            Err(outcome) => result = result.and(Err(outcome)),
        }
    }

    result?;
    note_others(namespace, named, &scalers, report).await;
    if raised.is_empty() && !report.notes.iter().any(Note::is_beyond_reach) {
        let why = "no workload can be scaled: name what is to be scaled under `replicas`";
        return Err(not_applied(
            format!("namespace {}: {why}", namespace.name()),
            RetryAdvice::Never,
        ));
    }

    Ok(raised)
}

/// `None`: the workload is left out, with a note.
async fn raise_one(
    namespace: &Namespace<'_>,
    mut goal: Goal,
    is_named: bool,
    report: &mut Report,
) -> CallResult<Option<Goal>> {
    let workload = goal.workload.clone();
    let pods = goal.pods;
    let note = 'left_out: {
        let object = match namespace.read(&workload).await {
            Ok(object) => object,
            Err(why) => match namespace.tolerate(&workload, &why).await {
                Err(Outcome::NotApplied {
                    retry: RetryAdvice::Never,
                    ..
                }) if why.is(StatusCode::NOT_FOUND) && !is_named => {
                    break 'left_out Note::Missing(workload);
                }
                blocker => break 'left_out Note::LeftOut(workload, blocker?),
            },
        };

        // A plain autoscaler ignores a workload without pods. Under KEDA such a workload is only
        // idle.
        let is_off = object["spec"]["replicas"] == 0
            && goal
                .scaler
                .as_ref()
                .is_some_and(|it| it.kind == Kind::Autoscaler);
        if is_off && !is_named {
            break 'left_out Note::SwitchedOff(workload);
        }

        if let Some(scaler) = &goal.scaler
            && let Err(why) = raise_and_record(namespace, scaler, pods, report).await
        {
            let blocker = namespace.tolerate(scaler, &why).await?;
            if !is_named {
                break 'left_out Note::LeftOut(workload, blocker);
            }
            report
                .notes
                .push(Note::Unprotected(workload.clone(), blocker));
            goal.scaler = None;
        }

        // Otherwise the scaler removes the pods once its bounds are restored.
        let needs_record = goal.scaler.is_none() || is_off || has_record(&object);
        match add_pods(namespace, &goal, needs_record, report).await {
            Ok(()) if is_halted(&object) => Note::Halted(workload),
            Ok(()) => return Ok(Some(goal)),
            // The scaler adds the pods, only later.
            Err(why)
                if why.is(StatusCode::FORBIDDEN)
                    && workload.kind.is_optional()
                    && !needs_record =>
            {
                if is_halted(&object) {
                    break 'left_out Note::Halted(workload);
                }
                return Ok(Some(goal));
            }
            Err(why) => Note::LeftOut(workload, namespace.tolerate(&goal.workload, &why).await?),
        }
    };

    report.notes.push(note);
    Ok(None)
}

async fn raise_and_record(
    namespace: &Namespace<'_>,
    resource: &Resource,
    pods: u32,
    report: &mut Report,
) -> Result<(), ApiError> {
    let decide = |object: &Value| {
        Edit::raise(resource.kind, object, pods).recorded(object, Clock.now().wall)
    };
    namespace
        .edit(resource, Part::Object, &decide, report)
        .await
}

async fn add_pods(
    namespace: &Namespace<'_>,
    goal: &Goal,
    needs_record: bool,
    report: &mut Report,
) -> Result<(), ApiError> {
    let Goal { workload, pods, .. } = goal;

    // Besides permissions, an admission webhook that is down can refuse the object and not its
    // scale.
    let mut note = None;
    if needs_record {
        let Err(why) = raise_and_record(namespace, workload, *pods, report).await else {
            return Ok(());
        };

        // Once the pods are added, no later attempt can record the old size. So one failed request
        // must not decide that.
        if !is_final(&why) {
            let again = raise_and_record(namespace, workload, *pods, report);
            if let Ok(Ok(())) = Clock.deadline(RECORD_TIME_MAX).bound(again).await {
                return Ok(());
            }
        }

        note = Some(Note::Unrecorded(workload.clone(), why.to_string()));
    }

    namespace
        .edit(
            workload,
            Part::Scale,
            &|object| Edit::raise(workload.kind, object, *pods),
            report,
        )
        .await?;
    report.notes.extend(note);
    Ok(())
}

/// Names the workloads that were never candidates.
async fn note_others(
    namespace: &Namespace<'_>,
    named: &BTreeMap<Resource, u32>,
    scalers: &[Scaler],
    report: &mut Report,
) {
    let scaled: BTreeSet<_> = scalers
        .iter()
        .filter_map(|it| it.target.clone().ok())
        .collect();
    let mut others = scaled.clone();
    let lists =
        Kind::WORKLOADS.map(|kind| Clock.deadline(LIST_TIME_MAX).bound(namespace.list(kind)));
    for (kind, list) in Kind::WORKLOADS.into_iter().zip(join_all(lists).await) {
        match list {
            Ok(Ok(objects)) => others.extend(objects.iter().map(|it| Resource::of(kind, it))),
            _ if named.is_empty() => report.notes.push(Note::Unlisted(kind)),
            _ => {}
        }
    }

    others.retain(|it| {
        if named.is_empty() {
            !scaled.contains(it)
        } else {
            !named.contains_key(it)
        }
    });
    if !others.is_empty() {
        let note = if named.is_empty() {
            Note::WithoutAutoscaler
        } else {
            Note::Unnamed
        };
        report.notes.push(note(others.into_iter().collect()));
    }
}
