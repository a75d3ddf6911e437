//! The whole decision, in the order of its steps.

use std::time::Duration;

use pointsman_base::Now;
use pointsman_config::Trigger;
use pointsman_region::Known;
use pointsman_workflow::{Direction, RequestedDirection};

use crate::followers::{decide_for_follower, decide_for_switchover};
use crate::rules::{Proposal, apply_rules};
use crate::vetoes::first_veto_of_flip;
use crate::{
    Blocker, Case, FailoverDecision, FailoverQuestion, FlipCase, LossDoubt, MoveDecision,
    ScopeFacts, StartPlanner, Wait, choose_direction, has_outlasted_hold_down,
};

/// Decides whether to stay, wait, ask or move.
pub fn decide<'a>(case: &Case<'a, '_>, now: Now) -> FailoverDecision<'a> {
    match case {
        Case::Flip(case) => decide_for_flip(case, now),
        Case::Follower(case) => decide_for_follower(case),
        Case::Switchover(case) => decide_for_switchover(case, now),
    }
}

/// Decides whether a trigger starts its workflow.
fn decide_for_flip<'a>(case: &FlipCase<'a, '_>, now: Now) -> FailoverDecision<'a> {
    // 1. Where would the scope go, and may it go there?
    let (mut action, mut direction) = weigh_move(case, case.scope, now);

    // A service that fails in the target too must not keep the rest of the workflow in a lost
    // region.
    let lacks_target = matches!(
        action,
        MoveDecision::Wait(Wait::Blocked(
            Blocker::UnfitTarget(_) | Blocker::NoTarget(_)
        ))
    );
    if lacks_target
        && let Some(wider) = case.database_scope
        && has_outlasted_hold_down(case.trigger, wider.agreed(), now)
    {
        (action, direction) = weigh_move(case, wider, now);
    }

    // 2. Is it time? A blocker or a question is returned early, so that operators can prepare.
    let agreed = case.scope.agreed();
    let delay = case
        .state
        .delay(case.trigger, case.writers, agreed, now.mono);
    let is_due = delay.is_none();
    if action.starts()
        && let Some(wait) = delay
    {
        action = MoveDecision::Wait(wait);
    }

    // 3. Does anything forbid this particular plan?
    let is_held = matches!(
        action,
        MoveDecision::Wait(Wait::Blocked(_) | Wait::Behind(_))
    );
    let decision = FailoverDecision {
        direction,
        ..action.into()
    };
    match (case.planner, direction, agreed.known()) {
        (Some(planner), Some(direction), Some(known)) if is_due && !is_held => {
            plan_start(case.trigger, known, decision, direction, planner, now)
        }
        _ => decision,
    }
}

/// Chooses the regions by the health that one scope has, and applies the rules to that move.
fn weigh_move<'a>(
    case: &FlipCase<'a, '_>,
    scope: &dyn ScopeFacts<'a>,
    now: Now,
) -> (MoveDecision<'a>, Option<Direction>) {
    let requested = RequestedDirection::of(case.trigger);
    let chosen = choose_direction(case.config, case.workflow, requested, scope.targets());
    let direction = chosen.as_ref().ok().copied();

    let proposal = Proposal {
        region: case.config.regions.name(case.trigger.region),
        agreed: scope.agreed(),
        trigger: case.trigger,
        too_few_voters: scope.too_few_voters(),
        precedent: case.precedent.clone(),
        regions: chosen.map(|it| (scope.source(it.deactivate), scope.target(it.activate))),
    };
    (apply_rules(&proposal, now), direction)
}

/// Completes a decision that is due with its plan, or replaces it with a veto. A veto replaces a
/// question too, because it would also refuse the operator's answer.
fn plan_start<'a>(
    trigger: &Trigger,
    known: &Known,
    decision: FailoverDecision<'a>,
    direction: Direction,
    planner: &dyn StartPlanner,
    now: Now,
) -> FailoverDecision<'a> {
    let mut plan = match planner.plan(direction) {
        Ok(plan) => plan,
        Err(why) => return decision.blocked_by(Blocker::NoPlan(why)),
    };

    let would_start = decision.action.starts();
    if let Some(blocker) = first_veto_of_flip(planner, &plan, would_start, known.since, now) {
        return decision.blocked_by(blocker);
    }
    if !would_start {
        return decision;
    }

    if let MoveDecision::Ask(question @ FailoverQuestion::Confirm { doubt, .. }) = &decision.action
    {
        // The failure of another check would be a new outage, which gets its own hold-down.
        let hold = if *doubt == LossDoubt::UnprovenCheck {
            trigger.hold
        } else {
            Duration::ZERO
        };
        plan.add_confirmation(question.to_string(), hold);
    }

    FailoverDecision {
        plan: Some(Box::new(plan)),
        ..decision
    }
}
