//! The rules for a move that a trigger proposes, in their order of precedence.

use pointsman_base::{Now, Timestamp};
use pointsman_config::Trigger;
use pointsman_policy::OverrideKind;
use pointsman_region::{Agreed, Known};

use crate::{
    Blocker, FailoverQuestion, LossDoubt, MoveDecision, Precedent, Repair, SourceRegion, Stay,
    TargetRegion, UnfitRegion, Wait, WriterRecovery, unfit,
};

/// The move that a trigger would make.
pub(crate) struct Proposal<'a> {
    /// The name of the region that has flipped.
    pub region: &'a str,
    pub agreed: Agreed<'a>,
    pub trigger: &'a Trigger,
    pub too_few_voters: Option<String>,
    pub precedent: Option<Precedent>,
    /// The source and the target, or why the workflow cannot choose them.
    pub regions: Result<(SourceRegion<'a>, TargetRegion<'a>), String>,
}

/// The first rule that applies gives the result.
pub(crate) fn apply_rules<'a>(proposal: &Proposal<'a>, now: Now) -> MoveDecision<'a> {
    let Proposal {
        region, trigger, ..
    } = *proposal;

    let Some(known) = proposal.agreed.known().filter(|known| known.armed) else {
        return blocked(Blocker::NeverHealthy { region });
    };

    if known.why.cluster_loss {
        return blocked(Blocker::WholeClusterLost {
            region,
            why: &known.why,
        });
    }

    let (source, target) = match &proposal.regions {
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

    if has_just_arrived(known, trigger, target, now.wall) {
        return MoveDecision::Wait(Wait::Arrived);
    }

    // A restart needs neither a move nor an operator.
    if let Some(recovery) = awaited_recovery(known, trigger, source, now) {
        return MoveDecision::Wait(Wait::WriterRecovers(recovery));
    }

    // The questions to operators come before the remaining blockers, because waiting for a blocker
    // to end would not answer them.
    if let Some(why) = proposal.too_few_voters.clone() {
        return MoveDecision::Ask(FailoverQuestion::TooFewVoters {
            region,
            health: known.health,
            why,
        });
    }

    if let Some(question) = drain_question(trigger, source) {
        return MoveDecision::Ask(question);
    }

    if let Some(left) = target.cooldown_since
        && !skips_cooldown(trigger, source)
    {
        return decide_during_cooldown(trigger, source, target, left);
    }

    if let Some(database) = source.bystander {
        return MoveDecision::Ask(FailoverQuestion::Bystander {
            source: source.name,
            database,
        });
    }

    if let Some(order) = source.order
        && order.kind == OverrideKind::Force
    {
        return blocked(Blocker::KeptInService {
            source: source.name,
            order,
        });
    }

    // Such a workflow takes away the capacity that the target needs until the clients are back.
    let only_scales = !trigger.leaves() && source.holds.is_none() && source.name == region;
    if only_scales && let Some(order) = source.order {
        return blocked(Blocker::KeptOut { region, order });
    }

    let needed_repair = match repair_needed_by(target) {
        Ok(repair) => repair,
        Err(unfit) => return blocked(Blocker::UnfitTarget(unfit)),
    };

    // Both regions were down, and the target has come back first. The source gets a whole
    // hold-down from that moment to come back too.
    if let Some(recovered) = target.recovered
        && source.health.is_bad()
        && now.mono.since(recovered) < trigger.hold
    {
        return MoveDecision::Wait(Wait::TargetRecovered(recovered));
    }

    if let Some(doubt) = loss_doubt(known, needed_repair) {
        return MoveDecision::Ask(FailoverQuestion::Confirm {
            doubt,
            region,
            target: target.name,
            why: &known.why,
        });
    }

    MoveDecision::Move
}

