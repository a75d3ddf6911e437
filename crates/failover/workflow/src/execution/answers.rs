//! Finds the calls of an execution that have ended, and builds the records of their answers.

use pointsman_base::Mono;

use super::{Context, Execution, Next};
use crate::call::CLOSE_MAX;
use crate::in_flight::CallResult;
use crate::record::{Answer, Record};
use crate::stage::{Phase, Stage};
use crate::{Act, Outcome, RetryAdvice, Token};

impl Execution {
    /// Records the answers that are not in the journal yet, and the answers that will never come.
    pub(super) fn record_answers(&self, context: &mut Context<'_>, next: &mut Next) {
        for stage in &self.stages {
            let Some(mut result) = self.call_result(stage, context, next) else {
                continue;
            };

            result.outcome = stage.without_repeated_obligations(result.outcome);
            let then = stage.judge(&result, context.now, context.rng);

            next.records.push(Record::Answer(Box::new(Answer {
                of: self.stage_subject(stage),
                intent: result.intent,
                outcome: result.outcome,
                then,
                lost: result.lost,
            })));
        }
    }

    /// How the stage's call has ended; `None` if the stage has no call, or the call may still be
    /// answered.
    fn call_result(
        &self,
        stage: &Stage,
        context: &Context<'_>,
        next: &mut Next,
    ) -> Option<CallResult> {
        // The answer to an attempt counts even if it is late, and a check has begun meanwhile.
        let attempt_intent = stage.open_attempt()?;
        if let Some(outcome) = stage.in_flight.answer(attempt_intent) {
            let outcome = outcome.clone();
            return Some(CallResult::answered(attempt_intent, Act::Apply, outcome));
        }

        let (intent, act) = match stage.phase {
            Phase::Running { intent } => (intent, Act::Apply),
            Phase::Checking { intent, .. } => (intent, Act::Observe),
            _ => return None,
        };
        if let Some(outcome) = stage.in_flight.answer(intent.index) {
            return Some(CallResult::answered(intent.index, act, outcome.clone()));
        }

        if intent.epoch != context.epoch {
            if act == Act::Apply
                && let Some(aborted_at) = inherited_attempt_aborted_at(stage, intent, context)
                && !next.is_due_or_wake(aborted_at, context.now)
            {
                return None;
            }
            return Some(CallResult::lost_in_restart(intent.index, act));
        }

        if let Some(overdue_at) = stage.in_flight.overdue_at(intent.index) {
            if !next.is_due_or_wake(overdue_at, context.now) {
                return None;
            }
            return Some(CallResult::overdue(intent.index, act));
        }

        // Only this process could have dispatched the call, and it has not. So an attempt that may
        // no longer be dispatched has certainly had no effect.
        if act == Act::Apply
            && let Some(why) = self.attempt_blocker(stage, context)
        {
            return Some(CallResult {
                intent: intent.index,
                act,
                outcome: Outcome::not_applied(format!("not started: {why}"), RetryAdvice::Backoff),
                lost: true,
            });
        }

        None
    }
}

/// When an attempt of an earlier leader must have been aborted; `None` if there is no need to wait.
///
/// The earlier leader's site may still be making the attempt, so the attempt counts as lost only
/// after its timeout. That wait is unnecessary if the earlier process has certainly ended, or if
/// the target itself refuses old tokens.
fn inherited_attempt_aborted_at(
    stage: &Stage,
    intent: Token,
    context: &Context<'_>,
) -> Option<Mono> {
    let inherited = context.inherited?;
    if inherited.ended_epoch == Some(intent.epoch) || stage.plan.op.refuses_old_tokens() {
        return None;
    }

    Some(inherited.since + stage.plan.policy.attempt_timeout + CLOSE_MAX)
}
