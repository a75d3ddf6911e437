//! Time from the death of a PostgreSQL primary to a client's first commit on its standby, for
//! Pointsman and for Patroni in one run. Every round has new servers, each on a host of its own.
//! The dead primary's host stays up, and refuses connections.
//!
//! Pointsman has the configuration and the workflow of docs/how-to/fail-over-postgresql.md, with
//! `unreachable_writer: promote` and otherwise the defaults. Its client resolves the service's name
//! through Unbound before every connection.
//!
//! Patroni has its default timing. It is killed with the primary, which it would otherwise restart,
//! and etcd survives. Its client tries both servers in turn, so that no DNS or proxy adds to its
//! time.

use std::net::SocketAddr;
use std::thread::{scope, sleep};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_workflow::ExecutionView;
use serde_json::Value;

use crate::common::client::{self, Answer};
use crate::common::daemon::{Daemon, complete};
use crate::common::net::Net;
use crate::common::patroni::{self, Patroni, Timing};
use crate::common::postgres::{Postgres, query};
use crate::common::scene::Scene;
use crate::common::unbound::Unbound;
use crate::common::{now, until};
use crate::rounds::{print_row, random_point};

const PATIENCE: Duration = Duration::from_secs(120);
/// Time between two tries of a client, and between two queries of an observer.
const POLL: Duration = Duration::from_millis(20);
/// Pointsman's default `interval`.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long Unbound keeps the answer while all is well: the TTL is `fall` × `interval`, and Unbound
/// serves the answer until the second after that has ended.
const CACHED_MAX: Duration = Duration::from_secs(11);
/// The host of the client, after those of the two servers. Pointsman and Unbound run there too.
pub const CLIENT: usize = 2;

const NAME: &str = "shop.gtm.example.com";
const INSERT: &str = "INSERT INTO orders (note) VALUES ('order')";
const WORKFLOW: &str = "\
stages:
  promote: {agent: database, spec: {cluster: shop-db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
";

/// The phases of one failover in order, each with its duration in seconds.
type Phases = Vec<(String, f64)>;

pub fn run(rounds: usize) {
    let (ours, patroni) = scope(|scope| {
        let patroni = scope.spawn(|| {
            (0..rounds)
                .map(|round| with_patroni(round, rounds))
                .collect()
        });
        let ours: Vec<Phases> = (0..rounds)
            .map(|round| with_pointsman(round, rounds))
            .collect();
        let patroni: Vec<f64> = patroni.join().unwrap();
        (ours, patroni)
    });
    println!("\n| phase | median | least | most |\n|---|---|---|---|");
    for (n, (phase, _)) in ours[0].iter().enumerate() {
        print_row(phase, ours.iter().map(|phases| phases[n].1).collect());
    }

    print_row(
        "Pointsman, in all",
        ours.iter()
            .map(|phases| phases.iter().map(|phase| phase.1).sum())
            .collect(),
    );
    print_row("Patroni, in all", patroni);
    println!(
        "\nFrom the death of the primary to the first commit: {rounds} deaths; clients try every \
         {POLL:?}."
    );
}

/// Tries until there is a result.
fn first<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let start = now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(now() - start < PATIENCE, "waited {PATIENCE:?} for {what}");
        sleep(POLL);
    }
}

// ── Pointsman ──

