//! Computes the next actions of an execution: records to write, and calls to make.

use std::time::Duration;

use pointsman_base::Mono;

use super::Execution;
use crate::cause::OrderVerb;
use crate::record::{ExecutionOrder, Expired, Intent, Owes, Record};
use crate::stage::{Phase, ReportedChanges, Stage};
use crate::{Act, Call};

/// The evaluation time of an execution or obligation that has nothing scheduled.
pub(crate) const NEVER: Mono = Mono(Duration::MAX);

/// The inputs of a decision, other than the state of the execution or obligation.
pub(crate) struct Context<'a> {
    pub now: Mono,
    /// The epoch of this process. Calls of an earlier epoch may get no answer.
    pub epoch: u64,
    /// Set if this process took over from one that may still be alive.
    pub inherited: Option<Inheritance>,
    /// The intents of new calls may be written.
    pub may_write_intents: bool,
    /// Calls may be dispatched, and timeouts run.
    pub may_dispatch: bool,
    /// Calls that change the roles of a database are allowed too.
    pub is_armed: bool,
    pub rng: &'a mut fastrand::Rng,
}

/// A takeover from a process that may still be alive, with calls in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inheritance {
    /// When this process took over.
    pub since: Mono,
    /// An epoch whose process has certainly ended.
    pub ended_epoch: Option<u64>,
}

/// The next actions of an execution or an obligation.
#[derive(Debug, Default)]
pub(crate) struct Next {
    /// The records to write.
    pub records: Vec<Record>,
    /// The calls to dispatch.
    pub calls: Vec<DueCall>,
    /// The earliest time at which another action can become due without new input.
    wake_at: Option<Mono>,
}

/// A call whose intent is durable, and that was not dispatched yet.
#[derive(Debug)]
pub(crate) struct DueCall {
    /// The position of the call's stage; 0 for an obligation.
    pub position: usize,
    pub call: Call,
}

impl Next {
    /// Asks for another evaluation at this time, or earlier.
    pub fn wake_by(&mut self, time: Mono) {
        self.wake_at = Some(self.wake_at.map_or(time, |earlier| earlier.min(time)));
    }

    /// Whether `time` has come. If it has not, asks for another evaluation at that time.
    pub fn is_due_or_wake(&mut self, time: Mono, now: Mono) -> bool {
        let is_due = now >= time;
        if !is_due {
            self.wake_by(time);
        }
        is_due
    }

    /// When to evaluate again. With records to write, that is as soon as possible, because the
    /// current batch may have no room for them.
    pub fn evaluate_at(&self) -> Mono {
        if self.records.is_empty() {
            self.wake_at.unwrap_or(NEVER)
        } else {
            Mono::default()
        }
    }
}

impl Execution {
    /// Computes the next actions from the state alone.
    ///
    /// Records come in this order: answers, the daemon's own orders, timeouts, the end, and the
    /// intents of new calls. Each kind is applied before the next kind is computed, so that no
    /// record depends on a record that may not become durable.
    pub fn next(&self, context: &mut Context<'_>) -> Next {
        let mut next = Next::default();

        self.record_answers(context, &mut next);
        self.record_obligations(&mut next);
        if next.records.is_empty() {
            next.records.extend(self.daemon_decision());
        }
        if next.records.is_empty() && context.may_dispatch {
            self.record_timeouts(context, &mut next);
        }
        if next.records.is_empty() && self.is_over() {
            let view = Box::new(self.final_view());
            next.records.push(Record::Settled(view));
        }
        if next.records.is_empty() && context.may_write_intents {
            self.record_intents(context, &mut next);
        }

        if context.may_dispatch {
            self.collect_due_calls(context, &mut next);
        }
        debug_assert!(
            !self.is_on_hold() || next.calls.iter().all(|due| due.call.act == Act::Observe),
            "a paused execution makes no attempt"
        );

        next
    }

    /// Gives each obligation that a stage has left a record of its own.
    fn record_obligations(&self, next: &mut Next) {
        for stage in &self.stages {
            for owed in &stage.unrecorded_obligations {
                next.records.push(Record::Owes(Box::new(Owes {
                    of: self.stage_subject(stage),
                    owed: owed.clone(),
                })));
            }
        }
    }

    /// The record of the first decision that the daemon takes in place of an operator.
    fn daemon_decision(&self) -> Option<Record> {
        // An ending execution skips no more stages. It still gives up those whose outcome is
        // unknown, because its end waits for them.
        for stage in self.stages.iter().filter(|stage| self.is_relevant(stage)) {
            if let Some(record) = stage.give_up_record(self.stage_subject(stage)) {
                return Some(record);
            }
        }

        self.giving_way_record()
            .or_else(|| self.withdrawal_record())
            .or_else(|| self.automatic_order_record())
    }

