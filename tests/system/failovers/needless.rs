//! A writer that works is not moved because of an outage that is over, or because of the daemon's
//! own faults.

use std::time::Duration;

use pointsman_workflow::State;

use crate::common::deployment::Deployment;
use crate::common::postgres::Postgres;
use crate::common::replicated::{Replicated, Setup, disconnect, insert, is_standby, postgres};
use crate::common::until;

fn triggered(servers: &[Postgres; 2]) -> Replicated {
    Replicated::postgres(
        &servers.each_ref(),
        Setup {
            triggers: &["fra"],
            single_attempt: Some("90s"),
            ..Setup::default()
        },
    )
}

fn ends_without_a_move(site: &Replicated, [fra, ams]: &[Postgres; 2]) {
    site.daemon.until_execution(State::Cancelled);
    insert(fra, 1).unwrap();
    assert!(is_standby(ams));
    assert_eq!(site.answer(), "fra");
}

#[test]
fn a_promotion_yields_to_a_writer_that_returns_before_its_application() {
    let servers = postgres(&[]);
    let site = triggered(&servers);
    servers[0].pause();
    site.daemon.until_health("fra", "unknown");
    site.fail("fra");
    site.daemon.until_event("workflow.call");
    servers[0].resume();
    assert_eq!(
        site.daemon.until_event("workflow.outcome")["outcome"],
        "not_applied"
    );
    site.recover("fra");
    ends_without_a_move(&site, &servers);
}

#[test]
fn a_promotion_that_waits_for_its_standby_ends_when_the_region_recovers() {
    let servers = postgres(&[]);
    let site = triggered(&servers);
    disconnect(&servers[1]);
    insert(&servers[0], 1).unwrap();
    site.fail("fra");
    site.daemon.until_event("workflow.call");
    site.target("fra").set_healthy(true);
    let outcome = site.daemon.until_event("workflow.outcome").to_string();
    assert!(outcome.contains("the outage is over"), "{outcome}");
    ends_without_a_move(&site, &servers);
}

#[test]
fn a_check_that_was_mistyped_while_the_daemon_was_stopped_asks() {
    let servers = postgres(&[]);
    let mut site = triggered(&servers);
    site.daemon.stop();
    let intact = site.daemon.read("pointsman.yaml");
    site.daemon
        .write("pointsman.yaml", &intact.replacen("/healthz", "/helthz", 1));
    site.daemon.start();
    assert!(site.asks().contains("has never passed"));
    site.reload(|_| intact);
    ends_without_a_move(&site, &servers);
}

#[test]
fn timeouts_count_only_while_the_daemon_runs() {
    let mut site = Deployment::new("starved", &["fra", "ams"]);
    site.configure("defaults: {check: {interval: 2500ms, timeout: 2s, fall: 2, rise: 1}}");
    site.start();
    site.target("fra").freeze();
    until(
        "a verdict on the frozen server",
        Duration::from_secs(90),
        || {
            site.daemon.freeze(Duration::from_millis(2600));
            std::thread::sleep(Duration::from_millis(200));
            site.daemon.health("fra") != "healthy"
        },
    );
    assert_eq!(site.daemon.health("fra"), "unknown");
    site.daemon.until_health("fra", "unreachable");
}

#[test]
fn a_missing_name_fails_only_with_its_key_and_while_another_region_resolves() {
    // The C library rejects the empty label without asking a name server.
    const GONE: &str = "gone..invalid";
    let [unset, both, one] = [
        ("unknown", "localhost"),
        ("fail", GONE),
        ("fail", "localhost"),
    ]
    .map(|(key, other)| {
        let mut site = Deployment::new("names", &["fra", "ams"]);
        site.configure(&format!("dns: {{missing_name: {key}}}"));
        site.start();
        let rename = |text: String, host: &str| {
            text.replacen("http://127.0.0.1", &format!("http://{host}"), 1)
        };
        site.daemon.write(
            "pointsman.yaml",
            &rename(rename(site.daemon.read("pointsman.yaml"), GONE), other),
        );
        assert!(site.daemon.cli(&["reload"]).succeeded());
        site
    });
    one.daemon.until_health("fra", "unreachable");
    assert_eq!(
        [unset, both].map(|site| site.daemon.health("fra")),
        ["unknown"; 2]
    );
}
