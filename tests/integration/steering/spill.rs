//! Spill moves clients away from a region that is above its target, within the limits of the
//! policy.

use std::sync::Arc;

use pointsman_decide::{EvenIf, Event, OrderKind};
use pointsman_policy::OverrideKind;

use super::site::{IN_A_ROW, Site, State, assert_has, assert_near, network, setup};

const SPILL: &str = "spill: true";
const LIST: &str = "{failover: [a, b, c]}";

/// A site after three rounds with these loads.
fn loaded(policy: &str, loads: &[f64]) -> Site {
    let mut site = Site::new(&setup("abc", policy, SPILL));
    site.report(loads);
    site.run(90);
    site
}

#[test]
fn just_enough_clients_move_and_the_same_ones_stay_moved() {
    let mut site = loaded(LIST, &[79.0, 0.0, 0.0]);
    assert_eq!(
        (site.answered().as_str(), site.answer(network(10, 0)).1),
        ("a", 0)
    );
    site.events.clear();
    site.report(&[200.0, 0.0, 0.0]);
    let mut before = site.answers(10);
    for keep in [90.0, 80.0, 70.0] {
        site.run(30);
        let after = site.answers(10);
        assert_near(site.percent(10, 'a'), keep);
        assert!(
            before
                .iter()
                .zip(&after)
                .all(|(old, new)| old == new || (old == "a" && new == "b"))
        );
        before = after;
    }

    assert_eq!(site.answer(network(10, 0)).1, 24);
    assert_has(
        &site.explained(10),
        "it keeps 70 % of its clients: its load is 200 of 100, with a target of 80",
    );
    let kinds: Vec<_> = site.events.iter().map(Event::kind).collect();
    assert_eq!(
        kinds,
        [
            "region.spill",
            "service.answers",
            "region.spill",
            "region.spill"
        ],
        "health does not change"
    );

    site.report(&[80.0, 50.0, 0.0]);
    site.restart();
    assert!(site.answers(10) == before, "after a restart");
    site.reload(setup("abcd", LIST, SPILL));
    site.run(120);
    assert!(
        site.answers(10) == before,
        "after a reload, and at the target"
    );
    site.report(&[65.0, 50.0, 0.0]);
    site.run(3600);
    assert!(site.answers(10) == before, "a little below the target");
    site.report(&[55.0, 50.0, 0.0]);
    site.run(60);
    site.report(&[70.0, 50.0, 0.0]);
    site.run(85);
    assert_near(site.percent(10, 'a'), 80.0);
    site.reload(setup("ABC", LIST, ""));
    site.run(30);
    site.reload(setup("abc", LIST, SPILL));
    assert_eq!(site.answered(), "a", "nothing is left of it");
}

#[test]
fn no_client_stays_spilled_for_ever_while_there_is_room() {
    let mut site = loaded(LIST, &[200.0, 0.0, 0.0]);
    site.report(&[70.0, 10.0, 0.0]);
    site.run(2 * 3600 + 600);
    assert_eq!(site.answered(), "a");
}

#[test]
fn clients_stay_in_their_geo_rule_and_away_from_weight_0() {
    let by_law = "{geo: {rules: [{networks: [at-a], to: a}, {networks: [at-b], to: {failover: [a, \
                  b]}}], default: {failover: [a, c, b]}}}";
    let mut site = loaded(by_law, &[200.0, 10.0, 0.0]);
    let percents = |site: &Site| {
        [10, 11, 12].map(|first| ['a', 'b', 'c'].map(|to| site.percent(first, to) > 0.0))
    };
    assert_eq!(
        percents(&site),
        [
            [true, false, false],
            [true, true, false],
            [true, false, true]
        ]
    );
    site.report(&[200.0, 300.0, 0.0]);
    site.run(600);
    assert_eq!((site.percent(10, 'a'), site.percent(11, 'c')), (100.0, 0.0));
    site.turn("ab", State::Dead);
    assert_eq!(site.answered(), "c", "health does leave the rule");

    assert_eq!(
        loaded("{weighted: {a: 1, b: 0}}", &[200.0, 0.0, 0.0]).answered(),
        "a"
    );
}

#[test]
fn every_policy_spills_only_to_its_own_fit_regions() {
    for policy in [
        "{weighted: {a: 9, b: 1}}",
        "{sticky: {among: [a, b]}}",
        "{all: [a, b]}",
        "{failover: [a, b]}",
    ] {
        let mut site = loaded(policy, &[200.0, 0.0, 0.0]);
        let refused = (0..2000).filter(|nth| {
            pointsman_table::rank_of(&pointsman_base::Prefix::host(network(10, *nth).into()))
                >= 2900
        });
        assert!(
            refused
                .into_iter()
                .all(|nth| site.answer(network(10, nth)).0 == "b"),
            "{policy}"
        );
        site.turn("b", State::Dead);
        assert_eq!(site.answered(), "a", "{policy}");
    }
}

