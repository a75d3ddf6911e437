//! Kafka in KRaft mode: brokers are queried in Kafka's own protocol.
//!
//! Three requests over one connection. A broker answers `Metadata` and `DescribeConfigs` from
//! memory, even when it is isolated: they describe the partitions and show that the broker is
//! alive, but say nothing about a quorum. (`ApiVersions` and `DescribeCluster` would say even less;
//! in KRaft the `controller` in the metadata is just some broker.) `DescribeQuorum` is forwarded to
//! the leader of the controllers. A broker that answers the first two and leaves the last one
//! unanswered knows of no leader, which is typical of an isolated minority.
//!
//! The leader's answer is checked: before 3.7 an isolated leader never resigns (KAFKA-15489). The
//! answer contains when each voter last fetched from the leader; without recent fetches by a
//! majority it leads nobody.

use std::time::Duration;

use pointsman_cluster::{Facts, Part, RaftFacts, ShardScope, Shards};
use pointsman_config::{Credential, HostPort, KafkaOptions};
use pointsman_io::kafka::{Broker, Login, METADATA_TOPIC, Metadata, Quorum, Target, Topic, Voter};
use pointsman_io::{Contact, Failure, FailureClass, Net, TrustFiles, read_secret};

/// A voter whose last fetch is older than this is not following. The leader itself gives up on a
/// majority after 3 s (1.5 times `controller.quorum.fetch.timeout.ms`).
const FOLLOWS_WITHIN_MS: i64 = 5000;

/// Reads the state of the cluster from a broker.
pub(super) async fn status(
    net: &Net,
    options: &KafkaOptions,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let trust = TrustFiles {
        ca: options.access.ca.clone(),
        identity: options.access.identity.clone(),
    };
    let login = match &options.access.credential {
        Some(Credential::Basic { user, password }) => Some((
            user.as_str(),
            read_secret(password, contact.deadline()).await?,
        )),
        _ => None,
    };

    let target = Target {
        address,
        tls: options.tls.then_some(&trust),
        login: login.as_ref().map(|(user, password)| Login {
            mechanism: options.mechanism,
            user,
            password,
        }),
    };
    let mut broker = Broker::connect(contact, net, target).await?;
    let metadata = contact.bound(broker.metadata()).await??;
    let topics: Vec<&Topic> = metadata
        .topics
        .iter()
        .filter(|topic| topic.error == 0 && watched(options, topic))
        .collect();
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let min_isr = if names.is_empty() {
        Vec::new()
    } else {
        contact.bound(broker.min_isr(&names)).await??
    };
    let quorum = match contact.bound(broker.quorum()).await {
        Ok(asked) => Some(asked?),
        // The broker answered the earlier requests, so only this one hangs.
        Err(failure) if failure.class == FailureClass::Silent => None,
        Err(failure) => return Err(failure),
    };

    // The list of all topics silently omits those that we may not see. A broker without a leader
    // may not know them yet.
    let led = quorum.as_ref().is_some_and(|quorum| quorum.leader >= 0);
    if led && topics.is_empty() && !options.topics.is_empty() {
        return Err(Failure::denied(format!(
            "{address} lists no topic `{}`: the topic does not exist, or the user lacks the \
             `Describe` permission",
            options.topics.join("`, `")
        )));
    }

    Ok(Facts::Raft(facts(
        address,
        &metadata,
        &topics,
        &min_isr,
        quorum.as_ref(),
    )))
}

fn watched(options: &KafkaOptions, topic: &Topic) -> bool {
    let named = |pattern: &String| match pattern.strip_suffix('*') {
        Some(beginning) => topic.name.starts_with(beginning),
        None => topic.name == *pattern,
    };
    options.topics.is_empty() || options.topics.iter().any(named)
}

