//! The stage in which a planned move lets cached DNS answers expire before it fences the writer.
//!
//! It is a `wait` of no length whose start the engine delays. Operators can therefore skip it like
//! any stage that has not begun, no stage's timeout runs meanwhile, and an earlier release reads
//! the journal and merely does not wait.

use std::time::Duration;

use pointsman_base::{Mono, rounded_up_span};

use super::execution::Execution;
use super::stage::{Phase, Settled, Stage};
use super::{
    OnFailure, Op, OrderVerb, Plan, PlannedStage, RetryPolicy, StagePolicy, Until, WaitOp,
};
use crate::stage::TtlWait;

/// The longest wait, however long answers are cached.
const WAIT_MAX: Duration = Duration::from_secs(60);

impl TtlWait {
    /// Begins or continues a wait for answers that expire at `expiry`.
    pub fn until(earlier: Option<Self>, expiry: Mono, now: Mono) -> Self {
        let began = earlier.map_or(now, |wait| wait.began);
        Self {
            began,
            ends: expiry.min(began + WAIT_MAX),
        }
    }
}

impl WaitOp {
    /// A wait that ends at once.
    pub(super) fn instant() -> Self {
        Self {
            until: Until::Elapsed(Duration::ZERO),
            holds: None,
            interval: Duration::ZERO,
            consecutive: 1,
            step: false,
        }
    }
}

impl Plan {
    /// The services that the plan dials.
    pub fn dialled(&self) -> impl Iterator<Item = &str> {
        self.stages
            .iter()
            .filter(|stage| stage.left_out.is_none())
            .filter_map(|stage| match &stage.op {
                Op::Dial(dial) => Some(dial),
                _ => None,
            })
            .flat_map(|dial| dial.services())
    }

    /// Adds a stage `NAME.ttl` before each stage that may be the first to fence a writer.
    pub fn add_ttl_waits(&mut self) {
        // Insert from the end, so that the positions of the remaining stages stay valid.
        for position in (0..self.stages.len()).rev() {
            if may_fence(&self.stages[position]) && !self.follows_a_fence(position) {
                self.insert_ttl_wait(position);
                self.timeout += WAIT_MAX;
            }
        }
    }

    /// Whether the stage at this position needs a stage that may fence, directly or indirectly.
    fn follows_a_fence(&self, position: usize) -> bool {
        let mut pending = self.stages[position].needs.clone();
        let mut is_visited = vec![false; self.stages.len()];

        while let Some(need) = pending.pop() {
            if may_fence(&self.stages[need]) {
                return true;
            }
            if !is_visited[need] {
                is_visited[need] = true;
                pending.extend(&self.stages[need].needs);
            }
        }

        false
    }

    /// Inserts a wait before the stage at this position, which then needs that wait.
    fn insert_ttl_wait(&mut self, position: usize) {
        self.shift_stage_positions(position);

        let name = self.unused_name(&self.stages[position].name, ".ttl");
        let policy = StagePolicy {
            timeout: WAIT_MAX,
            attempt_timeout: WAIT_MAX,
            retry: RetryPolicy::DEFAULT,
            on_failure: OnFailure::Continue,
        };
        let op = Op::Wait(WaitOp::instant());
        let fence = &mut self.stages[position];
        let wait = PlannedStage {
            only: fence.only.clone(),
            awaits_ttls: true,
            ..PlannedStage::new(name, fence.needs.clone(), policy, op)
        };

        // The fence keeps its own needs, because the wait can be skipped before they are met.
        fence.needs.push(position);
        self.stages.insert(position, wait);
    }
}

fn may_fence(stage: &PlannedStage) -> bool {
    stage.left_out.is_none() && stage.op.database().is_some()
}

impl Execution {
    /// Whether only cached answers keep a stage from starting.
    pub fn awaits_ttls(&self, stage: &Stage) -> bool {
        stage.plan.awaits_ttls
            && stage.phase == Phase::Waiting
            && self.may_start(stage)
            && !self.is_on_hold()
    }

    /// The status message of a stage that waits for cached answers, or has done so.
    pub fn describe_ttl_wait(&self, stage: &Stage, now: Option<Mono>) -> Option<String> {
        if stage.plan.awaits_ttls && stage.phase == Phase::Settled(Settled::Applied) {
            return Some("the wait for cached DNS answers is over".to_owned());
        }
        if !self.awaits_ttls(stage) {
            return None;
        }

        let time_left = stage.ttl_wait?.ends.since(now?);
        let skip = self.command_with_stage_name(OrderVerb::Skip, stage);
        Some(format!(
            "waits {} for cached DNS answers to expire; to move now: {skip}",
            rounded_up_span(time_left)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_after_a_minute_however_long_answers_are_cached() {
        let at = |seconds| Mono(Duration::from_secs(seconds));
        let first = TtlWait::until(None, at(109), at(100));
        assert_eq!(first.ends, at(109));
        assert_eq!(TtlWait::until(Some(first), at(3600), at(105)).ends, at(160));
    }
}
