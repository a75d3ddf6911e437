//! One execution: its stages, and its next actions.
//!
//! ```text
//!                        ┌────────── resume, or an operator's order to a stage ──┐
//!                        ▼                                                       │
//!  started ──────────► Running ──operator, time is up, a stage that holds all──► Paused
//!                        │ │ │                                                   │
//!         all settled ◄──┘ │ └── a stage fails and aborts ─► Failing             │ cancel
//!              │           └──── cancel ──────────────────► Cancelling ◄─────────┘
//!              ▼                                               │ nothing is under way,
//!   Succeeded, or with exceptions                              ▼ and nothing uncertain
//!                                                     Failed, or Cancelled
//! ```
//!
//! `part` defines what follows the last stage or a failure. A paused execution makes no new calls.
//! Calls in flight finish, and checks of unknown outcomes continue because they change nothing. The
//! next actions are computed from this state each time and are never stored. `automatic_orders`
//! checks continuously whether the reason for waiting still holds.

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};

use super::call::CLOSE_MAX;
use super::cause::{By, Cause, OrderVerb};
use super::stage::{Illegal, Phase, Settled, Stage};
use super::{Act, Answer, Call, ExecutionId, OnFailure, Outcome, Plan, RetryAdvice, Token};
use crate::record::{ExecutionOrder, Expired, Intent, Owes, Record, Stamp, Started, Then};
use crate::returned_writer::{GivingWay, Return};
use crate::subject::Subject;
use crate::view::Turn;

/// An open execution.
#[derive(Clone, Debug)]
pub(super) struct Execution {
    pub id: ExecutionId,
    pub cause: Cause,
    pub plan: Plan,
    pub started: Timestamp,
    pub turns: Vec<Turn>,
    pub stages: Vec<Stage>,
    pub hold: Option<Hold>,
    pub ending: Option<Ending>,
    /// The order that the observations justify without an operator. It is not in the journal yet.
    pub automatic_order: Option<AutomaticOrder>,
    /// Since when the loss that has started it needs no confirmation.
    pub certain_since: Option<Mono>,
    /// Why a provisional execution is no longer needed. It is not in the journal.
    pub withdrawn: Option<String>,
    /// Why the execution stays open although the reason for its start is gone.
    pub stays_because: Option<String>,
    /// The workflow that this execution keeps from starting, and the region it would start for.
    pub blocks: Option<(String, String)>,
    /// The return that has started it.
    pub returned: Option<Return>,
    /// Why the execution of a return must end now. It is not in the journal.
    pub giving_way: Option<GivingWay>,
    /// When the execution's timeout started.
    clock: Mono,
    /// When the execution must be evaluated again; a time in the past means now.
    pub evaluate_at: Mono,
}

/// Why a whole execution is paused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Hold {
    /// An operator paused it.
    Operator(By),
    /// Its timeout has passed.
    Timeout,
}

/// How an execution is going to end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// This stage failed. `undone`: the other stages are rolled back first.
    Failed {
        stage: String,
        why: String,
        undone: bool,
    },
    /// An operator cancelled it.
    Cancelled(By),
}

/// See [`Engine::inherits`](crate::Engine::inherits).
#[derive(Clone, Copy, Debug)]
pub(super) struct Inheritance {
    pub since: Mono,
    pub ended: Option<u64>,
}

/// The inputs of a decision other than the state of the execution.
pub(super) struct Context<'a> {
    pub now: Mono,
    /// The epoch of this process. Calls of an earlier epoch may get no answer.
    pub epoch: u64,
    /// When this process took over from one that may still be alive.
    pub inherited: Option<Inheritance>,
    /// Intents of new calls may be written.
    pub plan: bool,
    /// New calls may be made, and timeouts run.
    pub open: bool,
    /// Calls that change the role of a database are allowed too.
    pub armed: bool,
    pub rng: &'a mut fastrand::Rng,
}

/// Records to write, calls to make by stage position, and when to evaluate again.
#[derive(Debug, Default)]
pub(super) struct Next {
    pub records: Vec<Record>,
    pub calls: Vec<(usize, Call)>,
    pub wake: Option<Mono>,
}

impl Next {
    pub fn wake(&mut self, at: Mono) {
        self.wake = Some(self.wake.map_or(at, |earlier| earlier.min(at)));
    }
}

