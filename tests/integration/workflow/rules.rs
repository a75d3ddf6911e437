//! The workflow rules, one at a time.

use std::time::Duration;

use pointsman_workflow::{
    Cause, Claimed, Engine, EngineAction, ExecutionView, Gate, ObligationId, Op, OrderVerb,
    Outcome, OutcomeReceipt, Plan, Refusal, RetryAdvice, State, Subject,
};

use crate::workflow::flows::{APART, EVENTFUL, RIVAL, by, flip, plan, plan_to};
use crate::workflow::run::{Run, automation_off};
use crate::workflow::world::{AFTER, Fate};

const SECOND: Duration = Duration::from_secs(1);

/// Stores and advances until nothing more happens without outside input.
pub fn settle(run: &mut Run) {
    for _ in 0..50 {
        run.advance();
        if run.batch.is_none() {
            return;
        }
        run.stored();
    }
    panic!("it never rests");
}

pub fn begun(text: &str) -> Run {
    let mut run = Run::new(5);
    run.start(&plan(text), flip(1)).unwrap();
    settle(&mut run);
    run
}

fn stages(run: &Run) -> Vec<&str> {
    run.calls.iter().map(|call| call.stage.as_str()).collect()
}

pub fn perform(run: &mut Run, stage: &str, fate: Fate) {
    let at = run
        .calls
        .iter()
        .position(|call| call.stage == stage)
        .unwrap_or_else(|| panic!("{stage} is not called: {:?}", stages(run)));
    run.perform(at, fate);
    settle(run);
}

pub fn view(run: &Run) -> ExecutionView {
    run.engine
        .executions(run.now)
        .next()
        .expect("one is under way")
}

pub fn state(run: &Run, stage: &str) -> String {
    let view = view(run);
    view.stages
        .into_iter()
        .find(|view| view.name == stage)
        .unwrap()
        .state
        .to_string()
}

pub fn of(run: &Run, stage: &str) -> Subject {
    Subject::Stage {
        execution: view(run).id,
        stage: stage.into(),
    }
}

pub fn whole(run: &Run) -> Subject {
    Subject::Execution(view(run).id)
}

pub fn say(run: &mut Run, of: Subject, word: OrderVerb) {
    run.order(of, word).unwrap();
    settle(run);
}

/// Gives an order that must not fit the present state. Returns the reason.
#[track_caller]
pub fn refused(run: &mut Run, of: Subject, word: OrderVerb) -> String {
    match run.order(of, word) {
        Err(Refusal::NotApplicable(why)) => why,
        other => panic!("`{word}` is not refused as unfit: {other:?}"),
    }
}

#[track_caller]
pub fn assert_names(message: &str, names: &[&str]) {
    assert!(
        names.iter().all(|name| message.contains(name)),
        "{names:?} are not all in: {message}"
    );
}

/// The refusal of a start while the running execution holds `what`.
fn busy(run: &Run, what: Claimed) -> Refusal {
    Refusal::Busy {
        what,
        execution: view(run).id.to_string(),
        waits: false,
    }
}

#[test]
fn stages_without_needs_run_in_parallel() {
    let run = begun(EVENTFUL);
    assert_eq!(stages(&run), ["prescale", "demote", "promote"]);
    assert!(
        run.calls
            .iter()
            .all(|call| call.attempt == 1 && !call.approved)
    );
    let keys: Vec<_> = run
        .calls
        .iter()
        .map(|call| call.idempotency_key())
        .collect();
    assert!(
        keys[0].starts_with("eventful-0-") && keys[0].ends_with("/prescale"),
        "{keys:?}"
    );

    // The token consists of the epoch and the index of the intent.
    assert_eq!((run.calls[0].token.epoch, run.calls[0].token.index), (1, 1));
}