    /// Records the timeouts that have passed: those of stages, or else that of the execution.
    ///
    /// No timeout runs while the execution is on hold, suspended or disarmed, or waits for a
    /// provider.
    fn record_timeouts(&self, context: &Context<'_>, next: &mut Next) {
        let is_disarmed = !context.is_armed && self.stages.iter().any(Stage::changes_roles);
        if self.is_on_hold() || self.is_suspended() || is_disarmed || self.awaits_provider() {
            return;
        }

        for stage in &self.stages {
            if self.is_in_active_part(stage)
                && stage.can_expire()
                && !stage.timeout_would_overrule_decline()
                && let Some(deadline) = stage.deadline()
                && next.is_due_or_wake(deadline, context.now)
            {
                let of = self.stage_subject(stage);
                next.records.push(Record::Expired(Expired { of }));
            }
        }
        if !next.records.is_empty() {
            return;
        }

        // The execution's timeout only pauses it for an operator.
        let is_running = !self.waits_for_operator() && self.ending.is_none() && !self.is_over();
        if is_running && next.is_due_or_wake(self.timeout_start + self.plan.timeout, context.now) {
            let of = self.subject();
            next.records.push(Record::Expired(Expired { of }));
        }
    }

    /// Records the intents of the calls that may be made now. A call is dispatched once its intent
    /// is durable.
    fn record_intents(&self, context: &Context<'_>, next: &mut Next) {
        for stage in &self.stages {
            // A withdrawn execution needs one more attempt to find out what an interrupted one has
            // changed. That attempt either yields or completes the move.
            let is_wanted =
                self.withdrawal.is_none() || stage.changes() == ReportedChanges::Unconfirmed;
            let is_allowed = !self.is_on_hold() && (context.is_armed || !stage.changes_roles());
            let may_attempt = is_wanted && is_allowed;

            match stage.phase {
                Phase::Waiting if may_attempt && self.may_start(stage) => {
                    self.start_stage(stage, context.now, next);
                }
                Phase::Backoff { until } if may_attempt && self.is_in_active_part(stage) => {
                    self.record_intent_when_due(stage, Act::Apply, until, context.now, next);
                }
                // Checks continue during a hold, because the end of the execution waits for their
                // results.
                Phase::Uncertain { until, .. } if may_check(stage, context) => {
                    self.record_intent_when_due(stage, Act::Observe, until, context.now, next);
                }
                _ => {}
            }
        }
    }

    /// Records the first attempt of a stage whose turn has come, or skips the stage if its
    /// condition does not hold.
    fn start_stage(&self, stage: &Stage, now: Mono, next: &mut Next) {
        if let Some(why) = self.unmet_condition(stage) {
            let skip = ExecutionOrder::by_daemon(self.stage_subject(stage), OrderVerb::Skip, &why);
            next.records.push(Record::Order(skip));
            return;
        }

        if !stage.plan.awaits_ttls {
            self.record_intent(stage, Act::Apply, next);
        } else if let Some(wait) = stage.ttl_wait {
            self.record_intent_when_due(stage, Act::Apply, wait.ends, now, next);
        }
    }

    fn record_intent_when_due(
        &self,
        stage: &Stage,
        act: Act,
        due_at: Mono,
        now: Mono,
        next: &mut Next,
    ) {
        if next.is_due_or_wake(due_at, now) {
            self.record_intent(stage, act, next);
        }
    }

    fn record_intent(&self, stage: &Stage, act: Act, next: &mut Next) {
        debug_assert_eq!(
            stage.is_open(),
            act == Act::Observe,
            "an attempt with an unknown outcome is checked, and never simply repeated"
        );

        next.records.push(Record::Intent(Intent {
            of: self.stage_subject(stage),
            act,
            attempt: stage.next_attempt_number(act),
            status_message: String::new(),
        }));
    }

    /// Collects the calls whose intent is durable and that were not dispatched yet.
    fn collect_due_calls(&self, context: &Context<'_>, next: &mut Next) {
        for (position, stage) in self.stages.iter().enumerate() {
            let (intent, act) = match stage.phase {
                Phase::Running { intent } if self.attempt_blocker(stage, context).is_none() => {
                    (intent, Act::Apply)
                }
                Phase::Checking { intent, .. } if may_check(stage, context) => {
                    (intent, Act::Observe)
                }
                _ => continue,
            };

            // Each intent is dispatched at most once, and an earlier process may have dispatched
            // its own intents.
            if intent.epoch != context.epoch || stage.in_flight.was_sent(intent.index) {
                continue;
            }

            let call = Call {
                execution: self.id.clone(),
                stage: stage.plan.name.clone(),
                attempt: stage.attempts,
                act,
                token: intent,
                op: stage.next_op(),
                timeout: stage.call_timeout(act, context.now),
                began: stage.began,
                approved: stage.approved,
                asked: stage.last_question.clone(),
                hazards: stage.hazards.clone(),
            };
            next.calls.push(DueCall { position, call });
        }
    }

    /// Why no attempt of a stage may be dispatched now, even if its intent is durable.
    pub(super) fn attempt_blocker(
        &self,
        stage: &Stage,
        context: &Context<'_>,
    ) -> Option<&'static str> {
        if !self.is_in_active_part(stage) {
            Some("the execution is ending")
        } else if self.is_on_hold() {
            Some("the execution is paused")
        } else if !context.is_armed && stage.changes_roles() {
            Some("role changes are disarmed")
        } else {
            None
        }
    }
}

/// Whether a stage's unknown outcome may be checked now. Most checks change nothing. The check of a
/// provider's promotion fences the old writer, so role changes must be armed for it.
fn may_check(stage: &Stage, context: &Context<'_>) -> bool {
    context.is_armed || !stage.request.is_sent()
}