impl Execution {
    pub fn new(started: Started, stamp: Stamp, now: Mono) -> Self {
        let Started {
            cause,
            mut plan,
            tag,
            returned,
        } = started;
        let id = ExecutionId::new(&plan.workflow, stamp.token.index, &tag);
        plan.name(&id);
        let stages = plan.staged(stamp.at);
        Self {
            id,
            cause,
            plan,
            started: stamp.at,
            turns: Vec::new(),
            stages,
            hold: None,
            ending: None,
            automatic_order: None,
            certain_since: None,
            withdrawn: None,
            stays_because: None,
            blocks: None,
            returned,
            giving_way: None,
            clock: now,
            evaluate_at: now,
        }
    }

    // ── queries ──

    /// Whether no stage may start anything new until an operator decides.
    pub fn held(&self) -> bool {
        self.hold.is_some()
            || self
                .stages
                .iter()
                .any(|stage| stage.holds_all() && self.concerns(stage))
    }

    /// Whether the execution or one of its stages waits for an operator.
    pub fn waits_for_operator(&self) -> bool {
        self.hold.is_some()
            || self
                .stages
                .iter()
                .any(|stage| stage.waits_for_operator() && self.concerns(stage))
    }

    /// Whether a cloud provider may be promoting a server for it.
    pub fn awaits_provider(&self) -> bool {
        self.stages.iter().any(|stage| stage.request.is_sent())
    }

    pub fn position(&self, stage: &str) -> Option<usize> {
        self.stages
            .iter()
            .position(|candidate| candidate.plan.name == stage)
    }

    pub fn subject(&self, stage: &Stage) -> Subject {
        Subject::Stage {
            execution: self.id.clone(),
            stage: stage.plan.name.clone(),
        }
    }

    // ── next actions ──

    /// Computes the next actions from the state alone. Records come in this order: answers,
    /// timeouts, the end, new calls. Each kind is applied before the next kind is computed, so that
    /// no record depends on a record that may not become durable.
    pub fn next(&self, context: &mut Context<'_>) -> Next {
        let mut next = Next::default();
        self.record_answers(context, &mut next);
        self.owe(&mut next);
        if next.records.is_empty() {
            // An ending execution skips no more stages, but still gives up those whose outcome is
            // unknown, because its end waits for them.
            let mut given_up = self.stages.iter().filter(|stage| self.concerns(stage));
            next.records
                .extend(given_up.find_map(|stage| stage.give_up(self.subject(stage))));
        }

        if next.records.is_empty() {
            let order = self
                .giving_way_record()
                .or_else(|| self.withdrawal_record());
            next.records
                .extend(order.or_else(|| self.automatic_order_record()));
        }

        if next.records.is_empty() && context.open {
            self.expire(context, &mut next);
        }
        if next.records.is_empty() && self.is_over() {
            next.records
                .push(Record::Settled(Box::new(self.view(None))));
        }
        if next.records.is_empty() && context.plan {
            self.intend(context, &mut next);
        }
        if context.open {
            self.call(context, &mut next);
        }

        next
    }

