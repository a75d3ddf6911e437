//! Time from the loss of a quorum to the changed DNS answer, for real clusters with the default
//! settings.
//!
//! Three members, each on a host of its own (network namespaces, which require root), are all in
//! one region. Two of them are killed or frozen at once; the time ends when the daemon answers with
//! the other region. The surviving member is polled meanwhile, to separate its own delay and
//! `time_to_truth` from the daemon's. Systems that are not installed are skipped: `make test`
//! installs those that Debian has, `make test-long` the others.
//!
//! `cargo bench --bench quorum -- [SYSTEM…] [--rounds N]`
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a bench prints what it measured"
)]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]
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
use std::time::{Duration, Instant};

use pointsman_cluster::{Facts, NodeView};
use pointsman_config::Group;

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

/// The times of one loss, in seconds.
struct Times {
    /// Until the answer changed.
    answered: f64,
    /// Until the surviving member reported the loss; `None` if the answer changed first.
    noticed: Option<f64>,
    time_to_truth: f64,
    /// The bound that `pointsman check` prints.
    promised: f64,
}

fn main() {
    let args: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| !arg.starts_with("--bench"))
        .collect();
    let rounds = args.iter().skip_while(|arg| *arg != "--rounds").nth(1);
    let rounds: usize = rounds.map_or(3, |rounds| rounds.parse().expect("--rounds takes a number"));
    let named: Vec<&String> = args.iter().take_while(|arg| *arg != "--rounds").collect();
    println!("\n| three members, two of them | killed | stopped |\n|---|---|---|");
    type Measure = fn(Loss) -> Times;
    let systems: [(&str, Measure); 8] = [
        ("etcd", |loss| {
            raft_like(
                "etcd",
                "http://HOST:2379",
                "",
                raft::etcd::start(3, raft::etcd::debian()),
                loss,
            )
        }),
        ("zookeeper", |loss| {
            raft_like(
                "zookeeper",
                "HOST:2181",
                "",
                raft::zookeeper::start(3, 3, "", &[]),
                loss,
            )
        }),
        ("nats", |loss| {
            raft_like(
                "nats",
                "http://HOST:8222",
                "",
                raft::nats::start(3, raft::nats::debian()),
                loss,
            )
        }),
        ("consul", |loss| {
            raft_like(
                "consul",
                "http://HOST:8500",
                "",
                raft::consul::start(3, ""),
                loss,
            )
        }),
        ("nomad", |loss| {
            let keys = "      variable: pointsman\n";
            raft_like(
                "nomad",
                "http://HOST:4646",
                keys,
                raft::nomad::start(3, false),
                loss,
            )
        }),
        ("galera", |loss| {
            let mut scene = Scene::prepare("galera", 3, Galera::find(3, false));
            Galera::seed(scene.scratch.path());
            for host in 0..3 {
                scene.start_member(host);
                scene.system.until_synced(scene.scratch.path(), host);
            }
            scened(scene, loss)
        }),
        ("redis", |loss| {
            started(Scene::prepare("redis", 3, Redis::find(3, "")), loss)
        }),
        ("patroni", |loss| {
            started(Scene::prepare("patroni", 3, Patroni::find(3)), loss)
        }),
    ];
    for (name, measure) in systems {
        if !named.is_empty() && !named.iter().any(|wanted| *wanted == name) {
            continue;
        }

        let cells = [Loss::Killed, Loss::Stopped].map(|loss| {
            let times: Vec<_> = (0..rounds)
                .map_while(|_| std::panic::catch_unwind(|| measure(loss)).ok())
                .collect();
            let Some(first) = times.first() else {
                return "failed, or not installed".to_owned();
            };

            let most = times.iter().map(|times| times.answered).fold(0.0, f64::max);
            let answered = median(times.iter().map(|times| times.answered));
            let mut cell = format!(
                "{answered:.1} s, at most {most:.1} of {:.1}",
                first.promised
            );
            if times.iter().all(|times| times.noticed.is_some()) {
                let noticed = median(times.iter().filter_map(|times| times.noticed));
                let rest = median(times.iter().filter_map(|times| {
                    Some(times.answered - times.noticed? - times.time_to_truth)
                }));
                cell += &format!(
                    "; survivor {noticed:.1} s, `time_to_truth` {} s, rest {rest:+.1} s",
                    first.time_to_truth
                );
            }

            cell
        });
        println!("| {name} | {} |", cells.join(" | "));
    }

    println!(
        "\nFrom the loss to the changed answer: median and most of {rounds} losses, and what \
         `pointsman check` promises."
    );
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

fn raft_like(system: &str, member: &str, keys: &str, mut fleet: Fleet, loss: Loss) -> Times {
    let members: Vec<String> = (0..3)
        .map(|n| member.replace("HOST", &fleet.address(n)))
        .collect();
    let text = format!("  store:\n    {system}:\n{keys}      across:\nMEMBERS\n");
    let watched = Watched::start(&fleet.net, fleet.checker(), &text, &members);
    let times = watched.measure(&fleet.net, loss);
    for n in [1, 2] {
        match loss {
            Loss::Killed => fleet.kill(n),
            Loss::Stopped => fleet.pause(n),
        }
    }

    times.join().unwrap()
}

