//! How a provider fences a region that a promotion has replaced, and lets it follow the writer
//! again.

use pointsman_workflow::{Act, RetryAdvice};

use crate::compare_histories::compare_by_promotion;
use crate::fencing;
use crate::provider_declaration::ProviderChange;
use crate::request::{Case, Request};
use crate::snapshot::{ReportedState, ServerId, Snapshot};
use crate::verdict::{AttemptPlan, Obstacle, Planned, Step};

/// Adds the provider's fence to `by_sql`, the result of the SQL rules for a `reader` stage or an
/// obligation. A replaced server counts as fenced only once it is declared as a replica and answers
/// as a standby.
pub(crate) fn add_provider_fence(
    case: Case<'_>,
    by_sql: Result<Planned, Obstacle>,
) -> Result<Planned, Obstacle> {
    // 1. Is the provider's fence needed? Without a provider there are no declarations.
    let target = (0..case.snapshot.declarations.len()).find(|id| fencing::is_target(case, *id));
    let Some(id) = target else {
        return by_sql;
    };

    let is_declared_replica = case.is_declared_replica(id);
    let answers_as_standby = case
        .snapshot
        .state(id)
        .is_some_and(|state| !state.is_primary());
    if !is_replaced(case, id) || (is_declared_replica && answers_as_standby) {
        return by_sql;
    }

    // 2. The server is not fenced yet. An attempt that observes only reports that.
    let name = case.name(id);
    let why = match case.changeable_declaration(id) {
        Err(why) if !is_declared_replica => format!("the cluster in {name} is not fenced: {why}"),
        _ => format!("{name} has yet to answer as a standby"),
    };
    if case.request.act == Act::Observe {
        return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
    }

    // 3. The provider can fence a server that SQL cannot, so a failure of SQL does not end the
    // plan.
    let mut plan = match by_sql {
        Ok(Planned::Go(plan) | Planned::Already(plan)) => plan,
        Err(Obstacle::Refuse(refusals)) => AttemptPlan {
            remarks: refusals.iter().map(ToString::to_string).collect(),
            ..AttemptPlan::default()
        },
        Err(Obstacle::Unreachable(_)) => AttemptPlan::default(),
        Err(other) => return Err(other),
    };

    // The provider's fence comes first, because an SQL fence can fail again and again, as on a full
    // disk.
    let writer = fencing::newest_other_primary(case).map(|(writer, _)| writer);
    if let Some(fence) = case.provider_fence_step(id, writer) {
        plan.steps.insert(0, fence);
    }
    plan.unfenced = vec![id];
    plan.remarks.insert(0, why);
    Ok(Planned::Go(plan))
}

/// Whether a promotion has replaced a server. A fence that begins a planned move leaves the
/// declaration as it is.
fn is_replaced(case: Case<'_>, id: ServerId) -> bool {
    let op = case.op();
    let owed_promotion = match &op.owed {
        Some(owed) if !owed.undone => owed.promotion,
        _ => None,
    };
    let other_primary = fencing::newest_other_primary(case).map(|(_, state)| state);
    let writer = other_primary.filter(|state| state.is_writer());

    // A server that answers shows its own history.
    if let Some(state) = case.snapshot.state(id) {
        return match owed_promotion {
            Some(promotion) => state.predates(promotion),
            None => writer.is_some_and(|writer| compare_by_promotion(writer, state).is_gt()),
        };
    }

    // A server that does not answer is replaced if the daemon's last promotion is known to have
    // been that of another server.
    let Some(last_promotion) = op.promoted else {
        return false;
    };
    owed_promotion == Some(last_promotion)
        || writer.is_some_and(|writer| !writer.predates(last_promotion))
}