    /// Records answers that are not in the journal yet, and answers that will never come.
    fn record_answers(&self, context: &mut Context<'_>, next: &mut Next) {
        for stage in &self.stages {
            let (intent, act) = match &stage.phase {
                Phase::Running { intent } => (*intent, Act::Apply),
                Phase::Checking { apply, intent } => {
                    if let Some(outcome) = stage.in_flight.answer(*apply) {
                        next.records.push(self.answer(
                            stage,
                            *apply,
                            Act::Apply,
                            outcome.clone(),
                            false,
                            context,
                        ));
                        continue;
                    }
                    (*intent, Act::Observe)
                }
                Phase::Uncertain { apply, .. } | Phase::Unresolved { apply } => {
                    if let Some(outcome) = stage.in_flight.answer(*apply) {
                        next.records.push(self.answer(
                            stage,
                            *apply,
                            Act::Apply,
                            outcome.clone(),
                            false,
                            context,
                        ));
                    }
                    continue;
                }
                _ => continue,
            };
            if let Some(outcome) = stage.in_flight.answer(intent.index) {
                next.records.push(self.answer(
                    stage,
                    intent.index,
                    act,
                    outcome.clone(),
                    false,
                    context,
                ));
            } else if intent.epoch != context.epoch {
                // Another site may still be making this call, so it counts as lost only after it
                // must have been aborted.
                let inherited = context
                    .inherited
                    .filter(|it| it.ended != Some(intent.epoch));
                let over =
                    inherited.map(|it| it.since + stage.plan.policy.attempt_timeout + CLOSE_MAX);
                if let Some(over) = over.filter(|over| {
                    act == Act::Apply && context.now < *over && !stage.plan.op.refuses_old_tokens()
                }) {
                    next.wake(over);
                    continue;
                }

                let reason = "the daemon was restarted before the answer came".to_owned();
                let outcome = Outcome::Unknown { reason, shut: None };
                next.records
                    .push(self.answer(stage, intent.index, act, outcome, true, context));
            } else if let Some(overdue) = stage.in_flight.overdue(intent.index) {
                if context.now >= overdue {
                    let outcome = Outcome::Unknown {
                        reason: "the agent never answered".to_owned(),
                        shut: None,
                    };
                    next.records.push(self.answer(
                        stage,
                        intent.index,
                        act,
                        outcome,
                        false,
                        context,
                    ));
                } else {
                    next.wake(overdue);
                }
            } else if let Some(why) = self.why_not_attempted(stage, context)
                && act == Act::Apply
            {
                // The call was certainly never dispatched: only this process could have dispatched
                // it.
                let outcome =
                    Outcome::not_applied(format!("not started: {why}"), RetryAdvice::Backoff);
                next.records
                    .push(self.answer(stage, intent.index, act, outcome, true, context));
            }
        }
    }

