//! Checks the workflow rules on every durable record and every call that leaves the engine.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_workflow::{
    Act, Call, Cause, ExecutionId, OnFailure, Op, OrderVerb, Outcome, Plan, PlannedStage, Record,
    Recovery, Stamp, Subject, Then, recovery,
};

#[derive(Default)]
struct StageFacts {
    settled: bool,
    /// Index of the intent whose answer is not durable yet.
    open: Option<u64>,
    /// Index of an intent whose outcome is unknown: the call may have taken effect.
    unknown: Option<u64>,
    approved: bool,
    attempts: u32,
}

struct ExecutionFacts {
    plan: Plan,
    /// All stages: the regular ones, those that undo them, and those under `finally`.
    planned: Vec<PlannedStage>,
    stages: Vec<StageFacts>,
    ending: bool,
    /// The stage whose failure undoes the others, unless an operator retries it.
    undone: Option<usize>,
}

impl ExecutionFacts {
    fn new(plan: &Plan) -> Self {
        let mut planned: Vec<PlannedStage> = plan.all_stages().cloned().collect();
        let ahead = planned.len() - plan.finally.len();
        for last in &mut planned[ahead..] {
            last.needs.iter_mut().for_each(|need| *need += ahead);
        }

        let stages = planned.iter().map(|stage| StageFacts {
            settled: stage.left_out.is_some(),
            ..StageFacts::default()
        });
        Self {
            plan: plan.clone(),
            stages: stages.collect(),
            planned,
            ending: false,
            undone: None,
        }
    }

    fn is_main(&self, at: usize) -> bool {
        at < self.plan.stages.len()
    }

    /// A stage has failed permanently.
    fn failed(&mut self, at: usize) {
        let on_failure = self.planned[at].policy.on_failure;
        self.stages[at].settled = matches!(on_failure, OnFailure::Abort | OnFailure::Continue);
        self.ending |= on_failure == OnFailure::Abort;
        if on_failure == OnFailure::Rollback {
            self.undone = Some(at);
        }
    }
}

/// Reads the journal as it grows. Panics when a rule is broken, and names the rule.
#[derive(Default)]
pub struct Auditor {
    live: BTreeMap<u64, ExecutionFacts>,
    next: u64,
    epoch: u64,
    flips: BTreeSet<(String, String, u64)>,
    intents: BTreeMap<u64, (u64, Subject, Act, u32)>,
    called: BTreeSet<u64>,
    pub obligations: BTreeSet<u64>,
    pub settled: u64,
}

