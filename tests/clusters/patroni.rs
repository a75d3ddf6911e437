//! Watches real PostgreSQL servers under Patroni in every state that leads to loss of the primary
//! and back.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use std::time::Duration;

use crate::common::patroni::{Patroni, primary};
use crate::common::scene::{PATIENCE, Scene};
use crate::common::{parted, until};
use crate::truth::{self, Fault};

fn scene(name: &str) -> Scene<Patroni> {
    scene_of(name, 3)
}

fn scene_of(name: &str, hosts: usize) -> Scene<Patroni> {
    let patroni = Patroni::find(hosts);
    let mut scene = Scene::prepare(name, hosts, patroni);
    (0..hosts).for_each(|host| scene.start_member(host));
    scene.watch();
    scene
}

#[test]
#[ignore = "long"]
fn replicas_that_answer_200_without_a_primary_are_not_trusted() {
    let mut scene = scene("patroni");
    let first = primary(&scene.net, 3).unwrap();
    let left = (first + 1) % 3;
    scene.kill(first);
    scene.kill((first + 2) % 3);
    scene.until("no_quorum");
    let mut curl = scene.net.on(left, "curl");
    let url = format!("http://{}:8008/health", scene.net.address(left));
    let code = scene.run(curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", &url]));
    assert_eq!(code, "200", "it says that all is well");
    scene.start_member(first);
    scene.start_member((first + 2) % 3);
    scene.until("quorum");
}

#[test]
fn a_primary_that_is_cut_off_is_replaced_and_comes_back_as_a_replica() {
    let scene = scene("patroni-cut");

    // A member that is still copying the primary would hang for minutes once that is cut off.
    for host in 0..3 {
        scene.until_region(host, "healthy");
    }

    let first = primary(&scene.net, 3).unwrap();
    scene.cut_off(first);
    scene.until_region(first, "no_quorum");
    scene.until("quorum");
    assert_ne!(primary(&scene.net, 3), Some(first));
    scene.heal();
    scene.until_region(first, "healthy");
}

#[test]
#[ignore = "long"]
fn commits_that_wait_for_a_standby_are_a_loss() {
    let mut scene = scene("patroni-strict");
    let first = primary(&scene.net, 3).unwrap();
    let mut curl = scene.net.on(first, "curl");
    let url = format!("http://{}:8008/config", scene.net.address(first));
    let strict = r#"{"synchronous_mode": true, "synchronous_mode_strict": true}"#;
    scene.run(curl.args(["-sf", "-X", "PATCH", "-d", strict, &url]));

    // Both standbys stop with their Patroni, while the etcd members on their hosts keep running:
    // the primary keeps its lease.
    for standby in (0..3).filter(|host| *host != first) {
        scene.kill_last(standby);
    }

    scene.until("no_quorum");
    assert_eq!(
        primary(&scene.net, 3),
        Some(first),
        "it is the primary, and commits nothing"
    );
    assert!(
        scene.description().contains("synchronous standby"),
        "{}",
        scene.description()
    );
}

/// Two of five hosts may fail, including the primary's. With the third, etcd has no majority and
/// nobody can hold a lease.
#[test]
#[ignore = "long: make test-long"]
fn five_members() {
    let mut scene = scene_of("patroni-five", 5);
    let first = primary(&scene.net, 5).unwrap();
    let gone: Vec<usize> = (0..3).map(|n| (first + n) % 5).collect();
    scene.kill(gone[0]);
    scene.kill(gone[1]);
    until_another(&scene, first);
    scene.until("quorum");
    scene.kill(gone[2]);
    scene.until("no_quorum");
    gone.iter().for_each(|host| scene.start_member(*host));
    scene.until("quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn partitioned_with_the_daemon_on_either_side_and_a_frozen_majority() {
    let scene = scene_of("patroni-parted", 5);
    parted::in_every_way(&scene.net, &scene.daemon, "quorum", |_| ());

    // A majority is frozen, including the primary. The others still report its lease from memory:
    // the primary may be running and merely unreachable for the daemon, with or without them.
    let first = primary(&scene.net, 5).unwrap();
    let on = |n: usize| (first + n) % 5;
    (0..3).for_each(|n| scene.pause(on(n)));
    scene.until("unknown");
    [3, 4]
        .into_iter()
        .for_each(|n| scene.until_region(on(n), "unknown"));
    (0..3).for_each(|n| scene.resume(on(n)));
    scene.until("quorum");
}

/// A primary that is frozen loses its lease; when it runs again, another one has taken its place.
#[test]
#[ignore = "long: make test-long"]
fn a_frozen_primary_and_one_that_only_the_daemon_cannot_reach() {
    let scene = scene("patroni-stopped");
    let first = primary(&scene.net, 3).unwrap();
    scene.pause(first);
    until_another(&scene, first);
    scene.until("quorum");
    scene.resume(first);
    scene.until_region(first, "healthy");

    // A primary that only the daemon cannot reach is not lost.
    let second = primary(&scene.net, 3).unwrap();
    scene.hide(second);
    scene.until("unknown");
    assert_ne!(scene.daemon.health(&format!("r{second}")), "no_quorum");
    scene.heal();
    scene.until("quorum");
}

fn until_another(scene: &Scene<Patroni>, first: usize) {
    until("another primary", PATIENCE, || {
        std::thread::sleep(Duration::from_millis(200));
        primary(&scene.net, scene.hosts()).is_some_and(|host| host != first)
    });
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let scene = scene("patroni-truth");
    let net = &scene.net;

    // A frozen primary is `unknown` by design: it may be running and merely unreachable for the
    // daemon.
    let faults = [
        Fault::MinorityFrozen,
        Fault::Partition,
        Fault::MajorityKilled,
    ];
    truth::compare_scene(&scene, &faults, |host| {
        let write = "CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t VALUES (1)";
        truth::client(
            net,
            &[
                "psql",
                "-w",
                "-h",
                &net.address(host),
                "-U",
                "postgres",
                "-c",
                write,
            ],
        )
        .is_some()
    });
}
