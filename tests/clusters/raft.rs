//! Watches real clusters that elect one leader per term, in every state of quorum loss: what each
//! member reports, and the verdict that follows.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_cluster::{
    Facts, Judgement, LinearizableResult, NodeView, RaftFacts, Round, Standing,
};
use pointsman_config::Config;

use crate::common;
use crate::common::fleet::{Fleet, Launch};
use crate::common::net::Net;
use crate::common::search::{ELASTICSEARCH, OPENSEARCH, Search};
use crate::common::watch::Watch;
use crate::common::{Scratch, find, find_conda, find_foreign, until};
use crate::truth;

/// Elections, the times to truth, and the start of four JVMs on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);
/// Verdicts that mean that the quorum is lost.
const LOST: &[Standing] = &[Standing::NoQuorum, Standing::SplitBrain];
/// Verdicts that mean that there is a quorum.
const FINE: &[Standing] = &[Standing::Quorum, Standing::Degraded];

/// The configuration of one cluster with all members in one region.
fn inside(fleet: &Fleet, system: &str, port: &str, keys: &str) -> Arc<Config> {
    let members: Vec<String> = (0..fleet.size())
        .map(|n| format!("\"{}\"", port.replace("HOST", &fleet.address(n))))
        .collect();
    config(
        system,
        keys,
        &format!("inside: {{here: [{}]}}", members.join(", ")),
        &["here"],
    )
}

/// Compares the verdicts on three members with whether a write succeeds at the member with the
/// given address.
fn compare_with_writes(
    fleet: &Fleet,
    system: &str,
    port: &str,
    keys: &str,
    writes_at: impl Fn(&Net, &str) -> bool + Sync,
) {
    let net = &fleet.net;
    let members: Vec<String> = (0..3)
        .map(|n| port.replace("HOST", &net.address(n)))
        .collect();
    truth::compare(net, system, keys, &members, truth::ALL, |n| {
        writes_at(net, &net.address(n))
    });
}

fn config(system: &str, keys: &str, members: &str, regions: &[&str]) -> Arc<Config> {
    let times = if keys.contains("interval:") {
        ""
    } else {
        "      interval: 500ms\n      timeout: 450ms\n"
    };
    let regions: String = regions
        .iter()
        .map(|name| format!("  {name}: {{layers: {{quorum: [subject]}}}}\n"))
        .collect();
    common::config(&format!(
        "version: 1\nmode: observe\nsite: {{name: here}}\nsites: [here]\n\
         listen: {{dns: [\"127.0.0.1:5353\"]}}\n\
         clusters:\n  subject:\n    {system}:\n{times}{keys}      {members}\n\
         regions:\n{regions}store: {{embedded: {{path: /tmp/none}}}}\n"
    ))
}

#[track_caller]
fn facts(view: &NodeView) -> &RaftFacts {
    match view {
        NodeView::Answered(Facts::Raft(facts)) => facts,
        other => panic!("{other:?}"),
    }
}

/// Index of the member that calls itself the leader.
#[track_caller]
fn leader_of(round: &Round) -> usize {
    let leads = |view: &NodeView| view.as_str() == "leads";
    round
        .views
        .iter()
        .position(leads)
        .unwrap_or_else(|| panic!("nobody leads: {round:?}"))
}

/// Whether one of these members calls itself the leader. A verdict alone does not prove that: the
/// members answer one after the other, and a read may have passed just before an election.
fn one_leads(round: &Round, members: &[usize]) -> bool {
    members.iter().any(|n| round.views[*n].as_str() == "leads")
}

/// Indices of all members but the leader.
fn others(fleet: &Fleet, leader: usize) -> Vec<usize> {
    (0..fleet.size()).filter(|n| *n != leader).collect()
}

/// Waits for a read or write through the quorum to pass. One that began while the servers started
/// may take its whole timeout.
fn until_passed(watch: &mut Watch, within: Duration) {
    watch.until_so(Standing::Quorum, LOST, within, |round, _| {
        round
            .linearizable
            .as_ref()
            .is_some_and(|read| read.result == LinearizableResult::Passed)
    });
}

/// Waits until all members vote: some systems let a member that was away vote only after a while.
/// Until then the quorum may count as lost, because servers can take longer than `time_to_truth` to
/// start.
fn until_all_vote(watch: &mut Watch, voters: usize) -> (Round, Judgement) {
    watch.until_so(
        Standing::Quorum,
        &[Standing::SplitBrain],
        PATIENCE,
        |_, judgement| {
            judgement.evidence.voters == voters
                && judgement.evidence.margin == (voters as i64 - 1) / 2
        },
    )
}

/// Runs the states that every system must pass: healthy, one member killed, a majority killed, all
/// back, the leader cut off from the others (which continue), all back.
fn three_voters_in_every_state(fleet: &mut Fleet, config: &Arc<Config>) {
    let mut watch = Watch::start(&fleet.net, fleet.checker(), config);
    let (round, _) = until_all_vote(&mut watch, 3);
    let leader = leader_of(&round);
    watch.only(FINE, Duration::from_secs(3));

    // One follower is killed: the group is degraded, and never called lost.
    let gone = others(fleet, leader)[0];
    fleet.kill(gone);
    let (round, judgement) = watch.until(Standing::Degraded, LOST, PATIENCE);
    assert_eq!(round.views[gone].as_str(), "refused", "{round:?}");
    assert_eq!(judgement.evidence.margin, 0);
    watch.only(FINE, Duration::from_secs(3));

    // The leader is killed too: the remaining member reports that there is no quorum.
    fleet.kill(leader);
    let (round, judgement) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
    eprintln!(
        "majority killed: {} {:?}",
        judgement.reason, round.linearizable
    );
    assert_eq!(
        round
            .views
            .iter()
            .filter(|view| view.as_str() == "refused")
            .count(),
        2,
        "{round:?}"
    );
    watch.only(&[Standing::NoQuorum], Duration::from_secs(3));
    fleet.start_member(gone);
    fleet.start_member(leader);
    let (round, _) = until_all_vote(&mut watch, 3);

    // The leader is cut off: for a while there are two leaders, the old one and a new one.
    let leader = leader_of(&round);
    let others = others(fleet, leader);
    fleet.part(&[leader]);
    watch.until_so(Standing::Degraded, LOST, PATIENCE, |round, _| {
        round.views[leader].as_str() == "no leader" && one_leads(round, &others)
    });
    fleet.heal();
    watch.until(Standing::Quorum, LOST, PATIENCE);
}

