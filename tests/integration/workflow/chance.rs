//! Random interleavings: outcomes of every kind, repeated and late answers, operators' orders,
//! kills, store failures, closed gates, rival workflows. At the end everything works again, and
//! every execution must end.

use std::time::Duration;

use pointsman_base::{Health, Mono};
use pointsman_workflow::{
    Gate, NodeRole, ObligationId, OrderVerb, Plan, RetryAdvice, Seen, SeenDatabase, SeenNode,
    SeenRegion, Subject,
};
use proptest::prelude::*;

use crate::workflow::flows::{APART, EVENTFUL, RIVAL, by, flip, plan};
use crate::workflow::parts::THERE_AND_BACK;
use crate::workflow::run::{Run, automation_off};
use crate::workflow::world::{AFTER, Fate};
use pointsman_test_support::times;

const WORDS: [OrderVerb; 9] = [
    OrderVerb::Approve,
    OrderVerb::Decline,
    OrderVerb::Pause,
    OrderVerb::Resume,
    OrderVerb::Cancel,
    OrderVerb::Retry,
    OrderVerb::Skip,
    OrderVerb::Applied,
    OrderVerb::NotApplied,
];

#[derive(Clone, Copy, Debug)]
enum Move {
    Advance,
    Stored,
    /// The batch becomes durable, but the process is killed before it learns of that.
    StoredUnheard,
    StoreFails,
    Perform(u8, u8),
    /// An answer arrives a second time, or after its call was given up.
    Repeat(u8),
    /// The call at this position gets no answer; the flag says whether it took effect.
    Forget(u8, bool),
    Sleep(u8),
    SleepLong,
    Order(u8, u8, u8),
    /// An operator who knows the true state gives the right answer.
    Wise,
    /// The engine is given a region's health and node roles, which may be wrong.
    See(u8, u8),
    Start(u8, u8),
    Gate(u8),
    Kill(u8),
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let one = prop_oneof![
        12 => Just(Move::Advance),
        12 => Just(Move::Stored),
        1 => Just(Move::StoredUnheard),
        1 => Just(Move::StoreFails),
        14 => (any::<u8>(), any::<u8>()).prop_map(|(call, fate)| Move::Perform(call, fate)),
        2 => any::<u8>().prop_map(Move::Repeat),
        1 => (any::<u8>(), any::<bool>()).prop_map(|(call, done)| Move::Forget(call, done)),
        5 => any::<u8>().prop_map(Move::Sleep),
        1 => Just(Move::SleepLong),
        3 => (any::<u8>(), any::<u8>(), any::<u8>()).prop_map(|(a, b, c)| Move::Order(a, b, c)),
        3 => Just(Move::Wise),
        2 => (any::<u8>(), any::<u8>()).prop_map(|(health, nodes)| Move::See(health, nodes)),
        3 => (any::<u8>(), any::<u8>()).prop_map(|(flow, generation)| Move::Start(flow, generation)),
        1 => any::<u8>().prop_map(Move::Gate),
        2 => any::<u8>().prop_map(Move::Kill),
    ];
    proptest::collection::vec(one, 1..220)
}

fn fate(byte: u8) -> Fate {
    match byte % 16 {
        0..6 => Fate::Honest,
        6 => Fate::DoneUnknown,
        7 => Fate::IdleUnknown,
        8 => Fate::Refused(RetryAdvice::Backoff),
        9 => Fate::Refused(AFTER),
        10 => Fate::Refused(RetryAdvice::Never),
        11 | 12 => Fate::Unreachable,
        13 => Fate::Asks,
        14 => Fate::Stale,
        _ => Fate::Owes,
    }
}

fn see(run: &mut Run, health: u8, nodes: u8) {
    let healths = [
        Health::Healthy,
        Health::Degraded,
        Health::NoQuorum,
        Health::Unreachable,
    ];
    let health = healths[usize::from(health) % healths.len()];
    let roles = [
        NodeRole::Writer,
        NodeRole::Standby,
        NodeRole::Fenced,
        NodeRole::Silent,
    ];
    let node = |role: u8| SeenNode {
        role: roles[usize::from(role) % roles.len()],
        since: run.now.wall,
        // The time is often far enough in the past for the observation to count.
        seen: Mono(
            run.now
                .mono
                .0
                .saturating_sub(Duration::from_secs(u64::from(nodes))),
        ),
    };

    let nodes = [
        ("region-a".to_owned(), node(nodes / 4)),
        ("region-b".to_owned(), node(nodes)),
    ];
    let database = SeenDatabase {
        nodes: nodes.into(),
        ..SeenDatabase::default()
    };
    let episode = health.is_bad().then_some(1);
    let region = SeenRegion {
        health,
        since: run.now.wall,
        episode,
        wavers: false,
        presumed: false,
        lacks_only_writer: false,
    };
    let seen = Seen {
        regions: [("region-b".to_owned(), region)].into(),
        databases: [
            ("petstore".to_owned(), database.clone()),
            ("orders".to_owned(), database),
        ]
        .into(),
        ..Seen::default()
    };
    run.look(seen);
}

