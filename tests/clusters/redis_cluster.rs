//! Watches a real Redis Cluster, and compares each verdict with whether every slot accepts a write.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use std::path::{Path, PathBuf};

use crate::common::net::Net;
use crate::common::scene::{PATIENCE, Scene, System};
use crate::common::{Program, find, find_conda, until};
use crate::truth;

const PASSWORD: &str = "s3cret";

struct Cluster {
    server: PathBuf,
    /// Nodes on each host.
    nodes: u16,
    /// The key of the system under `clusters`, and its options.
    kind: &'static str,
}

impl System for Cluster {
    fn start(&mut self, net: &Net, host: usize, directory: &Path) -> Vec<Program> {
        let start = |port: u16| {
            let own = directory.join(format!("n{host}-{port}"));
            std::fs::create_dir_all(&own).unwrap();
            let options = format!(
                "--bind {} --port {port} --protected-mode no --cluster-enabled yes \
                 --cluster-node-timeout 2000 --requirepass {PASSWORD} --masterauth {PASSWORD} \
                 --repl-diskless-sync-delay 0 --dir",
                net.address(host)
            );
            let mut command = net.on(host, self.server.to_str().unwrap());
            Program::start(
                command.args(options.split(' ')).arg(&own),
                "redis",
                &own.join("log"),
            )
        };
        (6379..6379 + self.nodes).map(start).collect()
    }

    fn options(&self, directory: &Path) -> String {
        let file = directory.join("password");
        std::fs::write(&file, PASSWORD).unwrap();
        format!(
            "  store:\n    {}\n      password: {{file: {file:?}}}\n      time_to_truth: 6s\n      \
             across:\nMEMBERS\n",
            self.kind
        )
    }

    fn members(&self, net: &Net, host: usize) -> Vec<String> {
        (6379..6379 + self.nodes)
            .map(|port| format!("{}:{port}", net.address(host)))
            .collect()
    }
}

fn cli(scene: &Scene<Cluster>, arguments: &str) -> String {
    let output = scene
        .net
        .on(scene.hosts(), "timeout")
        .args(["30", "redis-cli", "-a", PASSWORD])
        .args(arguments.split(' '))
        .output();
    String::from_utf8_lossy(&output.unwrap().stdout).into_owned()
}

/// Whether a client on this host can write to all three shards.
fn writes(scene: &Scene<Cluster>, host: usize) -> bool {
    let set = |key: &&str| {
        cli(
            scene,
            &format!("-c -h {} set {key} 1", scene.net.address(host)),
        )
        .trim()
            == "OK"
    };
    ["a", "b", "c"].iter().all(set)
}

/// Three hosts, each with a master and, if there are two nodes, the replica of another host's
/// master.
fn scene(name: &str, system: Cluster) -> Scene<Cluster> {
    let mut scene = Scene::prepare(name, 3, system);
    (0..3).for_each(|host| scene.start_member(host));
    let nodes: Vec<String> = (0..3)
        .flat_map(|host| scene.system.members(&scene.net, host))
        .collect();
    let all_say = |command: &str, description: &str| {
        nodes
            .iter()
            .all(|node| cli(&scene, &format!("-u redis://{node} {command}")).contains(description))
    };
    until("the nodes to listen", PATIENCE, || all_say("ping", "PONG"));
    let replicas = scene.system.nodes - 1;
    cli(
        &scene,
        &format!(
            "--cluster create {} --cluster-replicas {replicas} --cluster-yes",
            nodes.join(" ")
        ),
    );
    until("the cluster to form", PATIENCE, || {
        all_say("cluster info", "cluster_state:ok")
    });

    // A replica that has never had its master's data does not take over.
    until("the replicas to follow", PATIENCE, || {
        let linked = |node: &String| {
            !cli(&scene, &format!("-u redis://{node} info replication")).contains(":down")
        };
        nodes.iter().all(linked)
    });
    scene.watch();
    scene
}

fn loses_a_region_and_then_the_majority(name: &str, server: PathBuf) {
    let mut scene = scene(
        name,
        Cluster {
            server,
            nodes: 2,
            kind: "redis_cluster:",
        },
    );
    assert!(writes(&scene, 0));
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    scene.until("degraded");
    assert!(
        !writes(&scene, 0) && writes(&scene, 1),
        "{}",
        scene.description()
    );
    scene.heal();
    scene.until("quorum");
    scene.kill(1);
    scene.kill(2);
    scene.until("no_quorum");
    assert!(!writes(&scene, 0));
}

#[test]
fn redis_loses_a_region_and_then_the_majority() {
    let server = find("redis-server", "redis-server", &[]);
    loses_a_region_and_then_the_majority("redis-cluster", server);
}

#[test]
#[ignore = "long: make test-long"]
fn valkey_loses_a_region_and_then_the_majority() {
    let server = find_conda("valkey-server");
    loses_a_region_and_then_the_majority("valkey-cluster", server);
}

#[test]
fn losing_a_master_without_a_replica_fails_the_cluster() {
    let server = find("redis-server", "redis-server", &[]);
    let mut scene = scene(
        "redis-bare",
        Cluster {
            server,
            nodes: 1,
            kind: "redis_cluster:",
        },
    );
    scene.kill(0);
    scene.until("no_quorum");
    assert!(
        cli(&scene, &format!("-c -h {} set a 1", scene.net.address(2))).contains("CLUSTERDOWN")
    );
    scene.start_member(0);
    scene.until("quorum");
    until("writes", PATIENCE, || writes(&scene, 1));
}

/// Only one node owns the canary's key, and while its slot migrates that node answers `ASK`.
#[test]
fn the_canary_follows_redirections() {
    let server = find("redis-server", "redis-server", &[]);
    let kind = "canary_redis:\n      replicas: 0\n      key: '{b}'";
    let scene = scene(
        "redis-moved",
        Cluster {
            server,
            nodes: 1,
            kind,
        },
    );
    (0..3).for_each(|host| scene.until_region(host, "healthy"));
    let at = |host: usize, command: &str| {
        cli(&scene, &format!("-h {} {command}", scene.net.address(host)))
    };
    let slot = at(0, "cluster keyslot b");
    let slot = slot.trim();
    let ids = [0, 1].map(|host| at(host, "cluster myid"));
    at(
        1,
        &format!("cluster setslot {slot} importing {}", ids[0].trim()),
    );
    at(
        0,
        &format!("cluster setslot {slot} migrating {}", ids[1].trim()),
    );
    assert_eq!(at(0, "del {b}fra1").trim(), "1");
    until("the key at the importing node", PATIENCE, || {
        at(1, &format!("cluster countkeysinslot {slot}")).trim() == "1"
    });
    assert_eq!(scene.verdict(), "quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let server = find("redis-server", "redis-server", &[]);
    let scene = scene(
        "redis-cluster-truth",
        Cluster {
            server,
            nodes: 2,
            kind: "redis_cluster:",
        },
    );
    let net = &scene.net;
    truth::compare_scene(&scene, truth::ALL, |host| {
        let set = |key| {
            truth::client(
                net,
                &[
                    "redis-cli",
                    "-a",
                    PASSWORD,
                    "-c",
                    "-h",
                    &net.address(host),
                    "set",
                    key,
                    "1",
                ],
            )
        };
        ["a", "b", "c"]
            .into_iter()
            .all(|key| set(key).as_deref() == Some("OK\n"))
    });
}
