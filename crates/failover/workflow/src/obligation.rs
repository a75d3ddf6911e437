//! An obligation: work that could not be done and must be done later. Most often it is the fence of
//! an old writer whose region was down when the database moved. An obligation is retried until it
//! is met, also across restarts, and its region must not serve until then.
//!
//! ```text
//!  opened ──► Idle ──intent──► Running ──applied──► settled
//!              ▲                │  │
//!              └── not applied, │  └─ outcome unknown ─► Unresolved ── operator: applied ─► settled
//!                  unreachable, unknown                      └──────── operator: retry ───► Idle
//! ```

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};

use super::call::ObligationId;
use super::cause::OrderVerb;
use super::execution::{Context, Next};
use super::in_flight::InFlight;
use super::stage::Illegal;
use super::{Act, Call, ExecutionId, Op, Outcome, Owed, Token};
use crate::record::{Answer, ExecutionOrder, Intent, Record, Stamp, Then};
use crate::retry_rules::{judge_owed, outcome_text};
use crate::subject::Subject;

/// The time limit of one call for an obligation.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Debug)]
enum Phase {
    Idle { act: Act, until: Mono },
    Running { act: Act, intent: Token },
    Unresolved,
}

/// One obligation.
#[derive(Clone, Debug)]
pub(super) struct Obligation {
    pub id: ObligationId,
    pub owed: Owed,
    /// The execution that opened the obligation.
    pub execution: ExecutionId,
    pub stage: String,
    pub since: Timestamp,
    /// The number of attempts so far.
    pub attempts: u32,
    /// The latest status message.
    pub description: String,
    phase: Phase,
    /// The target came back during an attempt, so the next attempt starts without a backoff.
    skip_backoff: bool,
    pub in_flight: InFlight,
    /// When the obligation must be evaluated again.
    pub evaluate_at: Mono,
}

impl Obligation {
    /// Opens an obligation. `stamp` is that of the record that opens it.
    pub fn new(
        owed: &Owed,
        execution: ExecutionId,
        stage: String,
        stamp: Stamp,
        now: Mono,
    ) -> Self {
        Self {
            id: ObligationId(stamp.token.index),
            owed: owed.clone(),
            execution,
            stage,
            since: stamp.at,
            attempts: 0,
            description: String::new(),
            phase: Phase::Idle {
                act: Act::Apply,
                until: now,
            },
            skip_backoff: false,
            in_flight: InFlight::default(),
            evaluate_at: now,
        }
    }

    fn subject(&self) -> Subject {
        Subject::Obligation(self.id)
    }

    pub fn waits_for_operator(&self) -> bool {
        self.phase == Phase::Unresolved
    }

    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    /// When the next attempt starts; `None` during an attempt, or if an operator must decide.
    pub fn next_try(&self) -> Option<Mono> {
        match self.phase {
            Phase::Idle { until, .. } => Some(until),
            Phase::Running { .. } | Phase::Unresolved => None,
        }
    }

    pub fn next(&self, context: &mut Context<'_>) -> Next {
        let mut next = Next::default();
        match &self.phase {
            Phase::Idle { act, until } if context.plan => {
                if context.now < *until {
                    next.wake(*until);
                } else {
                    let attempt = self.attempts + u32::from(*act == Act::Apply);
                    let of = self.subject();
                    let heard = self.description.clone();
                    next.records.push(Record::Intent(Intent {
                        of,
                        act: *act,
                        attempt,
                        heard,
                    }));
                }
            }
            Phase::Running { act, intent } => {
                if intent.epoch != context.epoch {
                    let reason = "the daemon was restarted before the answer came".to_owned();
                    next.records.push(self.answer(
                        *act,
                        intent.index,
                        Outcome::Unknown { reason, shut: None },
                        true,
                        context,
                    ));
                } else if let Some(outcome) = self.in_flight.answer(intent.index) {
                    next.records.push(self.answer(
                        *act,
                        intent.index,
                        outcome.clone(),
                        false,
                        context,
                    ));
                } else if let Some(overdue) = self.in_flight.overdue(intent.index) {
                    if context.now >= overdue {
                        let reason = "the agent never answered".to_owned();
                        next.records.push(self.answer(
                            *act,
                            intent.index,
                            Outcome::Unknown { reason, shut: None },
                            false,
                            context,
                        ));
                    } else {
                        next.wake(overdue);
                    }
                } else if context.open {
                    next.calls.push((0, self.call(*act, *intent)));
                }
            }
            Phase::Idle { .. } | Phase::Unresolved => {}
        }

        next
    }

