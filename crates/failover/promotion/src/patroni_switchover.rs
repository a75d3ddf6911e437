//! One Patroni cluster that spans regions.
//!
//! Patroni's leader key prevents a second writer, and Patroni replaces a lost writer. Pointsman
//! waits until a leader is reachable, and requests a switchover if the leader is in another region.
//! Patroni shuts the leader down first, so no commit is lost. No obligation is opened, because
//! Patroni may give the role back to the region before the fence is set.

use pointsman_workflow::{Act, DatabaseRole, Hazard, RetryAdvice};

use super::loss::KnownLoss;
use super::request::{Case, refuse_if_any};
use super::snapshot::{Concern, Log, Reachable, WriteRole};
use super::verdict::{Admission, AttemptPlan, Awaited, How, Obstacle, Planned, Step};
use crate::patroni_members::{Member, Next};
use crate::unknown_outcome;

pub(super) fn assess(case: Case<'_>) -> Result<Planned, Obstacle> {
    if case.op().role == DatabaseRole::Reader {
        return reader(case);
    }

    let own = || {
        case.snapshot
            .reachable()
            .filter(|(id, _)| case.is_in_requested_region(*id))
    };
    if own().next().is_none() {
        case.candidate()?;
    }

    let members = match &case.snapshot.members {
        Some(Ok(members)) => members,
        Some(Err(why)) => {
            return Err(Obstacle::Unreachable(format!(
                "Patroni does not list its members: {why}"
            )));
        }
        None => {
            return Err(Obstacle::Unreachable(
                "Patroni was not asked for its members".to_owned(),
            ));
        }
    };

    let server = |member: &Member| own().find(|(_, state)| state.names.contains(&member.place()));
    let wait = |why: String| {
        Err(Obstacle::Wait {
            awaited: Awaited::Patroni,
            why,
        })
    };
    let asked = case
        .request
        .done
        .iter()
        .any(|step| matches!(step, Step::Switchover { .. }));
    match members.next(&case.op().region, |member| server(member).is_some()) {
        Next::Leads(member) => match server(member).filter(|(_, state)| state.is_primary()) {
            Some(leader) if case.request.act == Act::Observe => unknown_outcome::verify_promotion(case, leader),
            Some(leader) => admit(case, leader, member, asked),
            None => wait(format!("Patroni has yet to promote {}", member.name)),
        },
        Next::Wait => wait(
            "Patroni has no leader; `patronictl list` shows its members, and `patronictl failover` \
             promotes one that lags"
                .to_owned(),
        ),
        Next::Not(why) => Err(Obstacle::refuse(why, RetryAdvice::Backoff)),
        Next::Switch { leader, .. } if asked => wait(format!("{} leads", leader.name)),
        Next::Switch { leader, .. } if case.request.act == Act::Observe => {
            Err(Obstacle::refuse(format!("{} leads, in another region", leader.name), RetryAdvice::Backoff))
        }
        Next::Switch { leader, candidate } => {
            let Some((old, new)) = leader_elsewhere(case).zip(server(candidate)) else {
                return wait(format!("{} still has the leader key; Patroni replaces a lost leader after its `ttl`", leader.name));
            };

            refuse_if_any([old, new].into_iter().flat_map(|one| case.refusals_for(one, &[Concern::Access, Concern::Promotion])).collect())?;
            if let Some(why) = &new.1.stalled {
                let why = format!("{} receives nothing from {}: {why}", candidate.name, leader.name);
                return Err(Obstacle::Wait { awaited: Awaited::Stream(new.0), why });
            }

            let hazards = vec![Hazard::Ahead { server: case.address(old.0), by: None }];
            if case.op().have_diverged(old.0, new.0) && case.needs_approval(&hazards) {
                let question = format!(
                    "{} may lack commits of {}, because the leader's log went backwards. Switch \
                     over, and lose them?",
                    candidate.name, leader.name
                );
                return Err(Obstacle::Ask { question, hazards });
            }

            let names = (leader.name.clone(), candidate.name.clone());
            let steps = vec![Step::CatchUp(old.0), Step::Switchover { leader: old.0, names }, Step::Recheck];
            Ok(Planned::Go(AttemptPlan { steps, writer: Some(new.0), how: switched(case, new), ..AttemptPlan::default() }))
        }
    }
}