fn configuration(west: &Postgres, east: &Postgres) -> String {
    complete(&format!(
        "\
mode: act
clusters:
  shop-db:
    postgres:
      across:
        eu-west: [\"{} user=pointsman\"]
        us-east: [\"{} user=pointsman\"]
      password: {{file: shop-db.password}}
      application: {{roles: [app]}}
      hold_connection: true
      unreachable_writer: promote
regions:
  eu-west: {{layers: {{quorum: [shop-db]}}}}
  us-east: {{layers: {{quorum: [shop-db]}}}}
services:
  shop:
    names: [{NAME}]
    policy: {{failover: [eu-west, us-east]}}
    switched_by: workflow
    answers: {{eu-west: {}, us-east: {}}}
workflows:
  - {{file: failover.yaml, when: {{region: eu-west, turns: [no_quorum, unreachable], for: 10s}}}}
",
        west.place(),
        east.place(),
        west.host.address,
        east.host.address,
    ))
}

fn with_pointsman(round: usize, rounds: usize) -> Phases {
    let net = Net::start(CLIENT + 1);
    let mut west = Postgres::primary_on("eu-west", &net.host(0));

    // The manual's value, and PostgreSQL's default in place of the tests' short one. The standby
    // copies both.
    west.sql("ALTER SYSTEM SET wal_receiver_timeout = '10s'");
    west.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = '5s'");
    let east = west.standby_on("us-east", &net.host(1));
    let mut daemon = Daemon::prepare("failover");
    daemon.write("pointsman.yaml", &configuration(&west, &east));
    daemon.write("failover.yaml", WORKFLOW);
    daemon.write("shop-db.password", "points\n");

    net.host(CLIENT).run(|| {
        daemon.start();
        let authority = daemon.dns();
        let unbound = Unbound::start("gtm.example.com", authority);
        until("all to be well", PATIENCE, || {
            ["eu-west", "us-east"]
                .iter()
                .all(|region| daemon.health(region) == "healthy")
                && daemon.get("/v1/status")["disarmed"].is_null()
        });
        let servers = [&west, &east].map(|server| (server.host.address.clone(), server.place()));
        let (killed, answered, (resolved, committed)) = scope(|scope| {
            let client = scope.spawn(|| {
                // The age of Unbound's cached answer must not depend on the time of the checks.
                sleep(CACHED_MAX.mul_f64(fastrand::f64()));
                write_until_moved(unbound.address, &servers)
            });
            sleep(CACHED_MAX + Duration::from_secs(1) + random_point(INTERVAL, round, rounds));
            assert_ne!(
                west.sql("SELECT count(*) FROM orders"),
                "0",
                "the client has not written"
            );
            let observer = scope.spawn(|| {
                let has_moved =
                    || client::addresses(authority, NAME) == [east.host.address.as_str()];
                first("the answer to change", || has_moved().then(Timestamp::now))
            });
            let killed = Timestamp::now();
            west.kill();
            (killed, observer.join().unwrap(), client.join().unwrap())
        });

        let mut ends = detection(&daemon, killed);
        ends.extend(workflow(&daemon.executions()[0]));
        let rest = [
            ("table swap", answered),
            ("TTL in Unbound", resolved),
            ("first commit", committed),
        ];
        ends.extend(rest.map(|(phase, end)| (phase.to_owned(), end)));
        durations(killed, ends)
    })
}

/// Resolves, connects and commits until the second server has acknowledged a commit. Each server is
/// given by its address and its part of a connection string. Returns when the name first resolved
/// to the second server, and when that commit was acknowledged.
fn write_until_moved(
    resolver: SocketAddr,
    servers: &[(String, String); 2],
) -> (Timestamp, Timestamp) {
    let mut resolved = None;
    first("a commit on the new primary", || {
        let Answer::Address(address, _) = client::query(resolver, NAME) else {
            return None;
        };

        let server = servers
            .iter()
            .position(|(own, _)| *own == address.to_string())?;
        if server == 1 {
            resolved.get_or_insert_with(Timestamp::now);
        }

        query(
            &format!(
                "{} user=app password=apples dbname=postgres",
                servers[server].1
            ),
            INSERT,
        )
        .ok()?;
        if server != 1 {
            return None;
        }

        Some((resolved?, Timestamp::now()))
    })
}

/// The end of each phase until the region's flip, from the daemon's log.
fn detection(daemon: &Daemon, killed: Timestamp) -> Vec<(String, Timestamp)> {
    let log = daemon.log();
    let lines: Vec<Value> = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    let phases = [
        (
            "until the first failed round",
            "cluster.standing",
            "electing",
        ),
        ("`time_to_truth`", "cluster.standing", "no_quorum"),
        ("`fall`", "region.flip", "no_quorum"),
    ];
    let ends = phases.map(|(phase, event, to)| {
        let lines = lines
            .iter()
            .filter(|line| line["event"] == event && line["to"] == to);
        let mut times = lines.map(|line| {
            line["timestamp"]
                .as_str()
                .unwrap()
                .parse::<Timestamp>()
                .unwrap()
        });
        (
            phase.to_owned(),
            times
                .find(|at| *at > killed)
                .unwrap_or_else(|| panic!("no {event} {to}: {log}")),
        )
    });
    ends.into()
}

/// The end of the hold-down, of each stage and of the gap before it, from the journal.
fn workflow(execution: &ExecutionView) -> Vec<(String, Timestamp)> {
    let mut ends = vec![("hold-down".to_owned(), execution.started)];
    for stage in &execution.stages {
        ends.push((format!("gap before `{}`", stage.name), stage.began.unwrap()));
        ends.push((format!("stage `{}`", stage.name), stage.ended.unwrap()));
    }
    ends
}

/// A phase that ended before its predecessor takes no time: DNS can answer before the journal has
/// the end of `dial`.
fn durations(mut start: Timestamp, ends: Vec<(String, Timestamp)>) -> Phases {
    let phases = ends.into_iter().map(|(phase, end)| {
        let end = end.max(start);
        (
            phase,
            end.duration_since(std::mem::replace(&mut start, end))
                .as_secs_f64(),
        )
    });
    phases.collect()
}

// ── Patroni ──

/// A leader and its standby, with the login at each and the number of the leader. `None`: Patroni
/// is not installed.
pub fn patroni_pair() -> (Scene<Patroni>, [String; 2], usize) {
    let mut system = Patroni::find(CLIENT);
    system.timing = Timing::DEFAULT;
    let mut scene = Scene::prepare("patroni", CLIENT, system);
    (0..CLIENT).for_each(|host| scene.start_member(host));
    let logins = [0, 1].map(|host| {
        format!(
            "host={} user=postgres dbname=postgres",
            scene.net.address(host)
        )
    });
    let old = first("a leader", || patroni::primary(&scene.net, CLIENT));

    scene.net.host(CLIENT).run(|| {
        until("the standby to stream", PATIENCE, || {
            query(&logins[1 - old], "SELECT status FROM pg_stat_wal_receiver").as_deref()
                == Ok("streaming")
        });
        query(
            &logins[old],
            "CREATE TABLE orders (id bigserial PRIMARY KEY, note text)",
        )
        .unwrap();
    });
    (scene, logins, old)
}

/// Seconds until the first commit.
fn with_patroni(round: usize, rounds: usize) -> f64 {
    let (mut scene, logins, old) = patroni_pair();
    scene.net.host(CLIENT).run(|| {
        scope(|scope| {
            let client = scope.spawn(|| {
                first("a commit on the new leader", || {
                    let writer = logins.iter().position(|login| query(login, INSERT).is_ok());
                    writer.filter(|writer| *writer != old).map(|_| now())
                })
            });

            // The leader renews its key once in each loop.
            let cycle = Duration::from_secs(Timing::DEFAULT.loop_wait);
            sleep(cycle + random_point(cycle, round, rounds));
            let killed = now();
            scene.kill_last(old);
            (client.join().unwrap() - killed).as_secs_f64()
        })
    })
}