/// Runs the states for five voters: three frozen; then a partition into two and three, with the
/// checker on the side of the majority, on that of the minority, and reaching both.
fn five_voters_stopped_and_parted(fleet: &mut Fleet, config: &Arc<Config>) {
    let mut watch = Watch::start(&fleet.net, fleet.checker(), config);
    let (round, _) = watch.until_so(Standing::Quorum, LOST, PATIENCE, |_, judgement| {
        (judgement.evidence.voters, judgement.evidence.margin) == (5, 2)
    });
    let leader = leader_of(&round);
    let rest = others(fleet, leader);

    // Freezing one voter leaves a margin, freezing two leaves none, freezing three loses the
    // quorum.
    fleet.pause(rest[0]);
    watch.only(FINE, Duration::from_secs(3));
    fleet.pause(rest[1]);
    watch.until(Standing::Degraded, LOST, PATIENCE);
    watch.only(FINE, Duration::from_secs(3));
    fleet.pause(leader);
    let (round, judgement) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
    eprintln!("three of five stopped: {}", judgement.reason);
    assert_eq!(
        round
            .views
            .iter()
            .filter(|view| view.as_str() == "silent")
            .count(),
        3,
        "{round:?}"
    );
    watch.only(&[Standing::NoQuorum], Duration::from_secs(2));
    for n in [rest[0], rest[1], leader] {
        fleet.resume(n);
    }

    let (round, _) = until_all_vote(&mut watch, 5);

    // Partition: the leader and one follower against three. The checker reaches all of them.
    let leader = leader_of(&round);
    let rest = others(fleet, leader);
    let minority = [leader, rest[0]];
    fleet.part(&minority);
    watch.until_so(Standing::Degraded, LOST, PATIENCE, |round, _| {
        let has_no_leader = |n: &usize| round.views[*n].as_str() == "no leader";
        minority.iter().all(has_no_leader) && one_leads(round, &rest[1..])
    });
    fleet.heal();
    until_all_vote(&mut watch, 5);

    // The same with the checker on the side of the majority, which continues.
    let mut majority = vec![fleet.checker()];
    majority.extend(&rest[1..]);
    fleet.part(&majority);
    let (round, _) = watch.until(Standing::Degraded, LOST, PATIENCE);
    assert_eq!(round.views[minority[0]].as_str(), "silent", "{round:?}");
    watch.only(
        &[Standing::Degraded, Standing::Electing],
        Duration::from_secs(3),
    );
    fleet.heal();
    let (round, _) = until_all_vote(&mut watch, 5);

    // The same with the checker on the side of the minority, which has no leader.
    let leader = leader_of(&round);
    let rest = others(fleet, leader);
    fleet.part(&[fleet.checker(), rest[0], rest[1]]);
    let (round, judgement) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
    eprintln!("with the minority: {}", judgement.reason);
    assert_eq!(round.views[rest[0]].as_str(), "no leader", "{round:?}");
    fleet.heal();
    watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
}

pub mod zookeeper {
    use super::*;

    const PORT: &str = "HOST:2181";
    /// Covers `syncLimit` ticks of the servers below (4 s), and an election on a busy machine.
    const KEYS: &str = "      time_to_truth: 10s\n      linearizable_timeout: 8s\n";

    /// Starts `size` servers; those beyond `voters` are observers. `more` goes into `zoo.cfg`.
    pub fn start(
        size: usize,
        voters: usize,
        more: &'static str,
        jvm: &'static [&'static str],
    ) -> Fleet {
        let java = find("java", "default-jre-headless", &[]);
        let class_path = common::zookeeper::class_path(&[]);
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let data = directory.join("data");
            let config = directory.join("zoo.cfg");
            std::fs::create_dir_all(&data).unwrap();
            std::fs::write(data.join("myid"), (n + 1).to_string()).unwrap();
            let mut text = format!(
                "tickTime=500\ninitLimit=20\nsyncLimit=8\ndataDir={}\nclientPortAddress={}\n\
                 clientPort=2181\n\
                 admin.enableServer=false\n{more}\n",
                data.display(),
                net.address(n)
            );
            for n in 0..size {
                let role = if n < voters {
                    "participant"
                } else {
                    "observer"
                };
                text += &format!("server.{}={}:2888:3888:{role}\n", n + 1, net.address(n));
            }

            if n >= voters {
                text += "peerType=observer\n";
            }

            std::fs::write(&config, text).unwrap();
            let mut command = net.on(n, java.to_str().unwrap());
            command.args([
                "-Xmx128m",
                "-XX:+UseSerialGC",
                "-XX:TieredStopAtLevel=1",
                "-Xshare:auto",
            ]);
            command.args(["-Djava.net.preferIPv4Stack=true"]).args(jvm);
            command.arg(format!("-Dzookeeper.log.dir={}", directory.display()));
            command.args(["-cp", &class_path]);
            command
                .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
                .arg(config);
            command
        });
        Fleet::start("zookeeper", size, launch)
    }

    #[test]
    fn zookeeper_three_servers_in_every_state() {
        let mut fleet = start(3, 3, "", &[]);

        // On a busy machine, the election after the partition can take more than 10 s.
        let config = inside(
            &fleet,
            "zookeeper",
            PORT,
            &KEYS.replace("truth: 10s", "truth: 30s"),
        );
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long"]
    fn zookeeper_five_servers_frozen_and_partitioned() {
        let mut fleet = start(5, 5, "", &[]);
        let config = inside(&fleet, "zookeeper", PORT, KEYS);
        five_voters_stopped_and_parted(&mut fleet, &config);
    }

    /// Only a quorum can accept a session, so a server in read-only mode gives none.
    #[test]
    #[ignore = "long"]
    fn zookeeper_in_read_only_mode_has_no_quorum() {
        let mut fleet = start(3, 3, "", &["-Dreadonlymode.enabled=true"]);
        let config = inside(&fleet, "zookeeper", PORT, KEYS);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        until_passed(&mut watch, PATIENCE);
        fleet.kill(0);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        fleet.pause(1);
        let (round, _) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(&[Standing::NoQuorum], Duration::from_secs(5));
        assert_eq!(round.views[2].as_str(), "no leader", "{round:?}");
        let read = round.linearizable.unwrap().result;
        assert_ne!(read, LinearizableResult::Passed);
    }

    #[test]
    #[ignore = "long"]
    fn zookeeper_observers_have_no_vote() {
        let mut fleet = start(5, 3, "", &[]);
        let config = inside(&fleet, "zookeeper", PORT, KEYS);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        let mut seen = watch.until(Standing::Quorum, LOST, PATIENCE);
        while seen.1.evidence.voters != 3 {
            seen = watch.until(Standing::Quorum, LOST, PATIENCE);
        }

        assert_eq!([3, 4].map(|n| seen.0.views[n].as_str()), ["learner"; 2]);

        // Two of three voters are gone: three of five servers are left, but no quorum.
        fleet.kill(0);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        fleet.kill(1);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(&[Standing::NoQuorum], Duration::from_secs(5));
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let fleet = start(3, 3, "", &[]);
        const WRITE: &str = "import sys, kazoo.client\nz = kazoo.client.KazooClient(sys.argv[1])\n\
                             z.start()\n\
                             z.create('/t', sequence=True)";
        compare_with_writes(&fleet, "zookeeper", PORT, KEYS, |net, host| {
            truth::client(net, &["/usr/bin/python3", "-c", WRITE, host]).is_some()
        });
    }
}

