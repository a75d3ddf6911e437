//! What commands say about an object that only one of its regions has.

use std::net::TcpListener;

use pointsman_decide::view::ServiceView;
use serde_json::{Value, json};

use super::mock::{Mock, slice};
use super::{EU, PATIENCE, US, answer, object, start, until_answer};
use crate::common::daemon::Daemon;
use crate::common::until;

/// A daemon with healthy regions. The object `a` is only in `eu`.
fn start_with_half_an_object(name: &str) -> (Daemon, Mock, TcpListener) {
    let [eu, us] = [EU, US].map(Mock::start);
    eu.put("globalservices", object("a"));
    let (daemon, up) = start(name, [&eu.kubeconfig(), &us.kubeconfig()], "");
    until("health", PATIENCE, || {
        ["eu", "us"]
            .iter()
            .all(|region| daemon.health(region) == "healthy")
    });
    until_answer(&daemon, "a", EU);
    (daemon, eu, up)
}

#[track_caller]
fn output(daemon: &Daemon, arguments: &[&str]) -> String {
    let printed = daemon.cli(arguments);
    assert!(printed.succeeded(), "{printed}");
    printed.out
}

fn explained(daemon: &Daemon) -> String {
    output(daemon, &["explain", "a.apps.gtm.example.com"])
}

#[test]
fn a_region_without_an_address_is_not_reported_as_answered() {
    let (daemon, _eu, _up) = start_with_half_an_object("objects-drained");
    output(
        &daemon,
        &[
            "region",
            "drain",
            "eu",
            "--expires",
            "1h",
            "--reason",
            "test",
            "--even-if-empty",
        ],
    );
    until_answer(&daemon, "n0", US);
    assert_eq!(answer(&daemon, "a"), EU);
    let in_status = daemon
        .status()
        .services
        .into_iter()
        .find(|it| it.name == "a.shop")
        .unwrap();
    let in_explain: ServiceView = daemon.cli_json(&["explain", "a.apps.gtm.example.com"]);
    for service in [in_status, in_explain] {
        assert_eq!(
            service.answers.iter().map(|it| &*it.0).collect::<Vec<_>>(),
            ["eu"]
        );
    }
}

#[test]
fn what_if_moves_no_client_to_a_region_without_an_address() {
    let (daemon, _eu, _up) = start_with_half_an_object("objects-what-if");
    let predicted: Value = daemon.cli_json(&["what-if", "--live", "--lose", "eu"]);
    let after = |name: &str| {
        let mut services = predicted["services"].as_array().unwrap().iter();
        &services
            .find(|it| it["names"].as_array().unwrap().contains(&json!(name)))
            .unwrap()["after"]
    };
    assert_eq!(
        [after("a.shop"), after("n0.shop")],
        ["eu", "us"],
        "{predicted:#}"
    );
}

#[test]
fn a_diff_moves_no_client_to_a_region_without_an_address() {
    let (daemon, _eu, _up) = start_with_half_an_object("objects-diff");
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let service = "services: {own: {names: [a.apps.gtm.example.com], policy: {failover: [eu, us]}, \
         answers: {eu: 192.0.2.9, us: 198.51.100.9}}}\n";
    daemon.write("pointsman.yaml", &format!("{config}{service}"));
    let reload: Value = daemon.cli_json(&["reload", "--dry-run"]);
    let changes = reload["changes"]["answers"].as_array().unwrap();
    assert!(
        changes.iter().any(|change| change["if_lost"] == "eu"),
        "{reload:#}"
    );
    let text = output(&daemon, &["reload", "--dry-run"]);
    assert!(!text.contains("us ()"), "{text}");
}

#[test]
fn a_region_without_endpoints_is_explained_with_its_own_health() {
    let (daemon, eu, _up) = start_with_half_an_object("objects-unready");
    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "n0", US);
    let text = explained(&daemon);
    assert!(!text.contains("unreachable"), "{text}");
    assert!(
        text.contains(
            "healthy; chosen, because no region is known to be ready; in Kubernetes: no ready \
             endpoints"
        ),
        "{text}"
    );
}
