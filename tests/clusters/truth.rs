//! Compares the daemon's verdict on a real cluster with the truth: whether a majority write
//! succeeds. Also compares the time from the first failed write to the flip with the bound that
//! `pointsman check` prints.
//!
//! The writes use the system's own client or API, never the daemon's probes. Each system's module
//! has the test.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::common::daemon::{BINARY, Daemon, complete};
use crate::common::mysql_pair::{Kind, Server};
use crate::common::net::Net;
use crate::common::postgres::Postgres;
use crate::common::scene::{Scene, System};
use crate::common::{now, until};

const PATIENCE: Duration = Duration::from_secs(240);
/// Time limit of one write, in seconds.
pub const WRITE_SECONDS: u64 = 6;

/// A fault of a cluster on three hosts, all of which the daemon can reach.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    /// The last member is frozen. Writes must succeed.
    MinorityFrozen,
    /// The first two members are frozen.
    MajorityFrozen,
    /// No member reaches another, and each answers from memory.
    Partition,
    /// The first two members are killed. The cluster does not recover from this.
    MajorityKilled,
}

pub const ALL: &[Fault] = &[
    Fault::MinorityFrozen,
    Fault::MajorityFrozen,
    Fault::Partition,
    Fault::MajorityKilled,
];

impl Fault {
    fn apply(self, net: &Net) {
        match self {
            Self::MinorityFrozen => net.signal(2, Signal::STOP),
            Self::MajorityFrozen => (0..2).for_each(|host| net.signal(host, Signal::STOP)),
            Self::Partition => {
                [(0, 1), (0, 2), (1, 2)]
                    .into_iter()
                    .for_each(|(one, other)| net.cut(one, other));
            }
            Self::MajorityKilled => (0..2).for_each(|host| net.signal(host, Signal::KILL)),
        }
    }
}

