//! RabbitMQ 3.10 and later: quorum queues, each a raft group of its own, over the management API;
//! and a publish with confirmation over AMQP.
//!
//! Each node is asked which nodes it considers running and for the state of the quorum queues,
//! without statistics (`disable_stats`): those are collected from all nodes, and if one hangs that
//! takes until it is given up (60 s and more). Without statistics an answer then takes up to 5 s
//! (3.10.8) or 10 s (4.0.5). If it takes longer, the node counts as silent. Not used, because they
//! are misleading: `aliveness-test` (a classic queue on the node itself), the health checks
//! (`alarms`, `local-alarms`, `virtual-hosts` and `port-listener` pass without a quorum;
//! `node-is-quorum-critical` fails although the quorum still holds), and a connection with a
//! passive declare. A queue's `state: running` and `leader: itself` on an isolated leader are not
//! believed either: what counts is how many of its members are `online`, and whether the leader is
//! among them, because a dead leader is still named.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_cluster::{Facts, LinearizableResult, Part, PeerFacts, ShardScope, Shards};
use pointsman_config::{Credential, HostPort, RabbitmqOptions, RabbitmqPublish};
use pointsman_io::amqp::{self, Published, Target};
use pointsman_io::http::authority;
use pointsman_io::{Contact, Failure, FailureClass, Net, TrustFiles, read_secret};
use reqwest::Url;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

use super::api::Api;

/// A queue takes some 200 bytes, so this is enough for 20 000 queues.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Errors of a member that are kept.
const ERRORS_MAX: usize = 16;
/// How long a node waits for the other nodes to confirm that they run
/// (`rabbit_nodes:list_running`).
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the list of nodes with partitions. It needs the statistics, which can take long,
/// so it is optional.
const PARTITIONS_WITHIN: Duration = Duration::from_secs(1);

/// Reads a node's view of the nodes and the queues.
pub(super) async fn status(
    net: &Net,
    options: &RabbitmqOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let api = Api {
        net,
        access: &options.access,
        base: url,
        system: "RabbitMQ",
        body_bytes_max: BODY_BYTES_MAX,
    };

    // This is answered at once, and with wrong credentials there is only one failed login instead
    // of several.
    let contact = &mut Contact::new(timeout);
    api.json::<IgnoredAny>(&api.get(contact, "/api/whoami").await?)?;

    // These requests run in parallel, because each may take as long as the node waits for another
    // one.
    let left = contact.deadline().left();
    let partitions = async {
        let within = left.min(PARTITIONS_WITHIN);
        let reported =
            get::<Vec<Partitioned>>(&api, within, "/api/nodes?columns=name,partitions").await;
        Ok(reported.unwrap_or_default())
    };
    let (overview, nodes, queues, partitions) = tokio::try_join!(
        get::<Overview>(
            &api,
            left,
            "/api/overview?disable_stats=true&columns=node,cluster_name"
        ),
        get::<Vec<Node>>(
            &api,
            left,
            "/api/nodes?disable_stats=true&columns=name,running"
        ),
        get::<Vec<Queue>>(
            &api,
            left,
            "/api/queues?disable_stats=true&columns=name,vhost,type,leader,members,online"
        ),
        partitions,
    )?;
    Ok(Facts::Peer(facts(
        options,
        overview,
        &nodes,
        &partitions,
        &queues,
    )))
}

async fn get<T: serde::de::DeserializeOwned>(
    api: &Api<'_>,
    timeout: Duration,
    path: &str,
) -> Result<T, Failure> {
    let contact = &mut Contact::new(timeout);
    match api.get(contact, path).await {
        Ok(answer) => api.json(&answer),
        Err(mut failure) => {
            let took_it =
                failure.class == FailureClass::Silent && contact.phases.connected.is_some();
            if took_it && timeout <= PEER_TIMEOUT {
                failure.description.push_str(
                    "; it may be waiting 10s for another node: set `interval: 15s` to allow for \
                     that",
                );
            }

            Err(failure)
        }
    }
}

