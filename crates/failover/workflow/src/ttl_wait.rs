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

const WAIT_MAX: Duration = Duration::from_secs(60);

impl TtlWait {
    /// Begins or continues a wait for answers that expire at this time.
    pub fn until(earlier: Option<Self>, expiry: Mono, now: Mono) -> Self {
        let began = earlier.map_or(now, |wait| wait.began);
        Self {
            began,
            ends: expiry.min(began + WAIT_MAX),
        }
    }

    pub fn ends(self) -> Mono {
        self.ends
    }
}

impl WaitOp {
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
        let stages = self.stages.iter().filter(|stage| stage.left_out.is_none());
        let dials = stages.filter_map(|stage| {
            if let Op::Dial(dial) = &stage.op {
                Some(dial)
            } else {
                None
            }
        });
        dials.flat_map(|dial| dial.services())
    }

    /// Adds a stage `NAME.ttl` before each stage that may be the first to fence a writer.
    pub fn add_ttl_waits(&mut self) {
        // From the end, so that the positions of the remaining stages stay valid.
        for at in (0..self.stages.len()).rev() {
            if fences(&self.stages[at]) && !self.follows_a_fence(at) {
                self.add_ttl_wait(at);
                self.timeout += WAIT_MAX;
            }
        }
    }

    fn follows_a_fence(&self, at: usize) -> bool {
        let mut open = self.stages[at].needs.clone();
        let mut seen = vec![false; self.stages.len()];
        while let Some(need) = open.pop() {
            if fences(&self.stages[need]) {
                return true;
            }
            if !std::mem::replace(&mut seen[need], true) {
                open.extend(&self.stages[need].needs);
            }
        }

        false
    }

    fn add_ttl_wait(&mut self, at: usize) {
        self.make_room(at);
        let policy = StagePolicy {
            timeout: WAIT_MAX,
            attempt_timeout: WAIT_MAX,
            retry: RetryPolicy::DEFAULT,
            on_failure: OnFailure::Continue,
        };
        let op = Op::Wait(WaitOp::instant());
        let name = self.unused_name(&self.stages[at].name, ".ttl");
        let fence = &mut self.stages[at];
        let wait = PlannedStage::new(name, fence.needs.clone(), policy, op);
        let wait = PlannedStage {
            only: fence.only.clone(),
            awaits_ttls: true,
            ..wait
        };

        // The fence keeps its own needs, because the wait can be skipped before they are met.
        fence.needs.push(at);
        self.stages.insert(at, wait);
    }
}

fn fences(stage: &PlannedStage) -> bool {
    stage.left_out.is_none() && stage.op.database().is_some()
}

impl Execution {
    /// Whether only cached answers keep a stage from starting.
    pub fn awaits_ttls(&self, stage: &Stage) -> bool {
        stage.plan.awaits_ttls
            && stage.phase == Phase::Waiting
            && self.may_start(stage)
            && !self.held()
    }

    /// The text of a stage that waits for cached answers, or has done so.
    pub fn describe_ttl_wait(&self, stage: &Stage, now: Option<Mono>) -> Option<String> {
        if stage.plan.awaits_ttls && stage.phase == Phase::Settled(Settled::Applied) {
            return Some("the wait for cached DNS answers is over".to_owned());
        }
        if !self.awaits_ttls(stage) {
            return None;
        }

        let left = stage.ttl_wait?.ends.since(now?);
        let skip = self.command_naming(OrderVerb::Skip, stage, true);
        Some(format!(
            "waits {} for cached DNS answers to expire; to move now: {skip}",
            rounded_up_span(left)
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
        assert_eq!(first.ends(), at(109));
        assert_eq!(
            TtlWait::until(Some(first), at(3600), at(105)).ends(),
            at(160)
        );
    }
}
