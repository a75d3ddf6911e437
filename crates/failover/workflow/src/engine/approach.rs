//! Reports how soon executions will dial their services, and times their waits for cached DNS
//! answers.

use std::time::Duration;

use pointsman_base::Mono;

use super::Engine;
use crate::execution::Execution;
use crate::stage::TtlWait;
use crate::{Op, Plan};

/// How soon a dial can happen. The soonest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Approach {
    /// The move waits only for cached answers to expire.
    Awaited,
    /// The dial can happen after this time, without an operator.
    In(Duration),
    /// The dial waits for an operator, or is blocked.
    Held,
}

impl Engine {
    /// Services that open executions have yet to dial, except in drills.
    pub fn dials_ahead(&self) -> impl Iterator<Item = (&str, Approach)> {
        self.executions.values().flat_map(|execution| {
            let approach = self.approach_of(execution);
            execution
                .unsettled_main_stages()
                .filter_map(|stage| match &stage.plan.op {
                    Op::Dial(dial) if dial.lasts.is_none() => Some(dial),
                    _ => None,
                })
                .flat_map(|dial| dial.services())
                .map(move |service| (service, approach))
        })
    }

    fn approach_of(&self, execution: &Execution) -> Approach {
        if self.blocker_for(&execution.plan).is_some() || execution.ending.is_some() {
            Approach::Held
        } else if execution
            .main_stages()
            .any(|stage| execution.awaits_ttls(stage))
        {
            Approach::Awaited
        } else if execution.waits_for_operator() {
            Approach::Held
        } else {
            Approach::In(Duration::ZERO)
        }
    }

    /// Sets the end of each wait for cached answers. `expiry` says when the answers of a plan's
    /// services expire. A stage that waits for them does not start until this method has timed it.
    pub fn time_ttl_waits(&mut self, now: Mono, expiry: impl Fn(&Plan) -> Mono) {
        let allows_work = self.allows_all_work();

        for execution in self.executions.values_mut() {
            for position in 0..execution.stages.len() {
                let stage = &execution.stages[position];
                let wait = if allows_work && execution.awaits_ttls(stage) {
                    Some(TtlWait::until(stage.ttl_wait, expiry(&execution.plan), now))
                } else {
                    None
                };

                if stage.ttl_wait != wait {
                    execution.stages[position].ttl_wait = wait;
                    execution.request_evaluation();
                }
            }
        }
    }
}
