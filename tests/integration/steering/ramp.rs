//! A returning region gets its clients back in steps, and waits longer if it keeps failing.

use std::time::Duration;

use pointsman_decide::{EvenIf, Event, OrderKind};
use pointsman_policy::OverrideKind;

use super::site::{Site, State, assert_has, assert_near, network, setup, try_setup};

const RAMP: &str = "failback: {auto: {after: 1m, over: 10m}}";
const LIST: &str = "{failover: [a, b, c]}";

/// A site at which region a has just become a member again.
fn returning(policy: &str) -> Site {
    let mut site = Site::new(&setup("abc", policy, RAMP));
    site.turn("a", State::Dead);
    site.turn("a", State::Healthy);
    site.run(50);
    assert!(!site.answered().contains('a'));
    site.run(5);
    site
}

#[test]
fn clients_return_gradually_and_none_goes_back() {
    let policies = [
        LIST,
        "{sticky: {among: [a, b, c]}}",
        "{all: [a, b]}",
        "{several: {count: 2, of: {failover: [a, b, c]}}}",
    ];
    for policy in policies {
        let healthy = Site::new(&setup("abc", policy, RAMP));
        let whole = healthy.percent(10, 'a');
        let mut site = returning(policy);
        let mut before = site.answers(10);
        for minute in 0..10 {
            let steps = (f64::from(minute) * 1.9).floor() + 1.0;
            assert_near(site.percent(10, 'a'), whole * steps / 20.0);
            assert_eq!(site.answer(network(10, 0)).1, 24, "{policy}: the scope");

            // Neither a restart nor a reload that renumbers the regions changes any answer.
            match minute {
                3 => site.restart(),
                6 => site.reload(setup("abcd", policy, RAMP)),
                _ => {}
            }

            assert!(site.answers(10) == before, "{policy}");
            site.run(60);
            let after = site.answers(10);
            assert!(
                before
                    .iter()
                    .zip(&after)
                    .all(|(old, new)| old == new || (new.contains('a') && !old.contains('a')))
            );
            before = after;
        }

        assert!(before == healthy.answers(10), "{policy}");
        assert_eq!(site.answer(network(10, 0)), healthy.answer(network(10, 0)));
    }
}

#[test]
fn steps_are_explained_and_not_journaled() {
    let mut site = returning(LIST);
    site.events.clear();
    site.run(300);
    assert!(
        site.events.iter().flat_map(Event::records).next().is_none(),
        "{:?}",
        site.events
    );
    let explained = site.explained(10);
    assert_has(&explained, "clients return gradually to a");
    assert_has(
        &explained,
        "it has 50 % of its clients back, and gets all of them in 5 min",
    );
    assert_has(&explained, "its network has rank");

    // A clock that is set back moves no client.
    let answers = site.answers(10);
    site.now.wall -= Duration::from_secs(86400);
    site.run(5);
    assert!(site.answers(10) == answers);
    site.run(600);
    assert_eq!(site.answered(), "a");
}

#[test]
fn a_failure_restarts_the_ramp() {
    let mut site = returning(LIST);
    site.run(300);
    site.turn("a", State::Dead);
    assert_eq!(site.answered(), "b");
    site.turn("a", State::Healthy);
    site.run(55);
    assert_near(site.percent(10, 'a'), 5.0);
}

#[test]
fn the_only_fit_region_and_operators_skip_the_ramp() {
    let mut site = returning(LIST);
    site.turn("bc", State::Dead);
    assert_eq!(site.answered(), "a");
    site.turn("b", State::Healthy);
    site.run(70);
    assert_eq!(site.answered(), "a", "it has all clients already");

    let mut site =
        returning("{geo: {rules: [{networks: [at-a], to: {failover: [a, b]}}], default: c}}");
    site.turn("b", State::Dead);
    assert_eq!(
        site.percent(10, 'a'),
        100.0,
        "no client leaves its rule because of a ramp"
    );

    let mut site = returning(LIST);
    site.order(site.overriding('a', OverrideKind::Force))
        .unwrap();
    assert_eq!(site.answered(), "a");

    let mut site = returning(LIST);
    let shares = [("a".to_owned(), 100)].into();
    site.order(OrderKind::Dial {
        service: "s".into(),
        shares,
        expires: None,
        even_if: EvenIf::default(),
    })
    .unwrap();
    assert_eq!(site.answered(), "a");
}

#[test]
fn regions_that_share_the_clients_while_they_wait_return_together() {
    let mut site = Site::new(&setup("abc", "{sticky: {among: [a, b, c]}}", RAMP));
    let before = site.answers(10);
    for region in ["a", "b", "c"] {
        site.turn(region, State::Dead);
        site.turn(region, State::Healthy);
    }

    for _ in 0..15 {
        assert!(site.answers(10) == before);
        site.tick();
    }
}

#[test]
fn the_forecast_knows_that_a_loss_ends_a_ramp() {
    let mut site = returning("{sticky: {among: [a, b, c]}}");
    site.report(&[2.0, 69.0, 69.0]);
    let forecast = site
        .process
        .daemon
        .balancer()
        .loss_forecasts(site.process.daemon.situation(), site.now.mono)
        .remove(1);
    assert_eq!(
        (&*forecast.lost[0], &*forecast.destinations[0].region),
        ("b", "a")
    );
    assert_near(forecast.destinations[0].load.unwrap().high, 70.0);
}

#[test]
fn the_wait_doubles_while_a_region_keeps_failing() {
    let mut site = Site::new(&setup(
        "abc",
        LIST,
        "failback: {auto: {after: 1m, after_max: 5m}}",
    ));
    let wait = |site: &mut Site| {
        site.turn("a", State::Dead);
        site.restart();
        site.states.clear();
        let ticks = std::iter::repeat_with(|| (site.tick(), site.answered()))
            .take(200)
            .position(|((), now)| now == "a");
        ticks.unwrap() * 5
    };

    assert_eq!([(); 5].map(|()| wait(&mut site)), [60, 120, 240, 300, 300]);
    site.run(305);
    assert_eq!(wait(&mut site), 60, "it has been stable");
    site.turn("a", State::Dead);
    site.turn("a", State::Healthy);
    assert_has(
        &site.explained(10),
        "returns after 2m; it has failed soon after its last return",
    );
}

#[test]
fn contradictory_keys_are_refused() {
    for (regions, keys, message) in [
        (
            "abc",
            "failback: {auto: {over: 48h}}",
            "`over` can be at most",
        ),
        (
            "abc",
            "failback: {auto: {after: 5m, after_max: 1m}}",
            "the wait cannot grow from 5m to 1m",
        ),
        (
            "abc",
            "failback: {auto: {forgive: 1h}}",
            "`forgive` can be at most 5m",
        ),
        (
            "abc",
            "serve_at_least: 0%",
            "a whole percentage from 1% to 100%",
        ),
        ("abc", "serve_at_least: 50", "with the percent sign"),
        (
            "abc",
            "serve_at_least: 50%, failback: manual",
            "which `failback: manual` forbids",
        ),
        (
            "abc",
            "serve_at_least: 50%, switched_by: workflow",
            "cannot have `serve_at_least`",
        ),
        (
            "abc",
            "spill: true, switched_by: workflow",
            "cannot have `spill`",
        ),
        ("abC", "spill: true", "there is none for c"),
    ] {
        let errors = try_setup(regions, LIST, keys).err().unwrap();
        assert_has(&errors, message);
        assert_has(&errors, "p.yaml:");
    }
}