pub mod nats {
    use super::*;

    const PORT: &str = "http://HOST:8222";
    /// A meta leader that is cut off notices this after 10 s.
    const KEYS: &str = "      time_to_truth: 15s\n";
    /// In later versions a round of an election takes up to 9 s, and a split vote needs further
    /// rounds.
    const SLOW_ELECTIONS: &str = "      time_to_truth: 45s\n";

    pub fn start(size: usize, program: PathBuf) -> Fleet {
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let own = net.address(n);
            let routes: Vec<String> = (0..size)
                .map(|other| format!("\"nats://{}:6222\"", net.address(other)))
                .collect();
            let config = directory.join("nats.conf");
            let text = format!(
                "server_name: m{n}\nlisten: \"{own}:4222\"\nhttp: \"{own}:8222\"\n\
                 jetstream {{ store_dir: {:?}, max_mem: 16M, max_file: 64M }}\n\
                 authorization {{ user: probe, password: s3cret, timeout: 15 }}\n\
                 cluster {{ name: q, listen: \"{own}:6222\", routes: [{}] }}\n",
                directory.join("js"),
                routes.join(", ")
            );
            std::fs::write(&config, text).unwrap();
            let mut command = net.on(n, program.to_str().unwrap());
            command.arg("-c").arg(config);
            command
        });
        Fleet::start("nats", size, launch)
    }

    pub fn debian() -> PathBuf {
        find("nats-server", "nats-server", &["/usr/sbin"])
    }

    /// Makes a stream with three replicas for the subject `pointsman.probe`, over the client
    /// protocol.
    fn make_stream(fleet: &Fleet) {
        let address = fleet.address(0);
        fleet
            .net
            .within(fleet.checker(), async move {
                use tokio::io::{AsyncReadExt, AsyncWriteExt};
                let stream =
                    r#"{"name":"PROBE","subjects":["pointsman.probe"],"num_replicas":3,"max_msgs":1}"#;
                for _ in 0..100 {
                    let talk = format!(
                        "CONNECT {{\"verbose\":false,\"user\":\"probe\",\"pass\":\"s3cret\"}}\r\n\
                         SUB in 1\r\n\
                         PUB $JS.API.STREAM.CREATE.PROBE in {}\r\n{stream}\r\n",
                        stream.len()
                    );
                    let mut heard = Vec::new();
                    let exchange = async {
                        let mut server = tokio::net::TcpStream::connect((address.as_str(), 4222)).await?;
                        server.write_all(talk.as_bytes()).await?;
                        while !heard.windows(10).any(|window| window == b"\"PROBE\",\"s") {
                            if server.read_buf(&mut heard).await? == 0 {
                                break;
                            }
                        }
                        std::io::Result::Ok(())
                    };

                    let asked = tokio::time::timeout(Duration::from_secs(3), exchange).await;
                    if matches!(asked, Ok(Ok(()))) {
                        return;
                    }

                    tokio::time::sleep(Duration::from_millis(200)).await;
                }

                panic!("no stream could be made");
            })
            .join()
            .unwrap();
    }

    #[test]
    fn nats_three_servers_in_every_state() {
        let mut fleet = start(3, debian());
        let config = inside(&fleet, "nats", PORT, KEYS);
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long"]
    fn nats_of_debian_13_three_servers_in_every_state() {
        let program = find_foreign("nats-server-2.10", "nats-server 2.10 of Debian 13");
        let mut fleet = start(3, program);
        let config = inside(&fleet, "nats", PORT, SLOW_ELECTIONS);
        three_voters_in_every_state(&mut fleet, &config);
    }

    /// Since version 2.11 servers report their term.
    #[test]
    #[ignore = "long"]
    fn nats_with_terms_three_servers_in_every_state() {
        let program = find_foreign("nats-server-new", "a nats-server of 2.11 or later");
        let mut fleet = start(3, program);
        let config = inside(&fleet, "nats", PORT, SLOW_ELECTIONS);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        assert!(
            facts(&round.views[0]).term > 0 && facts(&round.views[0]).index > 0,
            "{round:?}"
        );
        drop(watch);
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long"]
    fn nats_five_servers_frozen_and_partitioned() {
        let mut fleet = start(5, debian());
        let config = inside(&fleet, "nats", PORT, KEYS);
        five_voters_stopped_and_parted(&mut fleet, &config);
    }

    /// A message to a stream with three replicas is acknowledged; with two of the servers frozen,
    /// never.
    #[test]
    #[ignore = "long"]
    fn nats_messages_are_acknowledged_by_a_quorum() {
        let fleet = start(3, debian());
        let scratch = Scratch::new("nats-password");
        let password = scratch.path().join("password");
        std::fs::write(&password, "s3cret").unwrap();
        let keys = format!(
            "{KEYS}      publish: {{subject: pointsman.probe, user: probe, password: {{file: \
             {password:?}}}}}\n      \
             linearizable_timeout: 2s\n      \
             streams_lost_max: 0\n"
        );
        let config = inside(&fleet, "nats", PORT, &keys);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        watch.until(Standing::Quorum, LOST, PATIENCE);
        make_stream(&fleet);
        until_passed(&mut watch, PATIENCE);
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let streams = facts(&round.views[0]).shards.clone().unwrap();
        assert_eq!((streams.total, streams.lost), (1, 0), "{streams:?}");
        fleet.pause(0);
        fleet.pause(1);
        let (round, _) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        let read = round.linearizable.unwrap().result;
        assert_ne!(read, LinearizableResult::Passed);
        let streams = facts(&round.views[2]).shards.clone().unwrap();
        assert_eq!((streams.total, streams.lost), (1, 1), "{streams:?}");
        fleet.resume(0);
        fleet.resume(1);
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
        until_passed(&mut watch, PATIENCE);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let fleet = start(3, debian());
        make_stream(&fleet);
        const WRITE: &str = r#"exec 3<>/dev/tcp/$0/4222; printf 'CONNECT {"user":"probe","pass":"s3cret"}\r\nSUB in 1\r\nPUB pointsman.probe in 1\r\nx\r\n' >&3; grep -qm1 '"seq": *[1-9]' <&3"#;
        compare_with_writes(&fleet, "nats", PORT, KEYS, |net, host| {
            truth::client(net, &["bash", "-c", WRITE, host]).is_some()
        });
    }
}

pub mod etcd {
    use super::*;

    const PORT: &str = "http://HOST:2379";
    const KEYS: &str = "      time_to_truth: 4s\n";
    /// etcd's HTTP API, configured as a generic JSON system.
    const IN_JSON: &str = r#"      time_to_truth: 4s
      path: /v3/maintenance/status
      body: "{}"
      expect: cluster_id
      pointers:
        cluster: /header/cluster_id
        member: /header/member_id
        leader: /leader
        term: /raftTerm
        index: /raftIndex
        applied: /raftAppliedIndex
        learner: /isLearner
      linearizable: {path: /v3/kv/range, body: '{"key":"aGVhbHRo"}', expect: cluster_id, no_quorum: request timed out}
"#;

    /// Prepares `size` members; those beyond `voters` are to be added as learners.
    fn prepare(size: usize, voters: usize, program: PathBuf) -> Fleet {
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let known = if n < voters { voters } else { size };
            let url = |n: usize, port: u16| format!("http://{}:{port}", net.address(n));
            let cluster: Vec<String> = (0..known)
                .map(|n| format!("m{n}={}", url(n, 2380)))
                .collect();
            let mut command = net.on(n, program.to_str().unwrap());
            command
                .args(["--name", &format!("m{n}")])
                .arg("--data-dir")
                .arg(directory);
            for (option, port) in [("listen-client", 2379), ("listen-peer", 2380)] {
                command.args([format!("--{option}-urls"), url(n, port)]);
            }

            command.args(["--advertise-client-urls", &url(n, 2379)]);
            command.args(["--initial-advertise-peer-urls", &url(n, 2380)]);
            command.args(["--initial-cluster", &cluster.join(",")]);
            command.args([
                "--initial-cluster-state",
                if n < voters { "new" } else { "existing" },
            ]);
            command.args([
                "--logger",
                "zap",
                "--log-level",
                "warn",
                "--unsafe-no-fsync",
            ]);
            command
        });
        Fleet::prepare("etcd", size, launch)
    }

    pub fn start(size: usize, program: PathBuf) -> Fleet {
        let mut fleet = prepare(size, size, program);
        for n in 0..size {
            fleet.start_member(n);
        }
        fleet
    }

    pub fn debian() -> PathBuf {
        find("etcd", "etcd-server", &[])
    }

    #[test]
    #[ignore = "long"]
    fn etcd_five_members_frozen_and_partitioned() {
        for program in [
            debian(),
            find_foreign("etcd-3.5", "etcd 3.5"),
            find_foreign("etcd-3.7", "etcd 3.7"),
        ] {
            let mut fleet = start(5, program);
            let config = inside(&fleet, "etcd", PORT, KEYS);
            five_voters_stopped_and_parted(&mut fleet, &config);
        }
    }

    #[test]
    #[ignore = "long"]
    fn etcd_learners_have_no_vote() {
        let mut fleet = prepare(4, 3, debian());
        for n in 0..3 {
            fleet.start_member(n);
        }

        let config = inside(&fleet, "etcd", PORT, KEYS);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        let endpoint = format!("{}:2379", fleet.address(0));
        let peer = format!("--peer-urls=http://{}:2380", fleet.address(3));

        // etcd accepts no new member until its members have known each other for 5 s.
        until("etcd to take in a learner", PATIENCE, || {
            let mut add = fleet.net.on(fleet.checker(), "etcdctl");
            add.env("ETCDCTL_API", "3")
                .args(["--endpoints", &endpoint, "--command-timeout", "3s"]);
            add.args(["member", "add", "m3", "--learner", &peer])
                .output()
                .unwrap()
                .status
                .success()
        });
        fleet.start_member(3);
        let (round, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
        assert_eq!(
            (round.views[3].as_str(), judgement.evidence.voters),
            ("learner", 3)
        );

        // Two of three voters are gone: with the learner half of the members are left, but no
        // quorum.
        let leader = leader_of(&round);
        fleet.kill(leader);
        fleet.kill((leader + 1) % 3);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(&[Standing::NoQuorum], Duration::from_secs(3));
    }

    #[test]
    fn etcd_as_a_generic_raft_http_system() {
        let mut fleet = start(3, debian());
        let config = inside(&fleet, "raft_http", PORT, IN_JSON);
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let fleet = start(3, debian());
        compare_with_writes(&fleet, "etcd", PORT, KEYS, |net, host| {
            truth::request(
                net,
                "POST",
                &format!("http://{host}:2379/v3/kv/put"),
                "",
                r#"{"key":"dA=="}"#,
            )
        });
    }
}