#[test]
fn a_flip_starts_one_execution_even_after_a_restart_or_much_later() {
    let mut run = Run::new(5);
    let plan = plan(EVENTFUL);
    run.start(&plan, flip(4)).unwrap();

    // The same flip is offered again before the first start is stored.
    assert!(matches!(
        run.start(&plan, flip(4)),
        Err(Refusal::Busy { .. })
    ));
    settle(&mut run);
    for generation in [4, 3] {
        let refusal = run.start(&plan, flip(generation)).unwrap_err();
        let workflow = "eventful".to_owned();
        let region = "region-b".to_owned();
        assert_eq!(
            refusal,
            Refusal::AlreadyRan {
                workflow,
                region,
                generation: 4
            }
        );
    }

    let refusal = run.start(&plan, flip(5)).unwrap_err();
    assert_eq!(refusal, busy(&run, Claimed::Workflow("eventful".into())));
    run.calm();
    run.crash(0, |_| Fate::Honest);
    assert!(matches!(
        run.start(&plan, flip(4)),
        Err(Refusal::AlreadyRan { generation: 4, .. })
    ));

    // The journal keeps only the mark that the workflow ran for this flip.
    let marks = run.journal.marks();
    let mut engine = Engine::restore(9, marks, [], run.now.mono).unwrap();
    let again = engine.start(plan.clone(), flip(4), &Gate::Open, &mut run.rng);
    assert!(matches!(again, Err(Refusal::AlreadyRan { .. })));
    assert!(run.start(&plan, flip(5)).is_ok());

    // An operator may start it at any time.
    run.calm();
    assert!(run.start(&plan, Cause::Person(by("drill"))).is_ok());
}

#[test]
fn one_execution_at_a_time_for_each_workflow_and_each_cluster() {
    let mut run = begun(EVENTFUL);
    let refusal = run.start(&plan(RIVAL), flip(1)).unwrap_err();
    assert_eq!(refusal, busy(&run, Claimed::Cluster("petstore".into())));
    run.start(&plan(APART), flip(1)).unwrap();
    settle(&mut run);
    assert_eq!(run.engine.len(), 2);
    run.calm();
    assert!(run.start(&plan(RIVAL), flip(1)).is_ok());
}

#[test]
fn a_request_that_cannot_be_stored_is_dropped_and_may_be_repeated() {
    let mut run = Run::new(5);
    let plan = plan(EVENTFUL);
    let receipt = run.start(&plan, flip(1)).unwrap();
    run.advance();
    run.batch = None;
    assert_eq!(
        run.engine
            .store_failed("no space left", run.now.mono, &mut run.rng),
        [receipt]
    );
    let refusal = run.start(&plan, flip(1)).unwrap_err();
    assert_eq!(
        refusal,
        Refusal::Closed("the store is failing: no space left".into())
    );

    // The engine retries the store automatically, at growing intervals.
    let wake = run.engine.wake().unwrap();
    assert_eq!(wake.since(run.now.mono), Duration::from_millis(100));
    run.advance();
    assert!(run.batch.is_none(), "not before");
    run.sleep_till_woken();
    run.advance();
    assert_eq!(
        run.batch.as_ref().map(Vec::len),
        Some(0),
        "with nothing to write, an empty batch"
    );
    run.store_failed();
    assert_eq!(
        run.engine.wake().unwrap().since(run.now.mono),
        Duration::from_millis(200)
    );
    run.sleep_till_woken();
    run.advance();
    run.stored();
    run.start(&plan, flip(1)).unwrap();
    run.calm();
    assert_eq!(run.auditor.settled, 1);
}

#[test]
fn an_outcome_that_cannot_be_stored_is_not_lost() {
    let mut run = begun(EVENTFUL);
    let at = run
        .calls
        .iter()
        .position(|call| call.stage == "prescale")
        .unwrap();
    run.perform(at, Fate::Honest);
    run.advance();
    run.store_failed();
    run.advance();
    assert_eq!(
        state(&run, "prescale"),
        "running",
        "not believed before it is durable"
    );
    assert_eq!(view(&run).state, State::Paused);
    assert_eq!(
        view(&run).why.as_deref(),
        Some("the store is failing: no space left on device")
    );
    run.sleep_till_woken();
    settle(&mut run);
    assert_eq!(state(&run, "prescale"), "applied");
    assert_eq!(view(&run).state, State::Running);
}

#[test]
fn a_closed_gate_starts_no_stage_and_suspends_timeouts() {
    let mut run = begun(EVENTFUL);
    run.gate = automation_off();
    settle(&mut run);
    assert_eq!(view(&run).state, State::Paused);
    assert_eq!(
        view(&run).why.as_deref(),
        Some("automation is off (ada: maintenance)")
    );
    let refusal = run.start(&plan(APART), flip(1)).unwrap_err();
    assert_eq!(refusal.to_string(), "automation is off (ada: maintenance)");

    // Calls in flight end and are recorded, but nothing follows from them.
    perform(&mut run, "promote", Fate::Honest);
    perform(&mut run, "prescale", Fate::Refused(RetryAdvice::Backoff));
    assert_eq!(
        (
            state(&run, "promote").as_str(),
            state(&run, "warm").as_str()
        ),
        ("applied", "waiting")
    );
    assert_eq!(stages(&run), ["demote"]);
    run.sleep(5 * 3600 * SECOND);
    perform(&mut run, "demote", Fate::Honest);
    assert_eq!(state(&run, "prescale"), "backing_off", "its time is not up");
    run.gate = Gate::Open;
    settle(&mut run);
    assert_eq!(view(&run).state, State::Running);
    assert_eq!(stages(&run), ["prescale", "warm", "flush"]);
}

