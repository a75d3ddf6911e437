//! Real clusters whose members die or freeze.

use pointsman_base::SecretRef;
use pointsman_cluster::{NodeView, Round};
use pointsman_io::Net;
use pointsman_probe::{ProbeReport, Probes};

use super::{HOURLY, PATIENCE, daemon, flips, hints, until_health, until_held};
use crate::common::daemon::{Daemon, complete};
use crate::common::etcd::Etcd;
use crate::common::mysql_pair::{self, Kind};
use crate::common::postgres::Postgres;
use crate::common::{find, redis_servers, until};

fn watching(system: &str, members: &[String], keys: &str) -> Daemon {
    let daemon = daemon(&format!(
        "{HOURLY}clusters:\n  store: {{{system}: {{inside: {{eu: {members:?}}}, {keys}}}}}\n\
         regions:\n  eu: {{layers: {{quorum: [store]}}}}\n"
    ));

    // A database without a standby is degraded.
    until_health(
        &daemon,
        "eu",
        if members.len() == 1 {
            "degraded"
        } else {
            "healthy"
        },
    );
    daemon
}

/// Waits until each member has a held connection and a watch.
fn watching_etcd(etcd: &Etcd) -> Daemon {
    let daemon = watching("etcd", &etcd.urls(), "timeout: 4s, time_to_truth: 5s");
    until_held(&daemon, 6);
    // A connection that closes right after the probe is no hint.
    std::thread::sleep(std::time::Duration::from_secs(1));
    daemon
}

#[test]
fn a_majority_that_dies_is_noticed_and_a_single_member_causes_no_probe() {
    let mut etcd = Etcd::start(3);
    let daemon = watching_etcd(&etcd);
    let leader = etcd.leader();
    etcd.signal(leader, rustix::process::Signal::TERM);
    until("a hint", PATIENCE, || hints(&daemon) >= 1.0);
    until_held(&daemon, 4);
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(daemon.health("eu"), "healthy");
    etcd.kill((leader + 1) % 3);
    until_health(&daemon, "eu", "no_quorum");
}

#[test]
fn a_frozen_majority_is_noticed_through_the_watch_of_the_survivor() {
    let etcd = Etcd::start(3);
    // The watch needs no permissions.
    etcd.enable_auth(&["points:points"], "read", "other");
    let daemon = watching_etcd(&etcd);
    [1, 2].into_iter().for_each(|member| etcd.pause(member));
    until_health(&daemon, "eu", "no_quorum");
}

#[test]
fn elections_flip_nothing() {
    let mut etcd = Etcd::start(3);
    let daemon = watching(
        "etcd",
        &etcd.urls(),
        "interval: 2s, timeout: 1s, time_to_truth: 10s",
    );
    for _ in 0..3 {
        let leader = etcd.leader();
        etcd.kill(leader);
        etcd.start_member(leader);
        etcd.wait_for_leader();
        until_health(&daemon, "eu", "healthy");
    }

    assert_eq!(flips(&daemon, "eu", "no_quorum"), 0.0);
}

/// Only the daemon with `hold_connection: true` notices that the server has died.
fn holds_a_session_only_if_asked(system: &str, member: String, keys: &str, kill: impl FnOnce()) {
    let members = [member];
    let keys = format!("{keys}, time_to_truth: 1s");
    let asked = watching(system, &members, &format!("{keys}, hold_connection: true"));
    let usual = watching(system, &members, &keys);
    until_held(&asked, 1);
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(usual.metric("pointsman_held_connections"), Some(0.0));
    kill();
    until_health(&asked, "eu", "no_quorum");
    assert_eq!(usual.health("eu"), "degraded");
}

#[test]
fn postgresql_sessions_are_held_only_if_asked() {
    let mut server = Postgres::primary("hints");
    let SecretRef::File(password) = server.password("points", "points") else {
        panic!("not a file")
    };
    let member = format!("{} user=pointsman", server.place());
    let keys = format!("password: {{file: {}}}", password.display());
    holds_a_session_only_if_asked("postgres", member, &keys, || server.kill());
}

#[test]
fn mariadb_sessions_are_held_only_if_asked() {
    let kind = Kind::mariadb();
    let mut server = mysql_pair::Server::cluster(&kind, 1).remove(0);
    let keys = format!(
        "user: pointsman, password: {{file: {}}}",
        server.password_file("points").display()
    );
    holds_a_session_only_if_asked("mysql", server.address().to_string(), &keys, || {
        server.kill();
    });
}

#[test]
fn redis_sessions_are_held_only_if_asked() {
    let program = find("redis-server", "redis-server", &[]);
    let mut server = redis_servers::Server::new(&program, "");
    let keys = format!(
        "user: pointsman, password: {{file: {}}}",
        server.file("password").display()
    );
    holds_a_session_only_if_asked("redis", format!("127.0.0.1:{}", server.port), &keys, || {
        server.kill();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn close_rounds_do_not_wait_for_frozen_members_and_still_see_them_return() {
    let etcd = Etcd::start(3);
    let config = crate::common::config(&complete(&format!(
        "clusters: {{store: {{etcd: {{inside: {{eu: {:?}}}, interval: 1s}}}}}}\n\
         regions:\n  eu: {{layers: {{quorum: [store]}}}}\n",
        etcd.urls()
    )));
    [1, 2].into_iter().for_each(|member| etcd.pause(member));
    let (_probes, mut reports) = Probes::start(&Net::new(), &config);
    let mut until_round = async |wanted: fn(&Round) -> bool| {
        let found = async {
            let mut skipped = 0;
            while !matches!(reports.recv().await.unwrap(), ProbeReport::Round(round) if wanted(&round))
            {
                skipped += 1;
            }
            skipped
        };
        tokio::time::timeout(PATIENCE, found).await.unwrap()
    };

    let is_short =
        |round: &Round| round.took.as_secs() == 0 && matches!(round.views[1], NodeView::Silent(_));
    assert!(
        until_round(is_short).await >= 2,
        "two rounds wait for the whole timeout"
    );
    [1, 2].into_iter().for_each(|member| etcd.resume(member));
    until_round(|round| {
        round
            .views
            .iter()
            .all(|view| matches!(view, NodeView::Answered(_)))
    })
    .await;
}
