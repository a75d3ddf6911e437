//! Watches real Galera clusters in every state that leads to quorum loss and back.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{SecretRef, Token};
use pointsman_config::HostPort;
use pointsman_io::Net;
use pointsman_workflow::{Act, BootstrapOp, Call, ExecutionId, Hazard, Op, Outcome};

use crate::common;
use crate::common::galera::Galera;
use crate::common::scene::Scene;
use crate::common::{parted, until};
use crate::truth;

fn scene(name: &str, members: usize) -> Scene<Galera> {
    let galera = Galera::find(members, false);
    let mut scene = Scene::prepare(name, members, galera);
    Galera::seed(scene.scratch.path());

    // The first member must run before the others join.
    scene.start_member(0);
    scene.system.until_synced(scene.scratch.path(), 0);
    (1..members).for_each(|host| scene.start_member(host));
    (1..members).for_each(|host| scene.system.until_synced(scene.scratch.path(), host));
    scene.watch();
    scene
}

/// Has the agent bootstrap the cluster again; `approved`: the question that an operator has
/// approved.
fn founding(scene: &Scene<Galera>, approved: &str) -> Outcome {
    let member = |host: usize| {
        (
            format!("r{host}"),
            HostPort {
                host: scene.net.address(host),
                port: 3306,
            },
        )
    };

    let op = Op::Bootstrap(Box::new(BootstrapOp {
        cluster: "store".to_owned(),
        members: (0..scene.hosts()).map(member).collect(),
        user: "founder".to_owned(),
        password: Some(SecretRef::File(scene.scratch.path().join("password"))),
        tls: None,
    }));
    let call = Call {
        execution: ExecutionId("revive-7-abcd".to_owned()),
        stage: "found".to_owned(),
        attempt: 1,
        act: Act::Apply,
        token: Token { epoch: 1, index: 1 },
        op,
        timeout: Duration::from_secs(30),
        began: None,
        approved: !approved.is_empty(),
        asked: approved.to_owned(),
        hazards: None,
    };
    let done = async move { Agents::new(Net::new()).perform(&call).await };
    scene.net.within(scene.net.watcher(), done).join().unwrap()
}

#[test]
fn from_healthy_to_cut_off_to_lost_and_back() {
    let mut scene = scene("galera", 3);

    // One region is cut off: only that region is lost, though its server still answers every query
    // that reads no table.
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    assert_eq!(scene.verdict(), "degraded");
    scene.until_region(1, "degraded");

    // Its failing requests may give the first reason, before the server has left the membership.
    until(
        "the reason to name the membership",
        common::scene::PATIENCE,
        || scene.description().contains("not in membership"),
    );
    scene.heal();
    scene.until("quorum");
    scene.until_region(0, "healthy");

    // Two members are killed: the remaining one finds out that it is alone.
    founding(&scene, "");
    scene.kill(1);
    scene.kill(2);
    scene.until("no_quorum");

    // An operator approves that this member bootstraps the cluster again, and the others join it.
    let mut question = String::new();
    let mut hazards = Vec::new();
    until(
        "the remaining member to know that it is alone",
        common::scene::PATIENCE,
        || {
            match founding(&scene, "") {
                Outcome::Ask {
                    question: asked,
                    hazards: found,
                    ..
                } => {
                    question = asked;
                    hazards = found;
                }
                // The probes can see the loss before the member does.
                Outcome::NotApplied { .. } | Outcome::Applied { .. } => {}
                other => panic!("{other:?}"),
            }
            !question.is_empty()
        },
    );
    let [Hazard::Bootstrap { member, stopped }] = hazards.as_slice() else {
        panic!("{hazards:?}")
    };

    assert!(
        member.starts_with("r0") && stopped.iter().any(|it| it.starts_with("r1")),
        "{hazards:?}"
    );
    assert!(
        question.contains(member.as_str()) && question.contains("r1"),
        "{question}"
    );
    let done = founding(&scene, &question);
    let Outcome::Applied { outputs, .. } = done else {
        panic!("{done:?}")
    };

    assert_eq!(outputs["region"], "r0");
    scene.start_member(1);
    scene.start_member(2);
    scene.until("quorum");
    (0..3).for_each(|host| scene.until_region(host, "healthy"));
}

#[test]
#[ignore = "long: make test-long"]
fn frozen_members_and_members_that_shut_down_cleanly() {
    let mut scene = scene("galera-long", 5);

    // A majority is frozen. It may be running and merely unreachable for the daemon, so the group
    // is unknown; the other two members notice that they have no quorum.
    (2..5).for_each(|host| scene.pause(host));
    scene.until_region(0, "no_quorum");
    scene.until_region(1, "no_quorum");
    assert_eq!(scene.verdict(), "unknown");
    (2..5).for_each(|host| scene.resume(host));
    scene.until("quorum");

    // Only the daemon cannot reach a majority, which is healthy: nothing is lost.
    (0..3).for_each(|host| scene.hide(host));
    until(
        "the group to be proved by a read",
        common::scene::PATIENCE,
        || {
            assert_ne!(scene.verdict(), "no_quorum");
            scene.verdict() == "degraded"
        },
    );
    scene.heal();
    scene.until("quorum");

    // Three members shut down cleanly: the two that remain still have a quorum, which a read
    // proves.
    for host in 2..5 {
        scene
            .system
            .sql(scene.scratch.path(), host, "SHUTDOWN")
            .unwrap();
        until("a member to leave", common::scene::PATIENCE, || {
            let size = scene.system.sql(
                scene.scratch.path(),
                0,
                "SHOW STATUS LIKE 'wsrep_cluster_size'",
            );
            size.is_some_and(|size| size.ends_with(&(4 + 2 - host).to_string()))
        });
        assert_ne!(scene.verdict(), "no_quorum");
    }

    scene.until("degraded");
    for host in 2..5 {
        scene.kill(host);
        scene.start_member(host);
    }

    scene.until("quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn partitioned_with_the_daemon_on_either_side() {
    let scene = scene("galera-parted", 5);
    parted::in_every_way(&scene.net, &scene.daemon, "degraded", |_| ());
}

#[test]
#[ignore = "long: make test-long"]
fn an_arbitrator_votes_and_is_not_probed() {
    let galera = Galera::find(2, true);
    let mut scene = Scene::prepare("galera-arbitrator", 3, galera);
    Galera::seed(scene.scratch.path());
    scene.start_member(0);
    scene.system.until_synced(scene.scratch.path(), 0);
    scene.start_member(1);
    scene.start_member(2);
    scene.system.until_synced(scene.scratch.path(), 1);
    scene.watch();
    scene.cut_off(0);
    scene.until_region(0, "no_quorum");
    assert_eq!(scene.verdict(), "degraded");
    scene.heal();
    scene.until("quorum");
    scene.kill(2);
    scene.until("degraded");
    scene.kill(1);
    scene.until("no_quorum");
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let scene = scene("galera-truth", 3);
    let net = &scene.net;
    let directory = scene.scratch.path();
    truth::compare_scene(&scene, truth::ALL, |host| {
        let socket = format!("{}/n{host}/s", directory.display());
        let write = format!("REPLACE shop.stock VALUES (1{host}, {})", fastrand::u32(..));
        truth::client(
            net,
            &[
                "mariadb",
                "--no-defaults",
                "-uroot",
                "-S",
                &socket,
                "-e",
                &write,
            ],
        )
        .is_some()
    });
}