fn facts(
    options: &RabbitmqOptions,
    overview: Overview,
    nodes: &[Node],
    partitions: &[Partitioned],
    queues: &[Queue],
) -> PeerFacts {
    let quorum_queues: Vec<&Queue> = queues
        .iter()
        .filter(|queue| queue.kind == "quorum")
        .collect();

    // Whether a node is alive is derived from the queues, whose members are queried again each
    // time. `running` is unreliable: it stays true for a node that has just gone, for up to the net
    // tick time and a quarter (75 s by default), and stays false for a node that came back after a
    // partition (`ignore`), while its queues work. It is used only for nodes without a queue.
    let sees = nodes.iter().filter(|node| {
        let mut its = quorum_queues
            .iter()
            .filter(|queue| queue.members.contains(&node.name))
            .peekable();
        match its.peek() {
            None => node.running,
            Some(_) => its.any(|queue| queue.online.contains(&node.name)),
        }
    });
    let mut sees: BTreeSet<String> = sees.map(|node| node.name.clone()).collect();
    sees.insert(overview.node.clone());
    let errors = partitions
        .iter()
        .filter(|node| !node.partitions.is_empty())
        .map(|node| {
            format!(
                "{} has seen a partition from {}",
                node.name,
                node.partitions.join(", ")
            )
        });
    let watched = quorum_queues.iter().filter(|queue| watched(options, queue));
    let parts = watched.map(|queue| (queue.place(), queue.part()));
    PeerFacts {
        cluster: overview.cluster_name,
        sees,
        errors: errors.take(ERRORS_MAX).collect(),
        shards: Some(Shards::count(ShardScope::Whole, parts)),
        member: overview.node,
        live: None,
    }
}

fn watched(options: &RabbitmqOptions, queue: &Queue) -> bool {
    let named = |pattern: &String| match pattern.strip_suffix('*') {
        Some(beginning) => queue.name.starts_with(beginning),
        None => queue.name == *pattern,
    };
    options
        .vhost
        .as_ref()
        .is_none_or(|vhost| *vhost == queue.vhost)
        && (options.queues.is_empty() || options.queues.iter().any(named))
}

/// Publishes a message to the queue configured for this purpose, through this node.
pub(super) async fn linearizable(
    net: &Net,
    options: &RabbitmqOptions,
    url: &Url,
) -> LinearizableResult {
    let (Some(publish), Some(place)) = (&options.publish, authority(url)) else {
        return LinearizableResult::Unmeasured("no queue is configured to publish to".to_owned());
    };

    let mut contact = Contact::new(publish.timeout);
    match confirmed(net, options, publish, place, &mut contact).await {
        Ok(result) => result,
        // The message was never published, so this says nothing about a quorum.
        Err(failure) => LinearizableResult::Unmeasured(failure.description),
    }
}

async fn confirmed(
    net: &Net,
    options: &RabbitmqOptions,
    publish: &RabbitmqPublish,
    place: HostPort,
    contact: &mut Contact,
) -> Result<LinearizableResult, Failure> {
    let Some(Credential::Basic { user, password }) = &options.access.credential else {
        return Err(Failure::unmeasured("no user is configured"));
    };

    let password = read_secret(password, contact.deadline()).await?;
    let trust = TrustFiles {
        ca: options.access.ca.clone(),
        identity: options.access.identity.clone(),
    };
    let address = HostPort {
        host: place.host,
        port: publish.port,
    };
    let target = Target {
        address: &address,
        tls: publish.tls.then_some(&trust),
        user,
        password: &password,
        vhost: &publish.vhost,
        queue: &publish.queue,
    };
    Ok(match amqp::publish(contact, net, target).await? {
        Published::Confirmed => LinearizableResult::Passed,
        Published::Refused => LinearizableResult::NoQuorum(format!(
            "{address} refuses a message to `{}` (basic.nack)",
            publish.queue
        )),
        Published::Hung => LinearizableResult::Hung,
        Published::Unroutable => LinearizableResult::Unmeasured(format!(
            "{address} has no queue `{}` in the virtual host `{}`",
            publish.queue, publish.vhost
        )),
    })
}

#[derive(Deserialize, Debug)]
struct Overview {
    node: String,
    #[serde(default)]
    cluster_name: String,
}

#[derive(Deserialize, Debug)]
struct Node {
    name: String,
    running: bool,
}

#[derive(Deserialize, Debug)]
struct Partitioned {
    name: String,
    /// `null` or absent for a node that is not running or has not reported yet.
    #[serde(default, deserialize_with = "list")]
    partitions: Vec<String>,
}

fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::<Vec<String>>::deserialize(deserializer)?.unwrap_or_default())
}

/// A queue of any type. It is deserialized by hand, because an isolated node (3.10.8, captured)
/// writes `online` twice, first its present view and then the previous one, and most parsers keep
/// the last of two equal keys.
#[derive(Debug, Default, PartialEq, Eq)]
struct Queue {
    name: String,
    vhost: String,
    kind: String,
    members: Vec<String>,
    online: Vec<String>,
    /// The last leader that the node knew, or `null`.
    leader: Option<String>,
}