#[test]
fn an_execution_that_times_out_waits_for_an_operator() {
    let text = r#"
version: 1
name: slow
timeout: 1m
stages:
  it: {agent: capacity, timeout: 1h, retry: {max_attempts: 50, initial_interval: 25s, max_interval: 25s, jitter: none}}
"#;
    let mut run = begun(text);
    for _ in 0..3 {
        perform(&mut run, "it", Fate::Refused(RetryAdvice::Backoff));
        run.sleep_till_woken();
        settle(&mut run);
    }

    assert_eq!((view(&run).state, stages(&run).len()), (State::Paused, 0));
    let why = view(&run).why.unwrap();
    assert_eq!(why, "timed out after 1m");
    let decision = view(&run).decisions.remove(0);
    assert_eq!(
        (decision.stage, decision.choices),
        (None, vec![OrderVerb::Resume, OrderVerb::Cancel])
    );
    let of = whole(&run);
    say(&mut run, of, OrderVerb::Resume);
    assert_eq!(view(&run).state, State::Running);
    run.calm();
    run.check_ends();
}

#[test]
fn pause_lets_running_calls_finish_and_starts_no_new_ones() {
    let mut run = begun(EVENTFUL);
    let of = whole(&run);
    say(&mut run, of.clone(), OrderVerb::Pause);
    perform(&mut run, "promote", Fate::Honest);
    assert!(!stages(&run).contains(&"warm"));
    assert_names(
        &refused(&mut run, of.clone(), OrderVerb::Pause),
        &["ada", "because"],
    );
    say(&mut run, of.clone(), OrderVerb::Resume);
    assert!(stages(&run).contains(&"warm"));
    refused(&mut run, of, OrderVerb::Resume);
}

#[test]
fn an_attempt_that_may_not_be_made_does_not_stay_running() {
    for is_paused in [true, false] {
        let mut run = Run::new(5);
        run.start(&plan(EVENTFUL), flip(1)).unwrap();
        run.advance();
        run.stored();
        run.advance();

        // The intents are on their way to the store.
        let all = whole(&run);
        if is_paused {
            run.order(all.clone(), OrderVerb::Pause).unwrap();
        } else {
            run.engine.disarm(Some("the state is behind".to_owned()));
        }

        run.stored();
        settle(&mut run);
        assert!(!stages(&run).contains(&"promote"));
        assert_eq!(state(&run, "promote"), "backing_off");

        if is_paused {
            run.order(all, OrderVerb::Resume).unwrap();
        } else {
            run.engine.disarm(None);
        }

        settle(&mut run);
        assert!(stages(&run).contains(&"promote"));
        run.calm();
        run.check_ends();
    }
}

#[test]
fn cancel_waits_for_running_calls_and_unknown_outcomes() {
    let mut run = begun(EVENTFUL);
    let of = whole(&run);
    say(&mut run, of.clone(), OrderVerb::Cancel);
    assert_eq!(view(&run).state, State::Cancelling);
    perform(&mut run, "prescale", Fate::Refused(RetryAdvice::Backoff));
    perform(&mut run, "demote", Fate::Honest);
    assert_names(
        &refused(&mut run, of, OrderVerb::Cancel),
        &["ada", "because"],
    );

    // The stage may have taken effect, which must be found out before the cancellation ends.
    perform(&mut run, "promote", Fate::DoneUnknown);
    assert_eq!(
        (view(&run).state, stages(&run)),
        (State::Cancelling, vec!["promote"])
    );
    perform(&mut run, "promote", Fate::Honest);
    let over = run.engine.settled().next().unwrap();
    assert_eq!(
        (over.state, over.why.as_deref()),
        (State::Cancelled, Some("ada: because"))
    );
    let states: Vec<_> = over
        .stages
        .iter()
        .map(|stage| stage.state.as_str())
        .collect();
    assert_eq!(
        states[..4],
        ["backing_off", "applied", "applied", "waiting"]
    );
}

