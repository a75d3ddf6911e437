//! Time from the loss of a quorum to the changed DNS answer, for real clusters with the default settings.
//!
//! Three members, each on a host of its own (network namespaces, which require root), are all in one region.
//! Two of them are killed or frozen at once; the time ends when the daemon answers with the other region.
//! Systems that are not installed are skipped: `make test` installs those that Debian has, `make test-long`
//! the others.
//!
//! `cargo bench --bench quorum -- [SYSTEM…] [--rounds N]`
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a bench prints what it measured")]
#![allow(clippy::unwrap_used, reason = "a bench that cannot go on has failed")]
#![allow(dead_code, reason = "the clusters are those of the tests")]

#[path = "../tests/common/mod.rs"]
mod common;
#[allow(unused_imports, reason = "some are for its tests alone")]
#[path = "../tests/clusters/raft.rs"]
mod raft;
#[allow(dead_code, unused_imports, reason = "the tests in `raft` import it")]
#[path = "../tests/clusters/truth.rs"]
mod truth;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use common::daemon::{BINARY, Daemon, complete};
use common::fleet::Fleet;
use common::galera::Galera;
use common::net::Net;
use common::patroni::Patroni;
use common::redis::Redis;
use common::scene::{Scene, System};
use common::{Program, client, find, now, until};

const PATIENCE: Duration = Duration::from_secs(120);
/// Addresses of the region with the cluster, and of the other region.
const HERE: &str = "192.0.2.1";
const THERE: &str = "192.0.2.2";

/// How two of three members fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Loss {
    Killed,
    Stopped,
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--bench")).collect();
    let rounds = args.iter().skip_while(|arg| *arg != "--rounds").nth(1);
    let rounds: usize = rounds.map_or(3, |rounds| rounds.parse().expect("--rounds takes a number"));
    let named: Vec<&String> = args.iter().take_while(|arg| *arg != "--rounds").collect();
    println!("\n| three members, two of them | killed | stopped |\n|---|---|---|");
    type Measure = fn(Loss) -> Option<(Duration, Duration)>;
    let systems: [(&str, Measure); 8] = [
        ("etcd", |loss| {
            raft_like("etcd", "http://HOST:2379", "", raft::etcd::start(3, raft::etcd::debian())?, loss)
        }),
        ("zookeeper", |loss| {
            raft_like("zookeeper", "HOST:2181", "", raft::zookeeper::start(3, 3, "", &[])?, loss)
        }),
        ("nats", |loss| {
            raft_like("nats", "http://HOST:8222", "", raft::nats::start(3, raft::nats::debian())?, loss)
        }),
        ("consul", |loss| raft_like("consul", "http://HOST:8500", "", raft::consul::start(3, "")?, loss)),
        ("nomad", |loss| {
            let keys = "      variable: pointsman\n";
            raft_like("nomad", "http://HOST:4646", keys, raft::nomad::start(3, false)?, loss)
        }),
        ("galera", |loss| {
            let mut scene = Scene::prepare("galera", 3, Galera::find(3, false)?)?;
            Galera::seed(scene.scratch.path());
            for host in 0..3 {
                scene.start_member(host);
                scene.system.until_synced(scene.scratch.path(), host);
            }
            scened(scene, loss)
        }),
        ("redis", |loss| started(Scene::prepare("redis", 3, Redis::find(3, "")?)?, loss)),
        ("patroni", |loss| started(Scene::prepare("patroni", 3, Patroni::find(3)?)?, loss)),
    ];
    for (name, measure) in systems {
        if !named.is_empty() && !named.iter().any(|wanted| *wanted == name) {
            continue;
        }
        let cells = [Loss::Killed, Loss::Stopped].map(|loss| {
            let times: Vec<_> = (0..rounds).filter_map(|_| measure(loss)).collect();
            let Some((_, promised)) = times.first() else { return "not here".to_owned() };
            let seconds =
                |times: &mut dyn Iterator<Item = Duration>| times.map(|time| time.as_secs_f64()).sum::<f64>();
            let mean = seconds(&mut times.iter().map(|(time, _)| *time)) / times.len() as f64;
            let most = times.iter().map(|(time, _)| *time).max().unwrap_or_default();
            format!("{mean:.1} s, at most {:.1} of {:.1}", most.as_secs_f64(), promised.as_secs_f64())
        });
        println!("| {name} | {} |", cells.join(" | "));
    }
    println!(
        "\nFrom the loss to the changed answer: mean and most of {rounds} losses, and what `pointsman check` promises."
    );
}

