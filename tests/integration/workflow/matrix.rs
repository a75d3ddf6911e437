//! One execution with many kinds of events, killed at every point, and at every pair of points.

use std::sync::LazyLock;
use std::time::Duration;

use pointsman_workflow::{Act, Call, Intent, OrderVerb, Plan, Record, RetryAdvice, State, Subject};

use crate::workflow::flows::{EVENTFUL, flip, plan};
use crate::workflow::run::Run;
use crate::workflow::world::{AFTER, Fate};
use pointsman_test_support::every;

/// The outcome of each call, by stage and attempt.
fn fate(call: &Call, region_is_back: bool) -> Fate {
    match (call.stage.as_str(), call.act, call.attempt) {
        ("prescale", Act::Apply, 1) => Fate::Refused(RetryAdvice::Backoff),
        ("prescale", Act::Apply, 2) => Fate::Refused(AFTER),
        ("demote", ..) if !region_is_back => Fate::Unreachable,
        (stage, ..) if stage.starts_with("demote/owed-") && !region_is_back => Fate::Unreachable,
        ("promote", Act::Apply, _) if !call.approved => Fate::Asks,
        ("promote", Act::Apply, _) => Fate::Owes,
        // The first observation cannot tell whether the stage took effect.
        ("promote", Act::Observe, 2) => Fate::IdleUnknown,
        ("warm", Act::Apply, 1) => Fate::IdleUnknown,
        ("warm", Act::Apply, 2) => Fate::DoneUnknown,
        ("flush", Act::Apply, 1) => Fate::DoneUnknown,
        ("dial", Act::Apply, 1) => Fate::Unreachable,
        ("tell", Act::Apply, 1) => Fate::DoneUnknown,
        _ => Fate::Honest,
    }
}

/// When to kill the process (after this number of points), and how.
#[derive(Clone, Copy, Debug)]
struct Kill {
    after: usize,
    /// How many of the calls in flight still reach their target.
    landing: usize,
}

struct Killed;

/// Counts the points at which the process can be killed, and kills it at the chosen ones.
struct Fuse {
    kills: Vec<Kill>,
    passed: usize,
}

impl Fuse {
    fn point(&mut self) -> Result<(), Killed> {
        self.passed += 1;
        match self.kills.first() {
            Some(kill) if self.passed > kill.after => Err(Killed),
            _ => Ok(()),
        }
    }
}

/// Runs until everything is over; also returns the number of points passed.
fn run(kills: &[Kill]) -> (Run, usize) {
    let mut run = Run::new(7);
    run.thorough = match kills {
        [] => true,
        [kill] => kill.landing == 1 && every(3, "thorough")(kill.after),
        _ => false,
    };
    let mut fuse = Fuse {
        kills: kills.to_vec(),
        passed: 0,
    };
    static PLAN: LazyLock<Plan> = LazyLock::new(|| plan(EVENTFUL));
    let mut idle = 0;
    for _ in 0..4000 {
        match turn(&mut run, &mut fuse, &PLAN, &mut idle) {
            Ok(true) => return (run, fuse.passed),
            Ok(false) => {}
            Err(Killed) => {
                let kill = fuse.kills.remove(0);
                fuse.passed = 0;
                run.crash(kill.landing, |call| fate(call, false));
            }
        }
    }

    let views: Vec<_> = run.engine.executions(run.now).collect();
    panic!("it never ends: {kills:?} {views:#?}");
}