fn play(run: &mut Run, plans: &[Plan], step: Move) {
    match step {
        Move::Advance => run.advance(),
        Move::Stored => run.stored(),
        Move::StoredUnheard => {
            if run.commit().is_some() {
                run.crash(0, |_| Fate::Honest);
            }
        }
        Move::StoreFails => run.store_failed(),
        Move::Perform(call, byte) => {
            if !run.calls.is_empty() {
                run.perform(usize::from(call) % run.calls.len(), fate(byte));
            }
        }
        Move::Repeat(which) => {
            if !run.past.is_empty() {
                let (call, outcome) = run.past[usize::from(which) % run.past.len()].clone();
                run.engine.outcome(&call, outcome);
            }
        }
        Move::Forget(which, done) => {
            if !run.calls.is_empty() {
                let call = run.calls.remove(usize::from(which) % run.calls.len());
                let fate = if done {
                    Fate::Honest
                } else {
                    Fate::Refused(RetryAdvice::Backoff)
                };

                // The answer may still arrive later, after the engine has given the call up.
                let outcome = run.world.take(&call, fate);
                run.past.push((call, outcome));
            }
        }
        Move::See(health, nodes) => see(run, health, nodes),
        Move::Sleep(tenths) => pass(run, Duration::from_millis(u64::from(tenths) * 100)),
        Move::SleepLong => pass(run, Duration::from_secs(3 * 3600)),
        Move::Order(which, stage, word) => {
            let word = WORDS[usize::from(word) % WORDS.len()];
            if let Some(of) = anyone(run, which, stage) {
                // If the operator says that a stage took effect, or did not, that must be true; any
                // other order may make no sense.
                if matches!(word, OrderVerb::Applied | OrderVerb::NotApplied)
                    && let Subject::Stage { execution, stage } = &of
                    && (run.world.has(&execution.0, stage) != (word == OrderVerb::Applied)
                        || (word == OrderVerb::NotApplied && run.may_still_happen(&of)))
                {
                    return;
                }

                // Such an order must also name the stage.
                let knows = matches!(word, OrderVerb::Applied | OrderVerb::NotApplied);
                if !knows || !matches!(of, Subject::Execution(_)) {
                    let _ = run.order(of, word);
                }
            }
        }
        Move::Wise => {
            if let Some((of, decision)) = run.decisions().into_iter().next() {
                let word = run.wise_word(&of, &decision);
                // An operator who says that a stage did not take effect has made sure that it no
                // longer can.
                if word != OrderVerb::NotApplied || !run.may_still_happen(&of) {
                    let _ = run.order(of, word);
                }
            }
        }
        Move::Start(flow, generation) => {
            let plan = &plans[usize::from(flow) % plans.len()];
            let cause = match generation % 8 {
                0 => pointsman_workflow::Cause::Person(by("by hand")),
                n => flip(u64::from(n)),
            };
            let _ = run.start(plan, cause);
        }
        Move::Gate(which) => {
            run.gate = match which % 4 {
                0 => automation_off(),
                1 if run.batch.is_none() => Gate::StoreFailing("no space left on device".into()),
                _ => Gate::Open,
            }
        }
        Move::Kill(landing) => {
            run.crash(usize::from(landing % 4), |call| {
                fate(call.token.index as u8 ^ landing)
            });
        }
    }
}

fn pass(run: &mut Run, span: Duration) {
    run.sleep(span);
    run.break_off();
}

/// Picks an execution, a stage of one, or an obligation.
fn anyone(run: &Run, which: u8, stage: u8) -> Option<Subject> {
    let obligations: Vec<_> = run
        .engine
        .obligations(run.now)
        .map(|o| Subject::Obligation(o.id))
        .collect();
    let executions: Vec<_> = run.engine.executions(run.now).collect();
    let all = executions.len() + obligations.len();
    if all == 0 {
        return Some(Subject::Obligation(ObligationId(9999)));
    }

    let Some(execution) = executions.get(usize::from(which) % all) else {
        return obligations
            .get(usize::from(which) % all - executions.len())
            .cloned();
    };

    if stage.is_multiple_of(4) {
        return Some(Subject::Execution(execution.id.clone()));
    }

    let stage = &execution.stages[usize::from(stage / 4) % execution.stages.len()];
    Some(Subject::Stage {
        execution: execution.id.clone(),
        stage: stage.name.clone(),
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: times(100),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn random_interleavings_break_no_rule_and_terminate(seed in any::<u64>(), moves in moves()) {
        let plans = [
            plan(EVENTFUL),
            plan(RIVAL),
            plan(APART),
            plan(THERE_AND_BACK),
        ];
        let mut run = Run::new(seed);
        let _ = run.start(&plans[0], flip(1));
        for step in moves {
            play(&mut run, &plans, step);
        }

        // A batch that is being written when the calm phase begins becomes durable.
        run.stored();
        run.calm();
        run.check_ends();
    }
}