fn facts(
    address: &HostPort,
    metadata: &Metadata,
    topics: &[&Topic],
    min_isr: &[Option<usize>],
    quorum: Option<&Quorum>,
) -> RaftFacts {
    // The broker's own id, found by the address that we use for it.
    let itself = metadata
        .brokers
        .iter()
        .find(|(_, host, port)| *host == address.host && *port == i32::from(address.port));
    let mut facts = RaftFacts {
        cluster: metadata.cluster.clone(),
        member: itself.map_or_else(|| address.to_string(), |(id, ..)| id.to_string()),
        ..RaftFacts::default()
    };
    let mut parts: Vec<(String, Part)> = Vec::new();
    match quorum {
        None => facts
            .errors
            .push("DescribeQuorum hangs: no leader of the controllers".to_owned()),
        Some(quorum) => {
            let following = following(&quorum.voters);
            let majority = quorum.voters.len() / 2 + 1;
            facts.term = u64::try_from(quorum.epoch).unwrap_or(0);
            facts.index = u64::try_from(quorum.high_watermark).unwrap_or(0);

            // How far this broker has applied the log is not reported; what counts is that its
            // controller has.
            facts.applied = facts.index;
            if quorum.leader < 0 {
                facts
                    .errors
                    .push("the controllers have no leader".to_owned());
            } else if following < majority {
                facts.errors.push(format!(
                    "controller {} leads {following} of {} voters",
                    quorum.leader,
                    quorum.voters.len()
                ));
            } else {
                facts.leader = Some(quorum.leader.to_string());
                facts.relayed = true;

                // A server that is both controller and broker has one id for both.
                let known = |voter: &Voter| metadata.brokers.iter().any(|(id, ..)| *id == voter.id);
                facts.voters_elsewhere = !quorum.voters.iter().any(known);
                let part = if following == majority {
                    Part::Critical
                } else {
                    Part::Safe
                };
                parts.push((METADATA_TOPIC.to_owned(), part));
            }
        }
    }

    let mut doubtful = 0;
    for (topic, min_isr) in topics.iter().zip(min_isr) {
        for partition in &topic.partitions {
            // If we may not read `min.insync.replicas`, assume the default of one replica.
            let least = min_isr.unwrap_or(1).max(1);
            let part = match partition.isr.len() {
                _ if partition.leader < 0 => Part::Lost,
                n if n < least => Part::Lost,
                n if n == least => Part::Critical,
                _ => Part::Safe,
            };
            if min_isr.is_none() && part != Part::Lost && partition.isr.len() < partition.replicas {
                doubtful += 1;
            }

            parts.push((format!("{}-{}", topic.name, partition.number), part));
        }
    }

    facts.shards = Some(Shards {
        doubtful,
        ..Shards::count(ShardScope::Whole, parts)
    });
    facts
}

/// Counts the voters that fetched recently. The leader's own time is the newest and serves as the
/// present.
fn following(voters: &[Voter]) -> usize {
    let Some(present) = voters
        .iter()
        .map(|voter| voter.fetched_ms)
        .max()
        .filter(|newest| *newest > 0)
    else {
        // No voter has a fetch time yet.
        return voters.len();
    };
    voters
        .iter()
        .filter(|voter| voter.fetched_ms >= present - FOLLOWS_WITHIN_MS)
        .count()
}

#[cfg(test)]
mod tests {
    use pointsman_io::kafka::Partition;

    use super::*;

    fn address() -> HostPort {
        HostPort {
            host: "10.0.0.1".to_owned(),
            port: 9092,
        }
    }

    fn metadata() -> Metadata {
        let broker = |n: i32| (n, format!("10.0.0.{n}"), 9092);
        Metadata {
            cluster: "c".to_owned(),
            brokers: vec![broker(1), broker(2), broker(3)],
            topics: Vec::new(),
        }
    }

    fn topic(partitions: &[(i32, &[i32])]) -> Topic {
        let partitions = partitions
            .iter()
            .zip(0..)
            .map(|((leader, isr), number)| Partition {
                replicas: 3,
                number,
                leader: *leader,
                isr: isr.to_vec(),
            });
        Topic {
            error: 0,
            name: "orders".to_owned(),
            partitions: partitions.collect(),
        }
    }

    /// A quorum of three voters: the first leads at 100 s, the others last fetched this many ms
    /// before.
    fn quorum(ages: [i64; 2]) -> Quorum {
        let voter = |id, fetched_ms| Voter {
            id,
            end: 50,
            fetched_ms,
        };
        let present = 100_000;
        Quorum {
            leader: 1,
            epoch: 7,
            high_watermark: 50,
            voters: vec![
                voter(1, present),
                voter(2, present - ages[0]),
                voter(3, present - ages[1]),
            ],
        }
    }

