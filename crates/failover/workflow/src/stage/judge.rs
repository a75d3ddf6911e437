//! Decides what follows from a stage's outcome, where that depends on the stage's history.

use std::time::Duration;

use pointsman_base::Mono;

use super::{Phase, Stage, WRITER_UPTIME_MIN_IN_LOST_REGION};
use crate::cause::OrderVerb;
use crate::in_flight::CallResult;
use crate::record::{Answer, ExecutionOrder, Record, Then};
use crate::retry_rules::{self, CHECKS_MIN, Circumstances, outcome_text};
use crate::subject::Subject;
use crate::{Act, Outcome, RetryAdvice};

impl Stage {
    /// Decides what follows from the result of a call.
    pub fn judge(&self, result: &CallResult, now: Mono, rng: &mut fastrand::Rng) -> Then {
        let outcome = &result.outcome;
        let timeout = self.plan.policy.timeout;

        // A promotion that a cloud provider performs has rules of its own.
        if let Some(then) = self.request.judge(result.act, outcome) {
            return then;
        }

        // Wait for a busy provider, unless the stage has shut applications out: each further
        // attempt of a planned move would fence the writer again.
        if self.shut.is_none()
            && let Some(then) =
                self.request
                    .retry_while_provider_is_busy(outcome, self.counted_attempts, timeout)
        {
            return then;
        }

        // An attempt ends early when it first sees its server promoted, so that obligations and
        // rejoins need not wait for the verification. The next attempt verifies at once.
        let may_retry =
            matches!(outcome, Outcome::NotApplied { retry, .. } if *retry != RetryAdvice::Never);
        if may_retry && outcome.promoted().is_some() && !self.is_promoted {
            return Then::RetryAttempt {
                after: Duration::ZERO,
            };
        }

        let elapsed = self
            .timeout_start
            .map_or(Duration::ZERO, |start| now.since(start));
        let time_left = timeout.saturating_sub(elapsed);

        // The old writer is back, so the outage may be over. Leave time to measure its region
        // again, but keep half of the remaining time for the failover.
        if outcome.has_yielded() {
            return Then::RetryAttempt {
                after: WRITER_UPTIME_MIN_IN_LOST_REGION.min(time_left / 2),
            };
        }

        let circumstances = Circumstances {
            op: &self.plan.op,
            retry: &self.plan.policy.retry,
            act: result.act,
            counted_attempts: self.counted_attempts,
            inconclusive_checks: self.inconclusive_checks,
            elapsed,
            time_left,
            lost: result.lost,
        };
        let mut then = retry_rules::judge(&circumstances, outcome, rng);

        // Further checks would serve only to avoid paging an operator, and a stage with
        // `on_failure: continue` never waits for an operator.
        let has_checked_enough = result.act == Act::Observe
            && !result.lost
            && self.inconclusive_checks + 1 >= CHECKS_MIN;
        if matches!(then, Then::CheckOutcome { .. })
            && has_checked_enough
            && self.continues_on_failure()
        {
            then = Then::Unresolved;
        }

        self.fail_instead_of_waiting(then, outcome_text(outcome))
    }

    /// A stage with `on_failure: continue` never waits for an operator, so this turns a decision
    /// that needs an operator into a failure. `message` is the agent's last status message.
    fn fail_instead_of_waiting(&self, then: Then, message: &str) -> Then {
        if !self.continues_on_failure() {
            return then;
        }

        let why = match then {
            Then::Unresolved => format!("it is unknown whether the stage took effect: {message}"),
            Then::Fenced => format!("someone else owns its target now: {message}"),
            // An approval stage exists only to ask, so it may wait.
            Then::Ask if !self.is_approval() => format!(
                "it asked for a decision, and `on_failure: continue` waits for none: {message}"
            ),
            _ => return then,
        };
        Then::Fail { why }
    }

    /// The record that gives up a stage which waits for an operator despite `on_failure: continue`.
    /// The journal of an earlier release can leave a stage in that state.
    ///
    /// An approval stage is exempt. It waits until its timeout, and indefinitely once it is
    /// declined.
    pub fn give_up_record(&self, subject: Subject) -> Option<Record> {
        if !self.continues_on_failure() || self.is_approval() {
            return None;
        }

        match self.phase {
            Phase::Unresolved { attempt_intent } => Some(Record::Answer(Box::new(Answer {
                of: subject,
                intent: attempt_intent,
                outcome: Outcome::Unknown {
                    reason: self.description.clone(),
                    shut: None,
                },
                then: self.fail_instead_of_waiting(Then::Unresolved, &self.description),
                lost: false,
            }))),
            Phase::Asking { .. } | Phase::Declined | Phase::Fenced => {
                let why = "`on_failure` is `continue`";
                let order = ExecutionOrder::by_daemon(subject, OrderVerb::Skip, why);
                Some(Record::Order(order))
            }
            _ => None,
        }
    }

    /// Removes from an outcome the obligations that an earlier attempt has left already.
    pub fn without_repeated_obligations(&self, outcome: Outcome) -> Outcome {
        if self.earlier_obligations.is_empty() {
            return outcome;
        }
        let Outcome::Applied {
            detail,
            outputs,
            owed,
            also_owed,
        } = outcome
        else {
            return outcome;
        };

        let reported = owed.map(|first| *first).into_iter().chain(also_owed);
        let new_obligations = reported.filter(|owed| !self.has_left_obligation(owed));
        Outcome::applied_owing(detail, outputs, new_obligations.collect())
    }
}