/// One turn of the control loop; returns whether everything is over.
fn turn(run: &mut Run, fuse: &mut Fuse, plan: &Plan, idle: &mut u32) -> Result<bool, Killed> {
    fuse.point()?;

    // The control loop offers a flip for as long as it lasts.
    let begun = run.engine.ran(&plan.workflow, "region-b").is_some();
    assert!(
        run.start(plan, flip(4)).is_err() || !begun,
        "S2: once for each flip"
    );
    run.advance();
    if run.batch.is_some() {
        fuse.point()?;
        let first = run.commit().unwrap();
        fuse.point()?;
        run.acknowledge(first);
    } else if !run.calls.is_empty() {
        fuse.point()?;
        let region_is_back = run.engine.is_empty();
        let call = run.calls.remove(0);
        let outcome = run.world.take(&call, fate(&call, region_is_back));
        fuse.point()?;
        run.answer(call, outcome);
    } else if run.engine.is_empty() && run.engine.obligations(run.now).next().is_none() {
        return Ok(true);
    } else if let Some((of, decision)) = run.decisions().into_iter().next() {
        let word = run.wise_word(&of, &decision);
        run.order(of, word).unwrap();
    } else {
        *idle += 1;
        assert!(*idle < 500, "it only waits");
        run.sleep_till_woken();
    }

    Ok(false)
}

fn check(run: &Run, kills: &[Kill]) {
    assert_eq!(
        run.auditor.settled, 1,
        "S2, S3: one execution, whatever happens: {kills:?}"
    );
    run.check_ends();
    let view = run.engine.settled().next().unwrap();
    assert_eq!(
        view.state,
        State::SucceededWithExceptions,
        "{kills:?} {view:#?}"
    );
    assert_eq!(view.why.as_deref(), Some("`demote` deferred"), "{kills:?}");
    for stage in ["prescale", "promote", "warm", "flush", "dial", "tell"] {
        assert!(
            run.world.has(&view.id.0, stage),
            "{stage} was never done: {kills:?}"
        );
    }

    for once in ["promote", "warm", "flush", "dial"] {
        assert_eq!(
            run.world.done[&format!("{}/{once}", view.id)],
            1,
            "{once}: {kills:?}"
        );
    }

    let position = |stage: &str| {
        run.world
            .order
            .iter()
            .position(|done| done == stage)
            .unwrap()
    };

    for (before, after) in [
        ("promote", "warm"),
        ("warm", "dial"),
        ("prescale", "dial"),
        ("dial", "tell"),
    ] {
        assert!(
            position(before) < position(after),
            "{before} before {after}: {kills:?}"
        );
    }

    // The obligations of the dead region were met when it came back.
    assert!(
        run.world
            .order
            .iter()
            .any(|stage| stage.starts_with("demote/owed-")),
        "{kills:?}"
    );
    assert!(
        run.world
            .order
            .iter()
            .any(|stage| stage.starts_with("promote/owed-")),
        "{kills:?}"
    );
}

#[test]
fn without_kills_the_execution_ends_with_one_exception() {
    let (run, points) = run(&[]);
    check(&run, &[]);
    assert!(points > 100, "{points}: eventful enough");

    // Without a kill, only the stage whose outcome was reported as unknown is done twice.
    let twice: Vec<_> = run
        .world
        .done
        .iter()
        .filter(|(_, times)| **times > 1)
        .collect();
    assert_eq!(twice.len(), 1, "{twice:?}");
    assert!(twice[0].0.ends_with("/tell"));
}

#[test]
fn a_kill_at_any_point_gives_the_same_result() {
    let (_, points) = run(&[]);
    let wanted = every(5, "once");
    let mut number = 0;
    for after in 0..points {
        for landing in [0, 1, usize::MAX] {
            number += 1;
            if !wanted(number) {
                continue;
            }
            let kills = [Kill { after, landing }];
            let (run, _) = run(&kills);
            check(&run, &kills);
        }
    }
}

#[test]
fn a_second_kill_during_recovery_gives_the_same_result() {
    let (_, points) = run(&[]);
    let wanted = every(108, "again");
    let mut pairs = 0;
    for after in 0..points {
        for again in 0..14 {
            for landing in [0, usize::MAX] {
                pairs += 1;
                if !wanted(pairs) {
                    continue;
                }

                let kills = [
                    Kill { after, landing },
                    Kill {
                        after: again,
                        landing,
                    },
                ];
                let (run, _) = run(&kills);
                check(&run, &kills);
            }
        }
    }
}

