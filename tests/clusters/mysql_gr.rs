//! Watches a real MySQL group in every state that leads to quorum loss and back.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use pointsman_cluster::Standing;

use crate::common::mysql::Mysql;
use crate::common::parted;
use crate::common::scene::Scene;
use crate::truth;

fn scene(name: &str, hosts: usize) -> Scene<Mysql> {
    let mut scene = Scene::prepare(name, hosts, Mysql::find(hosts));
    scene.system.seed();
    for host in 0..hosts {
        scene.start_member(host);
        scene.system.join(host, host == 0);
    }
    scene.watch();
    scene
}

/// The daemon sees fewer than three of five members in the group, and still knows that the group
/// commits.
#[track_caller]
fn commits_with_a_minority(scene: &Scene<Mysql>) {
    let group = scene.daemon.status().groups.remove(0);
    assert_eq!(group.standing, Some(Standing::Degraded), "{}", group.reason);
    assert!(
        group.evidence.is_some_and(|evidence| evidence.agreeing < 3),
        "{}",
        group.reason
    );
}

#[test]
#[ignore = "long: make test-long"]
fn a_cut_off_primary_that_claims_to_be_online_is_not_trusted() {
    let mut scene = scene("mysql", 3);

    // The primary is cut off: it still calls itself ONLINE and PRIMARY.
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    scene.until("degraded");
    scene.until_region(1, "degraded");
    let description = scene.description();
    assert!(description.contains("not in membership"), "{description}");
    scene.heal();

    // It repeats its old view of the group for some seconds, and then rejoins.
    scene.until("quorum");
    scene.until_region(0, "healthy");

    // Two members are frozen: the third answers, but requests that need the others hang. The two
    // may be running and merely unreachable for the daemon; the third has no quorum.
    scene.pause(1);
    scene.pause(2);
    scene.until_region(0, "no_quorum");
    assert_eq!(scene.verdict(), "unknown");
    scene.resume(1);
    scene.resume(2);
    scene.until("quorum");

    scene.kill(1);
    scene.kill(2);
    scene.until("no_quorum");
}

/// If three of five members go at once, the quorum is lost. If they go one after the other, each is
/// expelled and the group shrinks: the two that remain can still commit.
#[test]
#[ignore = "long: make test-long"]
fn three_of_five_members_may_fail_one_after_another() {
    let mut scene = scene("mysql-five", 5);

    for (gone, verdict) in [(2, "quorum"), (3, "degraded"), (4, "degraded")] {
        scene.kill(gone);
        scene.system.until_members(0, 6 - gone);
        scene.until(verdict);
        scene.until_region(0, if gone == 2 { "healthy" } else { "degraded" });
    }

    assert!(scene.system.commits(0), "two that are left of five");
    commits_with_a_minority(&scene);

    for host in 2..5 {
        scene.start_member(host);
        scene.system.join(host, false);
    }

    scene.until("quorum");
    for gone in 2..5 {
        scene.kill(gone);
    }

    scene.until("no_quorum");
    scene.until_region(0, "no_quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn partitioned_with_the_daemon_on_either_side_or_cut_off_from_a_majority() {
    let scene = scene("mysql-parted", 5);
    parted::in_every_way(&scene.net, &scene.daemon, "degraded", |_| ());

    // Only the daemon cannot reach a majority: it sees two members, and requests that need the
    // others pass through them.
    (0..3).for_each(|host| scene.hide(host));
    scene.until("degraded");
    scene.until_region(4, "degraded");
    commits_with_a_minority(&scene);
    scene.heal();
    scene.until("quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    // Members that were expelled rejoin only after five minutes, so each fault gets a group of its
    // own.
    for fault in truth::ALL {
        let scene = scene("mysql-truth", 3);
        let mysql = &scene.system;
        truth::compare_scene(&scene, &[*fault], |host| mysql.commits(host));
    }
}
