//! The TTL before a move, and the wait for cached answers.

use std::net::SocketAddr;
use std::time::Duration;

use super::*;
use crate::common::client::{self, Answer};
use crate::common::deployment::{Deployment, SHOP};
use crate::common::now;
use crate::common::replicated::{DEMOTE, DIAL, PROMOTE, insert};
use crate::common::unbound::Unbound;

const APPROVE: &str = "approve: {agent: approval, spec: {question: 'Now?'}}";

fn ttl(server: SocketAddr) -> u32 {
    match client::query(server, SHOP) {
        Answer::Address(_, ttl) => ttl,
        other => panic!("{other:?}"),
    }
}

/// Checks with which the usual TTL is 20 s.
const SLOW: &str = "defaults: {check: {interval: 2s, timeout: 1900ms, fall: 10, rise: 1, \
                    retry_interval: 100ms}}\n";

fn until_waiting(site: &Replicated, name: &str) {
    until("the wait to be shown", PATIENCE, || {
        stage(site, name)["why"]
            .as_str()
            .is_some_and(|why| why.contains("pointsman workflow skip"))
    });
}

#[test]
fn a_planned_move_fences_only_after_longer_ttls_have_expired() {
    // The wait is longer than the stage may take.
    let stages = &[
        "promote: {agent: database, timeout: 12s, spec: {cluster: db, role: writer}}",
        DIAL,
    ];
    let setup = Setup {
        more: SLOW,
        stages,
        single_attempt: Some("12s"),
        ..Setup::default()
    };
    let Followed { site, fra, .. } = &Followed::start(setup);
    let unbound = Unbound::start("gtm.example.com", site.daemon.dns());
    assert!(ttl(unbound.address) > 12);
    site.start_move();
    until_waiting(site, "promote.ttl");
    assert_eq!(ttl(site.daemon.dns()), 1);

    // A reload must not forget what is cached.
    site.reload(|text| format!("{text}\nconsole_url: 'http://127.0.0.1:9/'\n"));
    until("the fence", PATIENCE, || insert(fra, 1).is_err());
    let cached = client::query(unbound.address, SHOP);
    assert!(
        matches!(cached, Answer::Address(to, ttl) if ttl <= 1 || to.octets()[3] == 3),
        "{cached:?}"
    );
    assert_eq!(site.settled()["state"], "succeeded");
    assert!(ttl(site.daemon.dns()) >= 5);
}

#[test]
#[ignore = "long"]
fn the_wait_follows_an_approval_precedes_the_first_fence_and_survives_a_restart() {
    let setup = Setup {
        stages: &[APPROVE, DEMOTE, PROMOTE, DIAL],
        ..Setup::default()
    };
    let Followed { site, fra, .. } = &mut Followed::with_ttl_max(setup, "12s");
    site.start_move();
    site.asks();
    assert_eq!(ttl(site.daemon.dns()), 5);
    site.order(&["workflow", "approve"]);
    until_waiting(site, "demote.ttl");
    site.daemon.kill();
    let killed = now();
    site.daemon.start();
    until("the fence", PATIENCE, || insert(fra, 1).is_err());
    assert!(
        now() - killed > Duration::from_secs(10),
        "the longest TTL may still be cached"
    );
    succeeds(site);
    assert!(stage(site, "promote.ttl").is_null());
}

#[test]
fn the_wait_can_be_cancelled_and_skipped() {
    let Followed { site, fra, .. } = &Followed::start(Setup {
        more: SLOW,
        ..Setup::default()
    });
    site.start_move();
    site.order(&["workflow", "cancel"]);
    assert_eq!(site.settled()["state"], "cancelled");
    assert!(insert(fra, 1).is_ok() && ttl(site.daemon.dns()) > 5);
    site.start_move();
    until_waiting(site, "promote.ttl");
    site.order(&["workflow", "skip", "failover", "promote.ttl"]);
    succeeds(site);
    assert_eq!(stage(site, "promote.ttl")["state"], "skipped");
}

#[test]
fn nothing_waits_for_caches_once_the_source_has_failed() {
    let setup = Setup {
        more: SLOW,
        stages: &[PROMOTE, APPROVE, DIAL],
        ..Setup::default()
    };
    let Followed { site, .. } = &Followed::start(setup);
    site.start_move();
    until_waiting(site, "promote.ttl");
    site.fail("fra");

    // Orders are journaled after what the flip has started.
    site.order(&["workflow", "pause", "failover"]);
    assert_ne!(stage(site, "promote.ttl")["state"], "waiting");
}

#[test]
fn the_ttl_counts_down_to_a_trigger_unless_it_has_a_minimum() {
    let mut site = Deployment::new("countdown", &["fra", "ams"]);
    site.configure(&format!(
        "workflows: [{{file: move.yaml, when: {{region: fra, turns: [unreachable], for: 10s}}}}]
services:{}
  fixed: {{names: [fixed.gtm.example.com], policy: {{failover: [fra, ams]}}, switched_by: workflow,
    ttl: {{min: 5s, max: 9s}}, answers: {{fra: 192.0.2.1, ams: 192.0.2.2}}}}
",
        site.shop_with(&["switched_by: workflow", "ttl: {max: 9s}"])
    ));
    let others =
        "slow: {agent: wait, spec: {for: 90s}}\n  fixed: {agent: dial, spec: {service: fixed}}";
    site.write("move.yaml", &format!("stages:\n  {others}\n  {DIAL}\n"));
    site.start();
    site.fail("fra");
    let dns = site.daemon.dns();
    let mut seen = Vec::new();
    until("the workflow to start", PATIENCE, || {
        let has_started = !site.daemon.executions().is_empty();
        seen.push(ttl(dns));
        has_started
    });
    seen.dedup();
    assert!(
        matches!(seen[..], [5, _, .., 1]) && seen.iter().rev().is_sorted(),
        "{seen:?}"
    );
    assert!(matches!(
        client::query(dns, "fixed.gtm.example.com"),
        Answer::Address(_, 5)
    ));
    site.daemon.order(&["workflow", "pause", "move"]);
    assert_eq!(ttl(dns), 5);
}

#[test]
fn the_added_stage_leaves_needs_conditions_and_names_intact() {
    let stages = &[
        "promote: {agent: database, needs: [promote.ttl], spec: {cluster: db, role: writer}}",
        "promote.ttl: {agent: approval, needs: [], spec: {question: 'Now?'}}",
        "broken: {agent: exec, needs: [promote], on_failure: continue, spec: {command: \
         [/bin/false]}}",
        "dial: {agent: dial, needs: [broken], when: {failed: [broken]}, spec: {service: shop}}",
    ];
    let Followed { site, .. } = &Followed::start(Setup {
        stages,
        ..Setup::default()
    });
    site.start_move();
    site.asks();
    site.order(&["workflow", "skip", "failover", "promote.ttl.ttl"]);
    assert_eq!(
        stage(site, "promote")["waits_for"],
        serde_json::json!(["promote.ttl"])
    );
    site.order(&["workflow", "approve"]);
    succeeds(site);
    assert_eq!(stage(site, "dial")["state"], "applied");
}