impl Queue {
    fn place(&self) -> String {
        match self.vhost.as_str() {
            "/" => self.name.clone(),
            vhost => format!("{vhost}/{}", self.name),
        }
    }

    fn part(&self) -> Part {
        let majority = self.members.len() / 2 + 1;
        let online = self
            .members
            .iter()
            .filter(|member| self.online.contains(member))
            .count();
        match online {
            _ if !self
                .leader
                .as_ref()
                .is_some_and(|leader| self.online.contains(leader)) =>
            {
                Part::Lost
            }
            n if n < majority => Part::Lost,
            n if n == majority => Part::Critical,
            _ => Part::Safe,
        }
    }
}

impl<'de> Deserialize<'de> for Queue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Queue;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a queue")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Queue, A::Error> {
                let mut queue = Queue::default();
                let mut online: Option<Vec<String>> = None;
                while let Some(key) = map.next_key::<String>()? {
                    let mut names = || {
                        map.next_value::<Option<Vec<String>>>()
                            .map(Option::unwrap_or_default)
                    };
                    match key.as_str() {
                        "members" => queue.members = names()?,
                        // Of two lists the shorter one is the present view.
                        "online" => {
                            let reported = names()?;
                            if online
                                .as_ref()
                                .is_none_or(|known| reported.len() < known.len())
                            {
                                online = Some(reported);
                            }
                        }
                        "name" => queue.name = map.next_value()?,
                        "vhost" => queue.vhost = map.next_value()?,
                        "type" => queue.kind = map.next_value()?,
                        "leader" => queue.leader = map.next_value()?,
                        _ => drop(map.next_value::<IgnoredAny>()?),
                    }
                }

                queue.online = online.unwrap_or_default();
                Ok(queue)
            }
        }

        deserializer.deserialize_map(Object)
    }
}

#[cfg(test)]
mod tests {
    use pointsman_config::LostMax;

    use super::*;

    fn reported(node: &str, nodes: &str, queues: &str) -> PeerFacts {
        reported_of(&RabbitmqOptions::default(), node, nodes, queues)
    }

    fn reported_of(options: &RabbitmqOptions, node: &str, nodes: &str, queues: &str) -> PeerFacts {
        let overview = format!(r#"{{"cluster_name":"rabbit@localhost","node":"{node}"}}"#);
        let queues: Vec<Queue> = serde_json::from_str(queues).unwrap();
        let overview = serde_json::from_str(&overview).unwrap();
        let partitions: Vec<Partitioned> = serde_json::from_str(nodes).unwrap();
        let nodes: Vec<Node> = serde_json::from_str(nodes).unwrap();
        facts(options, overview, &nodes, &partitions, &queues)
    }

    fn counts(facts: &PeerFacts) -> (u64, u64, u64) {
        let shards = facts.shards.as_ref().unwrap();
        (shards.total, shards.lost, shards.critical)
    }

    /// Captured from 3.10.8, like the answers below unless noted otherwise: three nodes and one
    /// queue.
    const ALL_RUN: &str = r#"[{"partitions":[],"name":"rabbit@qn1","running":true},{"partitions":[],"name":"rabbit@qn2","running":true},{"partitions":[],"name":"rabbit@qn3","running":true}]"#;

    #[test]
    fn a_healthy_cluster() {
        let queues = r#"[{"leader":"rabbit@qn1","members":["rabbit@qn1","rabbit@qn3","rabbit@qn2"],"name":"qq","online":["rabbit@qn1","rabbit@qn3","rabbit@qn2"],"type":"quorum","vhost":"/"},
            {"name":"amq.gen-x","type":"classic","vhost":"/"}]"#;
        let facts = reported("rabbit@qn2", ALL_RUN, queues);
        assert_eq!((facts.sees.len(), facts.member.as_str()), (3, "rabbit@qn2"));
        assert_eq!(
            counts(&facts),
            (1, 0, 0),
            "a classic queue has no quorum to lose"
        );
        assert!(facts.errors.is_empty());
    }

