//! Pointsman's own faults do not stop the last primary, and a guard's stop is explained.
//!
//! The installation checks after every event that no two servers accept commits, unless an operator
//! has accepted that risk.

use std::time::Duration;

use fastrand::Rng;
use pointsman_test_support::seeds;
use pointsman_testbed::installation::{
    Conditions, EU, FRA, Fault, Installation, LON, Layout, NYC, Partition, US,
};
use pointsman_workflow::OrderVerb;

use crate::support::{Disturbance, check, lose_site, repair_site, write_head_as_released_leader};

const UNATTENDED: (&str, &str) = ("unreachable_writer: ask", "unreachable_writer: promote");

/// Plays a history for each seed, with two data centres and a witness.
fn for_seeds(edits: &[(&str, &str)], history: impl Fn(&mut Installation, &mut Rng)) {
    for seed in seeds(3) {
        eprintln!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let conditions = Conditions {
            seed,
            is_mariadb: seed % 3 == 0,
            has_failover_after: true,
            ..Conditions::usual(Layout::TwoDataCentres, true)
        };

        let mut it = Installation::new(conditions.hardest_for_guards(), edits);
        it.pass(20 + rng.u64(..5));
        history(&mut it, &mut rng);
    }
}

fn has_stood_down(it: &Installation, region: usize) -> bool {
    it.has_guard_key(region, "stood-down/") && !it.has_guard_key(region, "guard/")
}

#[track_caller]
fn lose_witness_until_guard_stands_down(it: &mut Installation) {
    lose_site(it, LON);
    it.pass(25);
    check(it, !has_stood_down(it, EU));
    it.within(25, |it| has_stood_down(it, EU));
}

#[track_caller]
fn assert_stays_open(it: &mut Installation, region: usize, seconds: u64) {
    for _ in 0..seconds {
        it.pass(1);
        check(it, it.is_open(region));
    }
}

fn status_says(it: &Installation, site: usize, words: &str) -> bool {
    let incidents = it.incidents_at(site);
    let mut texts = incidents.iter().map(|incident| incident.text.page(None));
    texts.any(|text| text.contains(words))
}

#[test]
fn the_primary_outlasts_the_standbys_region_and_the_witness_in_either_order() {
    let lose_region = |it: &mut Installation| it.begin(Fault::RegionPowerCut(US));
    let lose_witness = |it: &mut Installation| lose_site(it, LON);
    let orders: [[fn(&mut Installation); 2]; 2] =
        [[lose_region, lose_witness], [lose_witness, lose_region]];

    for [first, second] in orders {
        for_seeds(&[], |it, _| {
            first(it);
            assert_stays_open(it, EU, 50);
            check(it, status_says(it, FRA, "the primary's guard stands down"));

            second(it);
            assert_stays_open(it, EU, 120);

            it.repair();
            assert_stays_open(it, EU, 60);
            check(it, it.has_guard_key(EU, "lease/") && it.serves());
            check(it, !it.has_guard_key(EU, "stand-down"));
        });
    }
}

#[test]
fn an_outage_is_paged_promptly_although_too_few_sites_can_agree_on_it() {
    for_seeds(&[], |it, _| {
        it.begin(Fault::RegionPowerCut(US));
        it.pass(4);
        it.begin(Fault::PowerCut(EU));

        // The checks need up to 20 s. The page about a stalled failover would take 33 s more.
        it.within(36, |it| it.was_paged("cannot write"));
        check(it, it.promotions() == 0);
    });
}

#[test]
fn the_new_primary_outlasts_a_reboot_of_the_witness() {
    for_seeds(&[], |it, _| {
        it.begin(Fault::RegionPowerCut(EU));
        it.within(45, |it| it.can_commit(US));
        it.pass(25);

        lose_site(it, LON);
        assert_stays_open(it, US, 60);
        repair_site(it, LON);
        assert_stays_open(it, US, 60);
    });
}

#[test]
fn a_failover_asks_after_a_guard_has_stood_down_and_its_bar_stops_the_primary() {
    for edits in [&[][..], &[UNATTENDED]] {
        for_seeds(edits, |it, _| {
            lose_witness_until_guard_stands_down(it);
            let cut = Fault::cut(Partition::Region(EU));
            it.begin(cut);
            it.pass(20);
            repair_site(it, LON);

            it.within(120, |it| it.asking().is_some());
            it.pass(30);
            check(it, it.promotions() == 0 && it.is_open(EU));
            check(it, it.was_paged("Its guard had stood down"));

            it.order(it.steering(OrderVerb::Approve).expect("it asks"));
            it.within(60, |it| it.is_open(US));

            // With the agents hanging, only the guard can close the old primary.
            it.pass(10);
            it.begin(Fault::AgentsHang);
            it.end(cut);
            it.within(15, |it| !it.is_open(EU));
            it.pass(60);
            check(it, !it.is_open(EU) && it.is_open(US));
        });
    }
}