#[test]
fn an_intent_without_a_call_does_not_delay_a_cancel() {
    let mut run = Run::new(5);
    run.start(&plan(APART), flip(1)).unwrap();
    run.advance();
    run.stored();
    run.advance();
    run.stored();

    // The intents are durable, but the gate closes before any agent is called.
    run.gate = automation_off();
    settle(&mut run);
    assert!(run.calls.is_empty());
    let of = whole(&run);
    say(&mut run, of, OrderVerb::Cancel);
    assert_eq!(run.engine.settled().next().unwrap().state, State::Cancelled);
}

#[test]
fn on_failure_pauses_aborts_or_continues() {
    // on_failure: pause
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::Refused(RetryAdvice::Never));
    assert_eq!(
        (view(&run).state, state(&run, "promote").as_str()),
        (State::Paused, "failed")
    );
    assert_eq!(
        view(&run).why.as_deref(),
        Some("stage `promote` is failed: not now")
    );
    assert_eq!(
        view(&run).decisions[0].choices,
        [OrderVerb::Retry, OrderVerb::Skip, OrderVerb::Cancel]
    );
    let of_whole = whole(&run);
    let refusal = refused(&mut run, of_whole, OrderVerb::Resume);
    let id = view(&run).id;
    let commands =
        ["retry", "skip"].map(|word| format!("\n  pointsman workflow {word} {id} --reason \"…\""));
    assert!(
        refusal.contains("`promote`") && refusal.ends_with(&commands.concat()),
        "{refusal}"
    );
    let of_promote = of(&run, "promote");
    say(&mut run, of_promote, OrderVerb::Retry);
    assert_eq!(
        run.calls
            .last()
            .map(|call| (call.stage.as_str(), call.attempt)),
        Some(("promote", 2))
    );

    // on_failure: continue
    for _ in 0..4 {
        perform(&mut run, "prescale", Fate::Refused(RetryAdvice::Backoff));
        run.sleep(30 * SECOND);
        settle(&mut run);
    }

    assert_eq!(state(&run, "prescale"), "failed");
    assert_eq!(view(&run).state, State::Running);
    run.calm();
    let over = run.engine.settled().next().unwrap();
    assert_eq!(
        (over.state, over.why.as_deref()),
        (State::SucceededWithExceptions, Some("`prescale` failed"))
    );
    assert_eq!(over.stages[0].why, "given up after 4 attempts: not now");

    // on_failure: abort
    let mut run = begun(APART);
    perform(&mut run, "one", Fate::Refused(RetryAdvice::Never));
    assert_eq!(view(&run).state, State::Failing);
    assert_eq!(stages(&run), ["two"], "what is under way ends first");
    perform(&mut run, "two", Fate::Honest);
    let over = run.engine.settled().next().unwrap();
    assert_eq!(
        (over.state, over.why.as_deref()),
        (State::Failed, Some("stage `one` failed: not now"))
    );
    assert_eq!(over.stages[2].state.as_str(), "waiting");
}

#[test]
fn a_stage_that_times_out_is_given_up_between_two_attempts() {
    let text = r#"
version: 1
name: short
stages:
  it: {agent: capacity, timeout: 10s, attempt_timeout: 4s, retry: {max_attempts: 50, initial_interval: 3s, jitter: none}}
"#;
    let mut run = begun(text);
    assert_eq!(run.calls[0].timeout, 4 * SECOND);
    run.sleep(4 * SECOND);
    perform(&mut run, "it", Fate::Refused(RetryAdvice::Backoff));
    run.sleep(3 * SECOND);
    settle(&mut run);
    assert_eq!(
        run.calls[0].timeout,
        3 * SECOND,
        "no longer than the stage has got"
    );
    run.sleep(2 * SECOND);
    perform(&mut run, "it", Fate::Refused(RetryAdvice::Backoff));
    assert_eq!(state(&run, "it"), "failed");
    assert_eq!(
        view(&run).stages[0].why,
        "no time left for another attempt: not now"
    );

    // A wait that the target asks for counts too.
    let mut run = begun(text);
    perform(&mut run, "it", Fate::Refused(AFTER));
    run.sleep(6 * SECOND);
    settle(&mut run);
    assert_eq!(state(&run, "it"), "backing_off", "7 s were asked for");

    // The timeout does not run while the execution is paused; afterwards it begins again.
    let of = whole(&run);
    say(&mut run, of.clone(), OrderVerb::Pause);
    run.sleep(100 * SECOND);
    settle(&mut run);
    assert_eq!(state(&run, "it"), "backing_off");
    say(&mut run, of, OrderVerb::Resume);
    assert_eq!(stages(&run), ["it"]);

    // The timeout can also pass between two attempts, while the process sleeps.
    perform(&mut run, "it", Fate::Refused(RetryAdvice::Backoff));
    run.sleep(60 * SECOND);
    settle(&mut run);
    assert_eq!(view(&run).stages[0].why, "timed out after 10s: not now");
}

