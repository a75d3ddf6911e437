//! Which sites commit heartbeats, and what follows while none arrives.

use pointsman_testbed::installation::Layout::{OneSite, ThreeSites};
use pointsman_testbed::installation::{
    Conditions, EU, FRA, Fault, Installation, LON, NYC, Partition,
};

use super::UNATTENDED;

fn senders(it: &mut Installation) -> Vec<usize> {
    it.pass(15);
    it.heartbeat_senders.clear();
    it.pass(6);
    it.heartbeat_senders.iter().copied().collect()
}

#[test]
fn only_current_sites_commit_heartbeats_and_only_if_all_know_them() {
    let mut it = Installation::new(Conditions::usual(ThreeSites, false), &[]);
    assert_eq!(senders(&mut it), [NYC, FRA, LON]);
    let older = it
        .store()
        .text("sites/lon1")
        .unwrap()
        .replace("knows_heartbeats", "other");
    it.begin(Fault::cut(Partition::SiteFromEtcd(LON)));
    assert_eq!(senders(&mut it), [NYC, FRA]);
    it.store().set("sites/lon1", Some(&older));
    assert!(senders(&mut it).is_empty());
    it.within(60, |it| it.was_paged("lon1 must be upgraded"));
}

#[test]
fn a_heartbeat_without_a_result_ends_no_outage_even_after_a_restart() {
    for restarts in [false, true] {
        let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
        it.begin(Fault::DiskHang(EU));
        it.within(60, |it| it.asking().is_some());

        // A hang that keeps beginning again never lasts long enough for a result.
        for second in 0..25 {
            it.repair();
            it.begin(Fault::DiskHang(EU));
            if restarts && second == 0 {
                it.restart(NYC);
            }
            it.pass(1);
        }

        assert!(!it.executions()[0].state.is_over(), "{:#?}", it.story);
        it.repair();
        it.within(30, |it| it.executions()[0].state.is_over());
    }
}

#[test]
fn hangs_that_are_each_too_short_for_a_failover_add_up() {
    let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
    let outages = |it: &Installation| {
        let lines = it.story.iter();
        lines
            .filter(|line| line.contains("eu-west is no_quorum"))
            .count()
    };

    while it.promotions() == 0 {
        let earlier = outages(&it);
        assert!(earlier < 7, "{:#?}", it.story);

        it.begin(Fault::DiskHang(EU));
        it.within(60, |it| outages(it) > earlier);
        it.repair();
        it.pass(20);
    }
    it.pass(30);

    assert!(outages(&it) > 1, "{:#?}", it.story);
    assert!(
        it.was_paged("has ended, succeeded") && it.serves(),
        "{:#?}",
        it.story
    );
}
