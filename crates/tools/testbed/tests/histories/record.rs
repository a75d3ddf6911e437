//! The record of the writer, under seeded conditions and disturbances.
//!
//! The installation checks after every event that no two servers accept commits. Each history adds
//! what clients must get in the end.

use std::time::Duration;

use fastrand::Rng;
use pointsman_decide::OrderKind;
use pointsman_test_support::seeds;
use pointsman_testbed::installation::{
    Conditions, EU, Fault, Installation, Layout, Moment, Partition, US,
};

use crate::support::{
    Disturbance, RECORD, assert_records, check, switch_over_and_rejoin,
    write_head_as_released_leader,
};

/// Plays a history for each seed, in an installation with guards whose record names the writer.
fn for_seeds(is_mariadb: Option<bool>, history: impl Fn(&mut Installation, &mut Rng)) {
    for seed in seeds(3) {
        eprintln!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let layout = [Layout::ThreeSites, Layout::TwoDataCentres][rng.usize(..2)];
        let conditions = Conditions {
            seed,
            is_mariadb: is_mariadb.unwrap_or_else(|| rng.bool()),
            has_failover_after: true,
            ..Conditions::usual(layout, true)
        };

        let mut it = Installation::new(conditions, &[]);
        it.pass(20 + rng.u64(..5));
        assert_records(&mut it, EU);
        history(&mut it, &mut rng);
    }
}

fn switch_automation_off(it: &mut Installation) {
    let expires = it.clock_of(0).wall + Duration::from_secs(3600);
    it.order(OrderKind::AutomationOff { expires });
}

#[test]
fn a_restored_old_primary_starts_only_on_an_operators_order() {
    for_seeds(Some(false), |it, rng| {
        let snapshot = it.snapshot_of(EU);
        let is_etcd_restored = rng.bool();
        if is_etcd_restored {
            it.begin(Fault::EtcdRestore);
        }
        switch_over_and_rejoin(it);
        it.end(Fault::EtcdRestore);

        Disturbance::any(rng).begin(it);
        it.pass(rng.u64(..30));
        it.restore(&snapshot);
        it.pass(30);
        it.begin(Fault::PowerCut(EU));
        it.end(Fault::PowerCut(EU));
        it.pass(60);
        check(it, !it.is_server_responding(EU) && it.can_commit(US));

        // The successor is destroyed, and the operator gives its commits up.
        it.begin(Fault::PowerCut(US));
        it.pass(30);
        assert!(it.forget_guard(EU));
        it.within(30, |it| it.is_open(EU));
        it.pass(10);
        assert_records(it, EU);
    });
}

#[test]
fn a_restored_old_primary_stays_down_while_a_restored_etcd_waits_for_a_site() {
    for_seeds(Some(false), |it, _| {
        let snapshot = it.snapshot_of(EU);
        it.begin(Fault::EtcdRestore);
        switch_over_and_rejoin(it);
        it.end(Fault::EtcdRestore);
        it.begin(Fault::SiteKill(1));

        it.pass(30);
        it.restore(&snapshot);
        it.pass(30);
        check(it, !it.is_server_responding(EU) && it.can_commit(US));
    });
}

#[test]
fn the_old_primary_stays_closed_after_a_promotion_by_hand() {
    for_seeds(None, |it, rng| {
        switch_automation_off(it);
        let loss = [Fault::PowerCut(EU), Fault::ServerStop(EU)][rng.usize(..2)];
        it.begin(loss);
        it.pass(rng.u64(3..25));
        it.promote_by_hand(US);

        Disturbance::any(rng).begin(it);
        it.pass(40);
        assert_records(it, US);
        check(
            it,
            it.has_guard_key(EU, "barred") && it.was_paged("was promoted by hand"),
        );

        it.end(loss);
        it.pass(60);
        check(it, !it.is_open(EU) && it.is_open(US));

        // The new primary survives its own restart.
        it.rebuild(EU);
        it.order(OrderKind::AutomationOn);
        it.within(60, |it| !it.has_guard_key(EU, "barred"));
        it.begin(Fault::ServerRestart(US));
        it.within(30, |it| it.is_open(US));
    });
}

#[test]
fn a_server_that_was_promoted_by_hand_restarts_before_the_record_has_followed() {
    for_seeds(Some(false), |it, _| {
        switch_automation_off(it);
        it.begin(Fault::PowerCut(EU));
        it.pass(1);
        it.promote_by_hand(US);
        it.pass(2);
        assert_records(it, EU);

        it.begin(Fault::ServerRestart(US));
        it.pass(1);
        it.within(10, |it| it.is_open(US));
        it.pass(40);
        assert_records(it, US);
    });
}

#[test]
fn an_owed_fence_spares_the_server_that_an_operator_has_chosen_instead_of_its_successor() {
    for is_by_hand in [true, false] {
        for_seeds(Some(false), |it, _| {
            it.begin(Fault::PowerCut(EU));
            if is_by_hand {
                it.pass(1);
                it.promote_by_hand(US);
            }
            it.pass(60);
            assert_records(it, US);

            it.begin(Fault::PowerCut(US));
            it.end(Fault::PowerCut(EU));
            it.pass(30);
            assert!(it.forget_guard(EU));
            it.pass(120);
            assert_records(it, EU);
            check(it, it.is_open(EU));
        });
    }
}

#[test]
fn the_advice_keeps_the_recorded_writer_after_an_accidental_promotion() {
    for_seeds(Some(false), |it, _| {
        it.promote_by_hand(US);
        it.pass(15);
        it.begin(Fault::ServerStop(EU));
        it.pass(20);
        it.end(Fault::ServerStop(EU));
        it.pass(30);

        check(it, it.was_paged("To keep only eu-west"));
        check(it, !it.was_paged("To keep only us-east"));
        check(it, !it.was_paged("dial shop us-east"));
        check(it, it.was_paged("It may still have a second primary"));
    });
}