fn raft_like(
    system: &str,
    member: &str,
    keys: &str,
    mut fleet: Fleet,
    loss: Loss,
) -> Option<(Duration, Duration)> {
    let members: Vec<String> = (0..3).map(|n| member.replace("HOST", &fleet.address(n))).collect();
    let text = format!("  store:\n    {system}:\n{keys}      across:\nMEMBERS\n");
    let watched = Watched::start(&fleet.net, fleet.checker(), &text, &members);
    let (promised, answered) = (watched.promised(loss), watched.changes(&fleet.net));
    let start = now();
    for n in [1, 2] {
        match loss {
            Loss::Killed => fleet.kill(n),
            Loss::Stopped => fleet.pause(n),
        }
    }
    Some((answered.join().unwrap() - start, promised))
}

fn started<S: System>(mut scene: Scene<S>, loss: Loss) -> Option<(Duration, Duration)> {
    (0..3).for_each(|host| scene.start_member(host));
    scened(scene, loss)
}

fn scened<S: System>(mut scene: Scene<S>, loss: Loss) -> Option<(Duration, Duration)> {
    let members: Vec<String> = (0..3).flat_map(|host| scene.system.members(&scene.net, host)).collect();
    let text = scene.system.options(scene.scratch.path());
    let watched = Watched::start(&scene.net, 3, &text, &members);
    let (promised, answered) = (watched.promised(loss), watched.changes(&scene.net));
    let start = now();
    for host in [1, 2] {
        match loss {
            Loss::Killed => scene.kill(host),
            Loss::Stopped => scene.pause(host),
        }
    }
    Some((answered.join().unwrap() - start, promised))
}

/// The daemon, on a host that reaches all members and the other region.
struct Watched {
    daemon: Daemon,
    host: usize,
    _there: Program,
}

impl Watched {
    /// Starts the daemon and waits until everything is healthy. `system` is a configuration with members
    /// under `across`, which is changed to `inside` one region.
    fn start(net: &Net, host: usize, system: &str, members: &[String]) -> Self {
        let mut daemon = Daemon::prepare("quorum");
        let python = find("python3", "python3", &["/usr/bin"]).expect("needs python3");
        let mut web: Command = net.on(host, &python.to_string_lossy());
        web.args(["-m", "http.server", "80", "--directory", "/var/empty"]);
        let there = Program::start(&mut web, "http.server", Path::new("/dev/null"));
        let inside = format!("        here: {}", serde_json::to_string(members).unwrap());
        let system = system.replace("across:", "inside:").replace("MEMBERS", &inside);
        let without_truth = |line: &&str| !line.trim_start().starts_with("time_to_truth:");
        let system: Vec<&str> = system.lines().filter(without_truth).collect();
        daemon.write(
            "pointsman.yaml",
            &complete(&format!(
                "clusters:\n{}\nregions:\n  here: {{layers: {{quorum: [store]}}}}\n  there: {{layers: {{service: \
                 [{{tcp: {{address: \"{}:80\"}}}}]}}}}\nservices:\n  shop:\n    names: [shop.gtm.example.com]\n    \
                 policy: {{failover: [here, there]}}\n    answers: {{here: {{a: [{HERE}]}}, there: {{a: [{THERE}]}}}}\n",
                system.join("\n"),
                net.address(host)
            )),
        );
        daemon.start_by(net.on(host, BINARY));
        until("all to be well", PATIENCE, || {
            daemon.health("here") == "healthy" && daemon.health("there") == "healthy"
        });
        // The newest proof of a quorum may be from before everything was healthy: wait for another one.
        std::thread::sleep(Duration::from_secs(10));
        Self { daemon, host, _there: there }
    }

    /// Time within which the daemon notices the loss, as promised by `pointsman check`.
    fn promised(&self, loss: Loss) -> Duration {
        let guarantees: serde_json::Value = self.daemon.cli_json(&["check"]);
        let which = if loss == Loss::Killed { "refused" } else { "within" };
        let span = &guarantees[0]["detection"][0][1][which];
        Duration::new(span["secs"].as_u64().unwrap(), span["nanos"].as_u64().unwrap() as u32)
    }

    /// Waits, in a thread, until clients are sent to the other region; returns when that was.
    fn changes(&self, net: &Net) -> std::thread::JoinHandle<std::time::Instant> {
        let server = self.daemon.dns();
        net.within(self.host, async move {
            let start = now();
            while client::addresses(server, "shop.gtm.example.com") != [THERE] {
                assert!(now() - start < PATIENCE, "the answer has not changed");
                std::thread::sleep(Duration::from_millis(50));
            }
            now()
        })
    }
}
