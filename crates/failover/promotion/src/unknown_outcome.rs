//! Checks whether an earlier attempt, whose outcome is unknown, has completed its stage. The plans
//! change nothing.

use pointsman_workflow::RetryAdvice;

use super::provider;
use super::request::Case;
use super::snapshot::{Reachable, ReportedState, ServerId, WriteRole};
use super::verdict::{AttemptPlan, Awaited, How, Obstacle, Planned};
use crate::compare_histories::{Surplus, surplus};
use crate::fencing;
use crate::fencing::is_target;

pub(super) fn assess_writer(case: Case<'_>) -> Result<Planned, Obstacle> {
    let candidate @ (id, state) = case.candidate()?;
    let name = case.name(id);
    idle(case, candidate)?;
    provider::wait_for_declared_role(case, candidate)?;
    if state.role == WriteRole::Writer {
        return verify_promotion(case, candidate);
    }

    if !state.is_primary() && state.chosen {
        let why =
            format!("{name} was asked to become the writer, and Patroni has yet to promote it");
        return Err(Obstacle::Wait {
            awaited: Awaited::EarlierAttempt,
            why,
        });
    }

    if case.request.patient {
        let why = format!("{name} may still be promoted by an earlier attempt");
        return Err(Obstacle::Wait {
            awaited: Awaited::EarlierAttempt,
            why,
        });
    }

    let stands = if state.is_primary() {
        "accepts no writes yet"
    } else {
        "is still a standby"
    };
    let fence = state
        .record
        .as_ref()
        .filter(|record| record.is_fence())
        .map_or_else(String::new, |fence| {
            let region = &fence.region;
            let since = fence.since;
            format!(
                "; applications are without a writer: {region} was fenced at {since}, and the next \
                 attempt continues"
            )
        });
    Err(Obstacle::refuse(
        format!("{name} {stands}{fence}"),
        RetryAdvice::Backoff,
    ))
}

/// Checks whether every step of a promotion is complete on a server that accepts writes.
pub(super) fn verify_promotion(
    case: Case<'_>,
    writer @ (id, state): Reachable<'_>,
) -> Result<Planned, Obstacle> {
    let name = case.name(id);
    let unfinished = |what: &str| {
        Err(Obstacle::refuse(
            format!("{name} is a primary, but {what}"),
            RetryAdvice::Backoff,
        ))
    };
    let Some(record) = &state.record else {
        return unfinished("it has no fence record yet");
    };

    if record.key != case.request.key && record.token > case.request.token {
        return Err(Obstacle::Stale(format!(
            "{name} was taken over by {} ({})",
            record.key, record.token
        )));
    }

    if record.key != case.request.key || record.is_fence() {
        return unfinished("its fence record does not show the promotion yet");
    }
    if !state.shut_out.is_empty() {
        return unfinished(&format!("{} cannot log in yet", state.shut_out.join(", ")));
    }
    if !record.notes.written {
        return unfinished("no commit has been acknowledged there yet");
    }

    let mut plan = AttemptPlan {
        writer: Some(id),
        how: How::Earlier,
        loss: record.notes.loss,
        ..AttemptPlan::default()
    };
    if case.op().spanning_patroni().is_none() {
        plan.unfenced = recorded_unfenced(case, state);
        for other in case.others(id) {
            follows(case, other, writer)?;
            fencing::plan_count_and_follow(case, other, Some(writer), &mut plan);
        }
        provider::Transfer::owe_fences(case, &mut plan);
    }

    Ok(Planned::Already(plan))
}

pub(super) fn assess_reader(case: Case<'_>) -> Result<Planned, Obstacle> {
    if let Some((id, absence)) = case.snapshot.absent().find(|(id, _)| is_target(case, *id)) {
        return Err(case.unreachable(id, absence));
    }

    let writer = fencing::newest_other_primary(case);
    let mut plan = AttemptPlan {
        writer: writer.map(|(id, _)| id),
        ..AttemptPlan::default()
    };
    plan.remarks
        .push(format!("no application can write in {}", case.op().region));
    for target @ (id, state) in case
        .snapshot
        .reachable()
        .filter(|(id, _)| is_target(case, *id))
    {
        idle(case, target)?;
        if state.role == WriteRole::Writer {
            let why = format!("{} accepts writes and is not fenced", case.name(id));
            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }
        let writer = writer.filter(|(_, writer)| writer.role == WriteRole::Writer);
        writer.map_or(Ok(()), |writer| follows(case, target, writer))?;
        fencing::plan_count_and_follow(case, target, writer, &mut plan);
    }

    Ok(Planned::Already(plan))
}

/// The servers that the promotion in a server's record could not fence.
pub(super) fn recorded_unfenced(case: Case<'_>, writer: &ReportedState) -> Vec<ServerId> {
    let Some(record) = &writer.record else {
        return Vec::new();
    };

    let is_named = |id: &ServerId| match &record.notes.unfenced {
        Some(servers) => servers.contains(&case.op().nodes[*id].target.address.to_string()),
        None => record.owed.as_deref() == Some(case.region(*id)),
    };
    let mut servers: Vec<ServerId> = (0..case.op().nodes.len()).filter(is_named).collect();
    if case.op().patroni().is_some() {
        servers.dedup_by_key(|id| case.region(*id));
    }

    servers
}

fn idle(case: Case<'_>, (id, state): Reachable<'_>) -> Result<(), Obstacle> {
    let why = format!(
        "{}: a session of an earlier attempt is still running",
        case.name(id)
    );
    if state.busy {
        Err(Obstacle::Wait {
            awaited: Awaited::EarlierAttempt,
            why,
        })
    } else {
        Ok(())
    }
}

/// The last step of both roles lets Redis servers follow the writer, and MySQL servers with a user
/// for replication.
fn follows(
    case: Case<'_>,
    (id, state): Reachable<'_>,
    (writer, writers): Reachable<'_>,
) -> Result<(), Obstacle> {
    let is_meant_to = case.op().repoints_servers();
    let does = state.stalled.is_none()
        && case
            .snapshot
            .upstream(state)
            .is_some_and(|(upstream, _)| upstream == writer);
    if !is_meant_to
        || does
        || case.op().have_diverged(id, writer)
        || state.lacks_own(writers)
        || surplus(state, writers) != Surplus::None
    {
        return Ok(());
    }

    Err(Obstacle::refuse(
        format!(
            "{} does not follow {} yet",
            case.name(id),
            case.name(writer)
        ),
        RetryAdvice::Backoff,
    ))
}
