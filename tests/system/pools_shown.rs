//! What operators see of pools, and of the drains of addresses and single services.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::time::Duration;

use pointsman_decide::view::{AddressState, ServiceView, Status};
use pointsman_report::history::{History, Topic};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::common::deployment::{Deployment, SHOP, runtime};
use crate::common::until;
use crate::page::chromium::{Browser, DESKTOP, PHONE};

const PATIENCE: Duration = Duration::from_secs(30);

const CONFIG: &str = r#"
pools:
  web:
    addresses: [127.0.0.11, 127.0.0.12, 127.0.0.13, 127.0.0.14]
    check: {tcp: {address: "${address}:PORT"}}
    at_least: 2
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: {pool: web}, us: 192.0.2.2}
  blog:
    names: [blog.gtm.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: 192.0.2.3, us: 192.0.2.4}
"#;

fn prepare(name: &str, config: &str) -> Deployment {
    let site = Deployment::new(name, &["eu", "us"])
        .with_http()
        .with_port("pool");
    let config = config.replace("PORT", &site.address("pool").port().to_string());

    // A busy machine must not make a region fail.
    site.configure(&format!(
        "defaults: {{check: {{interval: 5s, timeout: 4s}}}}\n{config}"
    ));
    site
}

/// The first address has failed, the second is drained, and `eu` is drained for `blog`. Also
/// returns the servers of the last three addresses.
fn in_maintenance(name: &str) -> (Deployment, [JoinHandle<()>; 3]) {
    let mut site = prepare(name, CONFIG);
    let servers = ["127.0.0.12", "127.0.0.13", "127.0.0.14"].map(|address| {
        let listener = runtime()
            .block_on(TcpListener::bind((address, site.address("pool").port())))
            .unwrap();
        runtime().spawn(async move { while listener.accept().await.is_ok() {} })
    });
    site.start();
    until("one address to fail", PATIENCE, || {
        let pool = &site.daemon.status().pools[0];
        pool.usable == 3 && pool.addresses.len() == 1
    });
    site.daemon
        .order(&["address", "drain", "127.0.0.12", "--expires", "1h"]);
    site.daemon.order(&[
        "region",
        "drain",
        "eu",
        "--service",
        "blog",
        "--expires",
        "1h",
    ]);
    (site, servers)
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is missing from:\n{text}");
    }
}

