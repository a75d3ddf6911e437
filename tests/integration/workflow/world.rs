//! The workflows' targets, with a record of what was really done to them.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_workflow::{
    Act, Call, DatabaseRole, Op, Outcome, Owed, Recovery, RetryAdvice, recovery,
};

/// How a target responds to a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// Does what is asked, and reports it.
    Honest,
    /// Does it, but the answer says that the outcome is unknown.
    DoneUnknown,
    /// Does not do it, and the answer says that the outcome is unknown.
    IdleUnknown,
    /// Does not do it, and reports that.
    Refused(RetryAdvice),
    /// It cannot be reached.
    Unreachable,
    /// Asks for an operator's approval, unless the call has it.
    Asks,
    /// Has seen a higher fencing token.
    Stale,
    /// Does it, and leaves an obligation.
    Owes,
}

#[derive(Default)]
pub struct World {
    /// How often each operation was done, by idempotency key.
    pub done: BTreeMap<String, u32>,
    /// Stages in the order in which they were first done.
    pub order: Vec<String>,
    /// Obligations that operations have left, by idempotency key; observations report them too.
    owed: BTreeMap<String, Option<Box<Owed>>>,
}

impl World {
    /// Performs a call and returns its answer.
    pub fn take(&mut self, call: &Call, fate: Fate) -> Outcome {
        let detail = || format!("{} {}", call.stage, call.token);
        match (call.act, fate) {
            (Act::Observe, Fate::IdleUnknown | Fate::DoneUnknown) => Outcome::Unknown {
                reason: "cannot be told from here".into(),
                shut: None,
            },
            (_, Fate::Unreachable) => Outcome::Unreachable {
                reason: "connection refused".into(),
                shut: None,
            },
            (Act::Observe, _) if self.was_done(call) => {
                let owed = self.owed.get(&call.idempotency_key()).cloned().flatten();
                Outcome::Applied {
                    detail: detail(),
                    outputs: BTreeMap::new(),
                    owed,
                    also_owed: Vec::new(),
                }
            }
            (Act::Observe, _) => Outcome::not_applied("not there", RetryAdvice::Backoff),
            (Act::Apply, Fate::IdleUnknown) => Outcome::Unknown {
                reason: "no answer in time".into(),
                shut: None,
            },
            (Act::Apply, Fate::DoneUnknown) => {
                self.apply(call);
                Outcome::Unknown {
                    reason: "no answer in time".into(),
                    shut: None,
                }
            }
            (Act::Apply, Fate::Refused(retry)) => Outcome::not_applied("not now", retry),
            (Act::Apply, Fate::Stale) => Outcome::Stale {
                reason: "someone is ahead".into(),
            },
            (Act::Apply, Fate::Asks) if !call.approved => Outcome::Ask {
                question: "may I?".into(),
                hazards: Vec::new(),
                shut: None,
            },
            (Act::Apply, Fate::Honest | Fate::Asks) => {
                self.apply(call);
                Outcome::Applied {
                    detail: detail(),
                    outputs: BTreeMap::new(),
                    owed: None,
                    also_owed: Vec::new(),
                }
            }
            (Act::Apply, Fate::Owes) => {
                self.apply(call);
                let owed = match &call.op {
                    Op::Database(database) if database.role == DatabaseRole::Writer => {
                        let region = if database.region == "region-a" {
                            "region-b"
                        } else {
                            "region-a"
                        };
                        let mut op = database.clone();
                        op.role = DatabaseRole::Reader;
                        op.region = region.to_owned();
                        let what = format!("fence {region}");
                        Some(Box::new(Owed {
                            region: region.into(),
                            what,
                            op: Op::Database(op),
                        }))
                    }
                    _ => None,
                };

                self.owed.insert(call.idempotency_key(), owed.clone());
                Outcome::Applied {
                    detail: detail(),
                    outputs: BTreeMap::new(),
                    owed,
                    also_owed: Vec::new(),
                }
            }
        }
    }

    /// A call reaches its target although its sender was killed.
    pub fn land(&mut self, call: &Call, fate: Fate) {
        if call.act == Act::Apply {
            self.take(call, fate);
        }
    }

    /// Performs the operation.
    pub fn apply(&mut self, call: &Call) {
        assert_eq!(call.act, Act::Apply);
        let times = self.done.entry(call.idempotency_key()).or_default();
        *times += 1;
        if *times == 1 {
            self.order.push(call.stage.clone());
        }

        let redo = matches!(recovery(&call.op), Recovery::Redo | Recovery::CheckThenRedo);
        assert!(
            *times == 1 || redo,
            "S7: {} was done {times} times",
            call.idempotency_key()
        );
    }

    pub fn was_done(&self, call: &Call) -> bool {
        self.done.contains_key(&call.idempotency_key())
    }

    pub fn has(&self, execution: &str, stage: &str) -> bool {
        self.done.contains_key(&format!("{execution}/{stage}"))
    }
}

/// A retry whose delay the target asks for.
pub const AFTER: RetryAdvice = RetryAdvice::After(Duration::from_secs(7));
