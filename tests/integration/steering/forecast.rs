//! The forecast for the loss of a region, its guard, and what it tells `capacity` stages.

use std::time::Duration;

use pointsman_decide::{EvenIf, OrderGuard, OrderKind};
use pointsman_policy::OverrideKind;
use pointsman_report::problems::{ProblemKind, problems};
use pointsman_workflow::Op;

use super::site::{IN_A_ROW, Site, State, assert_has, setup};

fn loaded(policy: &str, keys: &str, loads: &[f64]) -> Site {
    let mut site = Site::new(&setup("abc", policy, keys));
    site.report(loads);
    site
}

fn forecasts(site: &Site) -> Vec<String> {
    let each = site
        .process
        .daemon
        .balancer()
        .loss_forecasts(site.process.daemon.situation(), site.now.mono)
        .into_iter();
    each.map(|it| {
        format!(
            "{}: {}: {}",
            it.lost.concat(),
            it.describe_destinations(),
            it.verdict()
        )
    })
    .collect()
}

#[test]
fn the_forecast_follows_the_policy_and_not_the_total() {
    let mut site = loaded(IN_A_ROW, "", &[55.0, 50.0, 45.0]);
    let expected = [
        "a: b at 105 of 100: up to 5 too much",
        "b: a at 105 of 100: up to 5 too much",
        "c: b at 95 of 100: fits",
    ];
    assert_eq!(forecasts(&site), expected);
    let found = problems(
        &pointsman_report::status(&site.process.daemon, true, site.now),
        &[],
        &[],
        &[],
    );
    assert_eq!(
        found
            .iter()
            .filter(|it| it.kind == ProblemKind::Shortfall)
            .count(),
        2
    );
    site.turn("b", State::Dead);
    assert_eq!(
        forecasts(&site),
        ["a: c at 100 of 100: fits", "c: a at 100 of 100: fits"]
    );
    site.loads.clear();
    site.run(130);
    assert_eq!(
        forecasts(&site)[0],
        "a: c with 100 % of the lost load: unknown"
    );

    let first =
        |policy: &str, keys: &str, loads: &[f64]| forecasts(&loaded(policy, keys, loads)).remove(0);
    assert_eq!(
        first(IN_A_ROW, "spill: true", &[55.0, 50.0, 45.0]),
        "a: b at 105 of 100: fits with spill"
    );
    assert_eq!(
        first(IN_A_ROW, "spill: true", &[75.0, 70.0, 70.0]),
        "a: b at 145 of 100: up to 15 too much after spill"
    );
    assert_eq!(
        first("{weighted: {a: 1, b: 3, c: 1}}", "", &[20.0, 60.0, 20.0]),
        "a: b at 75 of 100, c at 25 of 100: fits"
    );
    let either =
        "{geo: {rules: [{networks: [at-a], to: {failover: [a, c]}}], default: {failover: [a, b]}}}";
    let range = "a: b at 50 to 110 of 100, c at 10 to 70 of 100: up to 10 too much";
    assert_eq!(first(either, "", &[60.0, 50.0, 10.0]), range);
    assert_eq!(
        first(either, "spill: true", &[60.0, 50.0, 10.0]),
        range,
        "b has nowhere to spill to"
    );
    assert_eq!(
        first(
            "{failover: [a, b, c]}",
            "switched_by: workflow",
            &[60.0, 50.0, 10.0]
        ),
        range
    );
}