pub mod consul {
    use super::*;

    const PORT: &str = "http://HOST:8500";
    const KEYS: &str = "      time_to_truth: 5s\n      linearizable_timeout: 8s\n";

    /// Starts Consul servers; `more` is additional configuration in HCL.
    pub fn start(size: usize, more: &'static str) -> Fleet {
        let consul = find_foreign("consul", "consul 1.8.7 of Debian 11");
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let own = net.address(n);
            let mut command = net.on(n, consul.to_str().unwrap());
            command.args([
                "agent",
                "-server",
                "-datacenter=dc1",
                "-log-level=warn",
                "-retry-interval=1s",
            ]);
            command.arg(format!("-bootstrap-expect={size}"));
            command
                .arg(format!("-node=m{n}"))
                .arg(format!("-data-dir={}", directory.display()));
            for option in ["-bind", "-advertise", "-client"] {
                command.arg(format!("{option}={own}"));
            }

            for other in (0..size).filter(|other| *other != n) {
                command.arg(format!("-retry-join={}", net.address(other)));
            }

            // The value that Consul's documentation advises for production; the default is 5.
            command.args(["-hcl", "performance { raft_multiplier = 1 }"]);
            if !more.is_empty() {
                command.args(["-hcl", more]);
            }

            command
        });
        Fleet::start("consul", size, launch)
    }

    #[test]
    #[ignore = "long"]
    fn consul_three_servers_in_every_state() {
        let mut fleet = start(3, "");
        let config = inside(&fleet, "consul", PORT, KEYS);
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long"]
    fn consul_five_servers_frozen_and_partitioned() {
        let mut fleet = start(5, "");
        let config = inside(&fleet, "consul", PORT, KEYS);
        five_voters_stopped_and_parted(&mut fleet, &config);
    }

    /// No answer names the server itself, so a leader is trusted only after the time to truth.
    #[test]
    #[ignore = "long"]
    fn consul_as_a_generic_raft_http_system() {
        let mut fleet = start(3, "");
        let keys = "      time_to_truth: 5s\n      path: /v1/agent/self\n      \
             pointers: {cluster: /Config/Datacenter, leader: /Stats/consul/leader_addr, term: \
             /Stats/raft/term, index: /Stats/raft/commit_index, applied: \
             /Stats/raft/applied_index}\n      \
             linearizable: {path: '/v1/kv/x?consistent', status: [200, 404], no_quorum: No cluster \
             leader}\n";
        let config = inside(&fleet, "raft_http", PORT, keys);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        until_passed(&mut watch, PATIENCE);
        fleet.kill(0);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        fleet.pause(1);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        fleet.resume(1);
        fleet.start_member(0);
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
    }

    /// Tokens with the required permissions, tokens without any, and invalid tokens.
    #[test]
    #[ignore = "long"]
    fn consul_with_and_without_permission_to_read_the_agent() {
        const ROOT: &str = "7e4e2a90-90e6-4a09-8e5f-0f6c0a3f2b11";
        let more = "acl { enabled = true, default_policy = \"deny\", \
                    tokens { master = \"7e4e2a90-90e6-4a09-8e5f-0f6c0a3f2b11\" } }";
        let mut fleet = start(3, more);
        let scratch = Scratch::new("consul-token");
        let token = scratch.path().join("token");
        std::fs::write(&token, ROOT).unwrap();
        let with = |token: &str| {
            std::fs::write(scratch.path().join(token), token).unwrap();
            format!(
                "{KEYS}      token: {{file: {:?}}}\n",
                scratch.path().join(token)
            )
        };

        // With permission to read everything.
        let config = inside(&fleet, "consul", PORT, &with(ROOT));
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        assert!(facts(&round.views[0]).term > 0, "{round:?}");
        until_passed(&mut watch, PATIENCE);
        drop(watch);

        // Without that permission only the leader's address is visible; it is trusted once it has
        // been reported for the time to truth.
        for keys in [KEYS.to_owned(), with("wrong")] {
            let config = inside(&fleet, "consul", PORT, &keys);
            let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
            let (round, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
            assert_eq!(facts(&round.views[0]).term, 0);
            assert!(judgement.evidence.leader.unwrap().ends_with(":8300"));
            let read = round.linearizable.unwrap().result;
            assert!(
                matches!(read, LinearizableResult::Unmeasured(_)),
                "{read:?}"
            );
        }

        let mut watches = [KEYS.to_owned(), with(ROOT)].map(|keys| {
            Watch::start(
                &fleet.net,
                fleet.checker(),
                &inside(&fleet, "consul", PORT, &keys),
            )
        });
        let mut until_both = |wanted, never| {
            for watch in &mut watches {
                watch.until(wanted, never, PATIENCE);
            }
        };
        until_both(Standing::Quorum, LOST);

        // Two of three servers are frozen; the third soon knows of no leader.
        fleet.pause(0);
        fleet.pause(1);
        until_both(Standing::NoQuorum, &[Standing::SplitBrain]);
        fleet.resume(0);
        fleet.resume(1);
        until_both(Standing::Quorum, &[Standing::SplitBrain]);
        fleet.kill(0);
        until_both(Standing::Degraded, LOST);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let fleet = start(3, "");
        compare_with_writes(&fleet, "consul", PORT, KEYS, |net, host| {
            truth::request(net, "PUT", &format!("http://{host}:8500/v1/kv/t"), "", "1")
        });
    }
}

pub mod nomad {
    use super::*;

    const PORT: &str = "http://HOST:4646";
    const KEYS: &str = "      variable: pointsman\n";

    /// Starts Nomad servers, without clients; `acl` says whether they require tokens.
    pub fn start(size: usize, acl: bool) -> Fleet {
        let nomad = find_conda("nomad");
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let own = net.address(n);
            let others = (0..size).filter(|other| *other != n);
            let others: Vec<String> = others
                .map(|other| format!("{:?}", net.address(other).to_string()))
                .collect();
            let settings = directory.with_extension("hcl");
            let description = format!(
                "name = \"m{n}\"\ndata_dir = {directory:?}\nbind_addr = \"{own}\"\n\
                 log_level = \"WARN\"\n\
                 disable_update_check = true\nleave_on_terminate = false\n\
                 acl {{ enabled = {acl} }}\n\
                 server {{\n  enabled = true\n  bootstrap_expect = {size}\n  \
                 server_join {{ retry_join = [{}], retry_interval = \"1s\" }}\n}}\n",
                others.join(", ")
            );
            std::fs::write(&settings, description).unwrap();
            let mut command = net.on(n, nomad.to_str().unwrap());
            command.arg("agent").arg("-config").arg(settings);
            command
        });
        Fleet::start("nomad", size, launch)
    }

    #[test]
    #[ignore = "long"]
    fn nomad_three_servers_in_every_state() {
        let mut fleet = start(3, false);
        let config = inside(&fleet, "nomad", PORT, KEYS);
        three_voters_in_every_state(&mut fleet, &config);
    }

    #[test]
    #[ignore = "long"]
    fn nomad_five_servers_frozen_and_partitioned() {
        let mut fleet = start(5, false);
        let config = inside(&fleet, "nomad", PORT, KEYS);
        five_voters_stopped_and_parted(&mut fleet, &config);
    }

    /// Without a token nothing is reported and nothing counts as lost. The permissions that
    /// docs/reference/systems.md lists are enough, and the check writes only the configured
    /// variable.
    #[test]
    #[ignore = "long"]
    fn nomad_with_and_without_the_required_permissions() {
        const ROOT: &str = "7e4e2a90-90e6-4a09-8e5f-0f6c0a3f2b11";
        find("curl", "curl", &[]);
        let fleet = start(3, true);
        let ask = |path: &str, body: &str| {
            let mut put = fleet.net.on(fleet.checker(), "curl");
            put.args(["-s", "-m", "10", "-H", &format!("x-nomad-token: {ROOT}")]);
            if !body.is_empty() {
                put.args(["-X", "PUT", "-d", body]);
            }
            put.arg(format!("http://{}:4646{path}", fleet.address(0)));
            String::from_utf8_lossy(&put.output().unwrap().stdout).into_owned()
        };

        until("the first token", PATIENCE, || {
            let output = ask(
                "/v1/acl/bootstrap",
                &format!("{{\"BootstrapSecret\":\"{ROOT}\"}}"),
            );
            output.contains("AccessorID") || output.contains("already done")
        });
        let rules = "agent { policy = \"read\" } namespace \"default\" { variables { path \
                     \"pointsman\" { capabilities = [\"write\"] } } }";
        let policy = format!("{{\"Name\":\"pointsman\",\"Rules\":{rules:?}}}");
        until("a policy", PATIENCE, || {
            ask("/v1/acl/policy/pointsman", &policy).is_empty()
        });
        let made = ask(
            "/v1/acl/token",
            r#"{"Type":"client","Policies":["pointsman"],"Global":true}"#,
        );
        let token = made
            .split("\"SecretID\":\"")
            .nth(1)
            .and_then(|rest| rest.split('"').next());
        let token = token.unwrap_or_else(|| panic!("no token: {made}"));

        let scratch = Scratch::new("nomad-token");
        let with = |name: &str, token: &str| {
            let file = scratch.path().join(name);
            std::fs::write(&file, token).unwrap();
            format!("{KEYS}      token: {{file: {file:?}}}\n")
        };
        let config = inside(&fleet, "nomad", PORT, &with("right", token));
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        watch.until(Standing::Quorum, LOST, PATIENCE);
        until_passed(&mut watch, PATIENCE);
        assert!(ask("/v1/var/pointsman", "").contains("was here"));
        drop(watch);

        for keys in [
            KEYS.to_owned(),
            with("wrong", "4e7e2a90-90e6-4a09-8e5f-0f6c0a3f2b12"),
        ] {
            let config = inside(&fleet, "nomad", PORT, &keys);
            let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
            watch.until(Standing::Unknown, LOST, PATIENCE);
            watch.only(&[Standing::Unknown], Duration::from_secs(3));
        }

        let config = inside(&fleet, "nomad", PORT, &with("right", token));
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        watch.until(Standing::Quorum, LOST, PATIENCE);
        fleet.pause(0);
        fleet.pause(1);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        fleet.resume(0);
        fleet.resume(1);
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let fleet = start(3, false);
        compare_with_writes(&fleet, "nomad", PORT, KEYS, |net, host| {
            let body = format!(r#"{{"Items":{{"n":"{}"}}}}"#, fastrand::u64(..));
            truth::request(
                net,
                "PUT",
                &format!("http://{host}:4646/v1/var/t"),
                "",
                &body,
            )
        });
    }
}