/// Runs a client on the daemon's host within the time limit. Returns its output if it succeeds.
pub fn client(net: &Net, command: &[&str]) -> Option<String> {
    let mut client = net.on(net.watcher(), "timeout");
    let output = client
        .args(["-sKILL", &WRITE_SECONDS.to_string()])
        .args(command)
        .output()
        .unwrap();
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether an HTTP request with this body succeeds.
pub fn request(net: &Net, method: &str, url: &str, header: &str, body: &str) -> bool {
    client(
        net,
        &["curl", "-sfL", "-X", method, "-H", header, "-d", body, url],
    )
    .is_some()
}

/// The same as [`compare`], for the members of a scene.
pub fn compare_scene<S: System>(
    scene: &Scene<S>,
    faults: &[Fault],
    writes_at: impl Fn(usize) -> bool + Sync,
) {
    let options = scene.system.options(scene.scratch.path());
    let (system, keys) = options
        .trim_start_matches("  store:\n")
        .trim_start()
        .split_once(":\n")
        .unwrap();
    let members: Vec<_> = (0..3)
        .flat_map(|host| scene.system.members(&scene.net, host))
        .collect();

    // The scenes shorten `time_to_truth` below the members' own timeouts, which the bound does not
    // allow for.
    let is_kept = |line: &&str| {
        !["across:", "MEMBERS", "time_to_truth"]
            .iter()
            .any(|key| line.contains(key))
    };
    let keys = keys.lines().filter(is_kept).collect::<Vec<_>>().join("\n");
    compare(&scene.net, system, &keys, &members, faults, writes_at);
}

/// Applies each fault in turn. `keys`: the cluster's configuration without its members, one key on
/// each line.
pub fn compare(
    net: &Net,
    system: &str,
    keys: &str,
    members: &[String],
    faults: &[Fault],
    writes_at: impl Fn(usize) -> bool + Sync,
) {
    let daemon = start_daemon(net, system, keys, members);
    let bound = bound(&daemon);
    let writes = || {
        std::thread::scope(|threads| {
            let writes_at = &writes_at;
            let each = [0, 1, 2].map(|host| threads.spawn(move || writes_at(host)));
            each.map(|thread| thread.join().unwrap()).contains(&true)
        })
    };

    let is_lost = || ["no_quorum", "unreachable"].contains(&daemon.health("here").as_str());
    let reason = || daemon.region("here")["why"].to_string();
    for fault in faults {
        until(
            &format!("{system} to accept writes before {fault:?}"),
            PATIENCE,
            &writes,
        );
        until(
            &format!("{system} to be healthy before {fault:?}"),
            PATIENCE,
            || daemon.health("here") == "healthy",
        );
        fault.apply(net);
        if *fault == Fault::MinorityFrozen {
            until(
                &format!("{system} to accept writes with a frozen member"),
                PATIENCE,
                &writes,
            );
            until("the region to serve", PATIENCE, || !is_lost());
            let start = now();
            while now() - start < bound {
                assert!(!is_lost(), "{system} accepts writes, but: {}", reason());
                std::thread::sleep(Duration::from_millis(500));
            }

            until(
                &format!("{system} to keep accepting writes"),
                PATIENCE,
                &writes,
            );
        } else {
            let (failed, flipped) = std::thread::scope(|threads| {
                let failed = threads.spawn(|| {
                    let mut began = now();
                    until("a write to fail", PATIENCE, || {
                        began = now();
                        !writes()
                    });
                    began
                });
                let start = now();
                while !is_lost() {
                    assert!(
                        now() - start < bound + PATIENCE / 2,
                        "{system}, {fault:?}: still {}",
                        reason()
                    );
                    std::thread::sleep(Duration::from_millis(100));
                }

                let flipped = now();
                (failed.join().unwrap(), flipped)
            });
            let took = flipped.saturating_duration_since(failed);
            eprintln!("truth: {system}, {fault:?}: flip after {took:.1?}, bound {bound:.1?}");
            assert!(
                !writes(),
                "{system} accepts writes after {fault:?}, but: {}",
                reason()
            );
            assert!(
                took <= bound,
                "{system}, {fault:?}: flip after {took:?}, bound {bound:?}: {}",
                reason()
            );
        }

        net.heal_all();
        (0..3).for_each(|host| net.signal(host, Signal::CONT));
    }
}

fn start_daemon(net: &Net, system: &str, keys: &str, members: &[String]) -> Daemon {
    let keys: String = keys
        .lines()
        .map(|line| format!("      {}\n", line.trim()))
        .collect();
    let text = format!(
        "\
mode: answer
clusters:
  store:
    {system}:
      inside: {{here: {members:?}}}
{keys}regions:
  here: {{layers: {{quorum: [store]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{all: [here]}}
    answers: {{here: 192.0.2.1}}
"
    );
    let mut daemon = Daemon::prepare(&format!("truth-{system}"));
    daemon.write("pointsman.yaml", &complete(&text));
    daemon.write("password", "guest");
    daemon.start_by(net.on(net.watcher(), BINARY));
    daemon
}

/// The time within which `check` promises to notice a broken region.
fn bound(daemon: &Daemon) -> Duration {
    let guarantees: Value = daemon.cli_json(&["check"]);
    serde_json::from_value(guarantees[0]["detection_max"].clone())
        .unwrap_or_else(|_| panic!("{guarantees}"))
}

/// A single writer has no majority to lose: only its death stops writes.
const OF_ONE_WRITER: &[Fault] = &[Fault::MinorityFrozen, Fault::MajorityKilled];

#[test]
#[ignore = "long: make test-long"]
fn postgresql_verdicts_match_the_truth() {
    let net = Net::start(4);
    let primary = Postgres::primary_on("n0", &net.host(0));
    let standbys = [1, 2].map(|n| primary.standby_on(&format!("n{n}"), &net.host(n)));
    let logins = [&primary, &standbys[0], &standbys[1]].map(Postgres::superuser);
    compare(&net, "postgres", "", &logins, OF_ONE_WRITER, |n| {
        client(
            &net,
            &[
                "psql",
                &logins[n],
                "-c",
                "INSERT INTO orders DEFAULT VALUES",
            ],
        )
        .is_some()
    });
}

#[test]
#[ignore = "long: make test-long"]
fn mariadb_verdicts_match_the_truth() {
    let net = Net::start(4);
    let kind = Kind::mariadb();
    let servers = Server::cluster_on(&kind, &[0, 1, 2].map(|n| net.host(n)));
    let addresses: Vec<_> = servers.iter().map(Server::address).collect();
    let keys = format!(
        "user: pointsman\npassword: {{file: {:?}}}",
        servers[0].password_file("points")
    );
    let members: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    compare(&net, "mysql", &keys, &members, OF_ONE_WRITER, |n| {
        let host = format!("-h{}", addresses[n].host);
        let port = format!("-P{}", addresses[n].port);
        let write = "INSERT INTO shop.orders (note) VALUES ('')";
        client(
            &net,
            &[
                "mariadb",
                "--no-defaults",
                &host,
                &port,
                "-ushop",
                "-papples",
                "-e",
                write,
            ],
        )
        .is_some()
    });
}
