//! Watches a real RabbitMQ cluster with a quorum queue from a host of its own.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

use std::time::Duration;

use crate::common::net::Net;
use crate::common::parted;
use crate::common::rabbitmq::{MANAGEMENT, Rabbitmq};
use crate::common::served::Served;
use crate::truth;

const NODES: usize = 3;
const SITE: usize = NODES;
/// Elections and net ticks, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);

const OPTIONS: &str = "\
user: guest
password: {file: password}
rise: 1
fall: 1
time_to_truth: 6s
publish: {queue: pointsman, timeout: 3s}";

fn scene(name: &str) -> (Served, Rabbitmq, Net) {
    scene_of(name, NODES, 4)
}

fn scene_of(name: &str, nodes: usize, interval: u8) -> (Served, Rabbitmq, Net) {
    let net = Net::start(nodes + 1);
    let rabbitmq = Rabbitmq::start(&net, nodes);
    let members: Vec<_> = (0..nodes)
        .map(|n| format!("http://{}:{MANAGEMENT}", net.address(n)))
        .collect();
    let options = format!("{OPTIONS}\ninterval: {interval}s");
    let watch = Served::start(&net, nodes, name, "rabbitmq", &members, &options);
    watch.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    (watch, rabbitmq, net)
}

#[test]
fn healthy_cut_and_lost() {
    let (watch, mut rabbitmq, net) = scene("rabbitmq");
    let group = watch.group();
    assert_eq!(
        (
            &group["evidence"]["parts_total"],
            &group["evidence"]["parts_lost"]
        ),
        (&1.into(), &0.into())
    );
    cut_off_one(&watch, &net);
    rabbitmq.kill(1);
    watch.until("no_quorum", PATIENCE, &["split_brain"]);
}

/// The node stays reachable for the daemon. The others keep their quorum, and the node loses it.
fn cut_off_one(watch: &Served, net: &Net) {
    net.cut(0, 1);
    net.cut(0, 2);
    watch.until_health(0, "no_quorum", PATIENCE);
    watch.until("degraded", PATIENCE, &["no_quorum"]);
    for region in [1, 2] {
        watch.until_health(region, "degraded", PATIENCE);
    }
}

/// Each start of a node costs several seconds of CPU time.
#[test]
#[ignore = "long: part of `make test-long`"]
fn cut_healed_lost_and_back() {
    let (watch, mut rabbitmq, net) = scene("rabbitmq-back");
    cut_off_one(&watch, &net);

    // The after-effects of a partition (`cluster_partition_handling = ignore`) end with a restart.
    net.heal(0);
    rabbitmq.kill(0);
    rabbitmq.bring_back(&net, &[0]);
    watch.until("quorum", PATIENCE, &["no_quorum"]);
    watch.until_health(0, "healthy", PATIENCE);

    // Two nodes are killed.
    rabbitmq.kill(1);
    rabbitmq.kill(2);
    watch.until("no_quorum", PATIENCE, &["split_brain"]);
    rabbitmq.bring_back(&net, &[1, 2]);
    watch.until("quorum", PATIENCE, &["split_brain"]);
}

/// A frozen node looks like a cut cable, to the other nodes and to the daemon.
#[test]
#[ignore = "long: part of `make test-long`"]
fn stopped_nodes() {
    let (watch, rabbitmq, _net) = scene("rabbitmq-stopped");
    rabbitmq.pause(2);
    watch.until("degraded", PATIENCE, &["no_quorum"]);
    rabbitmq.pause(1);

    // Two nodes may be running and merely unreachable for the daemon; the node that answers has no
    // quorum.
    watch.until_health(0, "no_quorum", PATIENCE);
    assert_eq!(watch.standing(), "unknown", "{}", watch.reason());
    rabbitmq.resume(1);
    rabbitmq.resume(2);
    watch.until("quorum", PATIENCE, &["split_brain"]);
}

/// The daemon reaches only one node, and learns of the others from it: nothing is lost, and nothing
/// is reported lost.
#[test]
#[ignore = "long: part of `make test-long`"]
fn a_checker_that_sees_one_node_only() {
    let (watch, _rabbitmq, net) = scene("rabbitmq-alone");
    net.cut(SITE, 1);
    net.cut(SITE, 2);
    // Publishing through the one reachable node still proves the quorum.
    watch.until("degraded", PATIENCE, &["no_quorum", "unreachable"]);
    watch.stays(&["degraded", "unknown"], Duration::from_secs(20));
    net.heal(SITE);
    watch.until("quorum", PATIENCE, &["no_quorum"]);
}

/// Two of five nodes may fail; with the third the quorum is lost.
#[test]
#[ignore = "long: part of `make test-long`"]
fn five_nodes() {
    let (watch, mut rabbitmq, net) = scene_of("rabbitmq-five", 5, 4);
    rabbitmq.kill(3);
    rabbitmq.kill(4);
    watch.until("degraded", PATIENCE, &["no_quorum", "split_brain"]);
    rabbitmq.kill(2);
    watch.until("no_quorum", PATIENCE, &["split_brain"]);
    rabbitmq.bring_back(&net, &[2, 3, 4]);
    watch.until("quorum", PATIENCE, &["split_brain"]);
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn partitioned_with_the_daemon_on_either_side() {
    // Where a majority cannot be reached, a node takes more than four seconds for each answer.
    let (watch, mut rabbitmq, net) = scene_of("rabbitmq-parted", 5, 10);
    parted::in_every_way(&net, &watch.daemon, "degraded", |minority| {
        // The after-effects of a partition end with a restart.
        minority.iter().for_each(|node| rabbitmq.kill(*node));
        rabbitmq.bring_back(&net, minority);
    });
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    // RabbitMQ recovers from a partition only with a restart, so each fault gets a cluster of its
    // own.
    for fault in truth::ALL {
        let net = Net::start(NODES + 1);
        let _rabbitmq = Rabbitmq::start(&net, NODES);
        let members: Vec<_> = (0..NODES)
            .map(|n| format!("http://{}:{MANAGEMENT}", net.address(n)))
            .collect();
        truth::compare(
            &net,
            "rabbitmq",
            &format!("{OPTIONS}\ninterval: 4s"),
            &members,
            &[*fault],
            |n| {
                // The API waits for the queue's confirmation.
                let url = format!("{}/api/exchanges/%2F/amq.default/publish", members[n]);
                let message = r#"{"properties":{},"routing_key":"pointsman","payload":"","payload_encoding":"string"}"#;
                truth::client(
                    &net,
                    &["curl", "-sf", "-u", "guest:guest", "-d", message, &url],
                )
                .is_some_and(|reply| reply.contains("true"))
            },
        );
    }
}