#[test]
fn a_promotion_by_hand_beside_a_hidden_writer_is_paged_and_bars_nobody() {
    for_seeds(None, |it, _| {
        switch_automation_off(it);
        it.begin(Fault::cut(Partition::HostFromObservers(EU)));
        it.pass(10);
        it.promote_by_hand(US);
        it.within(15, |it| it.was_paged("may have a second primary"));

        // Only the guards' positions show that both have written.
        it.pass(10);
        it.begin(Fault::PowerCut(EU));
        it.pass(40);
        assert_records(it, EU);
        check(it, !it.has_guard_key(EU, "barred") && it.is_open(US));

        assert!(it.forget_guard(US));
        it.pass(10);
        assert_records(it, US);
    });
}

#[test]
fn a_fenced_writer_gets_its_role_back_if_the_standby_dies_before_the_request() {
    for_seeds(None, |it, rng| {
        let disturbance = Disturbance::any(rng);
        let loss = [Fault::PowerCut(US), Fault::ServerCrash(US)][rng.usize(..2)];
        it.at_moment(Moment::InFence, move |it| it.begin(loss));
        it.at_moment(Moment::InFence, move |it| {
            it.after(Duration::from_secs(1), move |it| disturbance.begin(it));
        });
        it.order(Installation::move_to(US));

        it.within(30, |it| it.has(loss));
        it.within(3, |it| !it.is_open(EU));
        it.within(60, |it| it.can_commit(EU));
        check(it, it.has_guard_key(US, "barred") && it.promotions() == 0);

        it.repair();
        it.pass(120);
        check(it, it.serves() && it.lost_commits() == 0);
    });
}

#[test]
fn a_fenced_writer_stays_fenced_if_the_standby_dies_after_the_request() {
    for_seeds(None, |it, rng| {
        let disturbance = Disturbance::any(rng);
        it.at_moment(Moment::BeforeAdmission, move |it| {
            it.begin(Fault::PowerCut(US));
            disturbance.begin(it);
        });
        it.order(Installation::move_to(US));

        it.within(30, |it| it.has(Fault::PowerCut(US)));
        // A leader that keeps running pages after its second attempt has timed out too.
        it.within(30, |it| it.was_paged("cannot write"));
        it.pass(90);
        assert_records(it, US);
        check(it, !it.is_open(EU) && !it.has_guard_key(US, "barred"));
    });
}

#[test]
fn a_restarted_mariadb_is_reopened_while_its_replica_is_away() {
    for_seeds(Some(true), |it, rng| {
        let absence = [Fault::ServerStop(US), Fault::PowerCut(US)][rng.usize(..2)];
        it.begin(absence);
        it.pass(rng.u64(2..30));
        it.begin(Fault::ServerRestart(EU));
        it.pass(1);
        it.within(30, |it| it.can_commit(EU));

        it.pass(6);
        it.repair();
        it.within(60, |it| {
            it.is_streaming(US) && !it.has_guard_key(US, "barred")
        });

        // An exit of the replica's guard would start a stopped server, or kill a starting one.
        let has_exited = |line: &String| line.contains("the guard in us-east exits");
        check(it, !it.story.iter().any(has_exited));
    });
}

#[test]
fn a_restarted_mariadb_stays_read_only_if_its_absent_replica_was_promoted_by_hand() {
    for_seeds(Some(true), |it, _| {
        it.begin(Fault::cut(Partition::HostFromObservers(US)));
        it.pass(5);
        it.begin(Fault::ServerStop(EU));
        it.promote_by_hand(US);
        it.pass(3);
        it.end(Fault::ServerStop(EU));

        it.within(40, |it| it.was_paged("cannot write"));
        it.pass(30);
        check(it, !it.is_open(EU) && it.is_open(US));
    });
}

#[test]
fn a_power_cut_of_all_hosts_reopens_only_a_mariadb_that_was_open() {
    for was_open in [true, false] {
        for_seeds(Some(true), |it, _| {
            if !was_open {
                // No failover can start without a replica.
                it.begin(Fault::ServerStop(US));
                it.set_read_only(EU, true);
                it.pass(5);
            }

            let mut cuts = vec![Fault::PowerCut(EU), Fault::PowerCut(US), Fault::EtcdDown];
            cuts.extend((0..3).map(Fault::SiteKill));
            cuts.iter().for_each(|cut| it.begin(*cut));
            it.pass(30);
            cuts.iter().for_each(|cut| it.end(*cut));

            it.pass(45);
            check(it, it.is_open(EU) == was_open && it.promotions() == 0);
        });
    }
}

#[test]
fn a_record_that_a_released_leader_has_not_maintained_keeps_no_writer_from_starting() {
    for_seeds(Some(false), |it, _| {
        let outdated = it.store().text(RECORD).expect("it was checked").to_owned();
        switch_over_and_rejoin(it);

        // This is what etcd would have if such a leader had made the move.
        let sites = (0..3).map(Fault::SiteKill);
        sites.clone().for_each(|site| it.begin(site));
        it.store().set(RECORD, Some(&outdated));
        write_head_as_released_leader(it);
        it.pass(2);
        it.begin(Fault::ServerRestart(US));
        it.pass(1);
        it.within(15, |it| it.is_open(US));

        sites.for_each(|site| it.end(site));

        it.pass(30);
        assert_records(it, US);
    });
}
