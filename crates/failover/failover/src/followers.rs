//! The moves that only send clients after a writer which has moved already.
//!
//! The health of regions does not matter here, because the old writer's region passes its checks as
//! a standby.

use pointsman_base::Now;
use pointsman_workflow::{Direction, Occasion};

use crate::vetoes::first_veto_of_follower;
use crate::{
    Blocker, FailoverDecision, FailoverQuestion, FollowerCase, MoveDecision, Precedent, Stay,
    SwitchoverCase, Veto, VetoKind, Wait,
};

/// Decides whether a workflow follows a shared database that another workflow has promoted.
pub(crate) fn decide_for_follower<'a>(case: &FollowerCase<'a, '_>) -> FailoverDecision<'a> {
    let decision = FailoverDecision {
        direction: Some(case.direction),
        ..apply_follower_rules(case).into()
    };
    let (MoveDecision::Move, Some(planner)) = (&decision.action, case.planner) else {
        return decision;
    };

    let plan = match planner.plan(case.direction) {
        Ok(plan) => plan,
        Err(why) => return decision.blocked_by(Blocker::NoPlan(why)),
    };
    if !plan.ties.follows.contains_key(case.database) {
        let why = format!("{} promotes another region", plan.workflow);
        return decision.blocked_by(Blocker::NoPlan(why));
    }
    if let Some(veto) = first_veto_of_follower(planner, &plan) {
        return decision.blocked_by(Blocker::Vetoed(veto));
    }

    FailoverDecision {
        plan: Some(Box::new(plan)),
        ..decision
    }
}

fn apply_follower_rules<'a>(case: &FollowerCase<'a, '_>) -> MoveDecision<'a> {
    if case.promotion.occasion != Some(Occasion::Failover) {
        return MoveDecision::Ask(FailoverQuestion::PlannedMove {
            execution: &case.promotion.execution,
        });
    }

    if let Some(database) = case.other_database {
        return MoveDecision::Ask(FailoverQuestion::FurtherDatabase { database });
    }

    if let Some(why) = case.closed.clone() {
        let kind = VetoKind::Closed;
        return MoveDecision::Wait(Wait::Blocked(Blocker::Vetoed(Veto { kind, why })));
    }

    match case.precedent.clone() {
        Some(Precedent::Awaited(why)) => MoveDecision::Wait(Wait::Behind(why)),
        Some(Precedent::Stuck(why)) => MoveDecision::Wait(Wait::Blocked(Blocker::Dependency(why))),
        None => MoveDecision::Move,
    }
}

/// Decides whether a workflow follows a writer that Patroni has moved. The start is an order, which
/// passes the vetoes like an operator's.
pub(crate) fn decide_for_switchover<'a>(
    case: &SwitchoverCase<'a>,
    now: Now,
) -> FailoverDecision<'a> {
    if case.writer == case.trigger.region || !case.has_clients_behind {
        let source = case.source;
        return MoveDecision::Stay(Stay::NothingToMove { source }).into();
    }

    // An execution that has failed or was cancelled since the move is not repeated.
    if case.has_run {
        return MoveDecision::Stay(Stay::AlreadyRan).into();
    }

    let due = case.moved_at + case.trigger.hold;
    let action = if now.wall < due {
        let left = due.duration_since(now.wall).unsigned_abs();
        MoveDecision::Wait(Wait::HoldDown(now.mono + left))
    } else {
        MoveDecision::Move
    };
    FailoverDecision {
        direction: Some(Direction {
            activate: case.writer,
            deactivate: case.trigger.region,
        }),
        ..action.into()
    }
}