/// Whether all of a standby's log is known to be in the writer's history.
fn is_within_history_of(standby: &ReportedState, writer: &ReportedState) -> bool {
    if standby.is_primary() {
        return false;
    }
    let end = standby.log.position();

    // It is on the writer's timeline, and not ahead of the writer.
    let has_same_history =
        compare_by_promotion(standby, writer).is_eq() && standby.timeline() == writer.timeline();
    if has_same_history && end <= writer.log.position() {
        return true;
    }

    // It is on the timeline that the writer has left, and ends before the fork.
    writer.took_over().is_some_and(|cut| {
        let is_on_previous_timeline =
            cut.timeline == Some(standby.timeline()) && !standby.predates(cut.after);
        !cut.late && is_on_previous_timeline && end <= cut.position
    })
}

/// The change that makes a standby follow the writer, if it needs one and has no log of its own.
pub fn repointing(snapshot: &Snapshot, id: ServerId, writer: ServerId) -> Option<ProviderChange> {
    let declaration_of = |id: ServerId| snapshot.declarations.get(id)?.as_ref().ok();
    let own = declaration_of(id)?;
    let writer_name = &declaration_of(writer)?.name;

    let follows_already = own.primary == *writer_name && own.source == *writer_name;
    if own.is_primary() || follows_already {
        return None;
    }

    if !is_within_history_of(snapshot.state(id)?, snapshot.state(writer)?) {
        return None;
    }
    Some(ProviderChange::Rejoin(writer_name.clone()))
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
) -> Result<Rejoin, Obstacle> {
    let case = Case { snapshot, request };
    let name = case.name(id);
    let refusal = |server: ServerId, why: &str| {
        let why = format!("{}: {why}", case.name(server));
        Obstacle::refuse(why, RetryAdvice::Backoff)
    };

    // 1. Is there a writer to follow, and does the provider accept changes in both regions?
    let writer_id = crate::rejoin::source(snapshot, request, id)?;
    let (Some(own), Some(writer)) = (snapshot.state(id), snapshot.state(writer_id)) else {
        return Ok(Rejoin::Wait(format!("{name} does not answer")));
    };
    let declaration = case
        .changeable_declaration(id)
        .map_err(|why| refusal(id, &why))?;
    case.changeable_declaration(writer_id)
        .map_err(|why| refusal(writer_id, &why))?;

    // 2. Make the server a standby. This stage does not hold the cluster, so a primary that no
    // promotion has replaced may be the next writer.
    let is_primary = declaration.is_primary() || own.is_primary();
    if is_primary && compare_by_promotion(writer, own).is_le() {
        return Err(refusal(
            id,
            "it is a primary, and no promotion has replaced it",
        ));
    }
    if let Some(Step::Provider(_, fence)) = case.provider_fence_step(id, Some(writer_id)) {
        return Ok(Rejoin::Request(fence));
    }
    if own.is_primary() || declaration.is_demoting {
        return Ok(Rejoin::Wait(format!(
            "its operator has yet to demote {name}"
        )));
    }

    // 3. Point it at the writer, if it has no log of its own.
    if request.op.have_diverged(id, writer_id) {
        return Ok(Rejoin::Rebuild(writer_id));
    }
    if let Some(change) = repointing(snapshot, id, writer_id) {
        return Ok(Rejoin::Request(change));
    }

    // 4. Does it follow, or can it still?
    let has_promotion = compare_by_promotion(own, writer).is_eq();
    if has_promotion && own.stalled.is_none() && is_within_history_of(own, writer) {
        return Ok(Rejoin::Done);
    }

    // A standby that is catching up may be on a timeline between the fork and the writer's, so its
    // position counts against it only once it has stalled.
    let is_beyond_fork = writer
        .took_over()
        .is_some_and(|fork| own.log.position() > fork.position);
    let has_diverged = !has_promotion && own.stalled.is_some() && is_beyond_fork;
    if has_diverged || declaration.is_fenced() {
        return Ok(Rejoin::Rebuild(writer_id));
    }

    let why = format!("{name} does not follow {} yet", case.name(writer_id));
    Ok(Rejoin::Wait(why))
}
