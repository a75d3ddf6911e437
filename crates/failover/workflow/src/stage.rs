//! One stage of a running execution.
//!
//! ```text
//!                          ┌──────────────◄ again ◄────────────────┐
//!                          ▼                                        │
//!  Waiting ──intent──► Running ──not applied, unreachable──► Backoff ──time is up──► failing
//!                       │ │ │ │                                ▲ ▲ ▲
//!      ┌──── applied ◄──┘ │ │ └── asks ──► Asking ──approve────┘ │ │
//!      │                  │ │                 │ decline          │ │
//!      │     fails ◄──────┘ │                 ▼                  │ │
//!      │       │            │              Declined ──approve────┘ │
//!      │       ▼            └── unknown ─► Uncertain ◄─┐           │
//!      │    failing                         │          │ inconclusive
//!      │     ├ continue, abort              └ check ► Checking ────┤ not applied
//!      │     └ pause ─► Failed ─ retry ─► Backoff      │ │         │
//!      │                  │ skip                       │ └─► Unresolved ── resolve not applied
//!      ▼                  ▼                            ▼          │
//!   Settled ◄───────────────────────────── applied ◄───┴──────────┘ resolve applied
//! ```
//! Only a check or an operator leads out of *uncertain*. `Fenced` (another owner controls the
//! target) waits for an operator as `Failed` does; `skip` leads to `Settled` from every state in
//! which no call is in flight.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};

use super::call::Shut;
use super::cause::{By, OrderVerb};
use super::in_flight::InFlight;
use super::outputs::has_fenced;
use super::promotion_request::RequestProgress;
use super::view::QuestionId;
use super::{
    Act, DatabaseRole, Hazard, OnFailure, Op, Outcome, Owed, PlannedStage, RetryAdvice, StageState,
    Token,
};
use crate::record::{Answer, ExecutionOrder, Record, Then};
use crate::retry_rules;
use crate::retry_rules::{Case, DEFER_AFTER, deferrable};
use crate::subject::Subject;

/// The state of a stage.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Phase {
    /// Not begun yet.
    Waiting,
    /// A call to act is in flight, or is about to be made.
    Running { intent: Token },
    /// The last attempt did nothing; the next one starts at `until`.
    Backoff { until: Mono },
    /// The attempt whose intent has the index `apply` may have taken effect; the next check starts
    /// at `until`.
    Uncertain { apply: u64, until: Mono },
    /// A check of the outcome is in flight.
    Checking { apply: u64, intent: Token },
    /// Only an operator can determine whether the stage took effect.
    Unresolved { apply: u64 },
    /// The agent needs an operator's approval to continue.
    Asking { question: String },
    /// An operator has declined, and must decide what to do instead.
    Declined,
    /// Another owner controls the target now.
    Fenced,
    /// The stage has failed, and an operator must decide how to continue.
    Failed,
    /// The stage has ended.
    Settled(Settled),
}

/// How a stage has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Settled {
    /// Done, as its agent has reported.
    Applied,
    /// Done, according to an operator.
    Vouched,
    /// Skipped by an operator.
    Skipped,
    /// Not done, and turned into an obligation.
    Deferred,
    /// Given up after a failure.
    Failed,
    /// Skipped because its condition does not hold. This is not an exception.
    LeftOut,
}

/// A question that nobody had answered when the daemon retried its stage.
#[derive(Clone, Debug)]
pub(super) struct Retried {
    pub id: QuestionId,
    pub hazards: Vec<Hazard>,
}

/// A record that contradicts the state. Pointsman never writes one, so a journal that holds one
/// is not to be trusted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Illegal(pub String);