fn switched(case: Case<'_>, (id, _): Reachable<'_>) -> How {
    let has_diverged = (0..case.op().nodes.len()).any(|other| case.op().have_diverged(id, other));
    if has_diverged {
        How::Takeover
    } else {
        How::Handover
    }
}

/// The primary in another region that holds the leader key.
fn leader_elsewhere(case: Case<'_>) -> Option<Reachable<'_>> {
    let leaders = case.snapshot.reachable().filter(|(id, state)| {
        state.is_primary() && state.chosen && !case.is_in_requested_region(*id)
    });
    leaders.max_by_key(|(_, state)| state.timeline())
}

fn admit(
    case: Case<'_>,
    leader @ (id, state): Reachable<'_>,
    member: &Member,
    asked: bool,
) -> Result<Planned, Obstacle> {
    refuse_if_any(case.refusals_for(leader, &[Concern::Access]))?;
    let before = case
        .op()
        .writer_log
        .as_deref()
        .filter(|log| !asked && log.timeline + 1 == state.timeline());
    let loss = match (before, &state.log) {
        (
            Some(log),
            Log::Wal {
                forked_at: Some(fork),
                ..
            },
        ) => Some(KnownLoss::since(log, *fork, false)),
        _ => None,
    };

    let how = if asked {
        "Patroni has switched over to"
    } else {
        "Patroni had chosen"
    };
    let admission = Admission::New {
        number: state.timeline(),
        after: state.promotion().unwrap_or_default(),
    };
    Ok(Planned::Already(AttemptPlan {
        steps: vec![Step::Admit(admission)],
        writer: Some(id),
        how: if asked {
            switched(case, leader)
        } else {
            How::Unchanged
        },
        loss,
        remarks: vec![format!(
            "{how} {}, on timeline {}",
            member.name,
            state.timeline()
        )],
        ..AttemptPlan::default()
    }))
}

/// Role `reader`: another region must have the leader. A primary that keeps running without its
/// Patroni is fenced.
fn reader(case: Case<'_>) -> Result<Planned, Obstacle> {
    let region = &case.op().region;
    let own = || {
        case.snapshot
            .reachable()
            .filter(|(id, state)| case.is_in_requested_region(*id) && state.is_primary())
    };
    let leader = leader_elsewhere(case)
        .filter(|(_, leader)| own().all(|(_, own)| own.timeline() <= leader.timeline()));
    let Some((leader, _)) = leader else {
        return Err(Obstacle::refuse(
            format!("Patroni has no leader outside {region}"),
            RetryAdvice::Backoff,
        ));
    };

    let mut plan = AttemptPlan {
        writer: Some(leader),
        ..AttemptPlan::default()
    };
    plan.remarks
        .push(format!("Patroni's leader is in {}", case.region(leader)));
    for server @ (id, _) in own().filter(|(_, state)| state.role == WriteRole::Writer) {
        if case.request.act == Act::Observe {
            return Err(Obstacle::refuse(
                format!("{} accepts writes and is not fenced", case.name(id)),
                RetryAdvice::Backoff,
            ));
        }

        refuse_if_any(case.refusals_for(server, &[Concern::Access, Concern::Fence]))?;
        plan.steps.push(Step::Fence {
            server: id,
            record: false,
            was_writer: false,
        });
    }

    let absent = case
        .snapshot
        .absent()
        .filter(|(id, _)| case.is_in_requested_region(*id));
    plan.remarks.extend(
        absent.map(|(id, _)| format!("{} does not answer, and is left to Patroni", case.name(id))),
    );
    Ok(if plan.steps.is_empty() {
        Planned::Already(plan)
    } else {
        Planned::Go(plan)
    })
}
