//! A failover happens when it should, and only then. These tests judge by the servers' true state,
//! by DNS and by pages. `make outages` plays the same faults on real hosts.

mod cloud;
mod conditions;
mod failover_after;
mod grey;
mod heartbeats;
mod incidents;
mod installation;
mod isolation;
mod manual_failback;
mod missed_promotions;
mod pages;
mod promotions;
mod rehearsals;
mod restarts;
mod scripted;
mod second_chances;
mod store_space;
mod teams;
mod unguarded;
mod unseen_writer;

use std::time::Duration;

use fastrand::Rng;
use pointsman_decide::{EvenIf, OrderGuard, OrderKind, Write};
use pointsman_test_support::seeds;
use pointsman_workflow::OrderVerb;

use self::installation::Host::{Database, Web};
use self::installation::Layout::{self, OneSite, ThreeSites, TwoDataCentres};
use self::installation::{EU, FRA, Installation, LON, NYC, REGIONS, US};
use self::scripted::Server::{Crashed, Fenced, PoweredOff, Standby, Writer};

const LAYOUTS: [Layout; 3] = [OneSite, ThreeSites, TwoDataCentres];
const KEY_UNSET: (&str, &str) = ("silent_means: no_quorum", "");
const KEY_UNKNOWN: (&str, &str) = ("silent_means: no_quorum", "silent_means: unknown");
const UNATTENDED: (&str, &str) = ("unreachable_writer: ask", "unreachable_writer: promote");
const FOLLOWERS: &str = "followers/db";
const GUARD: &str = "guards/db/eu-west/guard/server";
const GUARD_LEASE: &str = "guards/db/eu-west/lease/server";
/// The seconds in which a loss is detected and held down.
const STARTS_WITHIN: u64 = 40;

impl Installation {
    #[track_caller]
    fn is_asked_by(&mut self, stage: &str) {
        self.within(STARTS_WITHIN, |it| it.asking().as_deref() == Some(stage));
        self.pass(2);
    }

    /// The operator takes a while, so that an execution has time to cancel itself.
    #[track_caller]
    fn fails_over_when_approved(&mut self, to: usize) {
        self.is_asked_by("promote");
        self.pass(15);
        self.answer(OrderVerb::Approve);
        self.within(5, |it| it.commits_in(to));
    }

    #[track_caller]
    fn starts_nothing(&mut self) {
        let before = self.executions().len();
        self.pass(2 * STARTS_WITHIN);
        assert_eq!(self.executions().len(), before, "{:#?}", self.pages);
    }

    fn blip(&mut self, site: usize, region: usize) {
        self.cut.insert((site, Web(region)));
        self.pass(12);
        self.cut.clear();
        self.pass(12);
    }

    /// The applications fail first, so the lost writer does not explain their errors.
    fn lose_both_regions(&mut self) {
        self.web_works = [false; 2];
        self.pass(STARTS_WITHIN);
        self.servers[EU] = Crashed;
    }

