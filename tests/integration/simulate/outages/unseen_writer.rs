//! A failover asks if the writer has lived on while neither the promoting site nor the standby saw
//! it. It does not ask because of silence, or because of a lease.

use pointsman_testbed::installation::Layout::{self, ThreeSites, TwoDataCentres};
use pointsman_testbed::installation::{
    Conditions, EU, FRA, Fault, Installation, LON, NYC, Partition, US,
};
use pointsman_workflow::OrderVerb;

use super::KEY_UNSET;

const UNKNOWN: &str = "The loss is unknown";

fn guarded(layout: Layout, is_mariadb: bool) -> Installation {
    let conditions = Conditions {
        has_failover_after: true,
        is_mariadb,
        ..Conditions::usual(layout, true)
    };
    Installation::new(conditions, &[])
}

/// Only the witness still reaches both servers.
fn cut_link_between_regions(it: &mut Installation) {
    it.begin(Fault::cut(Partition::Replication));
    it.begin(Fault::cut(Partition::SiteFromRegion(NYC, EU)));
    it.begin(Fault::cut(Partition::SiteFromRegion(FRA, US)));
}

#[track_caller]
fn assert_asks_about_loss(it: &mut Installation) {
    it.within(90, |it| it.was_paged("workflow approve"));
    it.pass(30);
    assert!(it.was_paged(UNKNOWN) && !it.has_acted(), "{:#?}", it.story);
    assert!(!it.was_paged("at least 0"), "{:#?}", it.pages);
}

#[track_caller]
fn assert_one_approval_suffices(it: &mut Installation) {
    it.order(it.steering(OrderVerb::Approve).unwrap());
    it.within(30, |it| it.is_open(US));
}

#[test]
fn commits_that_only_other_sites_have_seen_are_not_lost_unasked() {
    for is_mariadb in [false, true] {
        for loss in [Fault::PowerCut(EU), Fault::RegionPowerCut(EU)] {
            let mut it = guarded(TwoDataCentres, is_mariadb);
            cut_link_between_regions(&mut it);
            it.pass(16);

            it.begin(loss);
            assert_asks_about_loss(&mut it);
            assert_one_approval_suffices(&mut it);
        }
    }
}

#[test]
fn the_promoting_site_remembers_them_when_all_sites_restart() {
    let mut it = guarded(TwoDataCentres, false);
    cut_link_between_regions(&mut it);
    it.pass(60);

    it.begin(Fault::RegionPowerCut(EU));
    it.pass(1);
    it.restart(LON);
    it.restart(NYC);
    assert_asks_about_loss(&mut it);
}

#[test]
fn a_site_that_was_isolated_learns_how_long_the_writer_has_lived() {
    let mut it = guarded(TwoDataCentres, false);
    let isolation = Fault::cut(Partition::SiteFromEtcd(NYC));
    it.begin(isolation);
    cut_link_between_regions(&mut it);
    it.pass(60);

    it.begin(Fault::PowerCut(EU));
    it.pass(5);
    it.end(isolation);
    assert_asks_about_loss(&mut it);
}

#[test]
fn a_writer_that_a_firewall_hides_is_not_barred_without_an_approval() {
    for (layout, is_mariadb) in [
        (ThreeSites, false),
        (ThreeSites, true),
        (TwoDataCentres, false),
    ] {
        let mut it = guarded(layout, is_mariadb);
        it.begin(Fault::cut(Partition::HostFromObservers(EU)));

        assert_asks_about_loss(&mut it);
        assert!(it.is_open(EU) && it.was_paged("The old primary is alive"));
        assert_one_approval_suffices(&mut it);
    }
}

#[test]
fn the_commits_of_a_hidden_writer_count_after_its_guard_has_died() {
    // Without this key, the failover waits for a confirmation, which the end of the lease gives.
    let mut it = Installation::new(Conditions::usual(ThreeSites, true), &[KEY_UNSET]);
    it.begin(Fault::cut(Partition::HostFromObservers(EU)));
    it.pass(25);

    it.begin(Fault::PowerCut(EU));
    it.pass(60);
    assert_asks_about_loss(&mut it);
}

#[test]
fn a_writer_that_has_not_lived_on_is_replaced_without_a_question() {
    let hidden = Fault::cut(Partition::HostFromObservers(EU));
    let faults = [
        vec![Fault::PowerCut(EU)],
        vec![Fault::ServerFreeze(EU)],
        vec![Fault::DiskHang(EU)],
        vec![Fault::cut(Partition::BetweenRegions(EU))],
        vec![hidden, Fault::ApplicationFails(EU)],
    ];

    for faults in faults {
        let mut it = guarded(TwoDataCentres, false);
        faults.iter().for_each(|fault| it.begin(*fault));
        it.within(45, |it| it.serves() && it.writer() == US);
    }
}

#[test]
fn a_standby_that_has_kept_streaming_is_promoted_without_a_question() {
    for is_mariadb in [false, true] {
        let mut it = guarded(TwoDataCentres, is_mariadb);
        cut_link_between_regions(&mut it);
        it.end(Fault::cut(Partition::Replication));
        it.pass(60);

        it.begin(Fault::PowerCut(EU));
        it.within(45, |it| it.is_open(US));
    }
}

#[test]
fn the_guard_of_a_hidden_writer_says_how_much_a_failover_would_lose() {
    let mut it = guarded(ThreeSites, false);
    it.begin(Fault::cut(Partition::HostFromObservers(EU)));
    it.pass(12);

    it.begin(Fault::PowerCut(EU));
    it.within(90, |it| it.was_paged("workflow approve"));

    // No site and no standby has seen those commits.
    let has_counted = it.was_paged("us-east is at least 10s behind");
    assert!(has_counted && !it.has_acted(), "{:#?}", it.pages);
}