    fn answer(
        &self,
        act: Act,
        intent: u64,
        outcome: Outcome,
        lost: bool,
        context: &mut Context<'_>,
    ) -> Record {
        let then = judge_owed(&self.owed.op, act, self.attempts, &outcome, context.rng);
        Record::Answer(Box::new(Answer {
            of: self.subject(),
            intent,
            outcome,
            then,
            lost,
        }))
    }

    fn call(&self, act: Act, token: Token) -> Call {
        let mut op = self.owed.op.clone();
        if let Op::Database(fence) = &mut op {
            // An obligation cannot wait for an approval, so the agent must be able to distinguish
            // it from a stage.
            fence.owed.get_or_insert_default();
        }

        Call {
            execution: self.execution.clone(),
            // The key differs from the stage's key, so that a target which remembers idempotency
            // keys does not treat this call as a repetition.
            stage: format!("{}/owed-{}", self.stage, self.id),
            attempt: self.attempts,
            act,
            token,
            op,
            timeout: CALL_TIMEOUT,
            began: None,
            approved: false,
            asked: String::new(),
            hazards: None,
        }
    }

    /// Retries the obligation now. This is not a decision, so it is not journaled.
    pub fn nudge(&mut self) {
        match &mut self.phase {
            Phase::Idle { until, .. } => {
                *until = Mono::default();
                self.evaluate_at = Mono::default();
            }
            Phase::Running { .. } => self.skip_backoff = true,
            Phase::Unresolved => {}
        }
    }

    /// Whether an answer to this intent is awaited.
    pub fn awaits(&self, intent: u64) -> bool {
        matches!(self.phase, Phase::Running { intent: running, .. } if running.index == intent)
    }

    /// Whether an operator may give this order now, and if not, why not.
    pub fn may(&self, what: OrderVerb) -> Result<(), String> {
        match (what, &self.phase) {
            (OrderVerb::Retry | OrderVerb::Applied, Phase::Running { .. }) => Err(format!(
                "obligation {} is being tried right now: wait for its answer",
                self.id
            )),
            (OrderVerb::Retry | OrderVerb::Applied, _) => Ok(()),
            _ => Err(format!(
                "obligation {} takes `{}` or `{}`",
                self.id,
                OrderVerb::Retry,
                OrderVerb::Applied
            )),
        }
    }

    /// Applies a durable record about it. Returns whether the obligation is settled.
    pub fn fold(&mut self, stamp: Stamp, record: &Record, now: Mono) -> Result<bool, Illegal> {
        self.evaluate_at = Mono::default();
        match record {
            Record::Intent(intent) => {
                // Earlier records are not read back after a restart, so this one carries the whole
                // state.
                let Phase::Idle { .. } = self.phase else {
                    return Err(Illegal(format!("{} is not idle", self.subject())));
                };

                self.attempts = intent.attempt;
                intent.heard.clone_into(&mut self.description);
                self.phase = Phase::Running {
                    act: intent.act,
                    intent: stamp.token,
                };
            }
            Record::Answer(answer) => {
                let Phase::Running { intent, .. } = self.phase else {
                    return Err(Illegal(format!("{} awaits no answer", self.subject())));
                };

                if intent.index != answer.intent {
                    return Err(Illegal(format!(
                        "{} awaits no answer to {}",
                        self.subject(),
                        answer.intent
                    )));
                }

                outcome_text(&answer.outcome).clone_into(&mut self.description);
                self.in_flight.settle();
                self.phase = match &answer.then {
                    Then::Done => return Ok(true),
                    Then::Again { after } => Phase::Idle {
                        act: Act::Apply,
                        until: now + *after,
                    },
                    Then::Look { after } => Phase::Idle {
                        act: Act::Observe,
                        until: now + *after,
                    },
                    Then::Unresolved => Phase::Unresolved,
                    Then::Ask | Then::Fenced | Then::Fail { .. } | Then::Defer(_) => {
                        return Err(Illegal(format!(
                            "{} is only ever tried again",
                            self.subject()
                        )));
                    }
                };
                if std::mem::take(&mut self.skip_backoff) {
                    self.nudge();
                }
            }
            Record::Order(ExecutionOrder { what, .. }) => {
                self.may(*what).map_err(Illegal)?;
                if *what == OrderVerb::Applied {
                    return Ok(true);
                }

                let act = match self.phase {
                    Phase::Idle { act, .. } => act,
                    Phase::Running { .. } | Phase::Unresolved => Act::Apply,
                };
                self.phase = Phase::Idle { act, until: now };
            }
            _ => return Err(Illegal(format!("{} takes no such record", self.subject()))),
        }

        Ok(false)
    }
}
