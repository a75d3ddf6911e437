//! The workflow file from the article runs unchanged and in its order, even if the process is
//! killed at any point.

use pointsman_workflow::State;

use crate::workflow::flows::{flip, plan};
use crate::workflow::run::Run;
use crate::workflow::world::Fate;

const ARTICLE: &str = include_str!("article.yaml");

#[test]
fn runs_in_the_order_of_the_file() {
    let plan = plan(ARTICLE);
    let mut run = Run::new(1);
    run.start(&plan, flip(1)).unwrap();
    run.calm();
    assert_eq!(
        run.world.order,
        ["prescale", "promote-database", "demote-database", "dial"]
    );
    assert_eq!(run.engine.settled().next().unwrap().state, State::Succeeded);
}

#[test]
fn a_dead_region_delays_the_run_by_ten_seconds_and_leaves_an_obligation() {
    let plan = plan(ARTICLE);
    let mut run = Run::new(1);
    run.start(&plan, flip(1)).unwrap();
    let began = run.now;
    for _ in 0..200 {
        run.advance();
        if run.batch.is_some() {
            run.stored();
        } else if let Some(call) = run.calls.first() {
            let fate = if call.stage.starts_with("demote") {
                Fate::Unreachable
            } else {
                Fate::Honest
            };
            run.perform(0, fate);
        } else if run.engine.is_empty() {
            break;
        } else {
            run.sleep_till_woken();
        }
    }

    let view = run.engine.settled().next().expect("it has ended").clone();
    assert_eq!(view.state, State::SucceededWithExceptions);
    assert_eq!(run.world.order, ["prescale", "promote-database", "dial"]);
    let took = run.now.mono.since(began.mono);
    assert!((10..11).contains(&took.as_secs()), "{took:?}");
    assert!(run.engine.owes("region-b"));

    // Until the obligation is met, no workflow moves traffic or a writer to region-b.
    run.start(&plan, flip(2)).unwrap(); // region-b is lost again: traffic moves away from it
    run.calm();
    assert!(!run.engine.owes("region-b"));
    assert!(
        run.world
            .order
            .iter()
            .any(|stage| stage.starts_with("demote-database/owed-"))
    );
}

#[test]
fn a_failed_stage_stops_the_run() {
    let plan = plan(ARTICLE);
    let mut run = Run::new(1);
    run.start(&plan, flip(1)).unwrap();
    for _ in 0..200 {
        run.advance();
        if run.batch.is_some() {
            run.stored();
        } else if let Some(call) = run.calls.first() {
            let never = pointsman_workflow::RetryAdvice::Never;
            let fate = if call.stage.starts_with("promote") {
                Fate::Refused(never)
            } else {
                Fate::Honest
            };
            run.perform(0, fate);
        } else if run.engine.is_empty() {
            break;
        } else {
            run.sleep_till_woken();
        }
    }

    let view = run.engine.settled().next().unwrap();
    assert_eq!(
        (view.state, view.why.as_deref()),
        (
            State::Failed,
            Some("stage `promote-database` failed: not now")
        )
    );
    assert_eq!(run.world.order, ["prescale"], "the dial was not reached");
}
