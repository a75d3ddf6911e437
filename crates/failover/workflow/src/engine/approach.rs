//! Tells the daemon how near the dials of executions are, and learns from it when cached DNS
//! answers expire.

use std::time::Duration;

use pointsman_base::Mono;

use super::Engine;
use crate::stage::TtlWait;
use crate::{Op, Plan};

/// How near a dial is. The nearest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Approach {
    /// The move waits only for cached answers to expire.
    Awaited,
    /// It can come after this time, without an operator.
    In(Duration),
    /// It waits for an operator, or is blocked.
    Held,
}

impl Engine {
    /// Services that open executions have yet to dial, except in drills.
    pub fn dials_ahead(&self) -> impl Iterator<Item = (&str, Approach)> {
        self.executions.values().flat_map(|execution| {
            let approach = if self.holds(&execution.plan).is_some() || execution.ending.is_some() {
                Approach::Held
            } else if execution.main().any(|stage| execution.awaits_ttls(stage)) {
                Approach::Awaited
            } else if execution.waits_for_operator() {
                Approach::Held
            } else {
                Approach::In(Duration::ZERO)
            };

            let ahead = execution.main().filter(|stage| !stage.is_settled());
            let dials = ahead.filter_map(|stage| match &stage.plan.op {
                Op::Dial(dial) if dial.lasts.is_none() => Some(dial),
                _ => None,
            });
            dials
                .flat_map(|dial| dial.services())
                .map(move |service| (service, approach))
        })
    }

    /// Sets the end of each wait for cached answers. Such a stage does not start before this was
    /// called.
    pub fn time_ttl_waits(&mut self, now: Mono, expiry: impl Fn(&Plan) -> Mono) {
        let is_open = self.held.is_none() && self.disarmed.is_none();
        for execution in self.executions.values_mut() {
            for at in 0..execution.stages.len() {
                let stage = &execution.stages[at];
                let wait = (is_open && execution.awaits_ttls(stage))
                    .then(|| TtlWait::until(stage.ttl_wait, expiry(&execution.plan), now));
                if std::mem::replace(&mut execution.stages[at].ttl_wait, wait) != wait {
                    execution.evaluate_at = Mono::default();
                }
            }
        }
    }
}