    /// Why no attempt of a stage may be dispatched now, even if its intent is durable.
    fn why_not_attempted(&self, stage: &Stage, context: &Context<'_>) -> Option<&'static str> {
        if !self.is_in_active_part(stage) {
            Some("the execution is ending")
        } else if self.held() {
            Some("the execution is paused")
        } else if !context.armed && changes_role(stage) {
            Some("role changes are disarmed")
        } else {
            None
        }
    }

    /// Gives each obligation that a stage has left a record of its own.
    fn owe(&self, next: &mut Next) {
        for stage in &self.stages {
            for owed in stage.unfenced.iter().cloned() {
                next.records.push(Record::Owes(Box::new(Owes {
                    of: self.subject(stage),
                    owed,
                })));
            }
        }
    }

    fn answer(
        &self,
        stage: &Stage,
        intent: u64,
        act: Act,
        outcome: Outcome,
        lost: bool,
        context: &mut Context<'_>,
    ) -> Record {
        let outcome = stage.without_repeats(outcome);
        let then = stage.judge(act, &outcome, lost, context.now, context.rng);
        Record::Answer(Box::new(Answer {
            of: self.subject(stage),
            intent,
            outcome,
            then,
            lost,
        }))
    }

    /// Records timeouts that have expired. Timeouts do not run while the execution waits for an
    /// operator.
    fn expire(&self, context: &Context<'_>, next: &mut Next) {
        let disarmed = !context.armed && self.stages.iter().any(changes_role);
        if self.held() || disarmed || self.awaits_provider() {
            return;
        }

        for stage in self
            .stages
            .iter()
            .filter(|stage| self.is_in_active_part(stage))
        {
            let expires = stage.can_expire() && !stage.timeout_would_overrule();
            let Some(deadline) = stage.deadline() else {
                continue;
            };
            if !expires {
                continue;
            }

            if context.now >= deadline {
                next.records.push(Record::Expired(Expired {
                    of: self.subject(stage),
                }));
            } else {
                next.wake(deadline);
            }
        }

        if !next.records.is_empty()
            || self.waits_for_operator()
            || self.ending.is_some()
            || self.is_over()
        {
            return;
        }

        let deadline = self.clock + self.plan.timeout;
        if context.now >= deadline {
            next.records.push(Record::Expired(Expired {
                of: Subject::Execution(self.id.clone()),
            }));
        } else {
            next.wake(deadline);
        }
    }

    /// Records the intents of calls that may be made now. A call is made once its intent is
    /// durable.
    fn intend(&self, context: &Context<'_>, next: &mut Next) {
        let held = self.held();
        for stage in &self.stages {
            let act = match &stage.phase {
                Phase::Waiting | Phase::Backoff { .. } if !context.armed && changes_role(stage) => {
                    continue;
                }
                Phase::Waiting | Phase::Backoff { .. } if self.withdrawn.is_some() => continue,
                Phase::Waiting if !held && self.may_start(stage) => {
                    if let Some(why) = self.not_needed(stage) {
                        let of = self.subject(stage);
                        let what = OrderVerb::Skip;
                        let by = By::daemon(&why);
                        next.records
                            .push(Record::Order(ExecutionOrder { of, what, by }));
                        continue;
                    }

                    if stage.plan.awaits_ttls
                        && stage.ttl_wait.is_none_or(|wait| context.now < wait.ends())
                    {
                        stage.ttl_wait.inspect(|wait| next.wake(wait.ends()));
                        continue;
                    }

                    Act::Apply
                }
                Phase::Backoff { until } if !held && self.is_in_active_part(stage) => {
                    if context.now < *until {
                        next.wake(*until);
                        continue;
                    }
                    Act::Apply
                }
                Phase::Uncertain { .. } if !context.armed && stage.request.is_sent() => continue,
                // A check changes nothing, and the end of the execution waits for its result.
                Phase::Uncertain { until, .. } => {
                    if context.now < *until {
                        next.wake(*until);
                        continue;
                    }
                    Act::Observe
                }
                _ => continue,
            };

            let attempt = stage.attempt_of(act);
            let of = self.subject(stage);
            let heard = String::new();
            next.records.push(Record::Intent(Intent {
                of,
                act,
                attempt,
                heard,
            }));
        }
    }

    /// Dispatches the calls whose intent is durable and that were not dispatched yet.
    fn call(&self, context: &Context<'_>, next: &mut Next) {
        for (position, stage) in self.stages.iter().enumerate() {
            let (intent, act) = match &stage.phase {
                Phase::Running { intent } if self.why_not_attempted(stage, context).is_none() => {
                    (*intent, Act::Apply)
                }
                Phase::Checking { .. } if !context.armed && stage.request.is_sent() => continue,
                Phase::Checking { intent, .. } => (*intent, Act::Observe),
                _ => continue,
            };

            if intent.epoch != context.epoch || stage.in_flight.overdue(intent.index).is_some() {
                continue;
            }

            let call = Call {
                execution: self.id.clone(),
                stage: stage.plan.name.clone(),
                attempt: stage.attempts,
                act,
                token: intent,
                op: stage.op(),
                timeout: stage.call_timeout(act, context.now),
                began: stage.began,
                approved: stage.approved,
                asked: stage.asked.clone(),
                hazards: stage.hazards.clone(),
            };
            next.calls.push((position, call));
        }
    }

    // ── applying records ──

    /// Applies a durable record about this execution.
    pub fn fold(&mut self, stamp: Stamp, record: &Record, now: Mono) -> Result<(), Illegal> {
        let suspensions = |it: &Self| [it.waits_for_operator(), it.held(), it.awaits_provider()];
        let before = suspensions(self);
        match record {
            Record::Intent(intent) => {
                let token = stamp.token;
                self.may_intend(intent, token)?;
                self.stage_mut(&intent.of)?.intend(
                    intent.act,
                    intent.attempt,
                    token,
                    stamp.at,
                    now,
                )?;
            }
            Record::Answer(answer) => {
                self.stage_mut(&answer.of)?.answer(answer, stamp.at, now)?;
                if matches!(answer.then, Then::Fail { .. }) {
                    self.failed(&answer.of);
                }
            }
            Record::Order(order) => self.order(order, stamp.at, now)?,
            Record::Expired(Expired {
                of: Subject::Execution(_),
            }) => {
                if self.hold.is_some() || self.ending.is_some() {
                    return Err(Illegal(format!("the time of `{}` cannot be up", self.id)));
                }
                self.hold = Some(Hold::Timeout);
            }
            Record::Expired(Expired { of }) => {
                self.stage_mut(of)?.expire(stamp.at)?;
                self.failed(of);
            }
            Record::Owes(owes) => {
                self.stage_mut(&owes.of)?
                    .unfenced
                    .retain(|owed| !owed.is_met_by(&owes.owed));
            }
            Record::Started(_) | Record::Settled(_) => {
                return Err(Illegal(format!("`{}` is under way", self.id)));
            }
        }

        Turn::note(&mut self.turns, record, stamp.at);
        if before
            .into_iter()
            .zip(suspensions(self))
            .any(|(was, is)| was && !is)
        {
            // Timeouts are suspended while the execution waits for an operator or a provider. The
            // length of that wait is unknown after a restart, so the timeouts start again from
            // zero.
            self.restart_clocks(now);
        }

        for stage in &mut self.stages {
            let since = stage.waits_since.unwrap_or(stamp.at);
            stage.waits_since = stage.waits_for_operator().then_some(since);
            stage.obsolete_question = None;
        }

        // The next comparison with observations computes these again.
        self.automatic_order = None;
        self.stays_because = None;
        self.evaluate_at = Mono::default();
        Ok(())
    }

    /// Checks the order of the stages once more, at the point that every call must pass.
    fn may_intend(&self, intent: &Intent, token: Token) -> Result<(), Illegal> {
        let Subject::Stage { stage: name, .. } = &intent.of else {
            return Err(Illegal(format!("intent {token} names no stage")));
        };

        let stage = self.position(name).map(|at| &self.stages[at]);
        let stage = stage.ok_or_else(|| Illegal(format!("`{}` has no stage `{name}`", self.id)))?;
        if intent.act == Act::Apply {
            if let Some(need) = stage
                .plan
                .needs
                .iter()
                .find(|need| !self.stages[**need].is_settled())
            {
                let need = &self.stages[*need].plan.name;
                return Err(Illegal(format!(
                    "`{name}` cannot begin before `{need}` is settled"
                )));
            }
            if !self.is_in_active_part(stage) {
                return Err(Illegal(format!(
                    "`{name}` cannot begin: `{}` is not at it",
                    self.id
                )));
            }
        }

        Ok(())
    }

    fn failed(&mut self, of: &Subject) {
        let Subject::Stage { stage, .. } = of else {
            return;
        };
        let Some(failed) = self.position(stage) else {
            return;
        };

        let undone = match self.stages[failed].plan.policy.on_failure {
            OnFailure::Abort => false,
            OnFailure::Rollback => true,
            OnFailure::Continue | OnFailure::Pause => return,
        };
        if let Some(moved) = self.irreversible_stage()
            && undone
            && self.ending.is_none()
        {
            let why = format!(
                "nothing is undone, because `{}` may have moved a writer",
                moved.plan.name
            );
            self.stages[failed].needs_operator(&why);
            return;
        }

        let why = self.stages[failed].description.clone();
        self.ending.get_or_insert(Ending::Failed {
            stage: stage.clone(),
            why,
            undone,
        });
    }

    pub fn stage_mut(&mut self, of: &Subject) -> Result<&mut Stage, Illegal> {
        let Subject::Stage { stage, .. } = of else {
            return Err(Illegal(format!("{of} is not a stage")));
        };
        match self.position(stage) {
            Some(at) => Ok(&mut self.stages[at]),
            None => Err(Illegal(format!("`{}` has no stage `{stage}`", self.id))),
        }
    }

    fn restart_clocks(&mut self, now: Mono) {
        self.clock = now;
        for stage in &mut self.stages {
            stage.clock = stage.clock.map(|_| now);
        }
    }

    /// Extends all timeouts by a span during which no work was allowed.
    pub fn extend_timeouts(&mut self, span: Duration) {
        self.clock = self.clock + span;
        for stage in &mut self.stages {
            stage.clock = stage.clock.map(|clock| clock + span);
        }
    }

    /// Stages that were skipped, deferred or given up.
    pub fn exceptions(&self) -> impl Iterator<Item = &Stage> {
        self.stages.iter().filter(|stage| {
            matches!(
                stage.phase,
                Phase::Settled(Settled::Skipped | Settled::Deferred | Settled::Failed)
            )
        })
    }
}

fn changes_role(stage: &Stage) -> bool {
    stage.plan.op.database().is_some()
}

impl std::fmt::Display for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Operator(by) => by.fmt(f),
            Self::Timeout => f.write_str("the execution timed out"),
        }
    }
}

/// An order that the observations justify without an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum AutomaticOrder {
    /// No decision is needed any more: the execution ends. Holds the reason.
    Ends(String),
    /// The stage checks again whether it must ask. Holds its position and the reason.
    AsksAgain(usize, String),
    /// A stage's unknown outcome is clear now: it was not done. Holds its position and the reason.
    NotDone(usize, String),
    /// A presumed loss has become certain. Holds the position of the stage that asks, and the
    /// reason.
    Confirmed(usize, String),
}
