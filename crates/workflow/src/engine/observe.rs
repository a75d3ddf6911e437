//! Compares executions, and the obligations they left, with what the daemon observes.

use std::collections::BTreeMap;

use pointsman_base::Mono;

use super::Engine;
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::reason::still_writes;
use crate::seen::Seen;
use crate::stage::{Phase, Settled};
use crate::{Moved, Op, StageState};

/// When an owed fence is to be put up. Fencing a writer is right only if another one is or will be promoted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Due {
    /// The fence is to be put up now.
    Now,
    /// The promotion that the fence belongs to has not happened yet: fencing the only writer would help nobody.
    Later,
    /// No other region has become the writer, and none will. Holds the reason.
    Never(String),
}

impl Engine {
    /// Whether [`Engine::look`] has anything to compare: an execution that waits for an operator or is ending, or an
    /// obligation.
    pub fn wants_to_see(&self) -> bool {
        !self.watched.is_empty() || !self.obligations.is_empty()
    }

    /// Services that the watched executions dial.
    pub fn dials(&self) -> impl Iterator<Item = &str> {
        let watched = self.watched.iter().filter_map(|number| self.executions.get(number));
        let dials =
            watched.flat_map(|execution| &execution.plan.stages).filter_map(|stage| match &stage.op {
                Op::Dial(dial) => Some(dial),
                _ => None,
            });
        dials.flat_map(|dial| dial.services())
    }

    /// Services that open executions have yet to dial, drills apart.
    pub fn dials_ahead(&self) -> impl Iterator<Item = &str> {
        let ahead = self.executions.values().flat_map(Execution::main).filter(|stage| !stage.is_settled());
        let dials = ahead.filter_map(|stage| match &stage.plan.op {
            Op::Dial(dial) if dial.lasts.is_none() => Some(dial),
            _ => None,
        });
        dials.flat_map(|dial| dial.services())
    }

    /// Compares the watched executions with new observations, and has obligations checked again if anything changed.
    pub fn look(&mut self, seen: Seen, now: Mono) {
        for number in &self.watched {
            if let Some(execution) = self.executions.get_mut(number) {
                execution.look(&seen, now);
            }
        }
        if self.seen != seen {
            self.obligations.values_mut().for_each(|open| open.look_at = open.look_at.min(now));
        }
        self.seen = seen;
    }

    /// Watches an execution while it is ending or waits for an operator, and no longer than that.
    pub(super) fn watch(&mut self, number: u64) {
        let wants = |execution: &Execution| execution.ending.is_some() || execution.waits_for_operator();
        match self.executions.get(&number).is_some_and(wants) {
            true => self.watched.insert(number),
            false => self.watched.remove(&number),
        };
        let own = self.obligations.values_mut().filter(|open| open.execution.number() == Some(number));
        own.for_each(|open| open.look_at = Mono::default());
    }

    /// Obligations that are not due now, by number.
    pub(super) fn not_due(&self, now: Mono) -> BTreeMap<u64, Due> {
        let each = self.obligations.values().map(|open| (open.id.0, self.due(open, now)));
        each.filter(|(_, due)| *due != Due::Now).collect()
    }

    fn due(&self, open: &Obligation, now: Mono) -> Due {
        if let Some(due) = self.restoring_due(&open.owed) {
            return due;
        }
        let Op::Database(fence) = &open.owed.op else { return Due::Now };
        let Some(left) = self.left(open, &fence.cluster) else { return Due::Now };
        // Another region takes writes, whoever promoted it: the old writer must be fenced.
        let nodes = self.seen.databases.get(&fence.cluster);
        if nodes.is_some_and(|nodes| nodes.writers().any(|(region, _)| region != fence.region)) {
            return Due::Now;
        }
        if !left.over {
            return Due::Later;
        }
        if !left.may_have_moved || still_writes(&self.seen, &fence.cluster, left.to.as_deref(), now).is_some()
        {
            return Due::Never(format!("the writer of `{}` was not moved", fence.cluster));
        }
        if nodes.is_some() { Due::Later } else { Due::Now }
    }

    /// The execution that left this fence owed while its promotion has not happened. `None` if it has happened, none
    /// was planned, or nothing is known about it any more.
    fn left(&self, open: &Obligation, cluster: &str) -> Option<Left> {
        let number = open.execution.number()?;
        if let Some(execution) = self.executions.get(&number) {
            let stage = &execution.stages[execution.position(&open.stage)?];
            let (promotion, to) = execution.promotion(cluster)?;
            let moved = matches!(promotion.phase, Phase::Settled(Settled::Applied | Settled::Vouched));
            return (stage.phase == Phase::Settled(Settled::Deferred) && !moved).then(|| Left {
                over: execution.is_over(),
                may_have_moved: promotion.may_have_changed(),
                to: Some(to.to_owned()),
            });
        }
        let view = self.settled.get(&number)?;
        let deferred =
            view.stages.iter().any(|stage| stage.name == open.stage && stage.state == StageState::Deferred);
        let moved = view.moves.iter().find(|each| each.what == Moved::Database(cluster.to_owned()))?;
        let to = moved.to.first().filter(|_| deferred && moved.done.is_none())?;
        Some(Left { over: true, may_have_moved: true, to: Some(to.clone()) })
    }
}

/// An execution that has left a fence owed and, as far as is known, has not promoted another writer.
struct Left {
    over: bool,
    may_have_moved: bool,
    /// Region that was to become the writer.
    to: Option<String>,
}
