//! What the sites predict about the next outage, and when the channels hear of it.

use pointsman_decide::{ChannelTest, OrderKind, TrafficConditions};
use pointsman_diff::{ConfigChange, HazardKind, ProposedChange, compare_configs, hazards};
use pointsman_workflow::Rehearsal;

use super::UNATTENDED;
use pointsman_testbed::installation::Layout::{OneSite, ThreeSites, TwoDataCentres};
use pointsman_testbed::installation::{
    CONFIGURATION, Conditions, EU, FRA, Fault, Installation, LON, Moment, NYC, Node, Partition, US,
    WORKFLOW, setup,
};

const PROMOTE: &str = "  promote: {agent: database, spec: {cluster: db, role: writer}}\n";

/// `labels`: for the loss of the region and of the writer's host. `words` must be in the worst
/// reason.
#[track_caller]
fn predicts(it: &mut Installation, labels: [&str; 2], words: &str) -> Vec<Rehearsal> {
    let all = it.rehearse().unwrap();
    assert!(
        all.iter().map(Rehearsal::label).eq(labels)
            && Rehearsal::worst(&all).unwrap().why.contains(words),
        "{all:#?}"
    );
    all
}

#[test]
fn the_prediction_follows_a_failover_through_quarantine_and_cooldown() {
    let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);
    let seconds = predicts(&mut it, ["recovers"; 2], "")[1]
        .within_seconds
        .unwrap();
    it.begin(Fault::PowerCut(EU));
    it.within(seconds, Installation::serves);
    it.pass(10);
    assert_eq!(
        predicts(&mut it, ["fails"; 2], "eu-west")[0].lost.region,
        "us-east"
    );

    it.repair();
    it.rebuild(EU);
    it.pass(70);
    // Only the loss of the writer's host skips the cooldown.
    let of_region = &predicts(&mut it, ["asks", "recovers"], "")[0];
    assert!(of_region.by_design && of_region.why.contains("cooldown"));
    it.order(OrderKind::Release {
        region: "eu-west".to_owned(),
    });
    predicts(&mut it, ["recovers"; 2], "");
}

#[test]
fn a_planned_move_leaves_the_next_failover_unattended() {
    let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);
    it.order(OrderKind::Run {
        workflow: "failover".to_owned(),
        activate: None,
        deactivate: "eu-west".to_owned(),
        parameters: [].into(),
        even_if: Default::default(),
    });
    it.within(60, |it| it.clients() == Some(US));
    it.rebuild(EU);
    it.pass(70);

    let seconds = predicts(&mut it, ["recovers"; 2], "")[1]
        .within_seconds
        .unwrap();
    it.begin(Fault::PowerCut(US));
    it.within(seconds, |it| it.serves() && it.clients() == Some(EU));
}

#[test]
fn each_configuration_gets_the_result_that_its_clients_would_see() {
    let before_promote = |stage: &str| format!("  first: {stage}\n{PROMOTE}");
    for (from, to, labels, words) in [
        (
            "unreachable_writer: promote",
            "unreachable_writer: ask".to_owned(),
            ["asks"; 2],
            "no guard",
        ),
        (
            "silent_means: no_quorum",
            String::new(),
            ["recovers", "asks"],
            "silent_means",
        ),
        (
            "[no_quorum, unreachable]",
            "[unreachable]".to_owned(),
            ["recovers", "not_covered"],
            "turns",
        ),
        (
            "agent: database,",
            "agent: database, attempt_timeout: 2s,".to_owned(),
            ["fails"; 2],
            "attempt_timeout",
        ),
        (PROMOTE, String::new(), ["fails"; 2], "no new primary"),
        (
            PROMOTE,
            before_promote("{agent: approval, spec: {question: Go}}"),
            ["asks"; 2],
            "first",
        ),
        (
            PROMOTE,
            before_promote("{agent: http, spec: {url: 'http://192.0.2.10/stop'}}"),
            ["fails", "recovers"],
            "192.0.2.10",
        ),
        (
            PROMOTE,
            before_promote("{agent: database, spec: {cluster: db, role: reader}}"),
            ["recovers"; 2],
            "",
        ),
        (
            "service: shop}}",
            "service: shop}}\n  last: {agent: approval, spec: {question: Done}}".to_owned(),
            ["recovers"; 2],
            "",
        ),
        (
            "connect: \"198.51.100.10",
            "connect: \"192.0.2.10".to_owned(),
            ["unknown", "recovers"],
            "same server",
        ),
    ] {
        let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
        it.edit(from, &to);
        it.pass(5);
        predicts(&mut it, labels, words);
    }
}

