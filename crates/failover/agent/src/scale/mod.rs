//! Provides capacity in a region's Kubernetes cluster, and takes it back. `goal`, `edit` and `pods`
//! are pure.
//!
//! A call that comes late or twice does no harm: a request for capacity lowers nothing, and a
//! restore leaves what a stage has asked for since the restore began.

mod edit;
mod goal;
mod namespace;
mod note;
mod pods;
mod raise;
mod resource;
mod restore;
mod wait;

use std::collections::BTreeMap;

use pointsman_io::{Clock, Deadline, Net};
use pointsman_workflow::{
    Act, Call, CapacityOp, Outcome, ReadinessFinding, RetryAdvice, Workloads,
};

use self::namespace::{Mode, Namespace, Report};
use self::resource::Resource;
use super::{CallResult, applied, not_applied};

pub(super) async fn perform(
    net: &Net,
    call: &Call,
    op: &CapacityOp,
    wanted: &Workloads,
    deadline: Deadline,
) -> Outcome {
    let mode = if call.act == Act::Apply {
        Mode::Apply
    } else {
        Mode::DryRun
    };
    let began = call.began.unwrap_or_else(|| Clock.now().wall);
    let mut report = Report::default();
    let performed = async {
        let namespace = Namespace::open(net, wanted, mode, deadline).await?;
        let named = named(wanted)?;
        if wanted.restore {
            restore::restore(&namespace, &named, began, &mut report).await?;
            return match (report.changes.is_empty(), mode) {
                (true, _) => Ok(format!("{} has no recorded value to restore", op.region)),
                (false, Mode::Apply) => Ok(format!(
                    "the previous capacity of {} is restored",
                    op.region
                )),
                (false, Mode::DryRun) => {
                    Err(not_applied("values are still raised", RetryAdvice::Backoff))
                }
            };
        }

        let goals = raise::raise(&namespace, &named, op.percent, &mut report).await?;
        if goals.is_empty() {
            return Ok(format!("no workload in {} was scaled", op.region));
        }

        let sizes = wait::wait(&namespace, &goals, deadline).await;
        if mode == Mode::Apply {
            report
                .notes
                .extend(wait::reverted(&namespace, &goals).await);
        }

        Ok(format!(
            "{} is at {} % of its capacity: {}",
            op.region,
            op.percent,
            sizes?.join(", ")
        ))
    };

    let result = Box::pin(performed).await;
    let changes =
        Some(report.changes.join(", ")).filter(|it| mode == Mode::Apply && !it.is_empty());
    let notes: String = report
        .notes
        .iter()
        .map(|note| format!("; {note}"))
        .collect();
    match result {
        Ok(summary) => applied(format!(
            "{summary} ({}){notes}",
            changes.as_deref().unwrap_or("as before")
        )),
        // The next attempt sees only the new numbers, so this attempt must report the old ones.
        Err(Outcome::NotApplied { reason, retry, .. }) => {
            let changes = changes
                .map(|it| format!("; changed so far: {it}"))
                .unwrap_or_default();
            not_applied(format!("{reason}{changes}{notes}"), retry)
        }
        Err(outcome) => outcome,
    }
}

/// Tests whether the workloads could be scaled now, with a dry run of each change.
pub(super) async fn ready(
    net: &Net,
    op: &CapacityOp,
    wanted: &Workloads,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let mut report = Report::default();
    let tried = async {
        let namespace = Namespace::open(net, wanted, Mode::DryRun, deadline).await?;
        let named = named(wanted)?;
        if wanted.restore {
            restore::restore(&namespace, &named, Clock.now().wall, &mut report).await
        } else {
            raise::raise(&namespace, &named, op.percent, &mut report)
                .await
                .map(drop)
        }
    };

    let failure = Box::pin(tried)
        .await
        .err()
        .map(|outcome| ReadinessFinding::stops(outcome.kind_and_text().1));
    let has_failed = failure.is_some();
    let notes = report
        .notes
        .iter()
        .filter(|note| has_failed || !note.is_routine());
    failure
        .into_iter()
        .chain(notes.map(|note| ReadinessFinding::advice(format!("in {}: {note}", op.region))))
        .collect()
}

/// The workloads under `replicas`, with their pods at 100 %.
fn named(wanted: &Workloads) -> CallResult<BTreeMap<Resource, u32>> {
    let invalid = |name| {
        not_applied(
            format!("`{name}` is not a workload that can be scaled"),
            RetryAdvice::Never,
        )
    };
    wanted
        .replicas
        .iter()
        .map(|(name, pods)| {
            Ok((
                Resource::workload(name).ok_or_else(|| invalid(name))?,
                *pods,
            ))
        })
        .collect()
}