#[test]
fn an_approval_is_for_the_stage_that_asked() {
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::Asks);
    assert_eq!(state(&run, "promote"), "asking");
    assert_eq!(
        view(&run).why.as_deref(),
        Some("stage `promote` is asking: may I?")
    );
    assert_eq!(
        view(&run).decisions[0].choices,
        [
            OrderVerb::Approve,
            OrderVerb::Decline,
            OrderVerb::Skip,
            OrderVerb::Cancel
        ]
    );

    // Other stages continue meanwhile, except those that need this stage.
    perform(&mut run, "prescale", Fate::Honest);
    assert_eq!(stages(&run), ["demote"]);
    let asking = of(&run, "promote");
    assert_names(
        &refused(&mut run, asking.clone(), OrderVerb::Applied),
        &["approve", "decline", "skip"],
    );
    say(&mut run, asking.clone(), OrderVerb::Decline);
    assert_eq!(
        (state(&run, "promote").as_str(), view(&run).state),
        ("declined", State::Paused)
    );
    assert_eq!(
        view(&run).decisions[0].choices,
        [OrderVerb::Approve, OrderVerb::Skip, OrderVerb::Cancel]
    );
    say(&mut run, asking, OrderVerb::Approve);
    let call = run
        .calls
        .iter()
        .find(|call| call.stage == "promote")
        .unwrap();
    assert!(call.approved && call.attempt == 2);
    assert!(
        !run.calls
            .iter()
            .any(|call| call.stage != "promote" && call.approved)
    );

    // After a restart and in later attempts too.
    perform(&mut run, "promote", Fate::Refused(RetryAdvice::Backoff));
    run.crash(0, |_| Fate::Honest);
    run.sleep(10 * SECOND);
    settle(&mut run);
    assert!(
        run.calls
            .iter()
            .find(|call| call.stage == "promote")
            .unwrap()
            .approved
    );
}

#[test]
fn an_unknown_outcome_is_inspected_before_an_operator_is_asked() {
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::DoneUnknown);
    assert_eq!(state(&run, "promote"), "looking");
    let looking = of(&run, "promote");
    let refusal = refused(&mut run, looking.clone(), OrderVerb::Skip);
    assert_names(&refusal, &["resolve applied", "resolve not-applied"]);
    for _ in 0..2000 {
        if stages(&run).contains(&"promote") {
            perform(&mut run, "promote", Fate::IdleUnknown);
        } else if state(&run, "promote") == "unresolved" {
            break;
        } else {
            run.sleep_till_woken();
            settle(&mut run);
        }
    }

    assert_eq!(
        state(&run, "promote"),
        "unresolved",
        "when its time is up, an operator is asked"
    );
    assert!(
        view(&run)
            .decisions
            .iter()
            .any(|decision| decision.stage.as_deref() == Some("promote"))
    );
    assert!(!run.engine.owes("region-b"));
    say(&mut run, looking, OrderVerb::Applied);
    assert_eq!(state(&run, "promote"), "vouched");

    // Nothing shows that the old writer was fenced, so its demotion remains an obligation.
    assert!(run.engine.owes("region-b"));
    let owed = run
        .calls
        .iter()
        .find(|call| call.stage.starts_with("promote/owed-"))
        .unwrap();
    let Op::Database(fence) = &owed.op else {
        panic!()
    };

    assert_eq!(fence.region, "region-b");
}

#[test]
fn an_unknown_outcome_that_cannot_be_inspected_goes_to_an_operator_at_once() {
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::Honest);
    perform(&mut run, "flush", Fate::IdleUnknown);
    assert_eq!(state(&run, "flush"), "unresolved");
    let of_flush = of(&run, "flush");
    say(&mut run, of_flush, OrderVerb::NotApplied);
    assert_eq!(
        run.calls
            .iter()
            .find(|call| call.stage == "flush")
            .map(|call| call.attempt),
        Some(2)
    );
}