/// One stage of a running execution.
#[derive(Clone, Debug)]
pub(super) struct Stage {
    pub plan: PlannedStage,
    pub part: Part,
    pub phase: Phase,
    /// All calls to act so far.
    pub attempts: u32,
    /// Of those, the ones that count against `max_attempts`.
    pub tries: u32,
    /// Consecutive inconclusive checks.
    pub inconclusive_checks: u32,
    /// Whether an operator has approved the agent's question.
    pub approved: bool,
    /// Who has approved it so far, where several persons have to.
    pub approvers: Vec<By>,
    /// Who has approved its newest question, also after it has enough approvals.
    pub approved_by: Vec<String>,
    /// Whether an operator has declined any of its questions.
    pub was_declined: bool,
    /// The agent's last question.
    pub asked: String,
    /// How often it has asked or was declined. Each time its question gets a new ID.
    pub questions: u32,
    /// The hazards of that question; `None` if it has only its text.
    pub hazards: Option<Vec<Hazard>>,
    /// The questions after which the daemon has retried the stage, since an operator's last order.
    pub retried: Vec<Retried>,
    /// Whether the target has answered at least once.
    contacted: bool,
    /// When its timeout began to run.
    pub clock: Option<Mono>,
    /// When its first call was made.
    pub began: Option<Timestamp>,
    /// When it ended.
    pub ended: Option<Timestamp>,
    /// The latest status message.
    pub description: String,
    pub outputs: BTreeMap<String, String>,
    /// Obligations that the stage has left and that have no record of their own yet.
    pub unfenced: Vec<Owed>,
    /// All obligations that the stage has left so far.
    pub owed: Vec<Owed>,
    /// An attempt has seen the server promoted, and could not verify it.
    pub is_promoted: bool,
    /// The token under which the database records that promotion.
    pub promotion: Option<Token>,
    pub request: RequestProgress,
    /// Some attempt has changed something, or may have.
    pub touched: bool,
    /// An attempt has yielded to a writer that was back.
    pub has_yielded: bool,
    /// The region whose old writer a promotion could not fence.
    pub left_unfenced: Option<String>,
    /// Applications that an attempt has shut out of their database and that were not let in again.
    pub shut: Option<Shut>,
    /// The stage was given up, but may still take effect.
    pub doubtful: bool,
    /// Since when it has waited for an operator.
    pub waits_since: Option<Timestamp>,
    /// Why the stage's question is obsolete, if it is. This is not journaled.
    pub obsolete_question: Option<String>,
    /// Set while the stage waits for cached DNS answers.
    pub ttl_wait: Option<TtlWait>,
    /// What this process knows beyond the journal; gone after a restart.
    pub in_flight: InFlight,
}

impl Stage {
    pub fn new(plan: PlannedStage, part: Part) -> Self {
        Self {
            plan,
            part,
            phase: Phase::Waiting,
            attempts: 0,
            tries: 0,
            inconclusive_checks: 0,
            approved: false,
            approvers: Vec::new(),
            approved_by: Vec::new(),
            was_declined: false,
            asked: String::new(),
            questions: 0,
            hazards: Some(Vec::new()),
            retried: Vec::new(),
            contacted: false,
            clock: None,
            began: None,
            ended: None,
            description: String::new(),
            outputs: BTreeMap::new(),
            unfenced: Vec::new(),
            owed: Vec::new(),
            is_promoted: false,
            promotion: None,
            request: RequestProgress::default(),
            touched: false,
            has_yielded: false,
            left_unfenced: None,
            shut: None,
            doubtful: false,
            waits_since: None,
            obsolete_question: None,
            ttl_wait: None,
            in_flight: InFlight::default(),
        }
    }

    // ── queries ──