#[test]
fn without_an_operator_a_killed_execution_waits_with_a_reason() {
    let (_, points) = run(&[]);
    for after in (0..points).filter(|after| every(3, "nobody")(*after)) {
        let mut run = Run::new(7);
        let mut fuse = Fuse {
            kills: vec![Kill {
                after,
                landing: usize::MAX,
            }],
            passed: 0,
        };
        let plan = plan(EVENTFUL);
        let _ = run.start(&plan, flip(4));
        let mut idle = 0;
        let mut quiet = false;
        for _ in 0..1500 {
            if !run.decisions().is_empty() && run.batch.is_none() && run.calls.is_empty() {
                run.advance();
                if run.batch.is_none() && run.calls.is_empty() {
                    quiet = true;
                    break;
                }
            }
            // `turn` would answer for the operator; here no operator answers.
            match silent_turn(&mut run, &mut fuse, &plan, &mut idle) {
                Ok(()) => {}
                Err(Killed) => {
                    fuse.kills.clear();
                    run.crash(usize::MAX, |call| fate(call, false));
                }
            }
        }

        assert!(quiet, "killed after {after}: it neither ends nor waits");
        for (_, decision) in run.decisions() {
            assert!(
                !decision.what.is_empty() && decision.choices.contains(&OrderVerb::Cancel),
                "{decision:?}"
            );
        }

        let view = run.engine.executions(run.now).next().unwrap();
        assert_eq!(view.state, State::Paused);
        assert!(view.why.is_some(), "{view:?}");

        // Once an operator answers, the execution continues.
        run.calm();
        run.check_ends();
    }
}

fn silent_turn(run: &mut Run, fuse: &mut Fuse, plan: &Plan, idle: &mut u32) -> Result<(), Killed> {
    fuse.point()?;
    if run.engine.ran(&plan.workflow, "region-b").is_none() {
        let _ = run.start(plan, flip(4));
    }

    run.advance();
    if run.batch.is_some() {
        fuse.point()?;
        let first = run.commit().unwrap();
        fuse.point()?;
        run.acknowledge(first);
    } else if !run.calls.is_empty() {
        fuse.point()?;
        let call = run.calls.remove(0);
        let outcome = run.world.take(&call, fate(&call, false));
        fuse.point()?;
        run.answer(call, outcome);
    } else if run.engine.wake().is_some() && *idle < 100 {
        *idle += 1;
        run.sleep_till_woken();
    }

    Ok(())
}

#[test]
fn a_backoff_is_waited_in_full_after_a_restart_and_never_cut_short() {
    let mut run = Run::new(3);
    let plan = plan(EVENTFUL);
    run.start(&plan, flip(4)).unwrap();
    let prescales = |record: &Record| matches!(record, Record::Intent(Intent { of: Subject::Stage { stage, .. }, .. }) if stage == "prescale");
    let asked = |run: &Run| {
        run.journal
            .records
            .iter()
            .filter(|(_, record, _)| prescales(record))
            .count()
    };

    while asked(&run) < 1 || !run.calls.iter().any(|call| call.stage == "prescale") {
        run.advance();
        run.stored();
    }

    let at = run
        .calls
        .iter()
        .position(|call| call.stage == "prescale")
        .unwrap();
    run.perform(at, Fate::Refused(AFTER));
    run.advance();
    run.stored();

    // The wait is almost over when the process is killed …
    run.sleep(Duration::from_millis(6900));
    run.crash(0, |_| Fate::Honest);
    run.advance();
    run.stored();
    let before = asked(&run);

    // … and after the restart it begins again in full.
    run.sleep(Duration::from_millis(6900));
    run.advance();
    run.stored();
    assert_eq!(asked(&run), before, "not before the full wait is over");
    run.sleep(Duration::from_millis(200));
    run.advance();
    run.stored();
    assert_eq!(asked(&run), before + 1);
}
