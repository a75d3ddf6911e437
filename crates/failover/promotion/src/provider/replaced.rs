//! How a provider fences a region that a promotion has replaced, and lets it follow the writer
//! again.

use pointsman_workflow::{Act, RetryAdvice};

use crate::compare_histories::compare_by_promotion;
use crate::fencing;
use crate::provider_declaration::ProviderChange;
use crate::request::{Case, Request};
use crate::snapshot::{ReportedState, ServerId, Snapshot, WriteRole};
use crate::verdict::{AttemptPlan, AttemptVerdict, Obstacle, Planned, Step};

/// Completes the verdict of a `reader` stage or an obligation. A replaced server counts as fenced
/// only once it is declared as a replica and answers as a standby.
pub(crate) fn add_provider_fence(
    case: Case<'_>,
    by_sql: Result<Planned, Obstacle>,
) -> Result<Planned, Obstacle> {
    let target = (0..case.snapshot.declarations.len()).find(|id| fencing::is_target(case, *id));
    let Some(id) = target.filter(|id| is_replaced(case, *id)) else {
        return by_sql;
    };

    let is_declared = case.declaration(id).is_some_and(|own| !own.is_primary());
    if is_declared
        && case
            .snapshot
            .state(id)
            .is_some_and(|state| !state.is_primary())
    {
        return by_sql;
    }

    let why = match case.changeable_declaration(id) {
        Err(why) if !is_declared => {
            format!("the cluster in {} is not fenced: {why}", case.name(id))
        }
        _ => format!("{} has yet to answer as a standby", case.name(id)),
    };
    if case.request.act == Act::Observe {
        return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
    }

    let mut plan = match by_sql {
        Ok(Planned::Go(plan) | Planned::Already(plan)) => plan,
        Err(Obstacle::Refuse(refusals)) => AttemptPlan {
            remarks: refusals.iter().map(ToString::to_string).collect(),
            ..AttemptPlan::default()
        },
        Err(Obstacle::Unreachable(_)) => AttemptPlan::default(),
        Err(other) => return Err(other),
    };

    // It comes first because an SQL fence can fail again and again, as on a full disk.
    plan.steps.splice(
        ..0,
        case.provider_fence_step(
            id,
            fencing::newest_other_primary(case).map(|(writer, _)| writer),
        ),
    );
    plan.unfenced = vec![id];
    plan.remarks.insert(0, why);
    Ok(Planned::Go(plan))
}

/// Whether a promotion has replaced a server. A fence that begins a planned move leaves the
/// declaration as it is.
fn is_replaced(case: Case<'_>, id: ServerId) -> bool {
    let op = case.op();
    let owed = op
        .owed
        .as_ref()
        .filter(|owed| !owed.undone)
        .and_then(|owed| owed.promotion);
    let writer = fencing::newest_other_primary(case)
        .map(|(_, state)| state)
        .filter(|state| state.role == WriteRole::Writer);
    match (case.snapshot.state(id), owed) {
        (Some(own), Some(promotion)) => own.predates(promotion),
        (Some(own), None) => writer.is_some_and(|writer| compare_by_promotion(writer, own).is_gt()),
        (None, Some(promotion)) if op.promoted == Some(promotion) => true,
        (None, _) => writer
            .zip(op.promoted)
            .is_some_and(|(writer, last)| !writer.predates(last)),
    }
}

/// Whether all of a standby's log is known to be in the writer's history.
fn is_contained(standby: &ReportedState, writer: &ReportedState) -> bool {
    let end = standby.log.position();
    let cut = writer
        .record
        .as_ref()
        .and_then(|record| record.notes.took_over.as_ref());
    let is_behind =
        compare_by_promotion(standby, writer).is_eq() && standby.timeline() == writer.timeline();
    let ends_before_fork = cut.is_some_and(|cut| {
        !cut.late
            && cut.timeline == Some(standby.timeline())
            && !standby.predates(cut.after)
            && end <= cut.position
    });
    !standby.is_primary() && (ends_before_fork || (is_behind && end <= writer.log.position()))
}

/// The change that makes a standby follow the writer, if it needs one and has no log of its own.
pub fn repointing(snapshot: &Snapshot, id: ServerId, writer: ServerId) -> Option<ProviderChange> {
    let declared = |at: ServerId| snapshot.declarations.get(at)?.as_ref().ok();
    let own = declared(id)?;
    let name = &declared(writer)?.name;
    let is_needed = !own.is_primary() && (own.primary != *name || own.source != *name);
    (is_needed && is_contained(snapshot.state(id)?, snapshot.state(writer)?))
        .then(|| ProviderChange::Rejoin(name.clone()))
}

/// What a `role: standby` stage does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejoin {
    /// The server follows the writer.
    Done,
    /// Request this change, and observe again.
    Request(ProviderChange),
    /// Observe again, for this reason.
    Wait(String),
    /// The server may have log that this writer lacks. Only an operator may replace its data.
    Rebuild(ServerId),
}

/// Decides how a region comes to follow the writer.
///
/// # Errors
/// The server accepts writes, no other server is the undisputed writer, or the provider accepts no
/// change.
pub fn rejoin(
    snapshot: &Snapshot,
    request: &Request<'_>,
    id: ServerId,
) -> Result<Rejoin, AttemptVerdict> {
    let case = Case { snapshot, request };
    let writer = crate::rejoin::source(snapshot, request, id)?;
    let name = case.name(id);
    let Some((own, writers)) = snapshot.state(id).zip(snapshot.state(writer)) else {
        return Ok(Rejoin::Wait(format!("{name} does not answer")));
    };

    let refuse =
        |at, why| AttemptVerdict::refuse(format!("{}: {why}", case.name(at)), RetryAdvice::Backoff);
    let declared = case
        .changeable_declaration(id)
        .map_err(|why| refuse(id, why))?;
    case.changeable_declaration(writer)
        .map_err(|why| refuse(writer, why))?;

    // This stage does not hold the cluster, so a primary that no promotion has replaced may be the
    // next writer.
    if (declared.is_primary() || own.is_primary()) && compare_by_promotion(writers, own).is_le() {
        return Err(refuse(
            id,
            "it is a primary, and no promotion has replaced it".to_owned(),
        ));
    }

    if let Some(Step::Provider(_, fence)) = case.provider_fence_step(id, Some(writer)) {
        return Ok(Rejoin::Request(fence));
    }

    if own.is_primary() || declared.is_demoting {
        return Ok(Rejoin::Wait(format!(
            "its operator has yet to demote {name}"
        )));
    }

    if request.op.have_diverged(id, writer) {
        return Ok(Rejoin::Rebuild(writer));
    }

    let has_promotion = compare_by_promotion(own, writers).is_eq();
    let fork = writers
        .record
        .as_ref()
        .and_then(|record| record.notes.took_over.as_ref());
    let has_diverged = !has_promotion
        && own.stalled.is_some()
        && fork.is_some_and(|fork| own.log.position() > fork.position);
    Ok(match repointing(snapshot, id, writer) {
        Some(change) => Rejoin::Request(change),
        None if is_contained(own, writers) && has_promotion && own.stalled.is_none() => {
            Rejoin::Done
        }
        // A standby that is catching up may be on a timeline between the fork and the writer's.
        None if !declared.is_fenced() && !has_diverged => {
            Rejoin::Wait(format!("{name} does not follow {} yet", case.name(writer)))
        }
        None => Rejoin::Rebuild(writer),
    })
}
