//! One Patroni cluster that spans regions.
//!
//! Patroni's leader key prevents a second writer, and Patroni replaces a lost writer. Pointsman
//! waits until a leader is reachable, and requests a switchover if the leader is in another region.
//! Patroni shuts the leader down first, so no commit is lost. No obligation is opened, because
//! Patroni may give the role back to the region before the fence is set.

use pointsman_workflow::{Act, DatabaseRole, Hazard, RetryAdvice};

use super::loss::KnownLoss;
use super::request::{Case, refuse_if_any};
use super::snapshot::{Concern, Log, Reachable, ReportedState, ServerId};
use super::verdict::{Admission, AttemptPlan, Awaited, How, Obstacle, Planned, Step};
use crate::patroni_members::{Member, Members, Next};
use crate::unknown_outcome;

/// Decides what an attempt does next in a Patroni cluster that spans regions.
pub(super) fn assess(case: Case<'_>) -> Result<Planned, Obstacle> {
    if case.op().role == DatabaseRole::Reader {
        return assess_reader(case);
    }

    // 1. Does any server of the region answer? If none does, the search for a candidate says why.
    let mut reachable = case.snapshot.reachable();
    if !reachable.any(|(id, _)| case.is_in_requested_region(id)) {
        case.candidate()?;
    }

    // 2. Where is Patroni's leader?
    let members = listed_members(case)?;
    let is_reachable_in_region = |member: &Member| server_of(case, member).is_some();
    match members.next(&case.op().region, is_reachable_in_region) {
        Next::Leads(leader) => accept_leader(case, leader),
        Next::Switch { leader, candidate } => plan_switchover(case, leader, candidate),
        Next::Wait => Err(wait_for_patroni(
            "Patroni has no leader; `patronictl list` shows its members, and `patronictl failover` \
             promotes one that lags"
                .to_owned(),
        )),
        Next::Not(why) => Err(Obstacle::refuse(why, RetryAdvice::Backoff)),
    }
}

/// The members that Patroni lists. Without them, the cluster counts as unreachable.
fn listed_members(case: Case<'_>) -> Result<&Members, Obstacle> {
    let why = match &case.snapshot.members {
        Some(Ok(members)) => return Ok(members),
        Some(Err(why)) => format!("Patroni does not list its members: {why}"),
        None => "Patroni was not asked for its members".to_owned(),
    };
    Err(Obstacle::Unreachable(why))
}

/// The server of a member, if it is in the requested region and answers.
fn server_of<'a>(case: Case<'a>, member: &Member) -> Option<Reachable<'a>> {
    case.snapshot.reachable().find(|(id, state)| {
        case.is_in_requested_region(*id) && state.names.contains(&member.place())
    })
}

/// Whether this attempt has asked Patroni for a switchover.
fn has_asked_for_switchover(case: Case<'_>) -> bool {
    let is_switchover = |step: &Step| matches!(step, Step::Switchover { .. });
    case.request.done.iter().any(is_switchover)
}

fn wait_for_patroni(why: String) -> Obstacle {
    Obstacle::Wait {
        awaited: Awaited::Patroni,
        why,
    }
}

/// Completes the stage once the member of the region that holds the leader key is a primary.
fn accept_leader(case: Case<'_>, member: &Member) -> Result<Planned, Obstacle> {
    let Some(leader) = server_of(case, member).filter(|(_, state)| state.is_primary()) else {
        let why = format!("Patroni has yet to promote {}", member.name);
        return Err(wait_for_patroni(why));
    };

    match case.request.act {
        Act::Observe => unknown_outcome::verify_promotion(case, leader),
        Act::Apply => plan_admission(case, leader, member),
    }
}

/// Plans the switchover from a leader in another region to a member of the requested region.
fn plan_switchover(
    case: Case<'_>,
    leader: &Member,
    candidate: &Member,
) -> Result<Planned, Obstacle> {
    // 1. An attempt asks Patroni only once, and one that observes never does.
    if has_asked_for_switchover(case) {
        return Err(wait_for_patroni(format!("{} leads", leader.name)));
    }
    if case.request.act == Act::Observe {
        let why = format!("{} leads, in another region", leader.name);
        return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
    }

    // 2. Do both servers answer, and can they change their roles?
    let (Some(old), Some(new)) = (leader_elsewhere(case), server_of(case, candidate)) else {
        return Err(wait_for_patroni(format!(
            "{} still has the leader key; Patroni replaces a lost leader after its `ttl`",
            leader.name
        )));
    };
    let concerns = [Concern::Access, Concern::Promotion];
    let mut refusals = case.refusals_for(old, &concerns);
    refusals.extend(case.refusals_for(new, &concerns));
    refuse_if_any(refusals)?;

    // 3. Will the candidate get all commits of the leader?
    let (old_id, _) = old;
    let (new_id, new_state) = new;
    if let Some(cause) = &new_state.stalled {
        let why = format!(
            "{} receives nothing from {}: {cause}",
            candidate.name, leader.name
        );
        return Err(Obstacle::Wait {
            awaited: Awaited::Stream(new_id),
            why,
        });
    }

    let hazards = vec![Hazard::Ahead {
        server: case.address(old_id),
        by: None,
    }];
    if case.op().have_diverged(old_id, new_id) && case.needs_approval(&hazards) {
        let question = format!(
            "{} may lack commits of {}, because the leader's log went backwards. Switch \
             over, and lose them?",
            candidate.name, leader.name
        );
        return Err(Obstacle::Ask { question, hazards });
    }

    // 4. Ask Patroni, and observe the result.
    let switchover = Step::Switchover {
        leader: old_id,
        names: (leader.name.clone(), candidate.name.clone()),
    };
    Ok(Planned::Go(AttemptPlan {
        steps: vec![Step::CatchUp(old_id), switchover, Step::Recheck],
        writer: Some(new_id),
        how: classify_switchover(case, new_id),
        ..AttemptPlan::default()
    }))
}

