//! Starts, upgrades, several sites, and API servers that fail.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::mock::{Mock, slice};
use super::{
    EU, PATIENCE, US, answer, object, prepare, start, until_answer, until_saved, until_status_says,
};
use crate::common::daemon::{binary, tested};
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::upgrade::{install, program};

#[test]
fn a_server_that_refuses_or_has_lost_its_objects_changes_no_answer() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (mut daemon, _up) = start("objects-lost", [&eu.kubeconfig(), &us.kubeconfig()], "");
    assert_eq!(
        answer(&daemon, "n11"),
        EU,
        "DNS opens once all pages are listed"
    );
    let bookmark = json!({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "77"}}});
    eu.state().events.push(("ingresses", bookmark));
    until("the bookmark to be used", PATIENCE, || {
        eu.state()
            .requests
            .iter()
            .any(|it| it.contains("Version=77"))
    });

    let compiled = daemon.log().matches("kubernetes.applied").count();
    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "n0", US);
    assert_eq!(daemon.log().matches("kubernetes.applied").count(), compiled);
    until_saved(&daemon, "\"is_ready\":false");

    eu.state().refusal = Some(403);
    us.state().refusal = Some(404);
    daemon.kill();
    daemon.start();
    assert_eq!(answer(&daemon, "n0"), US);
    until_status_says(&daemon, "access denied");
    until_status_says(&daemon, "is not installed");
    assert_eq!(
        daemon.metric("pointsman_kubernetes_watch_up{region=\"eu\"}"),
        Some(0.0)
    );
    assert!(daemon.cli(&["reload"]).succeeded());
    assert_eq!(answer(&daemon, "n0"), US);

    eu.state().refusal = None;
    us.state().refusal = None;
    until("the watch", PATIENCE, || {
        daemon.metric("pointsman_kubernetes_watch_up{region=\"us\"}") == Some(1.0)
    });
    us.state().objects.clear();
    us.expire();
    until_status_says(&daemon, "have disappeared in us");
    assert_eq!(
        daemon.metric("pointsman_kubernetes_held_deletions{region=\"us\"}"),
        Some(12.0)
    );
    assert_eq!(answer(&daemon, "n0"), US);
    let status = daemon.cli(&["status"]).out;
    let hash = status
        .split_once("--accept ")
        .unwrap()
        .1
        .split_whitespace()
        .next()
        .unwrap();
    assert!(
        daemon
            .cli(&["reload", "--accept", "000000000000"])
            .out
            .contains(hash)
    );
    let removal = "removes GlobalService objects in us";
    assert!(
        daemon
            .cli(&["reload", "--dry-run", "--accept", hash])
            .out
            .contains(removal)
    );
    assert!(
        daemon
            .cli(&["reload", "--accept", hash])
            .out
            .contains(removal)
    );
    until("the history", PATIENCE, || {
        daemon.cli(&["history", "-o", "json"]).out.contains(removal)
    });
    until_answer(&daemon, "n0", EU);
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_silent_watch_is_noticed() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (daemon, _up) = start("objects-silent", [&eu.kubeconfig(), &us.kubeconfig()], "");
    eu.state().silenced = Some(Vec::new());
    until("the failure", PATIENCE * 2, || {
        daemon.log().contains("kubernetes.watch_failed")
    });
    assert_eq!(answer(&daemon, "n0"), EU);
}

#[test]
fn a_site_without_state_answers_only_after_it_has_listed_all_clusters() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (mut daemon, _up) = prepare(
        "objects-slow",
        [&eu.kubeconfig(), &us.kubeconfig()],
        "",
        "dns: {open_after: 1m}\n",
    );
    let stalled = eu.state();
    daemon.launch(binary());
    until("the other cluster", PATIENCE, || {
        daemon.log().contains("kubernetes.applied")
    });

    // Longer than the first round of checks.
    sleep(Duration::from_secs(2));
    assert!(daemon.event("daemon.serving").is_null());
    until_status_says(&daemon, "in eu is not listed yet");
    drop(stalled);
    until("DNS", PATIENCE, || {
        !daemon.event("daemon.serving").is_null()
    });
    assert_eq!(answer(&daemon, "n0"), EU);
}

/// Kills the successor of an upgrade, which is no child of the test.
pub struct Successor(pub Pid);

impl Drop for Successor {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

#[test]
fn an_upgrade_does_not_wait_for_clusters_without_objects() {
    let [eu, us] = [EU, US].map(Mock::start);
    for cluster in [&eu, &us] {
        cluster
            .state()
            .objects
            .retain(|(resource, _)| *resource != "globalservices");
    }

    let (mut daemon, _up) = prepare(
        "objects-upgrade",
        [&eu.kubeconfig(), &us.kubeconfig()],
        "",
        "dns: {open_after: 1m}\n",
    );
    install(&daemon, &tested());
    daemon.start_by(Command::new(program(&daemon)));
    let output = daemon.cli(&["upgrade"]);
    assert!(output.succeeded(), "{output}");
    let _successor =
        Successor(Pid::from_raw(output.out.split(' ').nth(1).unwrap().parse().unwrap()).unwrap());
    until("the successor's watch", PATIENCE, || {
        // The mock delivers each change once, and the old process may still be watching.
        eu.put("globalservices", object("a"));
        daemon
            .events("service.answers")
            .iter()
            .any(|it| it["service"] == "a.shop" && it["regions"] == "eu")
    });
}

#[test]
fn sites_share_dials_and_only_the_leader_writes_statuses() {
    let etcd = Etcd::start(1);

    // Each site has its own mocks, so that their requests can be told apart.
    let mut sites = ["ams1", "fra1"].map(|name| {
        let [eu, us] = [EU, US].map(Mock::start);
        let more = format!(
            "site: {{name: {name}}}\nsites: [ams1, fra1]\n\
             store: {{embedded: {{path: state}}, etcd: {{endpoints: ['{}'], lease: 5s}}}}\n",
            etcd.url(0)
        );
        let (mut daemon, up) = prepare(
            &format!("objects-{name}"),
            [&eu.kubeconfig(), &us.kubeconfig()],
            "",
            &more,
        );
        daemon.start();
        (daemon, [eu, us], up)
    });
    until("a status", PATIENCE, || {
        sites.iter().any(|(_, [eu, _], _)| eu.has_got_a_status())
    });
    sites.sort_by_key(|(_, [eu, _], _)| !eu.has_got_a_status());
    let [
        (mut leader, leader_clusters, _leader_up),
        (follower, follower_clusters, _follower_up),
    ] = sites;

    // The object has another ID at each site, and reaches the follower only after its dial.
    for cluster in &leader_clusters {
        cluster.put("globalservices", object("a"));
        cluster.put("globalservices", object("b"));
    }

    until_answer(&leader, "b", EU);
    until("the dial", PATIENCE, || {
        leader
            .cli(&[
                "dial",
                "b.shop",
                "us=100",
                "--expires",
                "1h",
                "--reason",
                "test",
            ])
            .succeeded()
    });
    for cluster in &follower_clusters {
        cluster.put("globalservices", object("b"));
    }

    // The leader may have taken the dial before it saw the object in the second cluster.
    [&leader, &follower]
        .into_iter()
        .for_each(|site| until_answer(site, "b", US));
    assert_eq!(
        [
            answer(&leader, "a"),
            answer(&leader, "b"),
            answer(&follower, "n0")
        ],
        [EU, US, EU]
    );

    assert!(!follower_clusters[0].has_got_a_status());
    leader.stop();
    until("the new leader's status", PATIENCE, || {
        follower_clusters[0].has_got_a_status()
    });
}