#[test]
fn a_drain_that_would_overload_a_region_needs_its_flag() {
    let mut site = loaded(IN_A_ROW, "", &[55.0, 50.0, 10.0]);
    let drain = |site: &Site, region| site.overriding(region, OverrideKind::Drain);
    let refusal = site.order(drain(&site, 'a')).unwrap_err();
    assert_has(
        &refusal,
        "without a, the load would put b at 105 of 100: up to 5 too much",
    );
    assert_has(&refusal, "--even-if-overloaded");
    assert_eq!(site.answered(), "abc");
    site.order(drain(&site, 'a').overriding(OrderGuard::Overloaded))
        .unwrap();
    assert_has(
        &pointsman_report::status(&site.process.daemon, true, site.now).regions[0]
            .duty_why
            .clone()
            .unwrap(),
        "--even-if-overloaded",
    );
    site.order(drain(&site, 'a'))
        .expect("extending it moves nothing");

    // The load of the first drain has not arrived yet when the second is ordered.
    let mut site = loaded(IN_A_ROW, "", &[40.0, 30.0, 40.0]);
    site.order(drain(&site, 'a')).unwrap();
    assert_has(
        &site.order(drain(&site, 'c')).unwrap_err(),
        "b at 110 of 100",
    );

    let mut site = loaded("{failover: [a, b, c]}", "", &[0.0, 90.0, 50.0]);
    site.order(drain(&site, 'a')).unwrap();
    assert_has(
        &site.order(drain(&site, 'b')).unwrap_err(),
        "c at 140 of 100",
    );

    // In rolling maintenance, the region that was released last is still on its ramp. The next
    // drain ends that ramp.
    let keys = "spill: true, failback: {auto: {after: 0s, over: 10m}}";
    let mut site = loaded("{sticky: {among: [a, b, c]}}", keys, &[70.0, 70.0, 5.0]);
    site.order(drain(&site, 'c')).unwrap();
    site.order(OrderKind::Release { region: "c".into() })
        .unwrap();
    site.order(drain(&site, 'b')).unwrap();
    assert!(site.percent(10, 'c') > 45.0);

    let mut site = loaded(IN_A_ROW, "", &[55.0]);
    assert_has(
        &site.order(drain(&site, 'a')).unwrap_err(),
        "the load of b is not known",
    );
    site.turn("a", State::Dead);
    site.order(drain(&site, 'a')).expect("it has no clients");

    let mut site = loaded("{failover: [a, b]}", "switched_by: workflow", &[90.0, 90.0]);
    site.order(drain(&site, 'a'))
        .expect("a drain does not move this service");
}

#[test]
fn a_drill_is_guarded_and_a_real_move_is_not() {
    let mut site = loaded("{failover: [a, b]}", "failback: manual", &[80.0, 70.0]);
    let workflow = "move".to_owned();
    let activate = Some("b".to_owned());
    let deactivate = "a".to_owned();
    let expires = site.now.after(Duration::from_secs(600)).wall;
    let drill = |percent, whole| {
        let workflow = workflow.clone();
        let activate = activate.clone();
        let deactivate = deactivate.clone();
        OrderKind::Drill {
            workflow,
            activate,
            deactivate,
            percent,
            whole,
            expires,
            even_if_overloaded: false,
        }
    };

    assert_has(
        &site.order(drill(50, false)).unwrap_err(),
        "could bring b to a load of 110, above its capacity of 100",
    );
    loaded("{failover: [a, b]}", "failback: manual", &[80.0, 70.0])
        .order(drill(25, false))
        .unwrap();
    loaded("{failover: [a, b]}", "failback: manual", &[80.0, 70.0])
        .order(drill(1, true))
        .expect("the workflow adds capacity");
    site.order(drill(50, false).overriding(OrderGuard::Overloaded))
        .unwrap();
}

/// The percentage and the need of the `capacity` stage of a move from a to b.
fn requested(mut site: Site) -> (u32, Option<(f64, f64)>) {
    let workflow = "move".to_owned();
    let activate = Some("b".to_owned());
    let deactivate = "a".to_owned();
    site.order(OrderKind::Run {
        workflow,
        activate,
        deactivate,
        parameters: [].into(),
        even_if: EvenIf::default(),
    })
    .unwrap();
    let [Op::Capacity(op)] = site.calls.as_slice() else {
        panic!("{:?}", site.calls)
    };

    (op.percent, op.need.map(|need| (need.load, need.shortfall)))
}

#[test]
fn a_capacity_stage_is_sized_by_the_load_before_the_loss() {
    let site = || {
        loaded(
            "{failover: [a, b]}",
            "switched_by: workflow, failback: manual",
            &[80.0, 40.0],
        )
    };

    assert_eq!(requested(site()), (150, Some((120.0, 20.0))));

    let three = loaded(
        "{weighted: {a: 1, b: 1, c: 1}}",
        "failback: manual",
        &[40.0, 40.0, 40.0],
    );
    assert_eq!(
        requested(three),
        (150, Some((120.0, 20.0))),
        "the dial moves the clients of c too"
    );

    let mut slow = site();
    slow.report(&[3.0, 40.0]);
    slow.run(180);
    slow.turn("a", State::Dead);
    slow.run(1800);
    slow.restart();
    slow.tick();
    assert_eq!(
        requested(slow),
        (150, Some((120.0, 20.0))),
        "the loss was detected late"
    );

    let mut missed = site();
    missed.restart();
    missed.loads.insert('a', 3.0);
    missed.turn("a", State::Dead);
    assert_eq!(
        requested(missed),
        (100, None),
        "the region failed while no daemon ran"
    );
}
