//! `on_failure: continue`: whatever happens to the stage, the workflow continues, and its final
//! state names the stage.

use pointsman_workflow::{
    Act, Engine, OrderVerb, Outcome, Record, RetryAdvice, State, Subject, Then,
};

use crate::workflow::auditor::Auditor;
use crate::workflow::flows::{flip, plan};
use crate::workflow::rules::{begun, perform, settle, state};
use crate::workflow::run::Run;
use crate::workflow::world::Fate;

/// A workflow whose first stage has `on_failure: continue` and whose second needs the first.
/// `stage` says what the first one does.
fn flow(stage: &str) -> String {
    format!(
        "\
version: 1
name: goes-on
defaults: {{retry: {{max_attempts: 2, initial_interval: 1s}}}}
stages:
  first: {{{stage}, needs: [], on_failure: continue, timeout: 10m}}
  second: {{agent: capacity, needs: [first]}}
"
    )
}

const BLIND: &str = "agent: exec, spec: {command: [flush]}";
const SEEN: &str = "agent: exec, spec: {command: [warm], observe: [is-warm]}";
const READER: &str = "agent: database, spec: {cluster: petstore, role: reader}";

#[test]
fn later_stages_run_whatever_the_outcome_of_the_stage() {
    let later = "`first` failed, and may still take effect";
    for (stage, fate, why, heard) in [
        (
            BLIND,
            Fate::IdleUnknown,
            later,
            "it is unknown whether the stage took effect: no answer in time",
        ),
        (
            BLIND,
            Fate::DoneUnknown,
            later,
            "it is unknown whether the stage took effect: no answer in time",
        ),
        (
            SEEN,
            Fate::IdleUnknown,
            later,
            "it is unknown whether the stage took effect: cannot be told from here",
        ),
        (
            BLIND,
            Fate::Stale,
            "`first` failed",
            "someone else owns its target now: someone is ahead",
        ),
        (
            READER,
            Fate::Asks,
            "`first` failed",
            "it asked for a decision, and `on_failure: continue` waits for none: may I?",
        ),
        (
            READER,
            Fate::Stale,
            "`first` failed",
            "someone else owns its target now: someone is ahead",
        ),
        (
            BLIND,
            Fate::Refused(RetryAdvice::Never),
            "`first` failed",
            "not now",
        ),
    ] {
        let mut run = begun(&flow(stage));
        let began = run.now.mono;
        while state(&run, "first") != "failed" {
            if run.calls.iter().any(|call| call.stage == "first") {
                perform(&mut run, "first", fate);
            } else {
                run.sleep_till_woken();
                settle(&mut run);
            }
            assert_eq!(
                run.decisions().len(),
                0,
                "{stage} {fate:?}: nobody is asked"
            );
        }

        // Observations that only serve to avoid asking an operator must not delay the later stages.
        assert!(run.now.mono.since(began).as_secs() < 60, "{stage} {fate:?}");
        perform(&mut run, "second", Fate::Honest);
        let over = run.engine.settled().next().unwrap();
        assert_eq!(
            (over.state, over.why.as_deref()),
            (State::SucceededWithExceptions, Some(why)),
            "{stage}"
        );
        assert_eq!(over.stages[0].why, heard, "{stage} {fate:?}");
    }
}

/// An agent that never answers is given up after its own timeout.
#[test]
fn a_hanging_hook_delays_later_stages_only_until_its_timeout() {
    let mut run = begun(&flow(BLIND));
    let call = run.calls.remove(0);
    run.sleep(call.aborted_after() + std::time::Duration::from_secs(2));
    settle(&mut run);
    assert_eq!(state(&run, "first"), "failed");
    assert_eq!(
        run.calls
            .iter()
            .map(|call| call.stage.as_str())
            .collect::<Vec<_>>(),
        ["second"]
    );

    // A late answer changes nothing.
    let outcome = Outcome::Applied {
        detail: "done".into(),
        outputs: [].into(),
        owed: None,
        also_owed: Vec::new(),
    };
    run.engine.outcome(&call, outcome);
    perform(&mut run, "second", Fate::Honest);
    assert_eq!(
        run.engine.settled().next().unwrap().state,
        State::SucceededWithExceptions
    );
}

/// Earlier versions let such a stage wait for an operator. Their journals are replayed as they
/// were, and the stage is given up afterwards.
#[test]
fn a_stage_left_waiting_by_an_earlier_version_is_given_up() {
    for (stage, fate, then, waits) in [
        (BLIND, Fate::IdleUnknown, Then::Unresolved, "unresolved"),
        (READER, Fate::Asks, Then::Ask, "asking"),
        (READER, Fate::Stale, Then::Fenced, "fenced"),
    ] {
        for ending in [false, true] {
            let mut run = Run::new(5);
            run.start(&plan(&flow(stage)), flip(1)).unwrap();
            settle(&mut run);
            run.perform(0, fate);
            run.advance();
            run.commit();
            let answer = run.journal.records.last_mut().unwrap();
            let Record::Answer(told) = &mut answer.1 else {
                panic!("{answer:?}")
            };

            told.then = then.clone();
            run.auditor = Auditor::default();
            run.journal
                .records
                .iter()
                .for_each(|(stamp, record, _)| run.auditor.record(*stamp, record));
            let engine = Engine::restore(2, [], run.journal.replay(), run.now.mono).unwrap();
            let view = engine.executions(run.now).next().unwrap();
            assert_eq!(
                (view.stages[0].state.as_str(), view.state),
                (waits, State::Paused)
            );
            run.thorough = false;
            run.crash(0, |_| Fate::Honest);
            if ending {
                let of = Subject::Execution(view.id);
                run.order(of, OrderVerb::Cancel).unwrap();
            }

            settle(&mut run);
            if !ending {
                assert!(
                    run.calls
                        .iter()
                        .all(|call| call.act == Act::Apply && call.stage == "second")
                );
                perform(&mut run, "second", Fate::Honest);
            }

            let over = run.engine.settled().next().expect("it is over").state;
            assert_eq!(
                over,
                if ending {
                    State::Cancelled
                } else {
                    State::SucceededWithExceptions
                },
                "{waits}"
            );
        }
    }
}