#[test]
fn a_stale_fencing_token_pauses_the_execution() {
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::Stale);
    assert_eq!(
        (state(&run, "promote").as_str(), view(&run).state),
        ("fenced", State::Paused)
    );
    perform(&mut run, "prescale", Fate::Refused(RetryAdvice::Backoff));
    run.sleep(60 * SECOND);
    settle(&mut run);
    assert_eq!(state(&run, "prescale"), "backing_off", "nothing new begins");
}

#[test]
fn an_unresponsive_agent_is_given_up_but_its_late_answer_counts() {
    let mut run = begun(EVENTFUL);
    let at = run
        .calls
        .iter()
        .position(|call| call.stage == "promote")
        .unwrap();
    let call = run.calls.remove(at);
    run.sleep(call.aborted_after() + SECOND);
    settle(&mut run);
    assert_eq!(state(&run, "promote"), "running");
    run.sleep(2 * SECOND);
    settle(&mut run);
    assert_eq!(
        state(&run, "promote"),
        "looking",
        "given up, and looked after"
    );
    let outcome = run.world.take(&call, Fate::Owes);

    // For a call that was given up, only an answer with a definite outcome is still of use.
    let unknown = Outcome::Unknown {
        reason: "?".into(),
        shut: None,
    };
    assert_eq!(run.engine.outcome(&call, unknown), OutcomeReceipt::Late);
    assert_eq!(
        run.engine.outcome(&call, outcome.clone()),
        OutcomeReceipt::Taken
    );
    assert_eq!(
        run.engine.outcome(&call, outcome.clone()),
        OutcomeReceipt::Late,
        "once"
    );
    settle(&mut run);
    assert_eq!(state(&run, "promote"), "applied");
    assert!(run.engine.owes("region-b"));
    run.calm();

    // An obligation that was met stays met, however often the answer arrives.
    assert_eq!(run.engine.outcome(&call, outcome), OutcomeReceipt::Late);
    settle(&mut run);
    assert!(!run.engine.owes("region-b"));
}

#[test]
fn a_late_answer_adds_its_obligation_although_the_stage_is_settled() {
    let mut run = begun(EVENTFUL);
    let at = run
        .calls
        .iter()
        .position(|call| call.stage == "promote")
        .unwrap();
    let call = run.calls.remove(at);
    run.sleep(call.aborted_after() + 3 * SECOND);
    settle(&mut run);

    // The observation finds the stage done, but cannot know what it left undone.
    let at = run
        .calls
        .iter()
        .position(|call| call.stage == "promote")
        .unwrap();
    run.world.apply(&call);
    run.perform(at, Fate::Honest);
    settle(&mut run);
    assert_eq!(
        (state(&run, "promote").as_str(), run.engine.owes("region-b")),
        ("applied", false)
    );
    let mut world = crate::workflow::world::World::default();
    let outcome = world.take(&call, Fate::Owes);
    assert_eq!(
        run.engine.outcome(&call, outcome.clone()),
        OutcomeReceipt::Late
    );
    assert_eq!(run.engine.outcome(&call, outcome), OutcomeReceipt::Late);
    settle(&mut run);
    assert_eq!(run.engine.obligations(run.now).count(), 1);
}

#[test]
fn a_demotion_of_an_unreachable_target_is_deferred_after_ten_seconds() {
    let mut run = begun(EVENTFUL);
    let began = run.now.mono;
    while state(&run, "demote") != "deferred" {
        if let Some(call) = run.calls.iter().find(|call| call.stage == "demote") {
            let left = Duration::from_secs(10)
                .saturating_sub(run.now.mono.since(began))
                .max(SECOND);
            assert!(
                call.timeout <= left,
                "a dead address does not use up more than its share"
            );
            perform(&mut run, "demote", Fate::Unreachable);
        } else {
            run.sleep_till_woken();
            settle(&mut run);
        }
        assert!(run.now.mono.since(began) <= 11 * SECOND);
    }

    assert!(run.now.mono.since(began) >= 10 * SECOND);
    let owed: Vec<_> = run.engine.obligations(run.now).collect();
    assert_eq!(
        (owed.len(), owed[0].region.as_str(), owed[0].stage.as_str()),
        (1, "region-b", "demote")
    );

    // Once the target is reached, the stage gets its whole timeout.
    let mut run = begun(EVENTFUL);
    perform(&mut run, "demote", Fate::IdleUnknown);
    perform(&mut run, "demote", Fate::Honest);
    run.sleep(5 * SECOND);
    settle(&mut run);
    let call = run
        .calls
        .iter()
        .find(|call| call.stage == "demote")
        .unwrap();
    assert_eq!(call.timeout, 120 * SECOND);
}

