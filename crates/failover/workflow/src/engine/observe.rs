//! Compares executions, and the obligations they left, with what the daemon observes.

use std::collections::BTreeMap;

use pointsman_base::Mono;

use super::Engine;
use crate::automatic_orders::still_writes;
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::seen::Seen;
use crate::stage::{Phase, Settled};
use crate::{Moved, Op, StageState};

/// When an owed fence is due. A writer may be fenced only if another server is or will be promoted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Due {
    /// The fence is due now.
    Now,
    /// The promotion has not happened yet, so the fence would stop the only writer.
    Later,
    /// No other region has become the writer, and none will. Holds the reason.
    Never(String),
}

impl Engine {
    /// Whether the engine needs observations: there is an obligation, or an execution that is
    /// ending or waits for an operator.
    pub fn needs_observations(&self) -> bool {
        !self.watched.is_empty() || !self.obligations.is_empty()
    }

    /// Services that the watched executions dial.
    pub fn dials(&self) -> impl Iterator<Item = &str> {
        let watched = self
            .watched
            .iter()
            .filter_map(|number| self.executions.get(number));
        let dials = watched
            .flat_map(|execution| &execution.plan.stages)
            .filter_map(|stage| match &stage.op {
                Op::Dial(dial) => Some(dial),
                _ => None,
            });
        dials.flat_map(|dial| dial.services())
    }

    /// The names of the healths that the watched executions depend on.
    pub fn health_keys(&self) -> impl Iterator<Item = String> {
        let watched = self
            .watched
            .iter()
            .filter_map(|number| self.executions.get(number));
        watched.flat_map(|Execution { plan, blocks, .. }| {
            let direction =
                [&plan.activate, &plan.deactivate].map(|region| plan.health_key(region));
            direction
                .into_iter()
                .chain(blocks.iter().map(|(_, lost)| lost.clone()))
        })
    }

    /// Compares the watched executions with new observations, and has obligations checked again if
    /// anything changed.
    pub fn observe(&mut self, seen: Seen, now: Mono) {
        for number in &self.watched {
            if let Some(execution) = self.executions.get_mut(number) {
                execution.observe(&seen, now);
            }
        }

        if self.seen != seen {
            self.obligations
                .values_mut()
                .for_each(|open| open.evaluate_at = open.evaluate_at.min(now));
        }

        self.seen = seen;
    }

    /// Watches an execution for exactly as long as it is ending or waits for an operator.
    pub(super) fn watch(&mut self, number: u64) {
        let wants =
            |execution: &Execution| execution.ending.is_some() || execution.waits_for_operator();
        if self.executions.get(&number).is_some_and(wants) {
            self.watched.insert(number)
        } else {
            self.watched.remove(&number)
        };

        let own = self
            .obligations
            .values_mut()
            .filter(|open| open.execution.number() == Some(number));
        own.for_each(|open| open.evaluate_at = Mono::default());
    }

    /// Obligations that are not due now, by number.
    pub(super) fn not_due(&self, now: Mono) -> BTreeMap<u64, Due> {
        let each = self
            .obligations
            .values()
            .map(|open| (open.id.0, self.due(open, now)));
        each.filter(|(_, due)| *due != Due::Now).collect()
    }

    fn due(&self, open: &Obligation, now: Mono) -> Due {
        if let Some(due) = self.restoring_due(&open.owed) {
            return due;
        }
        let Op::Database(fence) = &open.owed.op else {
            return Due::Now;
        };

        // An attempt fences the writers that it reaches. The obligation's newer token would make
        // that attempt stale.
        let execution = open
            .execution
            .number()
            .and_then(|number| self.executions.get(&number));
        if let Some(execution) = execution
            && let Some(stage) = execution
                .position(&open.stage)
                .map(|at| &execution.stages[at])
            && stage.is_promoted
            && stage.is_calling(execution.held() || execution.ending.is_some(), now)
        {
            return Due::Later;
        }

        let Some(left) = self.left(open, &fence.cluster) else {
            return Due::Now;
        };

        // Another region accepts writes, so the old writer must be fenced, regardless of who
        // promoted the new one.
        let nodes = self.seen.databases.get(&fence.cluster);
        if nodes.is_some_and(|nodes| nodes.writers().any(|(region, _)| region != fence.region)) {
            return Due::Now;
        }
        if !left.over {
            return Due::Later;
        }

        if !left.may_have_moved
            || still_writes(&self.seen, &fence.cluster, left.to.as_deref(), now).is_some()
        {
            return Due::Never(format!("the writer of `{}` was not moved", fence.cluster));
        }

        if nodes.is_some() {
            Due::Later
        } else {
            Due::Now
        }
    }

    /// The execution that deferred this fence, if its promotion has not happened. `None` if the
    /// promotion has happened, none was planned, or the execution is no longer known.
    fn left(&self, open: &Obligation, cluster: &str) -> Option<Left> {
        let number = open.execution.number()?;
        if let Some(execution) = self.executions.get(&number) {
            let stage = &execution.stages[execution.position(&open.stage)?];
            let (promotion, to) = execution.promotion(cluster)?;
            let moved = promotion.is_promoted
                || matches!(
                    promotion.phase,
                    Phase::Settled(Settled::Applied | Settled::Vouched)
                );
            return (stage.phase == Phase::Settled(Settled::Deferred) && !moved).then(|| Left {
                over: execution.is_over(),
                may_have_moved: promotion.may_have_changed(),
                to: Some(to.to_owned()),
            });
        }

        let view = self.settled.get(&number)?;
        let deferred = view
            .stages
            .iter()
            .any(|stage| stage.name == open.stage && stage.state == StageState::Deferred);
        let moved = view
            .moves
            .iter()
            .find(|each| each.what == Moved::Database(cluster.to_owned()))?;
        let to = moved.to.first()?;
        if !deferred || moved.done.is_some() || moved.promotion.is_some() {
            return None;
        }

        Some(Left {
            over: true,
            may_have_moved: true,
            to: Some(to.clone()),
        })
    }
}

/// An execution that has deferred a fence and is not known to have promoted another writer.
struct Left {
    over: bool,
    may_have_moved: bool,
    /// The region that was meant to get the writer.
    to: Option<String>,
}
