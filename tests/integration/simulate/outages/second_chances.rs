//! A failover that can be had happens, although an earlier one has failed or has just ended.

use pointsman_testbed::installation::Layout::TwoDataCentres;
use pointsman_testbed::installation::{Conditions, EU, Fault, Installation, Moment, Partition, US};
use pointsman_workflow::StageState;

const WITHOUT_KEY: (&str, &str) = (", lost_host_skips_cooldown: true", "");

fn guarded(edits: &[(&str, &str)]) -> Installation {
    let conditions = Conditions {
        has_failover_after: true,
        ..Conditions::usual(TwoDataCentres, true)
    };
    Installation::new(conditions, edits)
}

/// The writer is replaced after a fault, and then becomes the standby.
#[track_caller]
fn fail_over(it: &mut Installation, fault: fn(usize) -> Fault) {
    let old = it.writer();
    it.begin(fault(old));
    it.within(60, |it| it.writer() != old && it.serves());

    it.repair();
    it.pass(20);
    it.rebuild(old);
    it.pass(60);
}

#[track_caller]
fn assert_asks_because_of_cooldown(it: &mut Installation, fault: Fault) {
    let promotions = it.promotions();
    let questions = it.times_paged("the cooldown prevents");
    it.begin(fault);
    it.pass(120);

    let has_asked = it.times_paged("the cooldown prevents") > questions;
    assert!(
        has_asked && it.promotions() == promotions,
        "{:#?}",
        it.story
    );
}

#[test]
fn a_lost_host_is_replaced_during_the_cooldown_but_a_fault_that_follows_the_writer_asks() {
    let mut it = guarded(&[]);
    for _ in 0..3 {
        fail_over(&mut it, Fault::PowerCut);
    }
    assert_asks_because_of_cooldown(&mut it, Fault::PowerCut(US));
}

#[test]
fn the_cooldown_holds_for_a_crashed_server_and_for_files_without_the_key() {
    let cases: [(&[_], _); 2] = [
        (&[], Fault::ServerCrash(US)),
        (&[WITHOUT_KEY], Fault::PowerCut(US)),
    ];
    for (edits, fault) in cases {
        let mut it = guarded(edits);
        fail_over(&mut it, Fault::PowerCut);
        assert_asks_because_of_cooldown(&mut it, fault);
    }
}

#[test]
fn a_promotion_that_has_given_up_continues_once_its_obstacle_is_gone() {
    let mut it = guarded(&[]);
    let obstacle = Fault::cut(Partition::HostFromEtcd(US));
    it.begin(Fault::PowerCut(EU));
    it.at_moment(Moment::PromotionBegins, move |it| it.begin(obstacle));

    let has_failed = |it: &Installation| {
        let mut stages = it.executions().into_iter().flat_map(|it| it.stages);
        stages.any(|stage| stage.state == StageState::Failed)
    };
    it.within(900, has_failed);
    it.pass(1800);
    assert_eq!(it.times_paged("keeps trying it"), 1, "{:#?}", it.story);

    it.end(obstacle);
    it.within(120, |it| it.writer() == US && it.serves());
}

#[test]
fn a_failover_that_has_moved_only_the_writer_continues_after_the_old_region_is_back() {
    let mut it = guarded(&[]);
    let obstacle = Fault::cut(Partition::HostFromObservers(US));
    it.begin(Fault::RegionPowerCut(EU));
    it.at_moment(Moment::Admitted, move |it| it.begin(obstacle));

    let has_failed = |it: &Installation| {
        let mut stages = it.executions().into_iter().flat_map(|it| it.stages);
        stages.any(|stage| stage.state == StageState::Failed)
    };
    it.within(900, has_failed);
    it.end(Fault::RegionPowerCut(EU));
    it.pass(20);
    it.rebuild(EU);
    it.pass(600);

    it.end(obstacle);
    it.within(120, |it| it.writer() == US && it.serves());
}