#[test]
fn dials_and_forced_regions_take_precedence() {
    let mut site = loaded(LIST, &[200.0, 0.0, 0.0]);
    site.order(site.overriding('a', OverrideKind::Force))
        .unwrap();
    assert_eq!(site.answered(), "a");

    let mut site = loaded(LIST, &[200.0, 0.0, 0.0]);
    let mut dial_for = |seconds| {
        let service = "s".to_owned();
        let shares = [("a".to_owned(), 100)].into();
        site.order(OrderKind::Dial {
            service,
            shares,
            expires: None,
            even_if: EvenIf::default(),
        })
        .unwrap();
        assert_eq!(site.answered(), "a");
        site.run(seconds);
        site.order(OrderKind::ReleaseDial {
            service: "s".into(),
        })
        .unwrap();
        site.percent(10, 'a')
    };

    // The keep stays as it is during a short dial, and is forgotten during a long one.
    assert_near(dial_for(120), 70.0);
    assert_eq!(dial_for(700), 100.0);
}

#[test]
fn stale_load_freezes_a_region_and_keeps_further_spill_from_it() {
    let mut site = loaded(LIST, &[200.0, 0.0, 0.0]);
    site.report(&[80.0, 0.0, 0.0]);
    site.loads.remove(&'b');
    site.run(180);
    let frozen = site.answers(10);
    let at_b = site.percent(10, 'b');
    assert_near(at_b, 30.0);
    site.loads.insert('a', 200.0);
    site.run(60);
    assert_eq!(site.percent(10, 'b'), at_b);
    assert_near(site.percent(10, 'c'), 20.0);
    assert!(
        frozen
            .iter()
            .zip(site.answers(10))
            .all(|(old, new)| (old == "b") == (new == "b"))
    );

    site.loads.insert('a', 80.0);
    site.tick();
    site.loads.clear();
    let frozen = site.answers(10);
    site.run(900);
    assert!(site.answers(10) == frozen);
    assert!(
        site.process
            .daemon
            .balancer()
            .steering_views(site.process.daemon.setup(), site.process.daemon.traffic(),)[0]
            .frozen
    );
    site.run(1000);
    assert_eq!(site.answered(), "a", "the clients have returned slowly");
}

#[test]
fn a_stale_region_takes_no_spill_from_a_policy_that_shares_clients() {
    let mut site = loaded("{sticky: {among: [a, b, c]}}", &[10.0, 10.0, 10.0]);
    site.loads.remove(&'b');
    site.run(180);
    let before = site.answers(10);
    site.loads.insert('a', 200.0);
    site.run(150);
    assert!(site.percent(10, 'a') < 22.0);
    assert!(
        before
            .iter()
            .zip(site.answers(10))
            .all(|(old, new)| *old == new || (old == "a" && new == "c"))
    );
}

#[test]
fn a_flip_applies_the_forecast_in_the_same_table() {
    let mut site = loaded(IN_A_ROW, &[55.0, 50.0, 45.0]);
    site.states.insert('a', State::Dead);

    // The load has collapsed by the time that the loss is detected.
    site.report(&[0.0, 50.0, 45.0]);
    let generation = site.process.daemon.generation();
    site.tick();
    assert!(site.process.daemon.generation().0 <= generation.0 + 1);
    assert_near(site.percent(10, 'b'), 100.0 * 80.0 / 105.0);
    assert_eq!(site.percent(10, 'a'), 0.0);
}

#[test]
fn keeps_return_after_a_brief_outage_but_not_after_a_repeated_one() {
    let mut site = loaded(IN_A_ROW, &[55.0, 50.0, 45.0]);
    for afterwards in [100.0, 100.0 * 80.0 / 105.0] {
        site.turn("a", State::Refuses);
        assert!(site.percent(11, 'b') < 80.0);
        site.restart();
        site.turn("a", State::Healthy);
        assert_near(site.percent(11, 'b'), afterwards);
    }
}

#[test]
fn losses_are_anticipated_while_kubernetes_objects_change() {
    let policy = "{geo: {rules: [{networks: [at-a], to: {failover: [a, c, d]}}], default: \
                  {failover: [b, c, d]}}}";
    let setup = setup("abcd", policy, SPILL);
    let mut site = Site::new(&setup);
    site.report(&[30.0, 30.0, 40.0, 0.0]);
    for region in ['a', 'a', 'b', 'b'] {
        site.states.insert(region, State::Dead);
        site.process
            .daemon
            .redeclare(setup.redeclared(Arc::default()), &setup.image);
        site.tick();
    }

    assert_near(site.percent(10, 'c'), 80.0);
}

#[test]
fn each_loss_is_anticipated_once_and_losses_add_up() {
    let policy = "{geo: {rules: [{networks: [at-a], to: {failover: [a, c, d]}}], default: \
                  {failover: [b, c, d]}}}";
    let mut site = Site::new(&setup("abcd", policy, SPILL));
    site.report(&[30.0, 30.0, 40.0, 0.0]);
    site.turn("a", State::Dead);
    assert_eq!(site.percent(10, 'c'), 100.0);
    site.turn("b", State::Dead);
    assert_near(site.percent(10, 'c'), 80.0);
    site.states.insert('a', State::Healthy);
    site.tick();
    site.turn("a", State::Dead);
    assert_near(site.percent(10, 'c'), 80.0);
}
