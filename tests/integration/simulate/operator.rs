//! An operator who knows the true state, and answers the questions of workflows.

use pointsman_base::Now;
use pointsman_decide::{Daemon, EvenIf, OrderKind};
use pointsman_workflow::{OrderVerb, Subject};

use super::targets::Targets;

/// The next helpful order; `None` if nothing waits for an operator. `may_land`: whether a call with this idempotency key
/// may still reach its target.
pub fn wise_order(
    daemon: &Daemon,
    targets: &Targets,
    now: Now,
    may_land: &dyn Fn(&str) -> bool,
) -> Option<OrderKind> {
    if daemon.disarmed().is_some() && daemon.decides() {
        return Some(OrderKind::Adopt);
    }
    let steer = |of, word| {
        Some(OrderKind::Steer {
            of,
            word,
            question: None,
            even_if: EvenIf { unfit: true, standby: true, contradictory: true },
        })
    };
    for execution in daemon.executions(now, 0) {
        for decision in &execution.decisions {
            let has = |word| decision.choices.contains(&word);
            let id = execution.id.clone();
            let Some(stage) = decision.stage.clone() else {
                let word = [OrderVerb::Resume, OrderVerb::Retry, OrderVerb::Cancel]
                    .into_iter()
                    .find(|word| has(*word));
                return word.and_then(|word| steer(Subject::Execution(id), word));
            };
            let key = format!("{id}/{stage}");
            let word = match () {
                () if has(OrderVerb::Applied) && may_land(&key) => continue,
                () if has(OrderVerb::Applied) && targets.world.has_applied(&key) => OrderVerb::Applied,
                () if has(OrderVerb::NotApplied) => OrderVerb::NotApplied,
                () if has(OrderVerb::Approve) && targets.writer_is_dead() => OrderVerb::Approve,
                () => *[OrderVerb::Retry, OrderVerb::Approve, OrderVerb::Skip]
                    .iter()
                    .find(|word| has(**word))?,
            };
            return steer(Subject::Stage { execution: id, stage }, word);
        }
    }
    let stuck = daemon.obligations(now).into_iter().find(|open| open.waits_for_operator)?;
    steer(Subject::Obligation(stuck.id), OrderVerb::Retry)
}