#[test]
fn an_obligation_is_retried_until_met_and_quarantines_its_region() {
    let mut run = Run::new(5);
    let back = plan_to(EVENTFUL, "region-b");
    let forth = plan(EVENTFUL);
    run.start(&back, flip(1)).unwrap();
    settle(&mut run);
    while !run.engine.owes("region-a") {
        match run.calls.iter().position(|call| call.stage == "demote") {
            Some(at) => drop(run.perform(at, Fate::Unreachable)),
            None => run.sleep_till_woken(),
        }
        settle(&mut run);
    }

    for _ in 0..400 {
        settle(&mut run);
        let next = run
            .calls
            .iter()
            .position(|call| !call.stage.contains("owed"));
        match next {
            Some(at) => drop(run.perform(at, Fate::Honest)),
            None if run.engine.is_empty() => break,
            None => run.sleep_till_woken(),
        }
    }

    let refusal = run.start(&forth, flip(2)).unwrap_err();
    assert!(
        matches!(&refusal, Refusal::Owes { region, .. } if region == "region-a"),
        "{refusal}"
    );

    // The region is down for an hour, restarts included: the intervals between attempts grow up to
    // a minute.
    let mut tries = 0;
    let began = run.now.wall;
    let mut longest = Duration::ZERO;
    let mut last = run.now.mono;
    while run.now.wall.duration_since(began).as_secs() < 3600 {
        settle(&mut run);
        match run
            .calls
            .iter()
            .position(|call| call.stage.contains("owed"))
        {
            Some(at) => {
                tries += 1;
                longest = longest.max(run.now.mono.since(last));
                last = run.now.mono;
                run.perform(at, Fate::Unreachable);
                if tries % 20 == 0 {
                    settle(&mut run);
                    run.crash(0, |_| Fate::Honest);
                    last = run.now.mono;
                }
            }
            None => run.sleep_till_woken(),
        }
    }

    assert!((60..400).contains(&tries), "{tries}");
    assert!(longest <= 60 * SECOND, "{longest:?}");
    let owed = run.engine.obligations(run.now).next().unwrap();
    assert_eq!(
        (owed.attempts, owed.why.as_str()),
        (tries, "connection refused")
    );

    // The number of records that a restart replays does not grow with the number of attempts.
    let open = run
        .journal
        .replay()
        .iter()
        .filter(|replayed| replayed.open)
        .count();
    assert_eq!(open, 1);
    assert!(
        run.journal.replay().len() <= 8,
        "{}",
        run.journal.replay().len()
    );

    // The region is back.
    settle(&mut run);
    run.engine.retry_obligations_in("region-a");
    settle(&mut run);
    let at = run
        .calls
        .iter()
        .position(|call| call.stage.contains("owed"))
        .expect("tried at once");
    run.perform(at, Fate::Honest);
    settle(&mut run);
    assert!(!run.engine.owes("region-a"));
    assert!(run.start(&forth, flip(2)).is_ok());
}

#[test]
fn an_operator_may_write_an_obligation_off() {
    let mut run = begun(EVENTFUL);
    perform(&mut run, "promote", Fate::Owes);
    let id = run.engine.obligations(run.now).next().unwrap().id;
    let of = Subject::Obligation(id);

    // It cannot be written off while an attempt runs.
    refused(&mut run, of.clone(), OrderVerb::Applied);
    let stage = format!("promote/owed-{id}");
    perform(&mut run, &stage, Fate::Unreachable);
    assert_names(
        &refused(&mut run, of.clone(), OrderVerb::Skip),
        &["retry", "resolve applied"],
    );
    say(&mut run, of, OrderVerb::Applied);
    assert!(!run.engine.owes("region-b"));
    for id in [id, ObligationId(77)] {
        let refusal = run
            .order(Subject::Obligation(id), OrderVerb::Retry)
            .unwrap_err();
        assert_eq!(refusal, Refusal::NoSuchObligation(id));
    }
}

