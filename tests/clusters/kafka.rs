//! Watches a real Kafka cluster in KRaft mode from a host of its own.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

use std::time::Duration;

use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;

use crate::common::kafka::{Kafka, LOGIN_PORT, PORT};
use crate::common::net::Net;
use crate::common::served::Served;
use crate::truth;

const NODES: usize = 3;
const SITE: usize = NODES;
/// Long enough for three Java servers on a busy machine.
const PATIENCE: Duration = Duration::from_secs(200);

const OPTIONS: &str = "\
user: guest
password: {file: password}
mechanism: scram_sha_512
interval: 3s
timeout: 3s
rise: 1
fall: 1";

fn scene(name: &str) -> (Served, Kafka, Net) {
    let net = Net::start(NODES + 1);
    let kafka = Kafka::start(&net, NODES);
    let members: Vec<_> = (0..NODES)
        .map(|n| format!("{}:{LOGIN_PORT}", net.address(n)))
        .collect();
    let served = Served::start(&net, SITE, name, "kafka", &members, OPTIONS);
    served.until("quorum", PATIENCE, &["no_quorum", "split_brain"]);
    (served, kafka, net)
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn healthy_cut_healed_lost_and_back() {
    let (served, mut kafka, net) = scene("kafka");
    let evidence = served.group()["evidence"].clone();

    // The topic's six partitions, and the metadata log of the controllers.
    assert_eq!(
        (&evidence["parts_total"], &evidence["parts_lost"]),
        (&7.into(), &0.into()),
        "{evidence}"
    );

    // One node is cut off from the others but not from the daemon: it answers from memory.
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

    kafka.kill(1);
    served.until("degraded", PATIENCE, &["no_quorum", "split_brain"]);
    kafka.kill(2);
    served.until("no_quorum", PATIENCE, &["split_brain"]);
    kafka.start_node(1);
    kafka.start_node(2);
    served.until("quorum", PATIENCE, &["split_brain"]);
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn stopped_nodes() {
    let (served, kafka, _net) = scene("kafka-stopped");
    kafka.pause(0);
    served.until("degraded", PATIENCE, &["no_quorum"]);
    kafka.pause(1);

    // Two nodes may be running and merely unreachable for the daemon; the node that answers has no
    // quorum.
    served.until_health(2, "no_quorum", PATIENCE);
    assert_eq!(served.standing(), "unknown", "{}", served.reason());
    kafka.resume(0);
    kafka.resume(1);
    served.until("quorum", PATIENCE, &["split_brain"]);
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let net = Net::start(NODES + 1);
    let _kafka = Kafka::start(&net, NODES);
    let members: Vec<_> = (0..NODES)
        .map(|n| format!("{}:{LOGIN_PORT}", net.address(n)))
        .collect();
    truth::compare(&net, "kafka", OPTIONS, &members, truth::ALL, |n| {
        let write = write_to_every_partition(format!("{}:{PORT}", net.address(n)));
        let write =
            async { tokio::time::timeout(Duration::from_secs(truth::WRITE_SECONDS), write).await };
        matches!(net.within(SITE, write).join().unwrap(), Ok(Ok(())))
    });
}

/// Each write waits for all replicas that are in sync, which must be at least two.
async fn write_to_every_partition(broker: String) -> Result<(), rskafka::client::error::Error> {
    let client = ClientBuilder::new(vec![broker]).build().await?;
    for partition in 0..6 {
        let partition = client
            .partition_client("orders", partition, UnknownTopicHandling::Error)
            .await?;
        let timestamp = rskafka::chrono::DateTime::from_timestamp_millis(
            pointsman_io::Clock.now().wall.as_millisecond(),
        )
        .unwrap();
        let record = Record {
            key: None,
            value: Some(Vec::new()),
            headers: [].into(),
            timestamp,
        };
        partition
            .produce(vec![record], Compression::NoCompression)
            .await?;
    }

    Ok(())
}