    fn install_guard(&mut self) {
        self.store.set(GUARD, Some(r#"{"lease":20}"#));
        self.store.set(GUARD_LEASE, Some("7"));
    }
}

fn run_failover() -> OrderKind {
    move_to(US)
}

fn move_to(region: usize) -> OrderKind {
    OrderKind::Run {
        workflow: "failover".to_owned(),
        activate: Some(REGIONS[region].to_owned()),
        deactivate: REGIONS[1 - region].to_owned(),
        parameters: Default::default(),
        even_if: EvenIf::default(),
    }
}

#[test]
fn a_power_cut_fails_over_in_every_layout() {
    for layout in LAYOUTS {
        let mut it = Installation::new(layout, &[UNATTENDED]);
        it.servers[EU] = PoweredOff;
        it.within(STARTS_WITHIN, |it| it.commits_in(US));
    }
}

#[test]
fn a_moved_database_is_not_shown_as_protected_before_the_rejoin() {
    let mut it = Installation::new(OneSite, &[]);
    let is_protected =
        |it: &Installation| it.daemon().oversight().protection()[0].protected == Some(true);
    assert!(is_protected(&it));
    it.order(run_failover());
    it.within(60, |it| it.commits_in(US));
    for _ in 0..10 {
        assert!(!is_protected(&it));
        it.pass(1);
    }

    it.servers[EU] = Standby;
    it.within(10, is_protected);
}

#[test]
fn without_silent_means_an_operator_confirms_the_loss_first() {
    for layout in LAYOUTS {
        let mut it = Installation::new(layout, &[KEY_UNSET, UNATTENDED]);
        it.servers[EU] = PoweredOff;
        it.is_asked_by("confirm");
        it.restart(NYC);
        it.pass(30);
        assert!(
            it.servers[US] == Standby && it.was_paged("no standby hears from it"),
            "{:#?}",
            it.pages
        );
        it.answer(OrderVerb::Approve);
        it.within(5, |it| it.commits_in(US));
    }
}

#[test]
fn the_confirmation_ends_when_the_writer_returns() {
    let mut it = Installation::new(ThreeSites, &[KEY_UNSET, UNATTENDED]);
    it.servers[EU] = PoweredOff;
    it.is_asked_by("confirm");
    it.servers[EU] = Writer;
    it.within(30, |it| it.executions()[0].state.is_over());
    assert!(it.commits_in(EU));
}

#[test]
fn a_leader_of_an_earlier_release_gets_no_vote_that_needs_a_confirmation() {
    for (edits, is_counted) in [(&[][..], true), (&[KEY_UNSET], false)] {
        let mut it = Installation::new(ThreeSites, edits);
        it.servers[EU] = PoweredOff;
        it.pass(STARTS_WITHIN);
        let report: serde_json::Value =
            serde_json::from_str(it.store.text("sites/lon1").unwrap()).unwrap();
        assert_eq!(report["regions"]["eu-west"]["health"], "no_quorum");
        assert_eq!(report["regions"]["eu-west"]["sure"], is_counted);
    }
}

#[test]
fn an_expired_guard_replaces_the_confirmation_unless_an_operator_has_declined() {
    for declines in [false, true] {
        let mut it = Installation::new(TwoDataCentres, &[KEY_UNSET, UNATTENDED]);
        it.install_guard();
        it.servers[EU] = PoweredOff;
        it.is_asked_by("confirm");
        if declines {
            it.answer(OrderVerb::Decline);
        }

        it.store.set(GUARD_LEASE, None);
        it.pass(15);
        assert_eq!(it.commits_in(US), !declines);
    }
}

#[test]
fn a_standby_that_had_stopped_streaming_proves_nothing_but_a_guard_does() {
    let mut it = Installation::new(ThreeSites, &[KEY_UNSET]);
    it.install_guard();
    it.replicates = false;
    it.pass(10);
    it.servers[EU] = PoweredOff;
    it.starts_nothing();
    assert!(it.was_paged("Clients of shop cannot write"));
    it.store.set(GUARD_LEASE, None);
    it.is_asked_by("promote");
}

#[test]
fn silent_means_unknown_only_pages() {
    let mut it = Installation::new(ThreeSites, &[KEY_UNKNOWN]);
    it.install_guard();
    it.servers[EU] = PoweredOff;
    it.store.set(GUARD_LEASE, None);
    it.starts_nothing();
    assert!(it.was_paged("Clients of shop cannot write"));
}

#[test]
fn a_page_proposes_a_standby_that_only_other_sites_reach() {
    let mut it = Installation::new(ThreeSites, &[]);
    it.cut.insert((NYC, Database(US)));
    it.lose_both_regions();
    it.within(60, |it| it.was_paged("Make us-east the primary"));
}

#[test]
fn a_restart_during_the_outage_does_not_hide_it() {
    let mut it = Installation::new(OneSite, &[KEY_UNSET]);
    it.servers[EU] = PoweredOff;
    it.restart(NYC);
    it.is_asked_by("confirm");
}

#[test]
fn an_upgrade_during_the_outage_does_not_hide_it() {
    let mut it = Installation::new(OneSite, &[UNATTENDED]);
    it.servers[EU] = PoweredOff;
    it.sites[NYC].kill(true);

    // Release 3c1bba51 does not store this.
    assert!(it.sites[NYC].kept.state().contains_key(FOLLOWERS));
    it.sites[NYC].kept.write(Write {
        state: vec![(FOLLOWERS.to_owned(), None)],
        ..Write::default()
    });
    it.restart(NYC);
    it.within(STARTS_WITHIN, |it| it.commits_in(US));
}

#[test]
fn a_writer_that_its_standby_hears_stays_until_it_is_stopped() {
    let mut it = Installation::new(ThreeSites, &[UNATTENDED]);
    it.cut
        .extend([NYC, FRA, LON].map(|site| (site, Database(EU))));
    it.starts_nothing();
    it.within(10, |it| {
        it.was_paged("may be unable to connect") && it.was_paged("stop the primary")
    });
    it.servers[EU] = PoweredOff;
    it.within(STARTS_WITHIN, |it| it.commits_in(US));
}

/// The site cannot tell its own link from the region's uplink, whose loss is an outage.
#[test]
fn a_single_site_that_loses_the_writers_region_asks_until_the_link_is_back() {
    let mut it = Installation::new(OneSite, &[UNATTENDED]);
    it.cut.extend([(NYC, Web(EU)), (NYC, Database(EU))]);
    it.is_asked_by("promote");
    it.pass(2 * STARTS_WITHIN);
    assert!(
        it.was_paged("asking: The old primary is alive"),
        "{:#?}",
        it.pages
    );
    assert!(
        it.commits_in(EU) && !it.was_paged("cannot write"),
        "{:#?}",
        it.pages
    );
    it.cut.clear();
    it.within(30, |it| it.executions()[0].state.is_over());
    assert!(it.commits_in(EU));
}

#[test]
fn no_page_advises_leaving_a_region_that_recovers_with_its_promotion() {
    for layout in LAYOUTS {
        let mut it = Installation::new(layout, &[UNATTENDED]);
        it.lose_both_regions();
        it.pass(STARTS_WITHIN);
        it.order(run_failover().overriding(OrderGuard::Unfit));
        it.within(30, |it| it.commits_in(US));
        it.pass(2);
        it.web_works = [true; 2];
        it.starts_nothing();
        assert!(
            !it.was_paged("--from us-east"),
            "{layout:?}: {:#?}",
            it.pages
        );
    }
}

#[test]
fn a_region_that_does_not_recover_with_its_promotion_is_reported() {
    let mut it = Installation::new(ThreeSites, &[UNATTENDED]);
    it.lose_both_regions();
    it.pass(STARTS_WITHIN);
    it.order(run_failover().overriding(OrderGuard::Unfit));
    it.within(30, |it| it.commits_in(US));
    it.pages.clear();
    it.within(STARTS_WITHIN, |it| it.was_paged("us-east"));
}

#[test]
fn a_blip_that_only_the_leader_saw_does_not_cancel_a_later_failover() {
    let mut it = Installation::new(ThreeSites, &[]);
    it.blip(NYC, EU);
    it.servers[EU] = Crashed;
    it.fails_over_when_approved(US);
}

#[test]
fn a_cut_link_pages_nobody_while_most_sites_see_the_writer() {
    for hosts in [&[Database(EU)][..], &[Database(EU), Web(EU)]] {
        let mut it = Installation::new(TwoDataCentres, &[UNATTENDED]);
        it.replicates = false;
        it.cut.extend(hosts.iter().map(|host| (NYC, *host)));
        it.starts_nothing();
        assert_eq!((it.leader(), it.pages), (Some(NYC), Vec::new()));
    }
}

#[test]
fn sites_that_cannot_outvote_each_other_page_and_name_both_sides() {
    let mut it = Installation::new(TwoDataCentres, &[]);
    it.sites[LON].kill(true);
    it.cut.insert((NYC, Web(EU)));
    it.starts_nothing();
    assert!(
        it.was_paged("unreachable as seen from nyc1, but healthy as seen from fra1"),
        "{:#?}",
        it.pages
    );
}

#[test]
fn one_site_that_sees_the_writer_makes_the_promotion_ask() {
    let mut it = Installation::new(TwoDataCentres, &[UNATTENDED]);
    it.replicates = false;
    it.cut.extend([NYC, LON].map(|site| (site, Database(EU))));
    it.is_asked_by("promote");
    assert!(
        it.commits_in(EU) && it.was_paged("accepts writes, as seen from fra1"),
        "{:#?}",
        it.pages
    );
}

#[test]
fn the_last_report_of_a_lost_data_centre_does_not_make_the_promotion_ask() {
    let mut it = Installation::new(TwoDataCentres, &[UNATTENDED, ("for: 10s", "for: 0s")]);
    it.sites[FRA].kill(true);
    it.servers[EU] = PoweredOff;
    it.web_works[EU] = false;
    it.within(STARTS_WITHIN, |it| it.commits_in(US));
}

#[test]
fn a_site_leads_although_both_regions_are_lost() {
    let mut it = Installation::new(TwoDataCentres, &[UNATTENDED]);
    it.lose_both_regions();
    it.pass(STARTS_WITHIN);
    it.order(run_failover().overriding(OrderGuard::Unfit));
    it.within(30, |it| it.commits_in(US));
}

#[test]
fn a_site_in_a_healthy_region_is_preferred_as_leader() {
    let mut it = Installation::new(TwoDataCentres, &[]);
    it.web_works[US] = false;
    it.within(20, |it| it.leader() == Some(FRA));
    it.sites[FRA].kill(true);
    it.within(20, |it| it.leader() == Some(NYC));
}

#[test]
fn a_leader_whose_region_fails_finishes_its_running_execution() {
    let mut it = Installation::new(TwoDataCentres, &[]);
    it.stages_take = Duration::from_secs(40);
    it.order(run_failover());
    it.web_works[US] = false;
    it.pass(30);
    assert_eq!(it.leader(), Some(NYC));
    it.within(60, |it| it.leader() == Some(FRA));
}

#[test]
fn a_leader_whose_region_fails_finishes_its_running_fence() {
    let mut it = Installation::new(TwoDataCentres, &[]);
    it.servers[EU] = PoweredOff;
    it.fails_over_when_approved(US);
    it.pass(20);
    it.stages_take = Duration::from_secs(40);
    it.servers[EU] = Writer;
    it.within(60, |it| it.servers[EU] == Fenced);
    it.web_works[US] = false;
    it.pass(30);
    assert_eq!(it.leader(), Some(NYC));
    it.within(60, |it| it.leader() == Some(FRA));
}

#[test]
fn two_writers_do_not_replace_the_leader() {
    let mut it = Installation::new(TwoDataCentres, &[]);

    // Only the leader's region is then agreed to be lost.
    it.cut.insert((NYC, Database(EU)));
    it.servers[US] = Writer;
    it.pass(6);
    it.cut.clear();
    for _ in 0..STARTS_WITHIN {
        it.pass(1);
        assert_eq!(it.leader(), Some(NYC));
    }

    assert!(it.was_paged("more than one primary"), "{:#?}", it.pages);
}

#[test]
fn an_old_writer_that_returns_is_fenced_even_if_the_leader_cannot_see_it() {
    for cut in [None, Some((NYC, Database(EU)))] {
        let mut it = Installation::new(TwoDataCentres, &[]);
        it.servers[EU] = PoweredOff;
        it.fails_over_when_approved(US);
        it.pass(20);
        it.cut.extend(cut);
        it.servers[EU] = Writer;
        it.within(25, |it| it.servers == [Fenced, Writer]);
    }
}

#[test]
fn a_leader_that_cannot_reach_the_target_yields() {
    for host in [Web(US), Database(US)] {
        let mut it = Installation::new(ThreeSites, &[UNATTENDED]);
        it.cut.insert((NYC, host));
        it.pass(20);
        assert_eq!(it.leader(), Some(NYC), "nothing needs the target yet");
        it.servers[EU] = PoweredOff;
        it.within(STARTS_WITHIN, |it| it.commits_in(US));
        assert_ne!(it.leader(), Some(NYC));
    }
}

#[test]
fn a_leader_that_is_the_last_to_see_a_crash_keeps_leading() {
    for (others_start, crash) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)] {
        let mut it = Installation::new(ThreeSites, &[UNATTENDED]);
        // Shifts the probes of the other sites against the leader's.
        it.pass(others_start);
        [FRA, LON].into_iter().for_each(|site| it.restart(site));
        it.pass(30 + crash);
        it.servers[EU] = Crashed;
        it.within(STARTS_WITHIN, |it| it.commits_in(US));
        assert_eq!(it.leader(), Some(NYC), "{others_start} {crash}");
    }
}

