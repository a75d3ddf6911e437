//! A restart, a crash or a reboot is no reason to leave the region.

use std::time::Duration;

use pointsman_testbed::installation::Layout::{OneSite, ThreeSites, TwoDataCentres};
use pointsman_testbed::installation::{Conditions, EU, Fault, Installation, Moment, Partition, US};

fn guarded() -> Installation {
    guarded_with(|_| {})
}

fn guarded_with(change: impl FnOnce(&mut Conditions)) -> Installation {
    let mut conditions = Conditions::usual(ThreeSites, true);
    change(&mut conditions);
    Installation::new(conditions, &[])
}

#[track_caller]
fn assert_stays(it: &mut Installation) {
    it.pass(120);
    assert!(it.serves() && it.executions().is_empty(), "{:#?}", it.story);
}

#[test]
fn a_crashed_writer_is_restarted_in_place_by_a_guard_with_the_new_units() {
    let mut it = guarded();
    it.begin(Fault::SingleCrash(EU));
    it.within(3, |it| it.is_open(EU));
    assert_stays(&mut it);
    assert_eq!(it.pages, Vec::<String>::new());

    let mut it = guarded_with(|conditions| conditions.has_released_units = true);
    it.begin(Fault::SingleCrash(EU));
    it.within(90, |it| it.serves() && it.writer() == US);
}

#[test]
fn a_slow_start_moves_nothing_even_if_the_application_fails_meanwhile() {
    for event in [Fault::ServerRestart(EU), Fault::SingleCrash(EU)] {
        let mut it = guarded_with(|conditions| {
            conditions.server_starts_in = Duration::from_secs(22);
            conditions.web_needs_writer = true;
        });
        it.begin(Fault::ApplicationFails(EU));
        it.begin(event);
        it.pass(22);
        it.end(Fault::ApplicationFails(EU));
        assert_stays(&mut it);
    }
}

#[test]
fn a_writer_that_an_operator_has_stopped_is_not_restarted_and_is_replaced_after_its_grace() {
    let mut it = guarded();
    it.begin(Fault::ServerStop(EU));
    it.pass(24);
    assert!(it.executions().is_empty(), "{:#?}", it.story);

    it.within(30, |it| it.serves() && it.writer() == US);
    assert_eq!(it.lost_commits(), 0);
}

#[test]
fn a_writer_that_cannot_start_is_replaced_before_its_lease_would_end() {
    for (is_mariadb, seconds) in [(false, 19), (true, 24)] {
        let mut it = guarded_with(|conditions| conditions.is_mariadb = is_mariadb);
        it.begin(Fault::ServerCrash(EU));
        it.within(seconds, |it| it.writer() == US);
    }
}

#[test]
fn repeated_crashes_are_a_crash_loop_however_quick_the_restarts_are() {
    let mut it = guarded();
    for _ in 0..3 {
        assert!(it.executions().is_empty(), "{:#?}", it.story);
        it.begin(Fault::SingleCrash(EU));
        it.pass(10);
        it.end(Fault::SingleCrash(EU));
    }

    it.within(45, |it| it.serves() && it.writer() == US);
    assert_eq!(it.lost_commits(), 0);
}

#[test]
fn a_reboot_of_any_length_asks_nothing_and_loses_nothing() {
    let lengths = [1, 10, 20, 25, 30, 200].into_iter();
    for (seconds, is_mariadb) in lengths.flat_map(|seconds| [(seconds, false), (seconds, true)]) {
        let mut it = guarded_with(|conditions| {
            conditions.layout = TwoDataCentres;
            conditions.is_mariadb = is_mariadb;
        });
        it.begin(Fault::Shutdown(EU));
        it.pass(seconds);
        it.end(Fault::Shutdown(EU));
        it.pass(90);

        let has_asked = it.was_paged("workflow approve");
        assert!(it.serves() && !has_asked, "{seconds} s: {:#?}", it.story);
        assert_eq!(it.lost_commits(), 0, "{seconds} s");
        assert!(
            seconds > 10 || it.writer() == EU,
            "{seconds} s: {:#?}",
            it.story
        );
    }
}