impl Auditor {
    pub fn record(&mut self, stamp: Stamp, record: &Record) {
        let index = stamp.token.index;
        assert_eq!(index, self.next, "S5: indices have no gaps");
        assert!(stamp.token.epoch >= self.epoch, "S5: epochs never fall");
        self.next = index + 1;
        self.epoch = stamp.token.epoch;
        match record {
            Record::Started(started) => {
                if let Cause::Flip {
                    region, generation, ..
                } = &started.cause
                {
                    let flip = (started.plan.workflow.clone(), region.clone(), *generation);
                    assert!(
                        self.flips.insert(flip.clone()),
                        "S2: a second execution for {flip:?}"
                    );
                }

                let clusters: BTreeSet<&str> = started.plan.clusters().collect();
                for other in self.live.values() {
                    assert_ne!(
                        other.plan.workflow, started.plan.workflow,
                        "S3: two executions of one workflow"
                    );
                    let shared = other
                        .plan
                        .clusters()
                        .any(|cluster| clusters.contains(cluster));
                    assert!(!shared, "S3: two executions on one cluster");
                }

                self.live.insert(index, ExecutionFacts::new(&started.plan));
            }
            Record::Intent(intent) => {
                self.intents.insert(
                    index,
                    (
                        stamp.token.epoch,
                        intent.of.clone(),
                        intent.act,
                        intent.attempt,
                    ),
                );
                if let Subject::Obligation(id) = &intent.of {
                    assert!(
                        self.obligations.contains(&id.0),
                        "an obligation that is not open is tried"
                    );
                    return;
                }

                let (execution, at) = self.stage(&intent.of);
                let needs = execution.planned[at].needs.clone();
                let op = execution.planned[at].op.clone();
                if intent.act == Act::Apply {
                    assert!(
                        needs.iter().all(|need| execution.stages[*need].settled),
                        "S10: {intent:?} before its needs"
                    );
                    let ending = execution.ending || execution.undone.is_some();
                    if execution.is_main(at) {
                        assert!(!ending, "a new attempt while the execution is ending");
                    } else {
                        let main = &execution.stages[..execution.plan.stages.len()];
                        assert!(
                            main.iter().all(|stage| stage.open.is_none()),
                            "{intent:?} too early"
                        );
                        assert!(
                            ending || main.iter().all(|stage| stage.settled),
                            "{intent:?} too early"
                        );
                    }
                }

                let stage = &mut execution.stages[at];
                assert!(!stage.settled, "{intent:?}: it is settled");
                assert_eq!(stage.open, None, "{intent:?}: a call is under way");
                match intent.act {
                    Act::Apply => {
                        let harmless = stage.unknown.is_none() || may_redo(&op);
                        assert!(harmless, "S12: {intent:?} guesses what is unknown");
                        stage.attempts += 1;
                        assert_eq!(
                            intent.attempt, stage.attempts,
                            "attempts count from 1 without gaps"
                        );
                    }
                    Act::Observe => {
                        assert!(stage.unknown.is_some(), "{intent:?}: nothing is unknown");
                    }
                }

                stage.open = Some(index);
            }
            Record::Answer(answer) => {
                let owed = matches!(&answer.outcome, Outcome::Applied { owed: Some(_), .. });
                if owed || matches!(answer.then, Then::Defer(_)) {
                    self.obligations.insert(index);
                }

                if let Subject::Obligation(id) = &answer.of {
                    if answer.then == Then::Done {
                        assert!(
                            self.obligations.remove(&id.0),
                            "an obligation is paid twice"
                        );
                    }
                    return;
                }

                let act = self.intents[&answer.intent].2;
                let (execution, at) = self.stage(&answer.of);
                let on_failure = execution.planned[at].policy.on_failure;
                let redo = may_redo(&execution.planned[at].op);
                let stage = &mut execution.stages[at];
                let known =
                    stage.open == Some(answer.intent) || stage.unknown == Some(answer.intent);
                assert!(
                    known,
                    "an answer to {}, which nobody waits for",
                    answer.intent
                );
                stage.open = None;
                match (&answer.outcome, act) {
                    (Outcome::Applied { .. } | Outcome::NotApplied { .. }, _) => {
                        stage.unknown = None;
                    }
                    (Outcome::Unknown { .. }, Act::Apply) => stage.unknown = Some(answer.intent),
                    (_, Act::Apply) => stage.unknown = None,
                    (_, Act::Observe) => {}
                }

                match &answer.then {
                    Then::Done | Then::Defer(_) => stage.settled = true,
                    // A stage with an unknown outcome may fail without an operator's answer only if
                    // it is safe to repeat, or if `on_failure` is `continue`.
                    Then::Fail { .. } => {
                        let harmless = redo || on_failure == OnFailure::Continue;
                        assert!(
                            stage.unknown.is_none() || harmless,
                            "S12: {answer:?} gives up what is unknown"
                        );
                        stage.unknown = None;
                        execution.failed(at);
                    }
                    _ => {}
                }
            }
            Record::Order(order) => match (&order.of, order.what) {
                (Subject::Obligation(id), OrderVerb::Applied) => {
                    assert!(
                        self.obligations.remove(&id.0),
                        "an obligation is paid twice"
                    );
                }
                (Subject::Obligation(_), _) => {}
                (Subject::Execution(id), word) => {
                    let ending = &mut self.execution(id).ending;
                    *ending |= word == OrderVerb::Cancel;
                }
                (of, word) => {
                    let (execution, at) = self.stage(of);
                    let redo = may_redo(&execution.planned[at].op);

                    // The engine accepts such an order only if nothing is undone.
                    if execution.undone == Some(at) {
                        execution.undone = None;
                    }

                    let stage = &mut execution.stages[at];
                    match word {
                        OrderVerb::Skip => {
                            assert!(stage.open.is_none(), "skipped while it is under way");
                            assert!(
                                stage.unknown.is_none() || redo,
                                "skipped while it may happen"
                            );
                            stage.settled = true;
                        }
                        OrderVerb::Applied => {
                            stage.settled = true;
                            stage.unknown = None;
                            stage.open = None;
                        }
                        OrderVerb::NotApplied => {
                            stage.unknown = None;
                            stage.open = None;
                        }
                        OrderVerb::Approve => stage.approved = true,
                        OrderVerb::Decline => stage.approved = false,
                        _ => {}
                    }
                }
            },
            Record::Expired(expired) => {
                if let Subject::Stage { .. } = &expired.of {
                    let (execution, at) = self.stage(&expired.of);
                    execution.failed(at);
                }
            }
            Record::Owes(_) => drop(self.obligations.insert(index)),
            Record::Settled(view) => {
                let number = view.id.number().unwrap();
                let facts = self
                    .live
                    .remove(&number)
                    .expect("what is not live cannot end");
                let ending = facts.ending || facts.undone.is_some();
                let last = facts.planned.len() - facts.plan.finally.len();
                assert!(
                    facts.stages[last..].iter().all(|stage| stage.settled),
                    "ended before `finally`"
                );
                for (stage, planned) in facts.stages.iter().zip(&facts.plan.stages) {
                    let name = &planned.name;
                    assert!(
                        stage.open.is_none(),
                        "S26: ended while `{name}` is under way"
                    );
                    let harmless = stage.unknown.is_none() || may_redo(&planned.op);
                    assert!(harmless, "S26: ended while `{name}` may happen");
                    assert!(stage.settled || ending, "ended before `{name}` was settled");
                }

                self.settled += 1;
            }
        }
    }