fn blocked(blocker: Blocker<'_>) -> MoveDecision<'_> {
    MoveDecision::Wait(Wait::Blocked(blocker))
}

/// Whether the scope left the target less than one hold-down ago, when the flipped region already
/// had its present health. That move may be about to end the region's failure, so it must not be
/// reversed at once.
fn has_just_arrived(
    known: &Known,
    trigger: &Trigger,
    target: &TargetRegion<'_>,
    now: Timestamp,
) -> bool {
    let Some(left_target) = target.left else {
        return false;
    };

    let is_recent = now.duration_since(left_target).unsigned_abs() < trigger.hold;
    is_recent && known.since < left_target
}

/// The writer that may end the failure of the source region by coming back.
fn awaited_recovery<'a>(
    known: &Known,
    trigger: &Trigger,
    source: &SourceRegion<'a>,
    now: Now,
) -> Option<WriterRecovery<'a>> {
    if !trigger.leaves() {
        return None;
    }

    let failing_for = now.wall.duration_since(known.since).unsigned_abs();
    let overdue_for = failing_for.saturating_sub(trigger.hold);
    let mut recoveries = source.recoveries.iter().copied();
    recoveries.find(|recovery| recovery.is_awaited(overdue_for, now.mono))
}

/// The question to ask if the failing source is drained: its failure may then be planned.
fn drain_question<'a>(
    trigger: &Trigger,
    source: &SourceRegion<'a>,
) -> Option<FailoverQuestion<'a>> {
    let order = source.order?;
    if !trigger.leaves() || order.kind != OverrideKind::Drain {
        return None;
    }

    Some(FailoverQuestion::Drained {
        source: source.name,
        health: source.health,
        order,
        holds: source.holds.clone(),
    })
}

/// The loss of a host is rarely the fault that has just driven the writer out of the target. But a
/// writer that has already come back within the cooldown may take its fault along, such as a query
/// that exhausts the memory of every host.
fn skips_cooldown(trigger: &Trigger, source: &SourceRegion<'_>) -> bool {
    let Some(lost) = source.lost_hosts else {
        return false;
    };

    let is_bouncing = lost
        .came_back_after
        .is_some_and(|away| away < trigger.cooldown);
    trigger.lost_host_skips_cooldown && source.health.is_bad() && !is_bouncing
}

/// Decides on a move back to a target that the scope left at the time `left`, while the cooldown
/// forbids it. If the source still serves, the move can wait. If the source is down, clients are
/// affected, so an operator is asked at once.
fn decide_during_cooldown<'a>(
    trigger: &Trigger,
    source: &SourceRegion<'a>,
    target: &TargetRegion<'a>,
    left: Timestamp,
) -> MoveDecision<'a> {
    let until = left.saturating_add(trigger.cooldown).unwrap_or(left);
    if !source.health.is_bad() {
        return MoveDecision::Wait(Wait::Cooldown(until));
    }

    MoveDecision::Ask(FailoverQuestion::Cooldown {
        source: source.name,
        health: source.health,
        target: target.name,
        left,
        until,
    })
}

/// The repair without which the target could not take over; `None` if the target is fit as it is.
///
/// # Errors
/// The target is unfit, and a trigger cannot rely on the workflow's promotions to change that.
fn repair_needed_by<'a>(target: &TargetRegion<'a>) -> Result<Option<Repair>, UnfitRegion<'a>> {
    let Some(eligibility) = &target.eligibility else {
        return Ok(None);
    };
    let Some(unfit) = unfit(target.name, eligibility) else {
        return Ok(None);
    };

    // A promotion does not end a drain, a hold or a quarantine.
    if !unfit.is_by_health() {
        return Err(unfit);
    }

    match target.repair {
        Some(Repair::Application(_)) => Ok(target.repair),
        // Only an operator may promote a server whose own check fails.
        Some(Repair::Database) | None => Err(unfit),
    }
}

/// Why an operator must confirm the loss before anything moves; `None` if the loss is certain.
///
/// If the target is accepted only because a lost writer explains its errors (`needed_repair`), the
/// loss of that writer must be certain too.
fn loss_doubt(known: &Known, needed_repair: Option<Repair>) -> Option<LossDoubt> {
    if known.why.unproven {
        return Some(LossDoubt::UnprovenCheck);
    }
    if known.why.presumed {
        return Some(LossDoubt::SilentWriter);
    }

    match needed_repair? {
        Repair::Application(doubt) => doubt,
        Repair::Database => None,
    }
}