/// The order reaches etcd at any moment of a failover, as that of a frozen leader could.
#[test]
fn an_order_that_meets_a_bar_leaves_one_primary() {
    for millis in (0..24_000).step_by(1500) {
        for_seeds(&[UNATTENDED], |it, rng| {
            let head = it.store().text("head").expect("a leader has written");
            let head: serde_json::Value = serde_json::from_str(head).expect("the head is JSON");
            let order = serde_json::json!({"series": head["writers"], "why": "it is late"});

            it.begin(Fault::cut(Partition::HostFromObservers(EU)));
            it.begin(Fault::ApplicationFails(EU));
            it.after(Duration::from_millis(millis + rng.u64(..1500)), move |it| {
                let key = "guards/db/eu-west/stand-down";
                it.store().set(key, Some(&order.to_string()));
            });

            it.pass(90);
            check(it, it.is_open(EU) != it.is_open(US));
        });
    }
}

#[test]
fn a_failover_needs_no_operator_soon_after_the_witness_is_back() {
    for_seeds(&[], |it, rng| {
        lose_witness_until_guard_stands_down(it);
        Disturbance::any(rng).begin(it);
        it.pass(40);

        repair_site(it, LON);
        it.pass(30);
        it.begin(Fault::PowerCut(EU));
        it.within(45, |it| it.can_commit(US));
    });
}

#[test]
fn a_guard_that_has_stood_down_restarts_a_crashed_primary() {
    for_seeds(&[], |it, _| {
        lose_witness_until_guard_stands_down(it);
        it.begin(Fault::SingleCrash(EU));
        it.pass(1);
        it.within(20, |it| it.is_open(EU));
        it.within(5, |it| has_stood_down(it, EU));
    });
}

#[test]
fn a_guard_that_has_stood_down_lets_no_primary_start_without_etcd() {
    for_seeds(&[], |it, _| {
        lose_witness_until_guard_stands_down(it);
        it.begin(Fault::RegionPowerCut(US));
        it.pass(30);

        it.begin(Fault::ServerRestart(EU));
        it.pass(1);
        it.within(15, |it| it.was_paged("Restore the quorum of etcd"));
        it.pass(60);
        check(it, !it.is_open(EU));
        check(it, !it.was_paged("Start the database server on db1"));
    });
}

#[test]
fn an_order_is_void_under_a_leader_of_an_earlier_release() {
    for_seeds(&[], |it, _| {
        lose_witness_until_guard_stands_down(it);
        for site in [NYC, FRA] {
            it.begin(Fault::SiteFreeze(site));
        }

        write_head_as_released_leader(it);
        it.within(3, |it| it.has_guard_key(EU, "guard/"));
        check(it, it.has_guard_key(EU, "stand-down"));
    });
}

#[test]
fn status_says_if_one_more_fault_would_stop_the_primary() {
    for_seeds(&[], |it, _| {
        lose_site(it, FRA);
        it.pass(60);
        check(it, status_says(it, NYC, "One more fault can stop `db`"));

        lose_site(it, LON);
        it.within(30, |it| !it.is_open(EU));
        it.within(15, |it| it.was_paged("nyc1 cannot reach etcd"));
    });
}

#[test]
fn the_channel_hears_of_a_stop_while_the_guards_lack_etcd() {
    for_seeds(&[], |it, _| {
        for region in [EU, US] {
            it.begin(Fault::cut(Partition::HostFromEtcd(region)));
        }
        it.within(30, |it| !it.is_open(EU));
        it.within(15, |it| it.was_paged("because the guard cannot reach etcd"));

        it.pass(60);
        check(it, !it.was_paged("Start the database server"));

        it.repair();
        it.within(90, Installation::serves);
    });
}

#[test]
fn a_reboot_is_not_blamed_on_the_guard() {
    for_seeds(&[], |it, rng| {
        it.begin(Fault::PowerCut(US));
        let reboot = [Fault::PowerCut(EU), Fault::Shutdown(EU)][rng.usize(..2)];
        it.begin(reboot);
        it.pass(rng.u64(10..30));
        it.end(reboot);

        it.pass(60);
        check(it, !it.was_paged("cannot reach etcd"));
    });
}