    fn reported(topic: &Topic, min_isr: Option<usize>, quorum: Option<&Quorum>) -> RaftFacts {
        facts(&address(), &metadata(), &[topic], &[min_isr], quorum)
    }

    fn counts(facts: &RaftFacts) -> (u64, u64, u64) {
        let shards = facts.shards.as_ref().unwrap();
        (shards.total, shards.lost, shards.critical)
    }

    #[test]
    fn a_healthy_cluster() {
        let facts = reported(
            &topic(&[(1, &[1, 2, 3]), (2, &[2, 3, 1])]),
            Some(2),
            Some(&quorum([10, 400])),
        );
        assert_eq!(
            (facts.member.as_str(), facts.leader.as_deref(), facts.term),
            ("1", Some("1"), 7)
        );
        assert!(facts.relayed && facts.errors.is_empty() && !facts.voters_elsewhere);
        assert_eq!(counts(&facts), (3, 0, 0));
    }

    #[test]
    fn a_partition_that_lacks_replicas_is_doubtful_if_its_minimum_cannot_be_read() {
        let topic = topic(&[(1, &[1, 2, 3]), (2, &[2, 3])]);
        let doubtful = |min_isr| {
            reported(&topic, min_isr, Some(&quorum([10, 400])))
                .shards
                .unwrap()
                .doubtful
        };
        assert_eq!((doubtful(Some(2)), doubtful(None)), (0, 1));
    }

    #[test]
    fn controllers_on_machines_of_their_own() {
        let mut apart = quorum([10, 400]);
        apart.voters.iter_mut().for_each(|voter| voter.id += 100);
        let facts = reported(&topic(&[]), None, Some(&apart));
        assert!(facts.relayed && facts.voters_elsewhere);
    }

    #[test]
    fn metadata_without_a_quorum_response_proves_nothing() {
        // An isolated broker: by its memory all partitions have a leader and are in sync.
        let facts = reported(&topic(&[(1, &[1, 2, 3])]), Some(2), None);
        assert_eq!((facts.leader, facts.relayed), (None, false));
        assert!(facts.errors[0].contains("hangs"));
        let none = Quorum {
            leader: -1,
            ..Quorum::default()
        };
        assert_eq!(reported(&topic(&[]), None, Some(&none)).leader, None);
    }

    #[test]
    fn a_leader_that_nobody_fetches_from_leads_nobody() {
        // Before 3.7 it still calls itself the leader; only the fetch times reveal it.
        let facts = reported(&topic(&[]), None, Some(&quorum([6000, 90_000])));
        assert_eq!(facts.leader, None);
        assert_eq!(facts.errors, ["controller 1 leads 1 of 3 voters"]);

        // One of two followers is behind: the leader still has a majority, but can lose no further
        // voter.
        let facts = reported(&topic(&[]), None, Some(&quorum([10, 6000])));
        assert_eq!(
            (facts.leader.as_deref(), counts(&facts)),
            (Some("1"), (1, 0, 1))
        );

        // A voter that never fetched.
        assert_eq!(
            counts(&reported(&topic(&[]), None, Some(&quorum([10, 100_001])))),
            (1, 0, 1)
        );
    }

    #[test]
    fn partitions_by_leader_and_in_sync_replicas() {
        let all: &[i32] = &[1, 2, 3];
        let topic = topic(&[(1, all), (1, &[1, 2]), (1, &[1]), (-1, &[3]), (-1, &[])]);
        let well = quorum([1, 1]);

        // The total includes the quorum itself as one more part.
        assert_eq!(counts(&reported(&topic, Some(2), Some(&well))), (6, 3, 1));
        assert_eq!(counts(&reported(&topic, Some(3), Some(&well))), (6, 4, 1));
        assert_eq!(
            counts(&reported(&topic, None, Some(&well))),
            (6, 2, 1),
            "one replica will do"
        );
        let names = reported(&topic, Some(2), Some(&well)).shards.unwrap().names;
        assert_eq!(names, ["orders-2", "orders-3", "orders-4"]);
    }
}
