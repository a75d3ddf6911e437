//! etcd's real members decide what `doctor` and the prediction say, not the configured endpoints.

use pointsman_base::SecretRef;
use pointsman_config::{Access, EtcdStore, EtcdUser};
use pointsman_doctor::Area;
use pointsman_io::etcd::Client;
use serde_json::Value;

use super::world::{LEASE, MOVE, PATIENCE, World};
use crate::common::daemon::Daemon;
use crate::common::etcd::Etcd;
use crate::common::{Scratch, until};

const RECOVERS: &str = "recovers unattended";
const NO_SPARE: &str = "etcd has no member to spare";

#[track_caller]
fn until_predicted(site: &Daemon, text: &str) {
    until(&format!("the prediction `{text}`"), PATIENCE, || {
        site.cli(&["workflow", "ready"]).out.contains(text)
    });
}

/// Waits until `doctor` has one finding about the members, and returns its fix.
#[track_caller]
fn until_finding(site: &Daemon, severity: &str, message: &str) -> String {
    let others = Area::ALL.into_iter().filter(|it| *it != Area::Etcd);
    let skipped = Vec::from_iter(others.map(Area::as_str)).join(",");

    let mut fix = String::new();
    until(&format!("the {severity} `{message}`"), PATIENCE, || {
        let output = site.cli(&["doctor", "-o", "json", "--skip", &skipped]);
        let report: Value = serde_json::from_str(&output.out).unwrap();
        let areas = report["areas"].as_array().unwrap().iter();
        let findings = areas.flat_map(|area| area["findings"].as_array().unwrap());
        let [found] = Vec::from_iter(findings.filter(|it| it["kind"] == "etcd_member"))[..] else {
            return false;
        };

        fix = found["fix"].as_str().unwrap().to_owned();
        found["severity"] == severity && found["message"].as_str().unwrap().contains(message)
    });
    fix
}

/// Runs the `etcdctl` command that a fix names.
#[track_caller]
fn follow(etcd: &Etcd, fix: &str) {
    let (_, rest) = fix.split_once("`etcdctl ").unwrap();
    let (command, _) = rest.split_once('`').unwrap();
    let arguments = Vec::from_iter(command.split(' '));
    until(command, PATIENCE, || etcd.ctl(0, &arguments).0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_fourth_member_is_reported_although_every_endpoint_serves() {
    let mut world = World::new("sites-fourth", MOVE);
    world.etcd.add_learner();
    let fix = until_finding(&world.sites[0], "warning", "is a learner");
    follow(&world.etcd, &fix);
    world.etcd.wait_for_leader();
    until_predicted(&world.sites[0], RECOVERS);

    world.etcd.kill(3);
    let fix = until_finding(&world.sites[0], "error", "member m3");
    until_predicted(&world.sites[0], NO_SPARE);

    follow(&world.etcd, &fix);
    until_predicted(&world.sites[0], RECOVERS);
}

/// Without a request, a site would test its connections again only after a minute.
#[tokio::test(flavor = "multi_thread")]
async fn the_doubts_of_other_sites_end_soon_after_a_member_has_returned() {
    let mut world = World::new("sites-doubts", MOVE);
    world.etcd.kill(2);
    for site in &world.sites {
        until_predicted(site, NO_SPARE);
    }

    world.etcd.start_member(2);
    until_predicted(&world.sites[0], RECOVERS);
}

#[test]
fn a_learner_gets_its_vote_although_the_nearest_member_does_not_lead() {
    let mut etcd = Etcd::start(2);
    etcd.add_learner();
    let follower = 1 - etcd.leader();
    etcd.enable_auth(&["site:unused"], "read", "/unused");

    let scratch = Scratch::new("etcd-root");
    let password = scratch.path().join("password");
    std::fs::write(&password, "secret").unwrap();
    let store = EtcdStore {
        endpoints: vec![etcd.url(follower).parse().unwrap()],
        prefix: "/pointsman/".to_owned(),
        access: Access::default(),
        user: Some(EtcdUser {
            name: "root".to_owned(),
            password: SecretRef::File(password),
        }),
        lease: LEASE,
        secret: None,
        retain_history: None,
    };

    let promote = async || {
        let client = Client::connect(&store).await.ok()?;
        let members = client.members().await.ok()?;
        let Some(learner) = members.iter().find(|it| it.is_learner) else {
            return Some(members.len());
        };

        // etcd refuses this until the learner has the data.
        let _ = client.promote_member(&store, learner.id).await;
        None
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    until("three members that vote", PATIENCE, || {
        runtime.block_on(promote()) == Some(3)
    });
}