fn started<S: System>(mut scene: Scene<S>, loss: Loss) -> Times {
    (0..3).for_each(|host| scene.start_member(host));
    scened(scene, loss)
}

fn scened<S: System>(mut scene: Scene<S>, loss: Loss) -> Times {
    let members: Vec<String> = (0..3)
        .flat_map(|host| scene.system.members(&scene.net, host))
        .collect();
    let text = scene.system.options(scene.scratch.path());
    let watched = Watched::start(&scene.net, 3, &text, &members);
    let times = watched.measure(&scene.net, loss);
    for host in [1, 2] {
        match loss {
            Loss::Killed => scene.kill(host),
            Loss::Stopped => scene.pause(host),
        }
    }

    times.join().unwrap()
}

/// The daemon, on a host that reaches all members and the other region.
struct Watched {
    daemon: Daemon,
    host: usize,
    _there: Program,
}

impl Watched {
    /// Starts the daemon and waits until everything is healthy. `system` is a configuration with
    /// members under `across`, which is changed to `inside` one region.
    fn start(net: &Net, host: usize, system: &str, members: &[String]) -> Self {
        let mut daemon = Daemon::prepare("quorum");
        let python = find("python3", "python3", &["/usr/bin"]);
        let mut web: Command = net.on(host, &python.to_string_lossy());
        web.args(["-m", "http.server", "80", "--directory", "/var/empty"]);
        let there = Program::start(&mut web, "http.server", Path::new("/dev/null"));
        let inside = format!("        here: {}", serde_json::to_string(members).unwrap());
        let system = system
            .replace("across:", "inside:")
            .replace("MEMBERS", &inside);
        let without_truth = |line: &&str| !line.trim_start().starts_with("time_to_truth:");
        let system: Vec<&str> = system.lines().filter(without_truth).collect();
        daemon.write(
            "pointsman.yaml",
            &complete(&format!(
                "clusters:\n{}\nregions:\n  here: {{layers: {{quorum: [store]}}}}\n  \
                 there: {{layers: {{service: [{{tcp: {{address: \"{}:80\"}}}}]}}}}\nservices:\n  \
                 shop:\n    names: [shop.gtm.example.com]\n    \
                 policy: {{failover: [here, there]}}\n    \
                 answers: {{here: {{a: [{HERE}]}}, there: {{a: [{THERE}]}}}}\n",
                system.join("\n"),
                net.address(host)
            )),
        );
        daemon.start_by(net.on(host, BINARY));
        until("all to be well", PATIENCE, || {
            daemon.health("here") == "healthy" && daemon.health("there") == "healthy"
        });

        // The newest proof of a quorum may be from before everything was healthy: wait for another
        // one, and then for a random point of the interval.
        std::thread::sleep(Duration::from_millis(10_000 + fastrand::u64(..5_000)));
        Self {
            daemon,
            host,
            _there: there,
        }
    }

    /// Time within which the daemon notices the loss, as promised by `pointsman check`.
    fn promised(&self, loss: Loss) -> Duration {
        let guarantees: serde_json::Value = self.daemon.cli_json(&["check"]);
        let which = if loss == Loss::Killed {
            "refused"
        } else {
            "within"
        };
        let span = &guarantees[0]["detection"][0][1][which];
        Duration::new(
            span["secs"].as_u64().unwrap(),
            span["nanos"].as_u64().unwrap() as u32,
        )
    }

    /// Measures, in a thread, from now until clients are sent to the other region.
    fn measure(&self, net: &Net, loss: Loss) -> std::thread::JoinHandle<Times> {
        let server = self.daemon.dns();
        let promised = self.promised(loss).as_secs_f64();
        let config = common::config(&std::fs::read_to_string(self.daemon.config()).unwrap());
        let start: Instant = now();
        net.within(self.host, async move {
            let group = config.groups.values().next().unwrap();
            let cluster = config.clusters[group.cluster].clone();
            let survivor = Group {
                members: group.members[..1].to_vec(),
                ..*group
            };
            let time_to_truth = cluster.time_to_truth;
            let noticing = tokio::spawn(async move {
                let net = pointsman_io::Net::new();
                while !reports_loss(
                    &pointsman_probe::cluster::views(&net, &cluster, &survivor, PATIENCE).await[0],
                ) {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                (now() - start).as_secs_f64()
            });
            while client::addresses(server, "shop.gtm.example.com") != [THERE] {
                assert!(now() - start < PATIENCE, "the answer has not changed");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }

            let answered = (now() - start).as_secs_f64();
            let noticed = if noticing.is_finished() {
                noticing.await.ok()
            } else {
                None
            };
            Times {
                answered,
                noticed,
                time_to_truth: time_to_truth.as_secs_f64(),
                promised,
            }
        })
    }
}

fn reports_loss(view: &NodeView) -> bool {
    match view {
        NodeView::Answered(Facts::Raft(facts)) => facts.leader.is_none(),
        NodeView::Answered(Facts::Component(facts)) => facts.view.is_none(),
        _ => false,
    }
}