#[test]
fn a_writer_that_its_guard_has_stopped_starts_at_once_if_the_partition_ends_soon() {
    for is_mariadb in [false, true] {
        let cut = Fault::cut(Partition::Host(EU));
        let mut it = guarded_with(|conditions| conditions.is_mariadb = is_mariadb);
        it.begin(cut);
        it.within(15, |it| !it.is_open(EU));
        it.pass(2);
        it.end(cut);

        it.within(if is_mariadb { 7 } else { 4 }, |it| it.is_open(EU));
        assert_stays(&mut it);
        let about_stop = |page: &&String| {
            page.contains("The guard in eu-west has stopped") && page.contains("no lease")
        };
        assert_eq!(
            it.pages.iter().filter(about_stop).count(),
            1,
            "{:#?}",
            it.pages
        );
    }
}

#[test]
fn a_writer_that_begins_to_start_just_before_its_bar_keeps_its_role() {
    let mut it = guarded_with(|conditions| conditions.server_starts_in = Duration::from_secs(5));
    let cut = Fault::cut(Partition::HostFromObservers(EU));
    it.begin(Fault::ServerCrash(EU));
    it.begin(cut);

    // The stage has read the reports by then, and its last try of the server gets no answer.
    it.at_moment(Moment::BeforeBar, move |it| {
        it.after(Duration::from_millis(300), |it| {
            it.end(Fault::ServerCrash(EU));
        });
        it.after(Duration::from_secs(4), move |it| it.end(cut));
    });

    it.pass(120);
    assert!(it.serves() && it.writer() == EU, "{:#?}", it.story);
}

/// The simulation ends a test as soon as two servers accept commits.
#[test]
fn a_guard_that_dies_or_hangs_while_it_stops_its_server_leaves_one_writer() {
    for fault in [Fault::GuardKill(EU), Fault::GuardFreeze(EU)] {
        for is_cut_off in [false, true] {
            for tenths in (0..50).step_by(7) {
                let mut it =
                    guarded_with(|conditions| conditions.server_stops_in = Duration::from_secs(4));
                // A hidden writer whose application works is barred only after an approval.
                it.begin(Fault::cut(Partition::HostFromObservers(EU)));
                it.begin(Fault::ApplicationFails(EU));
                it.at_moment(Moment::Barred, move |it| {
                    it.after(Duration::from_millis(100 * tenths), move |it| {
                        it.begin(fault);
                        if is_cut_off {
                            it.begin(Fault::cut(Partition::HostFromEtcd(EU)));
                        }
                    });
                });

                it.within(120, |it| it.is_open(US));
                it.pass(10);
            }
        }
    }
}

fn mariadb(has_guards: bool) -> Installation {
    guarded_with(|conditions| {
        conditions.is_mariadb = true;
        conditions.has_guards = has_guards;
        conditions.layout = if has_guards { ThreeSites } else { OneSite };
    })
}

#[test]
fn a_restarted_mariadb_is_reopened_with_or_without_a_guard() {
    for has_guards in [false, true] {
        let mut it = mariadb(has_guards);
        for event in [Fault::ServerRestart(EU), Fault::SingleCrash(EU)] {
            it.begin(event);
            it.within(12, |it| it.is_open(EU));
            assert_stays(&mut it);
        }
        assert!(it.was_paged("has been reopened"), "{:#?}", it.pages);
    }
}

#[test]
fn a_mariadb_that_an_operator_has_made_read_only_is_not_reopened_even_after_a_restart() {
    let mut it = mariadb(true);
    it.set_read_only(EU, true);
    it.pass(7);
    it.begin(Fault::ServerRestart(EU));

    for _ in 0..60 {
        it.pass(1);
        assert!(!it.is_open(EU), "{:#?}", it.story);
    }
}

#[test]
fn a_mariadb_that_returns_at_any_moment_of_its_failover_is_never_a_second_writer() {
    for seconds in (20..50).step_by(3) {
        let mut it = mariadb(true);
        it.begin(Fault::ServerStop(EU));
        it.pass(seconds);
        it.end(Fault::ServerStop(EU));

        it.pass(90);
        assert!(it.serves(), "{seconds} s: {:#?}", it.story);
    }
}

#[test]
fn a_restart_with_a_long_checkpoint_wakes_nobody_while_it_makes_progress() {
    for web_needs_writer in [false, true] {
        let mut it = guarded_with(|conditions| {
            conditions.has_failover_after = true;
            conditions.web_needs_writer = web_needs_writer;
        });
        it.begin(Fault::SlowRestart(EU, Duration::from_secs(40)));
        assert_stays(&mut it);
        assert_eq!(it.pages, Vec::<String>::new());
    }

    let mut it = guarded_with(|conditions| conditions.has_failover_after = true);
    it.begin(Fault::SlowRestart(EU, Duration::from_secs(3600)));
    it.within(160, |it| it.serves() && it.writer() == US);
}
