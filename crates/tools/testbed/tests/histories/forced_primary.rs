//! `guard --force-primary` gives the clients a primary while etcd has no quorum.
//!
//! The installation checks after every event that no two servers accept commits, unless the old
//! primary did so when the operator gave the order.

use fastrand::Rng;
use pointsman_test_support::seeds;
use pointsman_testbed::installation::{
    Conditions, EU, FRA, Fault, Installation, LON, Layout, NYC, Partition, US,
};

use crate::support::{
    Disturbance, RECORD, assert_records, check, lose_site, repair_site, switch_over_and_rejoin,
};

/// Plays a history for each seed. Half of them follow an earlier move, so the history gets the
/// regions of the primary and of the standby.
fn for_seeds(history: impl Fn(&mut Installation, &mut Rng, usize, usize)) {
    for seed in seeds(4) {
        eprintln!("seed {seed}");
        let conditions = Conditions {
            seed,
            has_failover_after: true,
            ..Conditions::usual(Layout::TwoDataCentres, true)
        };
        let mut it = Installation::new(conditions, &[]);
        it.pass(20);

        let primary = if seed % 2 == 0 {
            EU
        } else {
            switch_over_and_rejoin(&mut it);
            US
        };
        history(&mut it, &mut Rng::with_seed(seed), primary, 1 - primary);
    }
}

fn lose_with_witness(it: &mut Installation, region: usize) {
    it.begin(Fault::RegionPowerCut(region));
    lose_site(it, LON);
    it.pass(50);
    check(it, !it.is_open(EU) && !it.is_open(US));
}

#[track_caller]
fn assert_only_primary(it: &mut Installation, region: usize, seconds: u64) {
    for _ in 0..seconds {
        it.pass(1);
        check(it, it.is_open(region) && !it.is_open(1 - region));
    }
}

#[track_caller]
fn assert_guarded_again(it: &mut Installation, region: usize) {
    assert_records(it, region);
    check(
        it,
        !it.is_forced(region) && it.has_guard_key(region, "guard/"),
    );
    check(it, !it.has_guard_key(region, "forced/"));
}

#[test]
fn the_old_primary_stays_stopped_when_it_returns() {
    for_seeds(|it, rng, old, new| {
        lose_with_witness(it, old);
        check(
            it,
            it.was_paged("--force-primary") && it.was_paged("pointsman dial shop"),
        );
        check(it, !it.was_paged("To move anyway"));
        it.force_primary(new);
        assert_only_primary(it, new, 30);

        if rng.bool() {
            repair_site(it, LON);
            assert_only_primary(it, new, rng.u64(..30));
        }
        it.end(Fault::RegionPowerCut(old));
        Disturbance::any(rng).begin(it);
        assert_only_primary(it, new, 40);

        it.repair();
        assert_only_primary(it, new, 60);
        assert_guarded_again(it, new);
    });
}

#[test]
fn the_order_outlasts_a_reboot_of_its_host() {
    for_seeds(|it, _, old, new| {
        lose_with_witness(it, old);
        it.force_primary(new);

        it.begin(Fault::PowerCut(new));
        it.pass(5);
        it.end(Fault::PowerCut(new));
        it.within(60, |it| it.is_open(new));

        it.repair();
        assert_only_primary(it, new, 90);
        assert_guarded_again(it, new);
    });
}

#[test]
fn a_primary_that_its_guard_has_stopped_can_be_forced() {
    for_seeds(|it, _, primary, standby| {
        lose_with_witness(it, standby);
        check(
            it,
            it.was_paged("--force-primary") && !it.was_paged("pointsman dial shop"),
        );
        it.force_primary(primary);
        assert_only_primary(it, primary, 30);

        it.repair();
        assert_only_primary(it, primary, 60);
        assert_guarded_again(it, primary);
    });
}

#[test]
fn an_old_primary_that_kept_running_is_stopped_once_the_regions_meet() {
    for_seeds(|it, _, old, new| {
        it.begin(Fault::cut(Partition::Region(new)));
        it.pass(60);
        it.force_primary(new);
        it.pass(20);
        check(it, it.is_open(old) && it.is_open(new));

        it.repair();
        it.within(30, |it| !it.is_open(old));
        it.pass(40);
        assert_only_primary(it, new, 30);
        assert_guarded_again(it, new);
    });
}

#[test]
fn an_order_is_ignored_if_the_sites_have_moved_the_primary_since() {
    for_seeds(|it, _, old, new| {
        it.begin(Fault::cut(Partition::Region(old)));
        it.within(120, |it| it.is_open(new));
        it.pass(20);
        let record = it.store().text(RECORD).map(str::to_owned);
        it.force_primary(old);

        it.repair();
        it.within(60, |it| !it.is_forced(old) && !it.is_open(old));
        assert_only_primary(it, new, 30);
        let is_unchanged = it.store().text(RECORD) == record.as_deref();
        check(it, is_unchanged);
    });
}

/// Without a leader, nothing changes the record in time.
#[test]
fn a_primary_does_not_start_while_a_site_sees_another() {
    for_seeds(|it, _, old, new| {
        it.begin(Fault::PowerCut(old));
        it.begin(Fault::GuardMisplaced(new));
        it.promote_by_hand(new);
        it.pass(10);

        it.end(Fault::PowerCut(old));
        for site in [FRA, NYC] {
            it.begin(Fault::SiteDiskHang(site));
        }
        assert_only_primary(it, new, 60);
    });
}