#[test]
fn a_target_that_only_the_leader_reaches_is_unfit() {
    let mut it = Installation::new(ThreeSites, &[UNATTENDED]);
    it.cut.extend([FRA, LON].map(|site| (site, Web(US))));
    it.servers[EU] = Crashed;
    it.starts_nothing();
}

#[test]
fn no_history_changes_the_outcome_of_an_outage() {
    for seed in seeds(3) {
        eprintln!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let layout = rng.choice(LAYOUTS).unwrap();
        let mut it = Installation::new(layout, &[]);
        for (earlier, (from, to)) in [(EU, US), (US, EU), (EU, US)].into_iter().enumerate() {
            for _ in 0..rng.usize(..4) {
                let site = rng.usize(..it.sites.len());
                match rng.u8(..4) {
                    0 | 1 if layout != OneSite => it.blip(site, rng.usize(..2)),
                    2 => it.reload(site),
                    _ => {
                        it.sites[site].kill(rng.bool());
                        it.pass(rng.u64(..12));
                        it.restart(site);
                    }
                }

                it.pass(rng.u64(1..12));
            }

            assert!(
                it.commits_in(from) && it.executions().len() == earlier,
                "{:#?}",
                it.pages
            );
            if layout == ThreeSites {
                it.cut.insert((
                    rng.usize(..3),
                    rng.choice([Web(EU), Web(US), Database(EU), Database(US)])
                        .unwrap(),
                ));
            }

            it.servers[from] = rng.choice([Crashed, PoweredOff]).unwrap();
            it.fails_over_when_approved(to);
            it.cut.clear();
            it.pass(rng.u64(..30));
            it.servers[from] = Writer;
            it.within(10, |it| it.servers[from] == Fenced);
            it.servers[from] = Standby;
            it.pass(20);
            it.order(OrderKind::Release {
                region: REGIONS[from].to_owned(),
            });
        }
    }
}

