//! What sites conclude from an empty store, which sites a rollover waits for, and what becomes of
//! late outcomes.

use pointsman_base::Timestamp;
use pointsman_decide::{Gap, Knowledge};
use pointsman_wire::Name;
use pointsman_workflow::{Fence, NodeFenceRecord, Outcome, RetryAdvice, StageState, Token};
use serde_json::json;

use super::sites::{ALICE, Sites, dial, request, run};

const CLUSTER: &str = "clusters: {db: {postgres: {across: {eu: [\"host=192.0.2.1 user=p\"], us: \
                       [\"host=192.0.2.2 user=p\"]}}}}\n";
const PROMOTION: &str =
    "stages:\n  promote: {agent: database, spec: {cluster: db, role: writer}}\n";
const HOOK: &str = "version: 1\nname: move\nstages:\n  \
     hook: {agent: http, timeout: 1h, attempt_timeout: 20s, spec: {url: \"http://192.0.2.9/\"}}\n";

#[test]
fn an_empty_store_is_a_first_installation_unless_a_database_records_a_promotion() {
    let token = Token { epoch: 1, index: 1 };
    let promotion = Fence {
        token,
        by: "move".to_owned(),
        writer: Some("us".to_owned()),
        since: Timestamp::UNIX_EPOCH,
    };
    for (record, expected, shop) in [
        (None, Knowledge::Current, "eu"),
        (Some(promotion), Knowledge::None(Gap::Promoted), ""),
    ] {
        let mut sites = Sites::installed(CLUSTER, 0, PROMOTION);
        sites.elect(0, 1);
        assert_eq!(
            sites.processes[1].daemon.storage().knowledge(),
            Some(&Knowledge::None(Gap::Unverified))
        );
        let found = [NodeFenceRecord {
            cluster: "db".to_owned(),
            region: "us".to_owned(),
            last_move: Ok(record),
        }];
        sites.processes[0].daemon.fences_read(&found, sites.now);
        sites.pass(3);
        for site in [0, 1] {
            assert_eq!(
                sites.processes[site].daemon.storage().knowledge(),
                Some(&expected)
            );
            assert_eq!(
                [&sites.regions(site)["shop"], &sites.regions(site)["www"]],
                [shop, "eu"]
            );
        }

        sites
            .give(1, ALICE, None, &json!("start_empty"))
            .unwrap_err();
        let adopted = sites.processes[0].daemon.adopt(
            &found,
            &request(ALICE, None, &json!("adopt")).order,
            sites.now,
        );
        assert_eq!(adopted.is_ok(), shop.is_empty());
        sites.pass(1);
        assert_eq!(
            sites.processes[1].daemon.storage().knowledge(),
            Some(&Knowledge::Current)
        );
    }
}

#[test]
fn a_site_that_has_seeded_an_empty_store_stops_answering_when_a_copy_appears() {
    let mut sites = Sites::pair(0);
    sites.give(0, ALICE, None, &dial("shop", "us")).unwrap();
    sites.cut_off(1);
    sites.lose_store_and_disk(0);
    sites.lead(0, 1);
    assert_eq!(
        sites.processes[0].daemon.storage().knowledge(),
        Some(&Knowledge::Current)
    );
    sites.reconnect();
    assert_eq!(
        [&sites.regions(0)["shop"], &sites.regions(1)["shop"]],
        ["", "us"]
    );
    sites.cut_off(1);
    sites.pass(1);
    assert_eq!(
        sites.processes[0].daemon.storage().knowledge(),
        Some(&Knowledge::None(Gap::CopyElsewhere))
    );
}

#[test]
fn a_rollover_waits_for_an_earlier_release_only_while_it_is_disconnected() {
    let mut sites = Sites::pair(0);
    let lagging = |sites: &Sites| {
        sites.processes[0].daemon.storage().sites_without_keys(
            sites.processes[0].daemon.setup(),
            &Name::root(),
            7,
        )
    };
    assert_eq!(lagging(&sites), ["b"]);
    sites.age_reports();
    assert!(lagging(&sites).is_empty());
    sites.cut_off(1);
    assert_eq!(lagging(&sites), ["b"]);
}

#[test]
fn a_rollover_never_waits_for_an_observer() {
    let mut sites = Sites::pair(0);
    let lagging = |sites: &Sites| {
        sites.processes[0]
            .daemon
            .storage()
            .sites_without_keys(sites.processes[0].daemon.setup(), &Name::root(), 7)
            .len()
    };
    sites.processes[0]
        .daemon
        .serves_keys([(Name::root(), 7)].into());

    // The first site learns the mode from a report, and remembers it.
    for (list, expected) in [("{a: {}, b: {mode: observe}}", 0), ("[a, b]", 1)] {
        sites.list_sites(1, list);
        sites.cut_off(1);
        assert_eq!(lagging(&sites), expected);
        sites.reconnect();
    }

    sites.cut_off(1);
    sites.list_sites(0, "{a: {}, b: {mode: observe}}");
    assert_eq!(lagging(&sites), 0);
}

#[test]
fn a_late_outcome_counts_only_while_its_attempt_is_open() {
    let applied = Outcome::applied_owing("done".to_owned(), Default::default(), Vec::new());
    let failed = Outcome::not_applied("no", RetryAdvice::Never);
    for (seconds_away, decision, outcome, expected) in [
        (1, None, &applied, StageState::Applied),
        (60, None, &applied, StageState::Applied),
        (60, Some("applied"), &failed, StageState::Vouched),
        (60, Some("not_applied"), &applied, StageState::Running),
    ] {
        let mut sites = Sites::installed("", 0, HOOK);
        sites.lead(0, 1);
        sites.pass(5);
        sites.world.agent("hook", &["hangs".to_owned()]);
        let execution = sites.give(0, ALICE, None, &run()).unwrap();
        sites.cut_off(0);
        sites.processes[0]
            .daemon
            .outcome(&sites.calls[0], outcome.clone());
        sites.lead(1, 2);
        sites.pass(seconds_away);
        if let Some(word) = decision {
            let stage = json!({"stage": {"execution": execution, "stage": "hook"}});
            sites
                .give(
                    1,
                    ALICE,
                    None,
                    &json!({"steer": {"of": stage, "word": word}}),
                )
                .unwrap();
            sites.pass(5);
        }

        sites.reconnect();
        let state = sites.processes[1]
            .daemon
            .execution("move", sites.now)
            .unwrap()
            .stages[0]
            .state;
        assert_eq!(state, expected, "after {seconds_away} s and {decision:?}");
        assert!(!sites.store.keys().any(|key| key.starts_with("outcomes/")));
    }
}