    /// Checks a call that leaves the engine.
    pub fn call(&mut self, call: &Call, epoch: u64) {
        let index = call.token.index;
        let Some((of_epoch, of, act, attempt)) = self.intents.get(&index).cloned() else {
            panic!("S4: {call:?} has no durable intent");
        };

        assert_eq!(call.token.epoch, of_epoch, "S4: the token is the intent's");
        assert_eq!(
            of_epoch, epoch,
            "S6: a call for the intent of an earlier process"
        );
        assert!(self.called.insert(index), "S4: one intent, two calls");
        assert_eq!(
            (call.act, call.attempt),
            (act, attempt),
            "S4: the call is the intent's"
        );
        if let Subject::Stage { execution, stage } = &of {
            assert_eq!(
                (&call.execution, &call.stage),
                (execution, stage),
                "S4: the call is the intent's"
            );
            let (facts, at) = self.stage(&of);
            let mut frozen = facts.planned[at].op.clone();
            named(&mut frozen, execution);

            // That flag describes the earlier attempts, and not the target.
            let mut called = call.op.clone();
            if let Op::Database(op) = &mut called {
                op.context.has_unconfirmed_changes = false;
            }
            assert_eq!(called, frozen, "S9: the target is the one of the admission");
            assert_eq!(
                call.approved, facts.stages[at].approved,
                "S20: approved by an operator, or not at all"
            );
        }
    }

    fn execution(&mut self, id: &ExecutionId) -> &mut ExecutionFacts {
        self.live
            .get_mut(&id.number().unwrap())
            .unwrap_or_else(|| panic!("{id} is not live"))
    }

    fn stage(&mut self, of: &Subject) -> (&mut ExecutionFacts, usize) {
        let Subject::Stage { execution, stage } = of else {
            panic!("{of} is no stage")
        };

        let facts = self.execution(execution);
        let at = facts
            .planned
            .iter()
            .position(|planned| planned.name == *stage)
            .unwrap();
        (facts, at)
    }
}

/// Whether repeating the operation does no harm.
fn may_redo(op: &Op) -> bool {
    matches!(recovery(op), Recovery::Redo | Recovery::CheckThenRedo)
}

/// Fills in the execution's id, which the test workflows refer to.
fn named(op: &mut Op, execution: &ExecutionId) {
    let fill = |text: &mut String| *text = text.replace("${execution}", &execution.0);
    match op {
        Op::Exec(exec) => exec.argv.iter_mut().for_each(fill),
        Op::Notify(notify) => fill(&mut notify.message),
        _ => {}
    }
}