mod tikv {
    use super::*;
    use crate::common::Program;

    const PORT: &str = "http://HOST:2379";
    const REGIONS: u64 = 12;
    /// A store counts as disconnected 20 s after its last heartbeat. Stores send one every 10 s,
    /// regions first 65 s after the start.
    const PATIENCE: Duration = Duration::from_secs(120);

    fn start() -> Fleet {
        let server = find_foreign("pd-server", "PD of TiKV 6.6, built with Go");
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let url = |n: usize, port: u16| format!("http://{}:{port}", net.address(n));
            let cluster: Vec<String> = (0..size)
                .map(|n| format!("pd{n}={}", url(n, 2380)))
                .collect();
            let mut command = net.on(n, server.to_str().unwrap());
            command
                .args(["--name", &format!("pd{n}")])
                .arg("--data-dir")
                .arg(directory);
            command.args(["--client-urls", &url(n, 2379), "--peer-urls", &url(n, 2380)]);
            command.args(["--initial-cluster", &cluster.join(","), "-L", "warn"]);
            command
        });
        Fleet::start("tikv", 3, launch)
    }

    /// Sends the leader the heartbeats of this many stores, and if it is all three also those of
    /// their regions, until the returned program is dropped.
    fn stores(fleet: &Fleet, scratch: &Scratch, leader: usize, stores: u64) -> Program {
        let program = find_foreign("pd-heartbeat-bench", "PD's heartbeats, built with Go");
        let regions = if stores == 3 { REGIONS } else { 0 };
        let settings = scratch.path().join("stores.toml");
        let words = format!(
            "store-count = {stores}\nregion-count = {regions}\nreplica = 3\nround = 0\n\
             sample = false\n"
        );
        std::fs::write(&settings, words).unwrap();
        let mut command = fleet.net.on(fleet.checker(), program.to_str().unwrap());
        command.arg("--config").arg(settings);
        command.args(["--pd", &PORT.replace("HOST", &fleet.address(leader))]);
        Program::start(&mut command, "stores", &scratch.path().join("stores.log")).may_exit()
    }

    fn parts(judgement: &Judgement) -> Option<(u64, u64)> {
        judgement
            .evidence
            .parts_total
            .zip(judgement.evidence.parts_lost)
    }

    #[test]
    #[ignore = "long"]
    fn tikv_three_drivers_and_their_stores() {
        let mut fleet = start();
        let scratch = Scratch::new("tikv-stores");
        let config = inside(&fleet, "tikv", PORT, "");
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);

        // Before the first store joins there is a quorum, but no data.
        let (round, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let leader = leader_of(&round);
        assert_eq!(
            (judgement.evidence.margin, parts(&judgement)),
            (1, None),
            "{judgement:?}"
        );
        assert!(
            facts(&round.views[leader]).errors[0].contains("not bootstrapped"),
            "{round:?}"
        );
        let all = stores(&fleet, &scratch, leader, 3);
        let known = |lost| {
            move |_: &Round, judgement: &Judgement| parts(judgement) == Some((REGIONS, lost))
        };

        // The only copy of the first region is on a store that has sent no heartbeat for 15 s.
        watch.until_so(
            Standing::Quorum,
            &[Standing::SplitBrain],
            PATIENCE,
            known(0),
        );
        until_passed(&mut watch, PATIENCE);

        // One of three stores stops sending heartbeats, then another; every region had a copy on
        // each.
        drop(all);
        let two = stores(&fleet, &scratch, leader, 2);
        watch.until_so(Standing::Degraded, LOST, PATIENCE, known(0));
        drop(two);
        let one = stores(&fleet, &scratch, leader, 1);
        watch.until_so(
            Standing::NoQuorum,
            &[Standing::SplitBrain],
            PATIENCE,
            known(REGIONS),
        );
        drop(one);
        let all = stores(&fleet, &scratch, leader, 3);
        watch.until_so(
            Standing::Quorum,
            &[Standing::SplitBrain],
            PATIENCE,
            known(0),
        );

        // PD's leader is cut off: the others elect one, and the stores turn to it.
        fleet.part(&[leader]);

        // The simulated stores do not find a new leader themselves. Without their heartbeats, it
        // reports every region as lost, so they are restarted whatever the verdict.
        let mut next = leader;
        until("PD to elect another leader", PATIENCE, || {
            let url = format!(
                "{}/pd/api/v1/leader",
                PORT.replace("HOST", &fleet.address((leader + 1) % 3))
            );
            let reply = fleet
                .net
                .on(fleet.checker(), "curl")
                .args(["-s", "-m", "2", &url])
                .output()
                .unwrap();
            let reply: serde_json::Value =
                serde_json::from_slice(&reply.stdout).unwrap_or_default();
            next = (0..3)
                .find(|n| reply["name"] == format!("pd{n}"))
                .unwrap_or(leader);
            next != leader
        });
        drop(all);
        let all = stores(&fleet, &scratch, next, 3);
        watch.until_so(
            Standing::Degraded,
            &[Standing::SplitBrain],
            PATIENCE,
            |round, judgement| {
                round.views[leader].as_str() == "no leader"
                    && parts(judgement) == Some((REGIONS, 0))
            },
        );
        fleet.heal();
        watch.until_so(Standing::Quorum, LOST, PATIENCE, known(0));

        // One member is frozen, another killed.
        let gone = others(&fleet, next);
        fleet.pause(gone[0]);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        fleet.kill(gone[1]);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(&[Standing::NoQuorum], Duration::from_secs(3));
        drop(all);
    }
}