    #[test]
    fn an_isolated_leader_that_calls_all_nodes_running_sees_none_of_them() {
        // 9 s after the node was cut off: it lists all nodes as running and its queue has a leader;
        // `online` appears twice, the second time with the previous state.
        let nodes = r#"[{"partitions":[],"name":"rabbit@qn1","running":true},{"name":"rabbit@qn2","running":true},{"name":"rabbit@qn3","running":true}]"#;
        let queues = r#"[{"leader":"rabbit@qn1","members":["rabbit@qn1","rabbit@qn3","rabbit@qn2"],"name":"qq","online":["rabbit@qn1"],"online":["rabbit@qn1","rabbit@qn3","rabbit@qn2"],"type":"quorum","vhost":"/"}]"#;
        let facts = reported("rabbit@qn1", nodes, queues);
        assert_eq!(facts.sees, BTreeSet::from(["rabbit@qn1".to_owned()]));
        assert_eq!(counts(&facts), (1, 1, 0));

        // The other two at the same time: they still list the isolated node as running, and are
        // electing a leader.
        let queues = r#"[{"leader":null,"members":["rabbit@qn1","rabbit@qn3","rabbit@qn2"],"name":"qq","online":["rabbit@qn3","rabbit@qn2"],"type":"quorum","vhost":"/"}]"#;
        let facts = reported("rabbit@qn2", nodes, queues);
        assert_eq!(facts.sees.len(), 2);
        assert_eq!(counts(&facts), (1, 1, 0));

        // The same two after their election.
        let queues = queues.replace("\"leader\":null", "\"leader\":\"rabbit@qn3\"");
        assert_eq!(counts(&reported("rabbit@qn2", nodes, &queues)), (1, 0, 1));
    }

    #[test]
    fn a_running_queue_with_a_leader_is_lost_with_its_members() {
        // The isolated leader later on: `state` and `leader` still report that all is well.
        let nodes = r#"[{"name":"rabbit@qn1","running":true,"partitions":[]},{"name":"rabbit@qn2","running":false,"partitions":null},{"name":"rabbit@qn3","running":false,"partitions":null}]"#;
        let queues = r#"[{"name":"qq","type":"quorum","vhost":"/","state":"running","leader":"rabbit@qn1","members":["rabbit@qn1","rabbit@qn2","rabbit@qn3"],"online":["rabbit@qn1"],"messages":104}]"#;
        let facts = reported("rabbit@qn1", nodes, queues);
        assert_eq!((facts.sees.len(), counts(&facts)), (1, (1, 1, 0)));

        // The survivor after the other two were killed.
        let queues = r#"[{"name":"qq","type":"quorum","vhost":"/","state":null,"leader":null,"members":["rabbit@qn1","rabbit@qn2","rabbit@qn3"],"online":["rabbit@qn2"],"messages":null}]"#;
        let facts = reported(
            "rabbit@qn2",
            &nodes
                .replace("qn1", "qnx")
                .replace("qn2", "qn1")
                .replace("qnx", "qn2"),
            queues,
        );
        assert_eq!((facts.sees.len(), counts(&facts)), (1, (1, 1, 0)));
    }

    #[test]
    fn two_of_three_are_critical_and_no_more() {
        // `node-is-quorum-critical` answers 503 here, although publishes are confirmed.
        let nodes = r#"[{"name":"rabbit@qn1","running":true,"partitions":[]},{"name":"rabbit@qn2","running":false,"partitions":null},{"name":"rabbit@qn3","running":true,"partitions":[]}]"#;
        let queues = r#"[{"name":"qq","type":"quorum","vhost":"/","state":"running","leader":"rabbit@qn1","members":["rabbit@qn1","rabbit@qn2","rabbit@qn3"],"online":["rabbit@qn1","rabbit@qn3"],"messages":6}]"#;
        let facts = reported("rabbit@qn1", nodes, queues);
        assert_eq!((facts.sees.len(), counts(&facts)), (2, (1, 0, 1)));
    }

