//! Lets the daemon reconsider a failover until the attempt's first change.

use pointsman_promotion::reason_to_yield;
use pointsman_workflow::{Act, Effect, Outcome, RetryAdvice};

use super::Attempt;
use crate::outcome::CallResult;
use crate::platform::Platform;
use crate::server::ServerSession;

impl<S: ServerSession> Attempt<'_, S> {
    /// Whether this attempt has changed nothing, and has found no change by an earlier one.
    fn is_before_first_step(&self) -> bool {
        let report = &self.report;
        let has_found_change = report.may_have_moved_writer() || !report.shut.is_empty();
        self.task.call.act == Act::Apply && !self.has_acted && !has_found_change
    }

    /// Ends the attempt if the outage that has caused it may be over.
    pub(super) fn yield_if_over(&self) -> CallResult<()> {
        let reason = if !self.is_before_first_step() {
            None
        } else if self.task.agents.is_withdrawn() {
            Some("the outage is over".to_owned())
        } else {
            reason_to_yield(self.survey.snapshot(), &self.request())
        };
        reason.map_or(Ok(()), |reason| Err(Outcome::yielded(reason)))
    }

    /// Tells the daemon whether an unfinished attempt may have changed something.
    pub(super) fn with_effect(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::NotApplied {
                reason,
                retry,
                shut,
                effect: Effect::Possible,
            } if self.is_before_first_step() => Outcome::NotApplied {
                reason,
                retry,
                shut,
                effect: Effect::None,
            },
            // That outcome would say that nothing was sent, although a bar may have been written.
            Outcome::Unreachable { reason, shut } if self.has_acted && self.promotes() => {
                Outcome::NotApplied {
                    reason,
                    retry: RetryAdvice::Backoff,
                    shut,
                    effect: Effect::Possible,
                }
            }
            outcome => outcome,
        }
    }
}
