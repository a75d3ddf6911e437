//! The rules, in their order of precedence.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::Trigger;
use pointsman_policy::OverrideKind;
use pointsman_region::Known;

use crate::{
    Blocker, Case, FailoverProgress, FailoverQuestion, LossDoubt, MoveDecision, Precedent,
    Proposal, Repair, SourceRegion, Stay, TargetRegion, Wait, unfit,
};

/// Decides whether to fail over.
pub fn decide<'a>(case: &Case<'a>) -> MoveDecision<'a> {
    match &case.progress {
        FailoverProgress::Triggered(proposal) => before_start(case, proposal),
        // The source also passes its checks as a standby, and the clients must then follow the
        // writer.
        FailoverProgress::Started {
            has_writer_elsewhere: true,
            ..
        } => MoveDecision::Move,
        FailoverProgress::Started { trigger, .. } => {
            recovery(case, trigger).map_or(MoveDecision::Move, MoveDecision::Stay)
        }
    }
}

/// The health must be one that ends the trigger's turn, or the trigger could not fire for the next
/// outage.
fn recovery<'a>(case: &Case<'a>, trigger: &Trigger) -> Option<Stay<'a>> {
    let known = case.agreed.known()?;
    if !case.agreed.is_current() {
        return None;
    }

    let has_recovered =
        trigger.leaves() && known.health.serves() && !trigger.turns.contains(&known.health);
    has_recovered.then_some(Stay::Recovered {
        region: case.region,
        since: known.since,
    })
}

fn before_start<'a>(case: &Case<'a>, proposal: &Proposal<'a>) -> MoveDecision<'a> {
    let Case { region, now, .. } = *case;
    let blocked = |blocker| MoveDecision::Wait(Wait::Blocked(blocker));
    let Some(known) = case.agreed.known().filter(|known| known.armed) else {
        return blocked(Blocker::NeverHealthy { region });
    };

    if known.why.cluster_loss {
        return blocked(Blocker::WholeClusterLost {
            region,
            why: &known.why,
        });
    }

    let (source, target) = match &proposal.direction {
        Ok(direction) => direction,
        Err(why) => return blocked(Blocker::NoTarget(why.clone())),
    };
    if source.holds.as_ref().is_some_and(Vec::is_empty) {
        return MoveDecision::Stay(Stay::NothingToMove {
            source: source.name,
        });
    }

    match proposal.precedent.clone() {
        Some(Precedent::Awaited(why)) => return MoveDecision::Wait(Wait::Behind(why)),
        Some(Precedent::Stuck(why)) => return blocked(Blocker::Dependency(why)),
        None => {}
    }

    let trigger = proposal.trigger;
    if left_within(target, trigger.hold, now.wall).is_some_and(|left| known.since < left) {
        return MoveDecision::Wait(Wait::Arrived);
    }

    // Questions precede the remaining blockers, because waiting would not answer them.
    if let Some(why) = proposal.too_few_voters.clone() {
        return MoveDecision::Ask(FailoverQuestion::TooFewVoters {
            region,
            health: known.health,
            why,
        });
    }

    if let Some(decision) = drain(trigger, source).or_else(|| cooldown(trigger, source, target)) {
        return decision;
    }

    if let Some(database) = source.bystander {
        return MoveDecision::Ask(FailoverQuestion::Bystander {
            source: source.name,
            database,
        });
    }

    if let Some(order) = source
        .order
        .filter(|order| order.kind == OverrideKind::Force)
    {
        return blocked(Blocker::KeptInService {
            source: source.name,
            order,
        });
    }

    // Only an operator may promote a server whose own check fails.
    let repair = target.repair.filter(|repair| *repair != Repair::Database);
    let unfit = target.eligibility.and_then(|it| unfit(target.name, &it));
    if let Some(unfit) = unfit.filter(|unfit| repair.is_none() || !unfit.is_by_health()) {
        return blocked(Blocker::UnfitTarget(unfit));
    }

    if let Some(at) = target
        .recovered
        .filter(|at| source.health.is_bad() && now.mono.since(*at) < trigger.hold)
    {
        return MoveDecision::Wait(Wait::TargetRecovered(at));
    }

    let needed_repair = if unfit.is_some() { repair } else { None };
    match doubt(known, needed_repair) {
        Some(doubt) => MoveDecision::Ask(FailoverQuestion::Confirm {
            doubt,
            region,
            target: target.name,
            why: &known.why,
        }),
        None => MoveDecision::Move,
    }
}

fn drain<'a>(trigger: &Trigger, source: &SourceRegion<'a>) -> Option<MoveDecision<'a>> {
    let order = source
        .order
        .filter(|order| trigger.leaves() && order.kind == OverrideKind::Drain)?;
    let holds = source.holds.clone();
    Some(MoveDecision::Ask(FailoverQuestion::Drained {
        source: source.name,
        health: source.health,
        order,
        holds,
    }))
}

fn cooldown<'a>(
    trigger: &Trigger,
    source: &SourceRegion<'a>,
    target: &TargetRegion<'a>,
) -> Option<MoveDecision<'a>> {
    let left = target.cooldown_since?;
    let until = left.saturating_add(trigger.cooldown).unwrap_or(left);
    let health = source.health;
    Some(if health.is_bad() {
        MoveDecision::Ask(FailoverQuestion::Cooldown {
            source: source.name,
            health,
            target: target.name,
            left,
            until,
        })
    } else {
        MoveDecision::Wait(Wait::Cooldown(until))
    })
}

fn left_within(target: &TargetRegion<'_>, span: Duration, now: Timestamp) -> Option<Timestamp> {
    target
        .left
        .filter(|left| now.duration_since(*left).unsigned_abs() < span)
}

/// `repair`: what the target needs in order to be fit.
fn doubt(known: &Known, repair: Option<Repair>) -> Option<LossDoubt> {
    match repair {
        _ if known.why.unproven => Some(LossDoubt::UnprovenCheck),
        _ if known.why.presumed => Some(LossDoubt::SilentWriter),
        Some(Repair::Application(doubt)) => doubt,
        Some(Repair::Database) | None => None,
    }
}