/// A switchover loses no commit, unless a rewind separates the new leader from another server.
fn classify_switchover(case: Case<'_>, new_leader: ServerId) -> How {
    let op = case.op();
    let has_diverged = (0..op.nodes.len()).any(|other| op.have_diverged(new_leader, other));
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

/// The plan that records Patroni's leader as the writer, and lets applications in.
fn plan_admission(
    case: Case<'_>,
    leader @ (id, state): Reachable<'_>,
    member: &Member,
) -> Result<Planned, Obstacle> {
    refuse_if_any(case.refusals_for(leader, &[Concern::Access]))?;

    let admission = Admission::New {
        number: state.timeline(),
        after: state.promotion().unwrap_or_default(),
    };
    let mut plan = AttemptPlan {
        steps: vec![Step::Admit(admission)],
        writer: Some(id),
        ..AttemptPlan::default()
    };

    let new_leader = format!("{}, on timeline {}", member.name, state.timeline());
    if has_asked_for_switchover(case) {
        plan.how = classify_switchover(case, id);
        plan.remarks
            .push(format!("Patroni has switched over to {new_leader}"));
    } else {
        plan.how = How::Unchanged;
        plan.loss = loss_of_patronis_failover(case, state);
        plan.remarks
            .push(format!("Patroni had chosen {new_leader}"));
    }

    Ok(Planned::Already(plan))
}

/// What was lost when Patroni promoted the leader on its own. That is known only if the daemon has
/// watched the timeline from which the leader has forked.
fn loss_of_patronis_failover(case: Case<'_>, leader: &ReportedState) -> Option<KnownLoss> {
    let Log::Wal {
        forked_at: Some(fork),
        ..
    } = leader.log
    else {
        return None;
    };

    let previous_log = case
        .writer_log()
        .filter(|log| log.timeline + 1 == leader.timeline())?;
    Some(KnownLoss::since(previous_log, fork, false))
}

/// Role `reader`: another region must have the leader. A primary that keeps running without its
/// Patroni is fenced.
fn assess_reader(case: Case<'_>) -> Result<Planned, Obstacle> {
    let mut own_primaries: Vec<Reachable<'_>> = case.snapshot.reachable().collect();
    own_primaries.retain(|(id, state)| case.is_in_requested_region(*id) && state.is_primary());

    // 1. Does another region lead? A leader on an older timeline than a primary here does not
    // count.
    let leader = leader_elsewhere(case).filter(|(_, leader)| {
        own_primaries
            .iter()
            .all(|(_, own)| own.timeline() <= leader.timeline())
    });
    let Some((leader, _)) = leader else {
        let why = format!("Patroni has no leader outside {}", case.op().region);
        return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
    };

    let mut plan = AttemptPlan {
        writer: Some(leader),
        remarks: vec![format!("Patroni's leader is in {}", case.region(leader))],
        ..AttemptPlan::default()
    };

    // 2. Fence the servers of the region that still accept writes.
    for server @ (id, state) in own_primaries {
        if !state.is_writer() {
            continue;
        }
        if case.request.act == Act::Observe {
            let why = format!("{} accepts writes and is not fenced", case.name(id));
            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }

        refuse_if_any(case.refusals_for(server, &[Concern::Access, Concern::Fence]))?;
        plan.steps.push(Step::Fence {
            server: id,
            record: false,
            was_writer: false,
        });
    }

    // 3. Report the servers that do not answer. They get no obligation.
    for (id, _) in case.snapshot.absent() {
        if case.is_in_requested_region(id) {
            let name = case.name(id);
            plan.remarks
                .push(format!("{name} does not answer, and is left to Patroni"));
        }
    }

    Ok(Planned::go_unless_empty(plan))
}
