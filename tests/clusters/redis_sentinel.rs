//! Watches real Redis servers under real Sentinels in every state that leads to quorum loss and
//! back.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use pointsman_cluster::Standing;

use crate::common;
use crate::common::parted;
use crate::common::redis::Redis;
use crate::common::scene::{PATIENCE, Scene};
use crate::truth;

fn scene(name: &str, hosts: usize, more: &'static str) -> Scene<Redis> {
    let redis = Redis::find(hosts, more);
    let mut scene = Scene::prepare(name, hosts, redis);
    (0..hosts).for_each(|host| scene.start_member(host));
    scene.watch();

    // Sentinels ask a master for its replicas every ten seconds, and cannot promote a replica that
    // they do not know.
    let known = |host: usize| {
        let text =
            std::fs::read_to_string(scene.scratch.path().join(format!("n{host}/sentinel.conf")));
        text.is_ok_and(|text| text.matches("known-replica shop").count() == hosts - 1)
    };
    common::until("Sentinels to know all replicas", PATIENCE, || {
        (0..hosts).all(known)
    });
    scene
}

/// The master is cut off from the other members but not from its clients: it still accepts writes.
#[test]
fn a_cut_off_master_is_a_split_brain_in_its_own_region() {
    let mut scene = scene("redis", 3, "");
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    scene.until("degraded");
    scene.until_region(1, "degraded");
    let regions = scene.daemon.status().groups.remove(0).regions;
    assert!(
        regions
            .iter()
            .any(|(name, standing, _)| name == "r0" && *standing == Standing::SplitBrain),
        "{regions:?}"
    );
    scene.heal();

    // After healing it remains a master for some ten seconds, and no Sentinel objects.
    scene.until("quorum");
    scene.until_region(0, "healthy");

    // Two of three members die, including the new master: no master can be elected.
    scene.kill(1);
    scene.kill(2);
    scene.until("no_quorum");
    scene.start_member(1);
    scene.start_member(2);
    scene.until("quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn members_that_stop_and_sentinels_that_die() {
    let mut scene = scene(
        "redis-long",
        5,
        "min-replicas-to-write 1\nmin-replicas-max-lag 3",
    );

    // Three of five members are frozen, including the master.
    (0..3).for_each(|host| scene.pause(host));
    scene.until_region(3, "no_quorum");
    assert_eq!(scene.verdict(), "unknown");
    (0..3).for_each(|host| scene.resume(host));
    scene.until("quorum");

    // Only the daemon cannot see a majority.
    (0..3).for_each(|host| scene.hide(host));
    let start = common::now();
    while common::now() - start < std::time::Duration::from_secs(12) {
        assert_ne!(scene.verdict(), "no_quorum");
        std::thread::sleep(std::time::Duration::from_millis(200));
    }

    scene.heal();
    scene.until("quorum");

    // With `min-replicas-to-write` a master that is cut off refuses writes, so there is no split
    // brain.
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    assert_ne!(scene.verdict(), "no_quorum");
    scene.heal();
    scene.until("quorum");
    scene.kill(0);
    scene.until_region(0, "degraded");
}

#[test]
#[ignore = "long: make test-long"]
fn partitioned_with_the_daemon_on_either_side() {
    let scene = scene("redis-parted", 5, "");
    // A Sentinel that returns may make the new master a replica of the old one. Then there is no
    // master until the other Sentinels notice and elect one.
    parted::in_every_way(&scene.net, &scene.daemon, "degraded", |_| {
        scene.until("quorum");
    });
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    // A Sentinel that was frozen ignores failures for 30 s (TILT mode), so each fault gets servers
    // of its own.
    for fault in truth::ALL {
        let scene = scene("redis-truth", 3, "");
        let net = &scene.net;
        truth::compare_scene(&scene, &[*fault], |host| {
            let write = format!(
                "printf 'SET t 1\\nWAIT 1 2000\\n' | redis-cli -a s3cret -h {}",
                net.address(host)
            );
            truth::client(net, &["sh", "-c", &write])
                .is_some_and(|replies| ["OK\n1\n", "OK\n2\n"].contains(&replies.as_str()))
        });
    }
}