    /// Whether stages that need it may start.
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Settled(_))
    }

    /// Whether a call may still take effect without anybody noticing.
    pub fn is_open(&self) -> bool {
        match self.phase {
            Phase::Running { .. }
            | Phase::Uncertain { .. }
            | Phase::Checking { .. }
            | Phase::Unresolved { .. } => true,
            Phase::Waiting
            | Phase::Backoff { .. }
            | Phase::Asking { .. }
            | Phase::Declined
            | Phase::Fenced
            | Phase::Failed
            | Phase::Settled(_) => false,
        }
    }

    /// Whether an attempt has changed something, or may have.
    pub fn may_have_changed(&self) -> bool {
        self.touched || self.is_open()
    }

    /// For a stage that changes roles of a database: whether another server may be its writer now,
    /// or none.
    pub fn may_have_moved_a_writer(&self) -> bool {
        let done = matches!(
            self.phase,
            Phase::Settled(Settled::Applied | Settled::Vouched)
        );
        (done && self.touched)
            || self.is_promoted
            || self.is_open()
            || self.doubtful
            || self.shut.is_some()
    }

    /// Whether the whole execution starts nothing new until an operator decides.
    pub fn holds_all(&self) -> bool {
        matches!(self.phase, Phase::Declined | Phase::Fenced | Phase::Failed)
    }

    /// Whether an operator must decide before this stage can continue.
    pub fn waits_for_operator(&self) -> bool {
        self.holds_all()
            || self.request.question().is_some()
            || matches!(self.phase, Phase::Asking { .. } | Phase::Unresolved { .. })
    }

    /// When its timeout passes, once that has begun to run.
    pub fn deadline(&self) -> Option<Mono> {
        self.clock.map(|clock| clock + self.plan.policy.timeout)
    }

    /// The number of the attempt that a call belongs to.
    pub fn attempt_of(&self, act: Act) -> u32 {
        match act {
            Act::Apply => self.attempts + 1,
            Act::Observe => self.attempts,
        }
    }

    /// The operation of the next call.
    pub fn op(&self) -> Op {
        let mut op = self.plan.op.clone();
        if let Op::Database(op) = &mut op {
            op.context.request = self.request.request().cloned();
        }
        op
    }

    /// Time limit of one call to the agent.
    pub fn call_timeout(&self, act: Act, now: Mono) -> Duration {
        const CALL_MIN: Duration = Duration::from_secs(1);
        let whole = self.plan.policy.attempt_timeout;
        let Some(clock) = self.clock else {
            return whole;
        };

        let elapsed = now.since(clock);
        let mut timeout = match act {
            Act::Apply => whole.min(self.plan.policy.timeout.saturating_sub(elapsed)),
            Act::Observe => whole,
        };
        if deferrable(&self.plan.op) && !self.contacted {
            // An address that drops packets silently must not use up more time than `DEFER_AFTER`.
            timeout = timeout.min(DEFER_AFTER.saturating_sub(elapsed));
        }

        timeout.max(CALL_MIN.min(whole))
    }

    /// Decides what follows from an outcome.
    pub fn judge(
        &self,
        act: Act,
        outcome: &Outcome,
        lost: bool,
        now: Mono,
        rng: &mut fastrand::Rng,
    ) -> Then {
        if let Some(then) = self.request.judge(act, outcome) {
            return then;
        }

        // Each attempt of a planned move would fence the writer again.
        if self.shut.is_none()
            && let Some(then) = self
                .request
                .outwait(outcome, self.tries, self.plan.policy.timeout)
        {
            return then;
        }

        // The attempt has ended early, so that obligations and rejoins need not wait for the
        // verification.
        let may_continue =
            matches!(outcome, Outcome::NotApplied { retry, .. } if *retry != RetryAdvice::Never);
        if may_continue && outcome.promoted().is_some() && !self.is_promoted {
            return Then::Again {
                after: Duration::ZERO,
            };
        }

        let elapsed = self.clock.map_or(Duration::ZERO, |clock| now.since(clock));
        let left = self.plan.policy.timeout.saturating_sub(elapsed);
        if outcome.has_yielded() {
            return Then::Again {
                after: LASTING_IN_A_LOST_REGION.min(left / 2),
            };
        }

        let case = Case {
            op: &self.plan.op,
            retry: &self.plan.policy.retry,
            act,
            tries: self.tries,
            inconclusive_checks: self.inconclusive_checks,
            elapsed,
            left,
            lost,
        };
        let then = retry_rules::judge(&case, outcome, rng);
        let checked_enough =
            act == Act::Observe && !lost && self.inconclusive_checks + 1 >= retry_rules::CHECKS_MIN;
        let then = match then {
            // Further checks would only avoid paging an operator, and this stage never waits for
            // one.
            Then::Look { .. }
                if checked_enough && self.plan.policy.on_failure == OnFailure::Continue =>
            {
                Then::Unresolved
            }
            then => then,
        };

        self.without_waiting(then, retry_rules::outcome_text(outcome))
    }

    /// With `on_failure: continue` a stage never waits for an operator, so a decision that needs
    /// one becomes a failure.
    fn without_waiting(&self, then: Then, heard: &str) -> Then {
        if self.plan.policy.on_failure != OnFailure::Continue {
            return then;
        }
        match then {
            Then::Unresolved => Then::Fail {
                why: format!("it is unknown whether the stage took effect: {heard}"),
            },
            Then::Fenced => Then::Fail {
                why: format!("someone else owns its target now: {heard}"),
            },
            // An approval stage exists only to ask.
            Then::Ask if matches!(self.plan.op, Op::Approval(_)) => then,
            Then::Ask => Then::Fail {
                why: format!(
                    "it asked for a decision, and `on_failure: continue` waits for none: {heard}"
                ),
            },
            then => then,
        }
    }

    /// The record that gives up a stage which waits for an operator although `on_failure` is
    /// `continue`, as it can in the journal of an earlier release. An approval is exempt: it waits
    /// until its timeout, and indefinitely once it is declined.
    pub fn give_up(&self, of: Subject) -> Option<Record> {
        if self.plan.policy.on_failure != OnFailure::Continue
            || matches!(self.plan.op, Op::Approval(_))
        {
            return None;
        }
        match &self.phase {
            Phase::Unresolved { apply } => {
                let outcome = Outcome::Unknown {
                    reason: self.description.clone(),
                    shut: None,
                };
                let then = self.without_waiting(Then::Unresolved, &self.description);
                Some(Record::Answer(Box::new(Answer {
                    of,
                    intent: *apply,
                    outcome,
                    then,
                    lost: false,
                })))
            }
            Phase::Asking { .. } | Phase::Declined | Phase::Fenced => {
                let by = By::daemon("`on_failure` is `continue`");
                Some(Record::Order(ExecutionOrder {
                    of,
                    what: OrderVerb::Skip,
                    by,
                }))
            }
            _ => None,
        }
    }

    // ── applying records ──

    /// Applies the intent of a call.
    pub fn intend(
        &mut self,
        act: Act,
        attempt: u32,
        token: Token,
        at: Timestamp,
        now: Mono,
    ) -> Result<(), Illegal> {
        if attempt != self.attempt_of(act) {
            return Err(self.illegal(&format!(
                "attempt {attempt} of it cannot come after {}",
                self.attempts
            )));
        }

        match (act, &self.phase) {
            (Act::Apply, Phase::Waiting | Phase::Backoff { .. }) => {
                self.attempts += 1;
                self.tries += 1;
                self.clock.get_or_insert(now);
                self.began.get_or_insert(at);
                self.phase = Phase::Running { intent: token };
            }
            (Act::Observe, Phase::Uncertain { apply, .. }) => {
                self.phase = Phase::Checking {
                    apply: *apply,
                    intent: token,
                };
            }
            _ => return Err(self.illegal("no call can follow")),
        }

        Ok(())
    }

    /// Whether an answer to this intent still matters, and whether its call was to act or to check.
    pub fn awaits(&self, intent: u64) -> Option<Act> {
        match &self.phase {
            Phase::Running { intent: running } if running.index == intent => Some(Act::Apply),
            Phase::Checking { intent: check, .. } if check.index == intent => Some(Act::Observe),
            // The agent that made the attempt may still report how it ended.
            Phase::Uncertain { apply, .. }
            | Phase::Checking { apply, .. }
            | Phase::Unresolved { apply }
                if *apply == intent =>
            {
                Some(Act::Apply)
            }
            _ => None,
        }
    }

    /// Applies the answer to a call.
    pub fn answer(&mut self, answer: &Answer, at: Timestamp, now: Mono) -> Result<(), Illegal> {
        let Some(act) = self.awaits(answer.intent) else {
            return Err(self.illegal(&format!("no answer to {} is awaited", answer.intent)));
        };

        let fits = match (&answer.outcome, &answer.then) {
            (Outcome::Applied { .. }, then) | (_, then @ Then::Done) => {
                matches!(
                    (&answer.outcome, then),
                    (Outcome::Applied { .. }, Then::Done)
                )
            }
            (Outcome::Ask { .. }, Then::Ask) => true,
            (_, Then::Ask) => false,
            (Outcome::Unreachable { .. }, Then::Defer(_)) => true,
            (_, Then::Defer(_)) => false,
            // `retry_rules` guarantees the rest: it gives up an unknown outcome only if repeating
            // is safe or nothing waits for the stage.
            _ => true,
        };

        if !fits {
            return Err(self.illegal("the decision does not fit the outcome"));
        }

        let apply = match &self.phase {
            Phase::Running { intent } => intent.index,
            Phase::Uncertain { apply, .. }
            | Phase::Checking { apply, .. }
            | Phase::Unresolved { apply } => *apply,
            _ => answer.intent,
        };

        retry_rules::outcome_text(&answer.outcome).clone_into(&mut self.description);
        let reached = !matches!(answer.outcome, Outcome::Unreachable { .. }) && !answer.lost;
        self.contacted |= reached;
        self.has_yielded |= answer.outcome.has_yielded();
        let announces = self.request.is_announced_by(&answer.outcome);
        if announces {
            // The writer may be fenced now, so the timeout must not prevent the request.
            self.clock = Some(now);
        }

        self.request
            .note(act, &answer.outcome, at, self.plan.policy.timeout);

        // An attempt does not count if a restart interrupted it, if it yielded or announced a
        // request, or if it reached no target and the stage can be deferred.
        let free = answer.lost
            || announces
            || answer.outcome.has_yielded()
            || (!reached && deferrable(&self.plan.op));
        if act == Act::Apply && free {
            self.tries = self.tries.saturating_sub(1);
        }

        let is_conclusive =
            act == Act::Apply || matches!(answer.outcome, Outcome::NotApplied { .. });
        self.inconclusive_checks = match (is_conclusive, answer.lost) {
            (true, _) => 0,
            (false, true) => self.inconclusive_checks,
            (false, false) => self.inconclusive_checks + 1,
        };
        if let Outcome::Applied {
            outputs,
            owed,
            also_owed,
            ..
        } = &answer.outcome
        {
            self.unfenced.clone_from(also_owed);
            self.outputs.clone_from(outputs);
            let mut all = owed.as_deref().into_iter().chain(also_owed);
            let region = all
                .find(|owed| owed.within().is_none())
                .map(|owed| owed.region.clone());
            self.left_unfenced = region.or(self.left_unfenced.take());
        }

        self.note_promotion(&answer.outcome);
        self.touched = match (&answer.outcome, self.plan.op.inner()) {
            // A node that already was a reader has not changed, unless it was fenced.
            (Outcome::Applied { outputs, .. }, Op::Database(op))
                if op.role == DatabaseRole::Reader =>
            {
                self.touched || has_fenced(outputs)
            }
            (Outcome::Applied { .. } | Outcome::Unknown { .. }, _) => true,
            // A server may be fenced although the promotion has not happened.
            (Outcome::NotApplied { effect, .. }, Op::Database(_)) => {
                self.touched || effect.is_possible()
            }
            // A check covers all earlier attempts; an attempt covers only itself.
            (Outcome::NotApplied { .. }, _) => self.touched && act == Act::Apply,
            (Outcome::Unreachable { .. } | Outcome::Stale { .. } | Outcome::Ask { .. }, _) => {
                self.touched
            }
        };
        let reported = Shut::reported(&answer.outcome, &self.plan.op, &self.description, at);
        self.shut = match (self.shut.take(), reported) {
            (_, Some(Shut { lifted: true, .. })) => None,
            (Some(earlier), Some(later)) => Some(Shut {
                since: earlier.since,
                ..later
            }),
            (earlier, later) => later.or(earlier),
        };
        if let Some(shut) = self.shut.as_mut()
            && self.request.is_sent()
        {
            shut.way_back.clear();
        }

        match &answer.then {
            Then::Done => self.settle(Settled::Applied, at),
            Then::Again { after } => {
                self.phase = Phase::Backoff {
                    until: now + *after,
                }
            }
            Then::Look { after } => {
                self.phase = Phase::Uncertain {
                    apply,
                    until: now + *after,
                }
            }
            Then::Ask => {
                self.questions += 1;
                self.approvers.clear();
                self.approved_by.clear();
                self.asked.clone_from(&self.description);
                self.hazards = match &answer.outcome {
                    Outcome::Ask { hazards, .. } if !hazards.is_empty() => Some(hazards.clone()),
                    _ => None,
                };
                self.phase = Phase::Asking {
                    question: self.description.clone(),
                };
            }
            Then::Unresolved => self.phase = Phase::Unresolved { apply },
            Then::Fenced => self.phase = Phase::Fenced,
            Then::Fail { why } => {
                self.doubtful = match act {
                    Act::Apply => matches!(answer.outcome, Outcome::Unknown { .. }),
                    Act::Observe => !matches!(answer.outcome, Outcome::NotApplied { .. }),
                };
                why.clone_into(&mut self.description);
                self.fail(at);
            }
            Then::Defer(owed) => {
                owed.what.clone_into(&mut self.description);
                self.settle(Settled::Deferred, at);
            }
        }

        self.in_flight.clear(answer.intent, act);
        Ok(())
    }

    /// Takes over the promotion that an unfinished attempt has seen, and its obligations.
    fn note_promotion(&mut self, outcome: &Outcome) {
        let writer = self
            .plan
            .op
            .database()
            .filter(|op| op.role == DatabaseRole::Writer);
        let Some((op, promoted)) = writer.zip(outcome.promoted()) else {
            return;
        };

        self.is_promoted = true;
        self.promotion = promoted.token.or(self.promotion);
        for owed in op.obligations(promoted) {
            if !self.has_left(&owed) {
                if owed.within().is_none() {
                    self.left_unfenced
                        .get_or_insert_with(|| owed.region.clone());
                }
                self.unfenced.push(owed.clone());
                self.owed.push(owed);
            }
        }
    }

    fn has_left(&self, owed: &Owed) -> bool {
        self.owed.iter().any(|earlier| earlier.repeats(owed))
    }

    /// The outcome without the obligations that an earlier attempt has left.
    pub fn without_repeats(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Applied {
                detail,
                outputs,
                owed,
                also_owed,
            } if !self.owed.is_empty() => {
                let all = owed.map(|owed| *owed).into_iter().chain(also_owed);
                Outcome::applied_owing(
                    detail,
                    outputs,
                    all.filter(|owed| !self.has_left(owed)).collect(),
                )
            }
            outcome => outcome,
        }
    }

    /// Whether a call is in flight, or is due. `held`: the execution starts no new attempts.
    pub fn is_calling(&self, held: bool, now: Mono) -> bool {
        match self.phase {
            Phase::Running { .. } | Phase::Checking { .. } => true,
            Phase::Uncertain { until, .. } => until <= now,
            Phase::Backoff { until } => until <= now && !held,
            _ => false,
        }
    }

    /// Whether the stage can time out now: between two attempts, or while an approval stage asks.
    pub fn can_expire(&self) -> bool {
        match self.phase {
            Phase::Backoff { .. } => true,
            Phase::Asking { .. } => matches!(self.plan.op, Op::Approval(_)),
            _ => false,
        }
    }

    /// Whether a timeout would count as an approval although an operator has declined. No such
    /// timeout is recorded, but the journal of an earlier release can hold one.
    pub fn timeout_would_overrule(&self) -> bool {
        self.was_declined
            && self.plan.policy.on_failure == OnFailure::Continue
            && matches!(self.plan.op, Op::Approval(_))
    }

    /// Applies the stage's timeout.
    pub fn expire(&mut self, at: Timestamp) -> Result<(), Illegal> {
        if !self.can_expire() {
            return Err(self.illegal("its time cannot be up"));
        }

        let heard = match self.phase {
            Phase::Asking { .. } => "nobody has decided",
            _ if self.description.is_empty() => "the agent reported nothing",
            _ => &self.description,
        };
        let span = pointsman_base::show_span(self.plan.policy.timeout);
        self.description = format!("timed out after {span}: {heard}");
        self.fail(at);
        Ok(())
    }

    fn fail(&mut self, at: Timestamp) {
        match self.plan.policy.on_failure {
            OnFailure::Pause => self.phase = Phase::Failed,
            OnFailure::Continue | OnFailure::Abort | OnFailure::Rollback => {
                self.settle(Settled::Failed, at)
            }
        }
    }

    /// The stage has failed, and an operator must decide although its `on_failure` says otherwise.
    pub fn needs_operator(&mut self, why: &str) {
        self.description = format!("{}; {why}", self.description);
        self.phase = Phase::Failed;
        self.ended = None;
    }

    pub fn settle(&mut self, how: Settled, at: Timestamp) {
        self.phase = Phase::Settled(how);
        self.ended = Some(at);
    }

    /// The state in one word, as [`super::StageView`] shows it.
    pub fn state(&self) -> StageState {
        match &self.phase {
            _ if self.request.question().is_some() => StageState::Unresolved,
            Phase::Waiting => StageState::Waiting,
            Phase::Running { .. } => StageState::Running,
            Phase::Backoff { .. } => StageState::BackingOff,
            Phase::Uncertain { .. } => StageState::Uncertain,
            Phase::Checking { .. } => StageState::Looking,
            Phase::Unresolved { .. } => StageState::Unresolved,
            Phase::Asking { .. } => StageState::Asking,
            Phase::Declined => StageState::Declined,
            Phase::Fenced => StageState::Fenced,
            Phase::Failed | Phase::Settled(Settled::Failed) => StageState::Failed,
            Phase::Settled(Settled::Applied) => StageState::Applied,
            Phase::Settled(Settled::Vouched) => StageState::Vouched,
            Phase::Settled(Settled::Skipped | Settled::LeftOut) => StageState::Skipped,
            Phase::Settled(Settled::Deferred) => StageState::Deferred,
        }
    }

    fn illegal(&self, what: &str) -> Illegal {
        Illegal(format!(
            "stage `{}` is {}: {what}",
            self.plan.name,
            self.state()
        ))
    }
}

/// The part of an execution that a stage belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    /// The workflow's `stages`.
    Main,
    /// Undoes the stage at this position.
    Undoes(usize),
    /// Runs last, whatever the outcome of the other stages.
    Finally,
}

/// How long an old writer must be reachable while its region counts as lost. It leaves time to
/// measure the region again.
pub(super) const LASTING_IN_A_LOST_REGION: Duration = Duration::from_secs(30);

/// The times of a wait. They are not journaled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TtlWait {
    pub began: Mono,
    pub ends: Mono,
}