#[test]
fn a_wait_lengthens_the_time_and_a_hook_is_taken_on_trust() {
    let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
    it.edit(
        PROMOTE,
        &format!(
            "  warm: {{agent: wait, spec: {{for: 200s}}}}\n  \
             hook: {{agent: http, spec: {{url: 'http://ops/'}}}}\n{PROMOTE}"
        ),
    );
    let rehearsal = predicts(&mut it, ["recovers"; 2], "").remove(0);
    assert!(
        rehearsal.within_seconds > Some(210) && rehearsal.trusted.concat().contains("`hook`"),
        "{rehearsal:?}"
    );
}

#[test]
fn every_site_that_may_lead_counts_and_so_do_the_votes() {
    let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);

    // This site is lost with its region, but not with the writer's host.
    it.begin(Fault::cut(Partition::SiteFrom(FRA, Node::Database(US))));
    it.pass(20);
    predicts(&mut it, ["recovers", "fails"], "fra1");

    it.repair();
    it.begin(Fault::cut(Partition::SiteFrom(LON, Node::Web(US))));
    it.pass(20);
    predicts(&mut it, ["recovers"; 2], "");

    // This site could not tell the loss of its last region from that of its uplink.
    it.begin(Fault::cut(Partition::SiteFrom(LON, Node::Database(US))));
    it.pass(20);
    predicts(&mut it, ["fails"; 2], "lon1");

    it.repair();
    it.begin(Fault::SiteKill(LON));
    it.pass(20);
    predicts(&mut it, ["fails"; 2], "lon1");
}

#[test]
fn the_channels_hear_once_of_a_lasting_risk_and_of_its_end_whichever_site_leads() {
    let mut it = Installation::new(Conditions::usual(ThreeSites, true), &[]);
    let change = |it: &mut Installation, fails, seconds| {
        if fails {
            it.begin(Fault::ApplicationFails(US));
        } else {
            it.end(Fault::ApplicationFails(US));
        }
        it.pass(15);
        it.rehearse().unwrap();
        it.pass(seconds);
        ["no automatic failover is possible", "can fail over again"]
            .map(|words| it.times_paged(words))
    };

    assert_eq!(change(&mut it, true, 60), [0, 0]);
    assert_eq!(change(&mut it, false, 15), [0, 0]);
    assert_eq!(change(&mut it, true, 200), [1, 0]);
    it.begin(Fault::SiteKill(NYC));
    assert_eq!(change(&mut it, true, 30), [1, 0]);
    assert_eq!(change(&mut it, false, 90), [1, 1]);
}

#[test]
fn a_question_is_news_only_after_an_unattended_recovery_was_predicted() {
    let mut it = Installation::new(Conditions::usual(OneSite, false), &[]);
    for (from, to, pages) in [
        (UNATTENDED.0, UNATTENDED.0, 0),
        (UNATTENDED.0, UNATTENDED.1, 0),
        (UNATTENDED.1, UNATTENDED.0, 1),
    ] {
        it.edit(from, to);
        it.rehearse().unwrap();
        it.pass(200);
        assert_eq!(it.times_paged("the next failover needs an approval"), pages);
    }
}

