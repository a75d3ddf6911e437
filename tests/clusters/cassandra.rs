//! Watches a real Cassandra cluster from a host of its own.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

use std::time::Duration;

use crate::common::cassandra::{Cassandra, PORT, SHOP};
use crate::common::daemon::{BINARY, Daemon, complete};
use crate::common::net::Net;
use crate::common::served::Served;
use crate::common::{now, until};
use crate::truth;
use pointsman_config::Level;
use pointsman_io::cql::Answer;

/// Long enough for several Java servers on a busy machine.
const PATIENCE: Duration = Duration::from_secs(240);

const OPTIONS: &str = "\
interval: 2s
timeout: 2s
rise: 1
fall: 1
user: pointsman
password: {file: password}
keyspaces: {orders: {level: local_quorum}}
parts_lost_max: 0
canary: {table: pointsman.canary}";

/// Starts three nodes of one datacenter, each in a region of its own, with three replicas of
/// everything.
fn scene(name: &str) -> (Served, Cassandra, Net) {
    let net = Net::start(4);
    let cassandra = Cassandra::start(&net, &[0, 0, 0]);
    let members: Vec<_> = (0..3)
        .map(|n| format!("{}:{PORT}", net.address(n)))
        .collect();
    let served = Served::start(&net, 3, name, "cassandra", &members, OPTIONS);
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    (served, cassandra, net)
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn healthy_cut_healed_lost_and_back() {
    let (served, mut cassandra, net) = scene("cassandra");
    let evidence = served.group()["evidence"].clone();
    assert_eq!(
        (&evidence["parts_total"], &evidence["parts_lost"]),
        (&3.into(), &0.into()),
        "{evidence}"
    );
    assert_eq!(evidence["margin"], 1, "{evidence}");

    // One node is cut off from the others but not from the daemon. It accepts connections, and
    // rejects the daemon's password because it cannot read the roles.
    net.cut(0, 1);
    net.cut(0, 2);
    served.until_health(0, "no_quorum", PATIENCE);
    served.until("degraded", PATIENCE, &["no_quorum", "split_brain"]);
    for region in [1, 2] {
        served.until_health(region, "degraded", PATIENCE);
    }

    net.heal(0);
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    served.until_health(0, "healthy", PATIENCE);

    cassandra.kill(1);
    served.until("degraded", PATIENCE, &["no_quorum", "split_brain"]);
    cassandra.kill(2);
    served.until("no_quorum", PATIENCE, &["split_brain"]);
    cassandra.start_node(&net, 1);
    cassandra.start_node(&net, 2);
    served.until("quorum", PATIENCE, &["split_brain"]);
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn stopped_nodes() {
    let (served, cassandra, _net) = scene("cassandra-stopped");
    cassandra.pause(1);
    served.until("degraded", PATIENCE, &["no_quorum"]);
    cassandra.pause(2);

    // The two frozen nodes may be running and merely unreachable for the daemon, so only the third
    // node's region is lost.
    served.until_health(0, "no_quorum", PATIENCE);
    served.until("unknown", PATIENCE, &["no_quorum", "split_brain"]);
    cassandra.resume(1);
    cassandra.resume(2);
    served.until("quorum", PATIENCE, &["split_brain"]);
}

/// The example of docs/reference/sensing.md: two regions with a datacenter each.
fn two_regions(net: &Net, site: usize) -> Served {
    let members = |nodes: [usize; 3]| {
        let places: Vec<_> = nodes
            .iter()
            .map(|n| format!("\"{}:{PORT}\"", net.address(*n)))
            .collect();
        places.join(", ")
    };

    let options: String = OPTIONS
        .lines()
        .map(|line| format!("      {line}\n"))
        .collect();
    let text = complete(&format!(
        "\
mode: act
clusters:
  watched:
    cassandra:
      across:
        r0: [{}]
        r1: [{}]
{options}regions:
  r0: {{layers: {{quorum: [watched]}}}}
  r1: {{layers: {{quorum: [watched]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{all: [r0, r1]}}
    answers: {{r0: {{a: [192.0.2.1]}}, r1: {{a: [192.0.2.2]}}}}
    ttl: {{min: 1s, max: 5s}}
    all_down: serve_all
    failback: {{auto: {{after: 1s}}}}
",
        members([0, 1, 2]),
        members([3, 4, 5]),
    ));
    let mut daemon = Daemon::prepare("cassandra-two");
    daemon.write("pointsman.yaml", &text);
    daemon.write("password", "guest");
    daemon.start_by(net.on(site, BINARY));
    let served = Served { daemon };
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    served
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn partitioned_datacenters_both_serve_and_their_writes_diverge() {
    const SITE: usize = 6;
    let net = Net::start(SITE + 1);
    let mut cassandra = Cassandra::start(&net, &[0, 0, 0, 1, 1, 1]);
    let served = two_regions(&net, SITE);
    for region in [0, 1] {
        served.until_health(region, "healthy", PATIENCE);
    }

    let both_healthy = || {
        for region in ["r0", "r1"] {
            let health = served.daemon.health(region);
            assert_eq!(health, "healthy", "{region}: {}", served.group());
        }
    };
    let sides = || served.group()["evidence"]["sides"].as_u64();
    assert_eq!(sides(), Some(1));

    // The datacenters are cut off from each other, but the daemon reaches both.
    for one in 0..3 {
        for other in 3..6 {
            net.cut(one, other);
        }
    }

    until("the parting to be seen", PATIENCE, || {
        both_healthy();
        sides() == Some(2)
    });
    let seen = now();
    while now() - seen < Duration::from_secs(45) {
        both_healthy();
        std::thread::sleep(Duration::from_millis(200));
    }

    assert_eq!(served.standing(), "degraded", "{}", served.reason());
    assert!(
        served
            .daemon
            .metrics()
            .contains("pointsman_cluster_sides{group=\"watched\"} 2")
    );

    // Each side accepts writes that the other does not see.
    let write = |node: usize, words: &str| {
        let statement = format!("UPDATE orders.orders SET words = '{words}' WHERE id = 1");
        let written = cassandra.ask(&net, node, SHOP, &statement, Level::LocalQuorum);
        assert!(matches!(written, Some(Answer::Rows(_))), "{written:?}");
    };
    let read = |node: usize| {
        let question = "SELECT words FROM orders.orders WHERE id = 1";
        match cassandra.ask(&net, node, SHOP, question, Level::LocalQuorum) {
            Some(Answer::Rows(rows)) => {
                let cell = rows.first().and_then(|row| row.first().cloned().flatten());
                String::from_utf8(cell.unwrap_or_default()).unwrap()
            }
            other => format!("{other:?}"),
        }
    };

    write(0, "from the first");
    write(3, "from the second");
    assert_eq!(
        (read(0), read(3)),
        ("from the first".into(), "from the second".into())
    );
    both_healthy();

    for one in 0..3 {
        net.heal(one);
    }

    until("the datacenters to hear each other", PATIENCE, || {
        both_healthy();
        sides() == Some(1)
    });
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    until("the writes to come together", PATIENCE, || {
        read(0) == "from the second" && read(3) == read(0)
    });

    // Only the daemon loses its connection to one datacenter.
    for node in 3..6 {
        net.cut(SITE, node);
    }

    let cut = now();
    while now() - cut < Duration::from_secs(45) {
        assert_ne!(
            served.daemon.health("r1"),
            "no_quorum",
            "{}",
            served.group()
        );
        assert_eq!(served.daemon.health("r0"), "healthy", "{}", served.group());
        std::thread::sleep(Duration::from_millis(200));
    }

    assert_eq!(served.daemon.health("r1"), "unknown");
    net.heal(SITE);
    served.until_health(1, "healthy", PATIENCE);

    // One datacenter loses two of its three replicas: its region is lost, the other is not.
    cassandra.kill(4);
    served.until_health(1, "degraded", PATIENCE);
    cassandra.kill(5);
    served.until_health(1, "no_quorum", PATIENCE);
    assert_eq!(served.daemon.health("r0"), "healthy");
    cassandra.start_node(&net, 4);
    cassandra.start_node(&net, 5);
    served.until_health(1, "healthy", PATIENCE);
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let net = Net::start(4);
    let cassandra = Cassandra::start(&net, &[0, 0, 0]);
    let members: Vec<_> = (0..3)
        .map(|n| format!("{}:{PORT}", net.address(n)))
        .collect();
    truth::compare(&net, "cassandra", OPTIONS, &members, truth::ALL, |n| {
        let write = "INSERT INTO orders.orders (id) VALUES (1)";
        matches!(
            cassandra.ask(&net, n, SHOP, write, Level::LocalQuorum),
            Some(Answer::Rows(_))
        )
    });
}