#[test]
fn an_invalid_decision_is_refused_with_the_valid_ones() {
    let mut run = begun(EVENTFUL);
    let id = view(&run).id;
    let unknown = Subject::Execution(pointsman_workflow::ExecutionId("eventful-7-xxxx".into()));
    let refusal = run.order(unknown, OrderVerb::Pause).unwrap_err();
    assert_eq!(refusal, Refusal::NoSuchExecution("eventful-7-xxxx".into()));
    let nowhere = Subject::Stage {
        execution: id.clone(),
        stage: "promot".into(),
    };
    assert_names(
        &refused(&mut run, nowhere, OrderVerb::Skip),
        &["`promot`", "prescale", "demote"],
    );
    let running = of(&run, "promote");
    assert_names(
        &refused(&mut run, running.clone(), OrderVerb::Retry),
        &["promote", "running"],
    );

    // An order for an execution is given to a stage, and the reverse.
    refused(&mut run, running, OrderVerb::Pause);
    let of_whole = whole(&run);
    refused(&mut run, of_whole, OrderVerb::Approve);

    // Two orders at the same time: the second is checked against the state after the first.
    let dial = of(&run, "dial");
    let first = run.order(dial.clone(), OrderVerb::Skip).unwrap();
    let second = run.order(dial, OrderVerb::Skip).unwrap();
    settle(&mut run);
    assert_eq!(run.refused.len(), 1);
    assert!(first < second && run.refused[0].0 == second);
    assert_names(&run.refused[0].1.to_string(), &["dial", "skipped"]);
}

#[test]
fn executions_are_found_by_short_references() {
    let mut run = begun(EVENTFUL);
    let id = view(&run).id;
    for name in ["eventful", "eventful-0", id.0.as_str()] {
        assert_eq!(
            run.engine.execution(name, run.now).map(|view| view.id),
            Some(id.clone()),
            "{name}"
        );
    }

    assert!(run.engine.execution("event", run.now).is_none());
    run.calm();
    assert_eq!(
        run.engine.execution("eventful-0", run.now).unwrap().state,
        State::Succeeded
    );
}

#[test]
fn an_inconsistent_journal_is_refused_with_its_index() {
    let mut run = begun(APART);
    run.calm();
    let replay = |skip: usize| -> Vec<_> {
        let records = run
            .journal
            .records
            .iter()
            .enumerate()
            .filter(|(n, _)| *n != skip);
        records
            .map(|(_, (stamp, record, _))| pointsman_workflow::Replayed {
                stamp: *stamp,
                record: record.clone(),
                open: true,
            })
            .collect()
    };

    assert!(Engine::restore(2, [], replay(usize::MAX), run.now.mono).is_ok());
    for (gone, named) in [(0, 1), (1, 3)] {
        let fault = Engine::restore(2, [], replay(gone), run.now.mono).unwrap_err();
        assert_eq!(fault.index, named, "{fault}");
    }

    // The epoch of a process must be above that of every record.
    let fault = Engine::restore(1, [], replay(usize::MAX), run.now.mono).unwrap_err();
    assert_eq!(fault.index, 0, "{fault}");
}

/// The engine's part of the requirement "5 000 executions on one flip admitted within 5 s".
#[test]
fn thousands_of_executions_are_admitted_within_seconds() {
    let mut run = Run::new(5);
    let one = plan(APART);
    let plans: Vec<Plan> = (0..5000)
        .map(|n| {
            let mut plan = one.clone();
            plan.workflow = format!("w{n}");
            plan.stages.truncate(2);
            plan
        })
        .collect();
    let began = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    for plan in &plans {
        run.start(plan, flip(1)).unwrap();
    }

    let mut index = 0;
    let mut calls = 0;
    let mut batches = 0;
    while calls < 10_000 {
        let mut batch = None;
        for step in run.engine.advance(run.now, &run.gate, &mut run.rng) {
            match step {
                EngineAction::Append(entries) => batch = Some(entries.len() as u64),
                EngineAction::Perform(_) => calls += 1,
                EngineAction::Refuse(..) => panic!("nothing is refused"),
            }
        }

        if let Some(len) = batch {
            run.engine.stored(index, run.now.mono).unwrap();
            index += len;
            batches += 1;
        }
    }

    let took = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap() - began;
    assert!(
        took < Duration::from_secs(10),
        "{took:?} without optimisation"
    );
    assert!(batches < 30, "{batches} syncs");
}