#[test]
fn only_the_other_channel_hears_of_one_that_fails_at_a_follower() {
    let mut it = Installation::new(
        Conditions::usual(ThreeSites, false),
        &[(
            "channels: {on-call: {webhook",
            "channels: {pager: {webhook: 'http://pager/'}, on-call: {webhook",
        )],
    );
    for (result, pages) in [(Err("refused".to_owned()), 1), (Ok(()), 2)] {
        it.change_daemon(LON, move |daemon, _| {
            daemon.note_channel("pager", ChannelTest::Connection, result);
        });
        it.rehearse().unwrap();
        it.pass(65);
        assert_eq!(it.times_paged("`pager`"), pages, "{:#?}", it.pages);
    }
}

#[test]
fn a_restart_neither_repeats_nor_forgets_the_incident_of_a_channel() {
    let mut it = Installation::new(
        Conditions::usual(OneSite, false),
        &[(
            "channels: {on-call: {webhook",
            "channels: {pager: {webhook: 'http://pager/'}, on-call: {webhook",
        )],
    );
    for (result, pages) in [(Err("refused"), 1), (Err("refused"), 1), (Ok(()), 2)] {
        it.restart(NYC);
        it.pass(5);
        it.change_daemon(NYC, move |daemon, _| {
            daemon.note_channel(
                "pager",
                ChannelTest::Connection,
                result.map_err(str::to_owned),
            );
        });
        it.pass(65);
        assert_eq!(it.times_paged("`pager`"), pages, "{:#?}", it.pages);
    }
}

#[test]
fn a_change_that_ends_the_recovery_is_a_hazard_except_at_a_start() {
    let old = setup("nyc1", &CONFIGURATION, WORKFLOW);
    let is_hazard = |old, text: &str, workflow: &str, is_start| {
        let new = &setup("nyc1", text, workflow);
        let conditions = &TrafficConditions::default();
        let change = ConfigChange {
            old,
            new,
            diff: &compare_configs(old, new, conditions),
            is_start,
            conditions,
            old_zone: &|_| None,
        };
        hazards(ProposedChange::Config(change), new.config.reload_guard)
            .iter()
            .any(|it| it.kind == HazardKind::NoRecovery)
    };

    let without_promotion = WORKFLOW.replace(PROMOTE, "");
    let sorted = without_promotion.clone() + PROMOTE;
    assert!(is_hazard(&old, &CONFIGURATION, &sorted, false));
    assert!(is_hazard(&old, &CONFIGURATION, &without_promotion, false));
    assert!(is_hazard(
        &old,
        &CONFIGURATION,
        &WORKFLOW[..WORKFLOW.find("  dial:").unwrap()],
        false
    ));
    assert!(is_hazard(
        &old,
        &CONFIGURATION.replace("[no_quorum, unreachable]", "[unreachable]"),
        WORKFLOW,
        false
    ));

    let with_site = |site| CONFIGURATION.replace("\nsites:", &format!("\nsites:\n  {site}"));
    assert!(is_hazard(
        &old,
        &with_site("fra2: {region: eu-west}"),
        WORKFLOW,
        false
    ));
    assert!(!is_hazard(&old, &with_site("ams1: {}"), WORKFLOW, false));

    let slower = CONFIGURATION.replace("for: 10s", "for: 30s");
    let broken = setup("nyc1", &CONFIGURATION, &sorted);
    assert!(!is_hazard(&old, &CONFIGURATION, &sorted, true));
    assert!(!is_hazard(&old, &slower, WORKFLOW, false));
    assert!(!is_hazard(&broken, &slower, &sorted, false));
}

#[test]
fn the_channels_hear_of_a_promotion_that_does_not_end() {
    let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
    it.at_moment(Moment::Planned, |it| it.begin(Fault::AgentsHang));
    it.begin(Fault::ServerCrash(EU));
    it.within(100, |it| it.was_paged("has not promoted `db`"));
    it.end(Fault::AgentsHang);
    it.within(100, |it| it.serves() && it.was_paged("had an outage of"));
    assert_eq!(it.open_incidents.len(), 1, "{:#?}", it.pages);
}