#[test]
fn a_question_that_returns_after_another_one_is_sent_again() {
    let mut it = Installation::new(OneSite, &[]);
    let retry = |it: &mut Installation| {
        let execution = it.executions().pop().unwrap().id;
        let of = pointsman_workflow::Subject::Stage {
            execution,
            stage: "promote".to_owned(),
        };
        it.order(OrderKind::Steer {
            of,
            verb: OrderVerb::Retry,
            question: None,
            even_if: Default::default(),
        });
    };

    it.servers[EU] = PoweredOff;
    it.within(120, |it| it.was_paged("promote is asking"));
    retry(&mut it);
    it.pass(30);
    assert_eq!(
        it.times_paged("promote is asking"),
        1,
        "the newest page still applies"
    );

    it.servers[US] = Crashed;
    retry(&mut it);
    it.within(600, |it| it.was_paged("promote is failed"));
    it.servers[US] = Standby;
    retry(&mut it);
    it.within(60, |it| it.times_paged("promote is asking") == 2);
    it.answer(OrderVerb::Approve);
    it.within(30, |it| it.commits_in(US));
}

#[test]
fn a_pause_and_the_question_of_a_stage_named_whole_are_each_sent_once() {
    let mut it = Installation::new(OneSite, &[]);
    it.edit(
        "  promote:",
        "  whole: {agent: approval, spec: {question: Really?}}\n  promote:",
    );
    it.order(run_failover());
    it.is_asked_by("whole");
    let of = pointsman_workflow::Subject::Execution(it.executions().pop().unwrap().id);
    it.order(OrderKind::Steer {
        of,
        verb: OrderVerb::Pause,
        question: None,
        even_if: EvenIf::default(),
    });
    it.pass(30);
    assert_eq!(
        ["Really?", "paused ("].map(|words| it.times_paged(words)),
        [1, 1],
        "{:#?}",
        it.pages
    );
}