#[test]
fn status_explain_and_metrics_say_why_addresses_are_out() {
    let (site, servers) = in_maintenance("pools-status");
    let daemon = &site.daemon;
    assert_has(
        &daemon.run(&["status"]).out,
        &[
            "127.0.0.11 in eu has failed",
            "pointsman.yaml address release 127.0.0.12",
            "region release eu --service blog",
            "2/4",
        ],
    );
    for (name, pools, drains) in [("shop", 1, 1), ("blog", 0, 1), ("us", 0, 0)] {
        let status: Status = daemon.cli_json(&["status", name]);
        assert_eq!(
            (status.pools.len(), status.part_drains.len()),
            (pools, drains),
            "{name}"
        );
    }

    let shop: ServiceView = daemon.cli_json(&["explain", "shop"]);
    let shown = shop.pools[0]
        .addresses
        .iter()
        .filter(|it| it.answered == Some(true));
    let mut answered = daemon.addresses(SHOP);
    answered.sort();
    assert_eq!(
        Vec::from_iter(shown.map(|it| it.address.to_string())),
        answered
    );
    assert_eq!(shop.pools[0].addresses[1].state, AddressState::Drained);
    assert_has(
        &daemon.run(&["explain", "blog"]).out,
        &["for this service: drain by"],
    );
    let prediction = daemon
        .cli(&["what-if", "--live", "--lose", "address:127.0.0.13"])
        .out;
    assert_has(&prediction, &["eu (2 of 4 addresses)", "minimum"]);
    assert!(!daemon.metrics().contains("127.0.0.11"));
    for (state, count) in [
        ("healthy", 2.0),
        ("failed", 1.0),
        ("drained", 1.0),
        ("unknown", 0.0),
    ] {
        let series =
            format!(r#"pointsman_pool_addresses{{pool="web",region="eu",state="{state}"}}"#);
        assert_eq!(daemon.metric(&series), Some(count), "{state}");
    }

    servers[1].abort();
    until("the pool to be short", PATIENCE, || {
        daemon.status().pools[0].below_minimum
    });
    daemon.until_problem("pool_minimum", Some("eu"));
    assert_eq!(
        daemon.metric(r#"pointsman_pool_below_minimum{pool="web",region="eu"}"#),
        Some(1.0)
    );
    let text = daemon.run(&["explain", "shop"]).out;
    assert_has(
        &text,
        &[
            "shop answers us",
            "pool web is below its minimum of 2",
            "eu is not answered",
        ],
    );
    assert!(!text.contains("unreachable"));
}

#[test]
fn the_history_finds_pools_by_their_region_and_services() {
    let (site, _servers) = in_maintenance("pools-history");
    site.daemon.order(&["address", "release", "127.0.0.12"]);
    let counts = |flag, name| {
        let history: History = site.daemon.cli_json(&["history", flag, name]);
        [Topic::PoolChange, Topic::PartDrain, Topic::PartRelease].map(|topic| {
            history
                .entries
                .iter()
                .filter(|entry| entry.topic == topic)
                .count()
        })
    };

    until("the journal to have all entries", PATIENCE, || {
        counts("--region", "eu") == [1, 2, 1]
    });
    assert_eq!(counts("--region", "us"), [0, 0, 0]);
    assert_eq!(counts("--service", "shop"), [1, 1, 1]);
    assert_eq!(counts("--service", "blog"), [0, 1, 0]);
}

#[test]
fn many_failed_pools_are_one_problem_and_a_short_table() {
    let mut pools = String::new();
    let mut services = String::new();
    for n in 1..=60 {
        pools += &format!(
            "  p{n}: {{addresses: [127.0.1.{n}], check: {{tcp: \"${{address}}:PORT\"}}}}\n"
        );
        services += &format!(
            "  s{n}: {{names: [s{n}.gtm.example.com], policy: eu, answers: {{eu: {{pool: \
             p{n}}}}}}}\n"
        );
    }

    let mut site = prepare(
        "pools-many",
        &format!("pools:\n{pools}services:\n{services}"),
    );
    site.start();
    until("all pools to fail", PATIENCE, || {
        site.daemon.status().pools.iter().all(|it| it.below_minimum)
    });
    assert_has(
        &site.daemon.run(&["status"]).out,
        &[
            "and 57 more services get no working region",
            "in total: 1 critical, 0 warnings",
            "with a problem: pools 60, services 60",
        ],
    );
    assert_has(
        &site.daemon.run(&["status", "--problems"]).out,
        &[
            "60 pools in eu are below their minimum",
            "60 addresses in eu have failed",
            "60 services send clients to a pool in eu",
        ],
    );
}

#[test]
fn the_loss_of_addresses_is_predicted() {
    let site = prepare("pools-predicted", CONFIG);
    let daemon = &site.daemon;
    assert_has(&daemon.run(&["check"]).out, &["1 pool,"]);
    assert_has(
        &daemon.run(&["query", SHOP, "A"]).out,
        &["127.0.0.14", "every region and address"],
    );
    assert_has(
        &daemon.run(&["what-if", "--lose", "address:127.0.0.11"]).out,
        &["eu (3 of 4 addresses)"],
    );
    assert_has(
        &daemon.cli(&["what-if", "--lose", "address:192.0.2.2"]).err,
        &["no pool has the address"],
    );
    for (loss, answers, holds) in [
        (
            "address:127.0.0.11",
            "127.0.0.12, 127.0.0.13, 127.0.0.14",
            true,
        ),
        (
            "address:127.0.0.11",
            "127.0.0.11, 127.0.0.12, 127.0.0.13, 127.0.0.14",
            false,
        ),
        ("pool:web", "us", true),
    ] {
        let expect = format!("{{service: shop, answers: [{answers}], within: 30s}}");
        site.write(
            "cases.yaml",
            &format!(
                "version: 1\nscenarios: [{{name: a, lose: [\"{loss}\"], expect: [{expect}]}}]"
            ),
        );
        let output = daemon.cli(&[
            "test",
            daemon.directory().join("cases.yaml").to_str().unwrap(),
        ]);
        assert_eq!(output.succeeded(), holds, "{loss}: {output}");
    }
}

#[test]
#[ignore = "long"]
fn the_console_shows_pools_and_drains() {
    let mut browser = Browser::start("pools-page");
    let (site, _servers) = in_maintenance("pools-page");
    for (page, text) in [
        ("regions/eu", "2 of 4 usable"),
        ("services/shop", "not answered"),
        ("services/blog", "drained for this service"),
    ] {
        for (size, screen) in [(DESKTOP, "desktop"), (PHONE, "phone")] {
            browser.resize(size);
            browser.open(&site.daemon, &format!("#/{page}"));
            browser.wait_for(".panel tr", text);
            browser.wait_for(".actions", "release");
            browser.assert_fits();
            browser.shoot(&format!("pools-{}-{screen}", page.replace('/', "-")));
        }
    }
}