mod search {
    use super::*;

    const PORT: &str = "http://HOST:9200";
    /// The leader's and followers' checks of each other, an election, and the time that the new
    /// leader's first cluster state waits for members that are gone.
    const KEYS: &str = "      interval: 1500ms\n      timeout: 1400ms\n      \
                        time_to_truth: 20s\n      \
                        linearizable_timeout: 6s\n      proof_index: pointsman\n";
    const PATIENCE: Duration = Duration::from_secs(120);

    /// Starts nodes with an index of three shards with one copy each, and an index for the quorum
    /// probe that has a copy on every node.
    fn start(system: Search, size: usize) -> Fleet {
        let fleet = Fleet::start(system.name, size, system.launch());
        let make = |index: &str, settings: &str| {
            until(
                &format!("{} to make an index", system.name),
                PATIENCE,
                || {
                    let url = format!(
                        "http://{}:9200/{index}?wait_for_active_shards=all",
                        fleet.address(0)
                    );
                    let body = format!(r#"{{"settings":{{{settings}}}}}"#);
                    let mut put = fleet.net.on(fleet.checker(), "curl");
                    put.args([
                        "-s",
                        "-m",
                        "20",
                        "-X",
                        "PUT",
                        "-H",
                        "content-type: application/json",
                        &url,
                        "-d",
                        &body,
                    ]);
                    let output =
                        String::from_utf8_lossy(&put.output().unwrap().stdout).into_owned();
                    output.contains("\"acknowledged\":true")
                        || output.contains("resource_already_exists")
                },
            );
        };

        let at_once = "\"index.unassigned.node_left.delayed_timeout\":\"0\"";
        make(
            "orders",
            &format!("\"number_of_shards\":3,\"number_of_replicas\":1,{at_once}"),
        );
        make(
            "pointsman",
            &format!("\"number_of_shards\":1,\"auto_expand_replicas\":\"0-all\",{at_once}"),
        );
        fleet
    }

    fn three_nodes(system: Search) {
        find("curl", "curl", &[]);
        let mut fleet = start(system, 3);
        let config = inside(&fleet, system.name, PORT, KEYS);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        let (round, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let parts = (
            judgement.evidence.parts_total,
            judgement.evidence.parts_lost,
        );
        assert_eq!(
            (facts(&round.views[0]).electorate.len(), parts),
            (3, (Some(4), Some(0))),
            "{round:?}"
        );
        until_passed(&mut watch, PATIENCE);
        drop(watch);
        three_voters_in_every_state(&mut fleet, &config);
        two_of_three_stopped(&fleet, &config);
    }

    /// The kernel still accepts connections for frozen nodes, so that both the other nodes and the
    /// checker wait for answers.
    fn two_of_three_stopped(fleet: &Fleet, config: &Arc<Config>) {
        let mut watch = Watch::start(&fleet.net, fleet.checker(), config);
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let leader = leader_of(&round);
        let gone = [leader, others(fleet, leader)[0]];
        gone.iter().for_each(|n| fleet.pause(*n));
        let (round, _) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        assert!(
            gone.iter().all(|n| round.views[*n].as_str() == "silent"),
            "{round:?}"
        );

        // While two nodes are frozen, no request through the third may prove a quorum.
        let proven = watch.seen.iter().rev().take(3).any(|(round, _)| {
            round
                .linearizable
                .as_ref()
                .is_some_and(|read| read.result == LinearizableResult::Passed)
        });
        assert!(!proven, "{:?}", watch.seen.last());
        gone.iter().for_each(|n| fleet.resume(*n));
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
    }

    #[test]
    #[ignore = "long"]
    fn opensearch_three_nodes_in_every_state() {
        three_nodes(OPENSEARCH);
    }

    #[test]
    #[ignore = "long"]
    fn elasticsearch_three_nodes_in_every_state() {
        three_nodes(ELASTICSEARCH);
    }

    /// The system removes members that are gone from its list of voters, so that the majority is
    /// counted among the rest.
    #[test]
    #[ignore = "long"]
    fn opensearch_five_nodes_shrink_until_two_are_a_quorum() {
        let mut fleet = start(OPENSEARCH, 5);
        let config = inside(
            &fleet,
            OPENSEARCH.name,
            PORT,
            &format!("{KEYS}      indices: [pointsman]\n"),
        );
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        let (round, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
        assert_eq!(
            (judgement.evidence.voters, judgement.evidence.margin),
            (5, 2),
            "{judgement:?}"
        );
        let leader = leader_of(&round);
        let rest = others(&fleet, leader);
        for gone in &rest[..2] {
            fleet.kill(*gone);
            watch.until_so(Standing::Quorum, LOST, PATIENCE, |_, judgement| {
                judgement.evidence.voters == 3
            });
        }

        // Three of five nodes are left, and the list of voters has only these.
        let (_, judgement) = watch.until(Standing::Quorum, LOST, PATIENCE);
        assert_eq!(
            (judgement.evidence.voters, judgement.evidence.margin),
            (3, 1),
            "{judgement:?}"
        );
        fleet.kill(rest[2]);
        watch.until(Standing::Degraded, LOST, PATIENCE);
        watch.only(FINE, Duration::from_secs(6));
        fleet.kill(rest[3]);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        rest.iter().for_each(|n| fleet.start_member(*n));
        until_all_vote(&mut watch, 5);
    }

    fn verdicts_match_the_truth(system: Search) {
        let fleet = start(system, 3);
        compare_with_writes(&fleet, system.name, PORT, KEYS, |net, host| {
            let url = format!("http://{host}:9200/pointsman/_doc?wait_for_active_shards=2");
            truth::request(net, "POST", &url, "content-type: application/json", "{}")
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn opensearch_verdicts_match_the_truth() {
        verdicts_match_the_truth(OPENSEARCH);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn elasticsearch_verdicts_match_the_truth() {
        verdicts_match_the_truth(ELASTICSEARCH);
    }
}

mod vault {
    use super::*;

    const PORT: &str = "http://HOST:8200";
    const KEYS: &str = "      interval: 1s\n      timeout: 900ms\n";
    const PATIENCE: Duration = Duration::from_secs(90);
    /// Shell wrapper that unseals the node as soon as there is a key, for as long as the node runs.
    const UNSEAL: &str = "(while kill -0 $$; do sleep 0.3; curl -s -m 5 -X PUT -d @$KEY \
         $URL/v1/sys/unseal | grep -q '\"sealed\":false' && break; done) >/dev/null 2>&1 & exec \
         \"$@\"";

    /// Starts the nodes of one cluster. Also returns a file with a token that has no permissions
    /// beyond the policy `default`.
    fn start(scratch: &Scratch) -> (Fleet, PathBuf) {
        let vault = find_conda("vault");
        find("curl", "curl", &[]);
        let key = scratch.path().join("key");
        let token = scratch.path().join("token");
        let wanted = key.clone();
        let launch: Launch = Box::new(move |net, n, size, directory| {
            let url = |n: usize, port: u16| format!("{}:{port}", net.address(n));
            let join: String = (0..size)
                .filter(|other| *other != n)
                .map(|other| {
                    format!(
                        "  retry_join {{ leader_api_addr = \"http://{}\" }}\n",
                        url(other, 8200)
                    )
                })
                .collect();
            let text = format!(
                "storage \"raft\" {{\n  path = {directory:?}\n  node_id = \"m{n}\"\n  \
                 performance_multiplier = 1\n{join}}}\n\
                 listener \"tcp\" {{\n  address = \"{api}\"\n  cluster_address = \"{cluster}\"\n  \
                 tls_disable = true\n}}\n\
                 api_addr = \"http://{api}\"\ncluster_addr = \"https://{cluster}\"\n\
                 disable_mlock = true\n",
                api = url(n, 8200),
                cluster = url(n, 8201),
            );
            let file = directory.with_extension("hcl");
            std::fs::write(&file, text).unwrap();
            let mut command = net.on(n, "sh");
            command
                .env("KEY", &wanted)
                .env("URL", format!("http://{}", url(n, 8200)));
            command.args(["-c", UNSEAL, "sh"]).arg(&vault).arg("server");
            command.arg(format!("-config={}", file.display()));
            command
        });
        let fleet = Fleet::start("vault", 3, launch);
        let ask = |method: &str, token: &str, path: &str, body: &str| -> serde_json::Value {
            let mut ask = fleet.net.on(fleet.checker(), "curl");
            ask.args([
                "-s",
                "-m",
                "9",
                "-X",
                method,
                "-H",
                &format!("x-vault-token: {token}"),
                "-d",
                body,
            ]);
            ask.arg(format!("http://{}:8200/v1/{path}", fleet.address(0)));
            serde_json::from_slice(&ask.output().unwrap().stdout).unwrap_or_default()
        };

        let mut made = serde_json::Value::Null;
        until("Vault to be made", PATIENCE, || {
            made = ask(
                "PUT",
                "",
                "sys/init",
                r#"{"secret_shares":1,"secret_threshold":1}"#,
            );
            made["root_token"].is_string()
        });
        std::fs::write(
            &key,
            serde_json::json!({"key": made["keys"][0]}).to_string(),
        )
        .unwrap();
        let root = made["root_token"].as_str().unwrap().to_owned();
        until("Vault to give out a token", PATIENCE, || {
            let given = ask(
                "PUT",
                &root,
                "auth/token/create",
                r#"{"policies":["default"],"no_parent":true}"#,
            );
            let text = given["auth"]["client_token"]
                .as_str()
                .unwrap_or_default()
                .to_owned();
            std::fs::write(&token, &text).unwrap();
            !text.is_empty()
        });

        // A node that joins has no vote for its first 10 s.
        until("all to have a vote", PATIENCE, || {
            let state = ask("GET", &root, "sys/storage/raft/autopilot/state", "");
            state["data"]["voters"]
                .as_array()
                .is_some_and(|voters| voters.len() == 3)
        });
        (fleet, token)
    }

    #[test]
    #[ignore = "long"]
    fn vault_three_nodes_in_every_state() {
        let scratch = Scratch::new("vault-keys");
        let (mut fleet, token) = start(&scratch);
        let keys = format!("{KEYS}      token: {{file: {token:?}}}\n");
        let config = inside(&fleet, "vault", PORT, &keys);
        let mut watch = Watch::start(&fleet.net, fleet.checker(), &config);
        until_passed(&mut watch, PATIENCE);

        // A standby is killed, then the active node: the third still names the dead one as active.
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let active = leader_of(&round);
        let standby = others(&fleet, active)[0];
        fleet.kill(standby);
        let (_, judgement) = watch.until(Standing::Degraded, LOST, PATIENCE);
        assert_eq!(judgement.evidence.margin, 0);
        watch.only(FINE, Duration::from_secs(3));
        fleet.kill(active);
        watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(&[Standing::NoQuorum], Duration::from_secs(3));
        fleet.start_member(active);
        fleet.start_member(standby);
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
        watch.only(FINE, Duration::from_secs(8));

        // The active node is cut off: another one takes over, whatever the old one reports.
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let old = leader_of(&round);
        fleet.part(&[old]);
        let taken_over = |judgement: &Judgement| {
            let leader = judgement.evidence.leader.as_deref().unwrap_or_default();
            others(&fleet, old)
                .iter()
                .any(|n| leader.contains(&fleet.address(*n)))
        };
        watch.until_so(Standing::Degraded, LOST, PATIENCE, |_, judgement| {
            taken_over(judgement)
        });
        watch.only(FINE, Duration::from_secs(5));

        // The old node may call itself active until it is restarted (seen with 1.21).
        fleet.heal();
        watch.only(FINE, Duration::from_secs(15));
        fleet.kill(old);
        fleet.start_member(old);
        watch.until(Standing::Quorum, LOST, PATIENCE);

        // The active node and another are frozen: the third names the old active node forever, and
        // is not trusted.
        watch.only(FINE, Duration::from_secs(5));
        let (round, _) = watch.until(Standing::Quorum, LOST, PATIENCE);
        let active = leader_of(&round);
        let gone = [active, others(&fleet, active)[0]];
        gone.iter().for_each(|n| fleet.pause(*n));
        let (round, _) = watch.until(Standing::NoQuorum, &[Standing::SplitBrain], PATIENCE);
        assert_eq!(
            round
                .views
                .iter()
                .filter(|view| view.as_str() == "silent")
                .count(),
            2,
            "{round:?}"
        );
        watch.only(&[Standing::NoQuorum], Duration::from_secs(4));

        // The restarted nodes are sealed because nothing has a key for them: they answer, but do
        // not vote.
        let key = scratch.path().join("key");
        let text = std::fs::read(&key).unwrap();
        std::fs::remove_file(&key).unwrap();
        for n in gone {
            fleet.kill(n);
            fleet.start_member(n);
        }

        let sealed = |round: &Round| {
            gone.iter().all(|n| {
                matches!(&round.views[*n], NodeView::Answered(_))
                    && round.views[*n].as_str() == "no leader"
            })
        };
        let (round, _) = watch.until_so(
            Standing::NoQuorum,
            &[Standing::SplitBrain],
            PATIENCE,
            |round, _| sealed(round),
        );
        assert_eq!(facts(&round.views[gone[0]]).errors, ["sealed"]);
        std::fs::write(&key, text).unwrap();
        watch.until(Standing::Quorum, &[Standing::SplitBrain], PATIENCE);
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn verdicts_match_the_truth() {
        let scratch = Scratch::new("vault-truth");
        let (fleet, token) = start(&scratch);
        let header = format!(
            "x-vault-token: {}",
            std::fs::read_to_string(&token).unwrap()
        );
        let keys = format!("{KEYS}      token: {{file: {token:?}}}\n");
        let net = &fleet.net;
        let members: Vec<String> = (0..3)
            .map(|n| PORT.replace("HOST", &net.address(n)))
            .collect();

        // The partition comes last, because the old active node recovers from it only with a
        // restart.
        let faults = [
            truth::Fault::MinorityFrozen,
            truth::Fault::MajorityFrozen,
            truth::Fault::Partition,
        ];
        truth::compare(net, "vault", &keys, &members, &faults, |n| {
            truth::request(
                net,
                "PUT",
                &format!("{}/v1/cubbyhole/t", members[n]),
                &header,
                r#"{"n":1}"#,
            )
        });
    }
}