    #[test]
    fn a_leader_that_is_gone_is_still_named() {
        // Two of three nodes hang. Captured from 4.0.5; 3.10.8 differs only in `state: live`.
        let queue = |leader: &str, online: &str| {
            format!(
                r#"[{{"leader":"{leader}","members":["rabbit1@qn1","rabbit2@qn2","rabbit3@qn3"],"name":"qq","online":{online},"state":"minority","type":"quorum","vhost":"/"}}]"#
            )
        };
        let nodes = r#"[{"name":"rabbit1@qn1","running":true},{"name":"rabbit2@qn2","running":true},{"name":"rabbit3@qn3","running":false}]"#;
        let reported =
            |leader: &str, online: &str| reported("rabbit1@qn1", nodes, &queue(leader, online));
        let alone = reported("rabbit1@qn1", r#"["rabbit1@qn1"]"#);
        assert_eq!((alone.sees.len(), counts(&alone)), (1, (1, 1, 0)));

        // One node of three hangs, which was the leader: the queue is lost until the others have
        // elected a new one.
        let two = r#"["rabbit1@qn1","rabbit2@qn2"]"#;
        assert_eq!(counts(&reported("rabbit3@qn3", two)), (1, 1, 0));
        assert_eq!(counts(&reported("rabbit2@qn2", two)), (1, 0, 1));
    }

    /// Behaves like 4.0.5 while another node hangs, with shorter waits.
    #[tokio::test]
    async fn a_node_that_waits_for_another_is_heard_within_one_wait() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        const WAIT: Duration = Duration::from_millis(700);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: Url = format!("http://{}", listener.local_addr().unwrap())
            .parse()
            .unwrap();
        let mut node = tokio::task::JoinSet::new();
        node.spawn(async move {
            let mut answering = tokio::task::JoinSet::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                answering.spawn(async move {
                    let mut request = [0; 2048];
                    let n = stream.read(&mut request).await.unwrap_or(0);
                    let request = String::from_utf8_lossy(&request[..n]).into_owned();
                    let (wait, body) = match request.split([' ', '?']).nth(1).unwrap_or_default() {
                        "/api/whoami" => (Duration::ZERO, "{}"),
                        // Statistics are delayed until the node that hangs is given up.
                        _ if !request.contains("disable_stats=true") => (90 * WAIT, "[]"),
                        "/api/overview" => (WAIT, r#"{"node":"a","cluster_name":"c"}"#),
                        "/api/nodes" => (
                            WAIT,
                            r#"[{"name":"a","running":true},{"name":"b","running":false}]"#,
                        ),
                        _ => (WAIT, "[]"),
                    };

                    tokio::time::sleep(wait).await;
                    let answer = format!(
                        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
                        body.len()
                    );
                    let _ = stream.write_all(answer.as_bytes()).await;
                });
            }
        });
        let asked =
            async |timeout| status(&Net::new(), &RabbitmqOptions::default(), &url, timeout).await;

        // One after the other the requests would take three waits.
        let Ok(Facts::Peer(facts)) = asked(WAIT * 5 / 2).await else {
            panic!("no answer")
        };

        assert_eq!((facts.member.as_str(), facts.sees.len()), ("a", 1));
        let failure = asked(WAIT / 2).await.unwrap_err();
        assert!(
            failure
                .description
                .ends_with("set `interval: 15s` to allow for that"),
            "{failure}"
        );
    }

    #[test]
    fn a_past_partition_is_reported() {
        let nodes = r#"[{"name":"rabbit@qn1","running":true,"partitions":["rabbit@qn2"]},{"name":"rabbit@qn2","running":true}]"#;
        assert_eq!(
            reported("rabbit@qn1", nodes, "[]").errors,
            ["rabbit@qn1 has seen a partition from rabbit@qn2"]
        );
    }

    #[test]
    fn only_the_queues_that_are_asked_for() {
        let queue = |vhost: &str, name: &str| {
            format!(
                r#"{{"leader":null,"members":["a"],"name":"{name}","online":[],"type":"quorum","vhost":"{vhost}"}}"#
            )
        };
        let queues = format!(
            "[{},{},{}]",
            queue("/", "orders.eu"),
            queue("shop", "orders.us"),
            queue("shop", "mail")
        );
        let lost = |vhost: Option<&str>, patterns: &[&str]| {
            let options = RabbitmqOptions {
                vhost: vhost.map(str::to_owned),
                queues: patterns
                    .iter()
                    .map(|pattern| (*pattern).to_owned())
                    .collect(),
                parts_lost_max: LostMax::Count(0),
                ..RabbitmqOptions::default()
            };
            reported_of(&options, "a", "[]", &queues)
                .shards
                .unwrap()
                .names
        };

        assert_eq!(
            lost(None, &[]),
            ["orders.eu", "shop/orders.us", "shop/mail"]
        );
        assert_eq!(lost(Some("shop"), &[]), ["shop/orders.us", "shop/mail"]);
        assert_eq!(
            lost(None, &["orders.*", "nothing"]),
            ["orders.eu", "shop/orders.us"]
        );
        assert_eq!(lost(Some("shop"), &["mail"]), ["shop/mail"]);
    }
}
