//! Alias targets (CNAME flattening): BIND serves the names of load balancers, and Unbound resolves
//! them.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use rustix::process::Signal;

use crate::common::cloud::Cloud;
use crate::common::daemon::{Daemon, ZONE, complete};
use crate::common::unbound::Unbound;
use crate::common::{ports, until};

/// Time from a change at the provider until clients get it, on a busy machine: the name is resolved
/// every 5 s.
const PATIENCE: Duration = Duration::from_secs(40);

/// A daemon with two alias targets: of a service, and of the zone's apex.
fn prepare(name: &str, resolver: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    daemon.write(
        "gtm.example.com.zone",
        &format!("{ZONE}@ 60 ALIAS site.cloud.example.\n@ MX 10 ns1\nold ANAME ns1\n"),
    );
    let config = format!(
        "\
dns: {{resolvers: [\"127.0.0.1:{}\", \"{resolver}\"], open_after: 20s}}
regions: {{eu: {{}}, us: {{}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{alias: shop.cloud.example}}, us: {{a: [198.51.100.10]}}}}
    ttl: {{min: 1s, max: 60s}}
",
        // Nothing listens at this address, so the daemon queries the next resolver.
        ports::free_for_both()
    );
    daemon.write("pointsman.yaml", &complete(&config));
    daemon
}

#[test]
fn answers_follow_an_alias_target_and_survive_a_resolver_outage() {
    let first = "shop CNAME lb-1\nlb-1 A 192.0.2.2\nlb-1 A 192.0.2.1\nlb-1 AAAA 2001:db8::1\n\
                 site A 192.0.2.80\n";
    let cloud = Cloud::start(first);
    let unbound = Unbound::start("cloud.example", cloud.address);
    let mut daemon = prepare("alias", &unbound.address.to_string());
    daemon.start();

    // The first client already gets the target's addresses.
    assert_eq!(
        daemon.addresses("shop.gtm.example.com"),
        ["192.0.2.1", "192.0.2.2"]
    );
    assert_eq!(daemon.addresses("gtm.example.com"), ["192.0.2.80"]);
    assert_eq!(daemon.addresses("old.gtm.example.com"), ["192.0.2.53"]);
    let output = daemon.cli(&["check", "--resolve"]).to_string();

    // The order in which BIND returns the addresses does not matter.
    let resolved = [
        "shop.cloud.example.",
        "192.0.2.1",
        "192.0.2.2",
        "2001:db8::1",
    ];
    assert!(
        output
            .lines()
            .any(|line| resolved.iter().all(|one| line.contains(one))),
        "{output}"
    );
    let output = daemon.cli(&["query", "gtm.example.com"]).to_string();
    assert!(output.contains("192.0.2.80"), "{output}");

    cloud.change("shop CNAME lb-2\nlb-2 A 192.0.2.3\nsite A 192.0.2.81\n");
    until("the new addresses", PATIENCE, || {
        daemon.addresses("shop.gtm.example.com") == ["192.0.2.3"]
            && daemon.addresses("gtm.example.com") == ["192.0.2.81"]
    });

    // No resolver is reachable. Even a newly started daemon serves the last known addresses.
    unbound.signal(Signal::STOP);
    let state = |state: &str| {
        format!("pointsman_alias_state{{target=\"shop.cloud.example.\",state=\"{state}\"}}")
    };
    until("the addresses to be stale", PATIENCE, || {
        daemon.metric(&state("stale")) == Some(1.0)
    });
    daemon.kill();
    daemon.start();
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["192.0.2.3"]);
    assert_eq!(daemon.addresses("gtm.example.com"), ["192.0.2.81"]);
    let output = daemon.cli(&["check", "--resolve"]);
    assert!(
        output.code == Some(1) && output.err.contains(&unbound.address.to_string()),
        "{output}"
    );
    until("that to be shown", PATIENCE, || {
        let status = daemon.cli(&["status"]).to_string();
        status.contains("ALIAS TARGET") && status.contains("stale")
    });
    let explained = daemon.cli(&["explain", "shop.gtm.example.com"]).to_string();
    assert!(
        explained.contains("shop.cloud.example") && explained.contains("192.0.2.3"),
        "{explained}"
    );
    let explained = daemon.cli(&["explain", "gtm.example.com"]).to_string();
    assert!(explained.contains("site.cloud.example."), "{explained}");

    unbound.signal(Signal::CONT);
    until("the resolver's return", PATIENCE, || {
        daemon.metric(&state("current")) == Some(1.0)
    });
    daemon.stop();
}

#[test]
fn a_reload_waits_for_the_addresses_of_new_targets() {
    let cloud = Cloud::start("shop A 192.0.2.1\nnext A 192.0.2.7\nsite A 192.0.2.80\n");

    // BIND answers for its own names, also without Unbound.
    let mut daemon = prepare("alias-reload", &cloud.address.to_string());
    daemon.start();
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["192.0.2.1"]);
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write(
        "pointsman.yaml",
        &config.replace("shop.cloud.example", "next.cloud.example"),
    );
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["192.0.2.7"]);
    daemon.write(
        "pointsman.yaml",
        &config.replace("shop.cloud.example", "gone.cloud.example"),
    );
    let output = daemon.cli(&["reload"]);
    assert!(
        output.succeeded()
            && output
                .to_string()
                .contains("gone.cloud.example. does not exist"),
        "{output}"
    );

    // If a region has no address, another region is served instead.
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["198.51.100.10"]);
    daemon.stop();
}
