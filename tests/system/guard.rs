//! A writer with a guard, under a real systemd, while machines are cut off and processes die: it is
//! stopped before another server takes over, and no approval is needed.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

mod installed;
mod partition;
mod prepared;
mod returned;
mod roles;
mod standby;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use pointsman_agent::{Agents, GuardSettings, GuardedServer, Guards, Reach, Supervisor, forget};
use pointsman_config::{EtcdStore, HostPort};
use pointsman_io::Clock;
use pointsman_workflow::{Call, DatabaseOp, RetryAdvice, STOPPED_BY_GUARD, State};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::common::daemon::{BINARY, Daemon, complete};
use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::etcd::Etcd;
use crate::common::mysql_pair::{Kind, Server};
use crate::common::net::Net;
use crate::common::postgres::Postgres;
use crate::common::systemd::Systemd;
use crate::common::{Program, Scratch, config, postgres_programs, servers, until};
use crate::database::{
    PROMOTE, Pair, applied, approved, asks, call, in_recovery, log_of, not_applied, nothing_changed,
};

const PATIENCE: Duration = Duration::from_secs(60);
/// Length of the guard's lease.
const LEASE: Duration = Duration::from_secs(20);
const GUARD: &str = "pointsman-test-guard.service";
const SERVER: &str = "pointsman-test-server.service";
/// The hosts: the old writer, the new one, and the site with etcd.
const EU: usize = 0;
const US: usize = 1;
const SITE: usize = 2;

/// Takes the place of systemd for a guard without a server, and passes on whether a server may run.
pub struct Watcher(pub tokio::sync::watch::Sender<bool>);

impl Supervisor for Watcher {
    fn report(&self, may_run: bool, _: &str, _: Duration) {
        self.0.send_replace(may_run);
    }

    fn watchdog(&self) -> Duration {
        Duration::ZERO
    }

    fn delay_stop(&self) {}

    fn reach(&self) -> Reach {
        Reach::Unknown
    }

    fn is_armed(&self) -> Option<bool> {
        None
    }

    fn set_armed(&self, _: bool) -> std::io::Result<()> {
        Ok(())
    }
}

/// An application that writes whenever it can, and records the time of each commit.
fn application(net: &Net, server: &Postgres, notes: &Path) -> Program {
    let host = if server.host.address == net.address(EU) {
        EU
    } else {
        US
    };
    let script = "while :; do \"$3/psql\" -X -q \"$1\" -c \"INSERT INTO orders (note) VALUES \
                  ('x')\" 2>/dev/null && date +%s%N >> \"$2\"; sleep 0.2; done";
    let login = format!(
        "{} user=web dbname=postgres connect_timeout=1",
        server.place()
    );
    let mut command = net.on(host, "/bin/sh");
    command
        .args(["-c", script, "sh", &login])
        .arg(notes)
        .arg(postgres_programs());
    Program::start(&mut command, "application", &notes.with_extension("log"))
}

fn commits(notes: &Path) -> Vec<u64> {
    std::fs::read_to_string(notes)
        .unwrap_or_default()
        .lines()
        .filter_map(|line| line.parse().ok())
        .collect()
}

/// `server`: the server's command line; `arguments`: additional arguments of the guard.
fn units(daemon: &Daemon, net: &Net, server: &str, arguments: &str) -> [(&'static str, String); 2] {
    let config = daemon.config().display().to_string();
    let site = format!("http://{}:8053", net.address(SITE));
    let guard = format!(
        "[Unit]\nWants={SERVER}\n[Service]\nType=notify\nWatchdogSec=1s\nRestart=always\n\
         RestartSec=200ms\n\
         TimeoutStartSec=infinity\n\
         ExecStart={BINARY} guard shop-db eu {arguments} --config {config} --lease {}s \
         --stops-within 2s --ask {site} --log json\n",
        LEASE.as_secs()
    );
    let server = format!(
        "[Unit]\nBindsTo={GUARD}\nAfter={GUARD}\nStartLimitIntervalSec=0\n[Service]\n\
         ExecStart={server}\nKillSignal=SIGQUIT\nTimeoutStopSec=1s\n"
    );
    [(GUARD, guard), (SERVER, server)]
}

fn postgres_cluster(eu: &Postgres, us: &Postgres) -> String {
    format!(
        "postgres: {{across: {{eu: [{} user=pointsman], us: [{} user=pointsman]}}, password: \
         {{file: points}}}}",
        eu.place(),
        us.place()
    )
}

fn mysql_cluster(eu: &Server, us: &Server) -> String {
    format!(
        "mysql: {{across: {{eu: ['{}'], us: ['{}']}}, user: pointsman, password: {{file: points}}, \
         tls: {{ca: '{}'}}}}",
        eu.address(),
        us.address(),
        eu.ca().display()
    )
}

#[track_caller]
fn until_guard_is_shown_as(daemon: &Daemon, state: &str) {
    until(&format!("the guard in eu to be {state}"), PATIENCE, || {
        let table = daemon.cli(&["database", "status"]).out;
        let mut rows = table.lines();
        rows.any(|row| row.contains(" eu ") && row.trim_end().ends_with(state))
    });
}

#[test]
fn an_unreachable_writer_is_stopped_before_another_one_takes_over() {
    let _alone = Systemd::turn();
    let net = Net::start(3);
    let mut eu = Postgres::primary_on("eu", &net.host(EU));
    let us = eu.standby_on("us", &net.host(US));
    let mut etcd = Etcd::start_on(&[net.host(SITE)]);
    eu.sql(GRANTS);
    eu.wait_for(&us);
    us.sql("ALTER SYSTEM SET wal_receiver_timeout = '5s'");
    us.sql("SELECT pg_reload_conf()");
    let mut daemon = Daemon::prepare("guard");
    let cluster = postgres_cluster(&eu, &us);
    configure(
        &daemon,
        &net,
        &etcd,
        &cluster,
        [&eu, &us].map(|server| server.target().address),
    );
    net.host(SITE).run(|| daemon.start());

    // The server runs under systemd from now on. Each of its restarts may take longer than the
    // trigger's hold-down.
    until("automation to be off", PATIENCE, || {
        daemon
            .cli(&[
                "automation",
                "off",
                "--expires",
                "10m",
                "--reason",
                "restarts",
            ])
            .succeeded()
    });
    eu.shut_down();
    let units = units(
        &daemon,
        &net,
        &eu.command_line(),
        &format!("--data {}", eu.data().display()),
    );
    let systemd = Systemd::start(&net.host(EU), &units);
    assert_eq!(systemd.state(SERVER), "inactive");
    let (begun, output) = systemd.ctl(&["start", SERVER]);
    assert!(begun, "{output}");
    let runs = || eu.try_sql("SELECT 1").is_ok();
    until("the server to run", PATIENCE, runs);
    until("both regions to be healthy", PATIENCE, || {
        ["eu", "us"].iter().all(|at| daemon.health(at) == "healthy")
    });

    // If the guard dies or hangs, the server is stopped too, and both restart.
    for signal in ["KILL", "STOP"] {
        let server = systemd
            .ctl(&["show", "--property=MainPID", "--value", SERVER])
            .1;
        assert!(
            systemd
                .ctl(&[
                    "kill",
                    "--kill-whom=main",
                    &format!("--signal={signal}"),
                    GUARD
                ])
                .0
        );
        until("the server to be stopped with its guard", PATIENCE, || {
            !Path::new(&format!("/proc/{server}")).exists()
        });
        until("both to run again", PATIENCE, runs);
    }

    // All of etcd is down: the writer keeps running far beyond the lease, as long as the site
    // confirms that it promotes no server.
    let server = systemd
        .ctl(&["show", "--property=MainPID", "--value", SERVER])
        .1;
    etcd.kill(0);
    std::thread::sleep(LEASE + LEASE / 4);
    assert_eq!(
        systemd
            .ctl(&["show", "--property=MainPID", "--value", SERVER])
            .1,
        server,
        "it was not restarted"
    );
    etcd.start_member(0);
    until("the site to be back in etcd", PATIENCE, || {
        daemon.status().sites.iter().all(|site| site.connected)
    });
    eu.wait_for(&us);
    until("the primary to be healthy again", PATIENCE, || {
        daemon.health("eu") == "healthy"
    });

    // While etcd is still starting, the site can lose its lease once more.
    until("the site to accept an order", PATIENCE, || {
        daemon
            .cli(&["automation", "on", "--reason", "restarted"])
            .succeeded()
    });
    assert!(
        daemon.executions().is_empty(),
        "a restart has started the failover"
    );

    until_guard_is_shown_as(&daemon, "active");

    // The restarts above can still show in the site's last checks, and in the guard's state.
    until("a prediction that counts on the guard", PATIENCE, || {
        let predicted = daemon.run(&["what-if", "--lose", "eu", "--live"]).out;
        eprintln!("{predicted}");
        predicted.contains("Answers change for 1 service") && !predicted.contains("Without guards")
    });

    // The region is cut off, with an application that keeps writing there.
    let notes = Scratch::new("guard-notes");
    let [old, new] = ["eu", "us"].map(|region| notes.path().join(region));
    let applications = [application(&net, &eu, &old), application(&net, &us, &new)];
    until("the application to write", PATIENCE, || {
        commits(&old).len() > 5
    });
    let cut = Clock.now().wall;
    net.cut(EU, SITE);
    net.cut(EU, US);
    until("the primary to move", PATIENCE, || {
        daemon
            .executions()
            .iter()
            .any(|view| view.state == State::Succeeded)
    });
    until_guard_is_shown_as(&daemon, "barred");
    let view = daemon.executions().remove(0);
    assert_eq!(
        view.stages[0]
            .outputs
            .get(STOPPED_BY_GUARD)
            .map(String::as_str),
        Some("eu"),
        "{view:#?}"
    );
    until("the application to write there", PATIENCE, || {
        commits(&new).len() > 5
    });
    let last = commits(&old).into_iter().max().unwrap();
    let first = commits(&new).into_iter().min().unwrap();
    assert!(
        last < first,
        "two primaries at once, for {} ms",
        (last - first) / 1_000_000
    );
    eprintln!("without a primary for {} ms", (first - last) / 1_000_000);

    // No server is promoted before the lease has ended, however soon the old writer has been
    // stopped.
    let waited = Duration::from_nanos(first)
        .saturating_sub(Duration::from_nanos(cut.as_nanosecond() as u64));
    assert!(
        waited > LEASE - LEASE / 4,
        "promoted {waited:?} after the cut"
    );

    // The region is back: its server may start as a standby, but not as a writer.
    net.heal_all();
    until(
        "the guard to name the execution that has barred it",
        PATIENCE,
        || {
            systemd
                .ctl(&["show", "--property=StatusText", "--value", GUARD])
                .1
                .contains(&view.id.to_string())
        },
    );
    assert!(!runs());
    assert_eq!(
        commits(&old).into_iter().max().unwrap(),
        last,
        "nobody has written there since"
    );
    drop(applications);
    let _host = rejoins_by_trigger(&daemon, &net, &systemd, &eu);
    assert_eq!(eu.sql("SELECT pg_is_in_recovery()"), "t");
    assert_eq!(systemd.state(SERVER), "active");

    // A standby needs no lease, and `workflow ready` does not report a missing one.
    let ready = daemon.cli(&["workflow", "ready"]);
    assert!(!ready.out.contains("has no lease"), "{ready}");
    assert!(
        ready.out.contains("pointsman guard shop-db eu --install"),
        "{ready}"
    );
}

/// Adds an agent and a trigger, and waits until they have made the stopped server a standby.
fn rejoins_by_trigger(
    daemon: &Daemon,
    net: &Net,
    systemd: &Systemd,
    server: &Postgres,
) -> DatabaseHost {
    let mut host = net.host(SITE).run(|| DatabaseHost::start(server));

    // The server's user cannot reach the test's systemd, so the commands ask this thread through a
    // file.
    let request = host.file().with_file_name("request");
    let command = |verb: &str| {
        let script = format!(
            "ln -s {verb} {0}; while [ -L {0} ]; do sleep 0.1; done",
            request.display()
        );
        format!("{verb}: [/bin/sh, -c, {script:?}]\n")
    };

    let file = std::fs::read_to_string(host.file())
        .unwrap()
        .replace("cluster: db", "cluster: shop-db");
    let kept = file
        .split_inclusive('\n')
        .filter(|line| !line.starts_with("st"))
        .collect::<String>();
    std::fs::write(host.file(), kept + &command("stop") + &command("start")).unwrap();
    host.stop_agent();
    net.host(SITE).run(|| host.start_agent());

    let stage = "{agent: database, runs_on: db-eu, attempt_timeout: 2m, \
                 spec: {cluster: shop-db, role: standby, lost_commits: save}}";
    daemon.write(
        "rejoin.yaml",
        &format!("version: 1\nstages:\n  rejoin: {stage}\n"),
    );
    let entry =
        "{file: rejoin.yaml, when: {region: eu, returns: shop-db, for: 1s, even_if_stopped: true}}";
    let workflows = format!("agents: {{db-eu: {}}}\nworkflows: [{entry}, ", host.entry());
    let configuration = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write(
        "pointsman.yaml",
        &configuration.replace("workflows: [", &workflows),
    );
    let reload = daemon.cli(&["reload"]);
    assert!(reload.succeeded(), "{reload}");
    until("the rejoin to succeed", PATIENCE * 2, || {
        if let Ok(verb) = std::fs::read_link(&request) {
            let (is_done, output) = systemd.ctl(&[verb.to_str().unwrap(), SERVER]);
            assert!(is_done, "{output}");
            std::fs::remove_file(&request).unwrap();
        }
        daemon
            .executions()
            .iter()
            .any(|view| view.workflow == "rejoin" && view.state == State::Succeeded)
    });
    assert_eq!(host.kept().len(), 1, "the commits after the cut are saved");
    host
}

#[test]
#[ignore = "long"]
fn an_unreachable_mariadb_is_stopped_and_comes_back_read_only() {
    let kind = Kind::mariadb();
    is_stopped_and_comes_back_read_only(&kind);
}

#[test]
#[ignore = "long: MySQL is not in Debian 12"]
fn an_unreachable_mysql_is_stopped_as_well() {
    let kind = Kind::mysql();
    is_stopped_and_comes_back_read_only(&kind);
}

fn is_stopped_and_comes_back_read_only(kind: &Kind) {
    let _alone = Systemd::turn();
    let net = Net::start(3);
    let etcd = Etcd::start_on(&[net.host(SITE)]);
    let [eu, us] = &mut Server::cluster_on(kind, &[net.host(EU), net.host(US)])[..] else {
        panic!("two")
    };

    let mut daemon = Daemon::prepare("guard-mysql");
    let cluster = mysql_cluster(eu, us);
    configure(&daemon, &net, &etcd, &cluster, [eu.address(), us.address()]);

    // No agent runs there: with guards, the daemon has to do it.
    let agent = "agents: {beside: {url: 'http://127.0.0.1:9', token: {file: points}, carries: \
                 [database]}}\n";
    daemon.write(
        "pointsman.yaml",
        &(std::fs::read_to_string(daemon.config()).unwrap() + agent),
    );
    eu.shut_down();
    let units = units(&daemon, &net, &format!("{:?}", eu.command()), "");

    // No site is running yet that could confirm that the store is current.
    let allowed = net
        .host(SITE)
        .run(|| daemon.cli(&["guard", "shop-db", "eu", "--forget"]));
    assert!(allowed.succeeded(), "{allowed}");
    let systemd = Systemd::start(&net.host(EU), &units);
    let (begun, output) = systemd.ctl(&["start", SERVER]);
    assert!(begun, "{output}");
    eu.until_up();
    until("the guard to have a lease", PATIENCE, || {
        etcd.ctl(0, &["get", "--prefix", "/"])
            .1
            .contains("eu/lease/")
    });
    eu.sql("SET GLOBAL read_only = OFF");
    net.host(SITE).run(|| daemon.start());
    until("both regions to be healthy", PATIENCE, || {
        ["eu", "us"].iter().all(|at| daemon.health(at) == "healthy")
    });

    let writes =
        |server: &Server| server.try_sql("SELECT @@global.read_only").as_deref() == Ok("0");
    assert!(writes(eu));
    net.cut(EU, SITE);
    net.cut(EU, US);
    until("the primary to move", PATIENCE, || writes(us));
    assert!(!writes(eu), "two primaries at once");
    until("the execution to end", PATIENCE, || {
        daemon.executions()[0].state == State::Succeeded
    });
    assert_eq!(
        daemon.executions()[0].stages[0].outputs[STOPPED_BY_GUARD],
        "eu"
    );

    // Without a lease the server keeps running as long as it is read-only.
    eu.until_up();
    eu.sql("SET GLOBAL read_only = OFF");
    until(
        "the guard to stop it again",
        Duration::from_secs(10),
        || !writes(eu),
    );
}

/// The test writes the guard's keys itself, so that it controls when the lease ends.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_promoted_while_the_old_writers_lease_lasts() {
    let mut pair = Pair::start();
    let etcd = Etcd::start(1);
    let store = store(&etcd);
    let [guard, lease] = ["guard", "lease"]
        .map(|key| format!("{}guards/petstore-db/east/{key}/server", store.prefix));
    let install = || assert!(etcd.ctl(0, &["put", &guard, r#"{"lease": 1}"#]).0);
    install();
    assert!(etcd.ctl(0, &["put", &lease, "7"]).0);
    let op = DatabaseOp {
        writer_log: Some(Box::new(log_of(&pair.east))),
        ..pair.writer("west")
    };
    pair.east.wait_for(&pair.west);
    pair.east.kill();
    let agents =
        Agents::new(Default::default()).guarded(Guards::at(store.clone(), Arc::new(1.into())));

    let short = Call {
        timeout: Duration::from_secs(9),
        ..call(PROMOTE, op.clone())
    };
    not_applied(
        agents.perform(&short).await,
        RetryAdvice::After(Duration::from_secs(1)),
        "its lease ends within",
    );
    assert!(in_recovery(&pair.west));

    // A promotion may be waiting for the lease, so `forget` leaves the lease for etcd to expire.
    forget(&store, "petstore-db", "east").await.unwrap();
    install();
    assert_eq!(etcd.ctl(0, &["del", &lease]).1.trim(), "1");
    applied(
        agents.perform(&call(PROMOTE, op)).await,
        "its guard keeps it stopped",
    );
}

/// The guards' part of the sites' etcd.
pub(crate) fn store(etcd: &Etcd) -> EtcdStore {
    let store = format!(
        "{{embedded: {{path: state}}, etcd: {{endpoints: ['{}']}}}}",
        etcd.url(0)
    );
    config(&complete(&format!(
        "store: {store}\nregions: {{east: {{}}}}\n"
    )))
    .store
    .etcd
    .clone()
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_writers_guard_is_checked_first_and_a_cleanly_stopped_guard_is_barred() {
    let mut pair = Pair::start();
    let etcd = Etcd::start(1);
    let store = store(&etcd);
    let key = |key: &str| format!("{}guards/petstore-db/{key}", store.prefix);
    let agents =
        Agents::new(Default::default()).guarded(Guards::at(store.clone(), Arc::new(1.into())));
    assert!(
        etcd.ctl(0, &["put", &key("west/guard/server"), r#"{"lease": 1}"#])
            .0
    );
    let short = Call {
        timeout: Duration::from_secs(9),
        ..call(PROMOTE, pair.writer("west"))
    };
    not_applied(
        agents.perform(&short).await,
        RetryAdvice::Backoff,
        "would stop the new primary at once",
    );
    nothing_changed(&pair);

    assert!(etcd.ctl(0, &["put", &key("west/lease/server"), "7"]).0);
    let promotion = call(PROMOTE, pair.writer("west"));
    pair.east.shut_down();
    let question = asks(agents.perform(&promotion).await, "cannot be reached");
    applied(
        agents.perform(&approved(promotion, &question)).await,
        "west was promoted",
    );
    assert!(
        etcd.ctl(0, &["get", &key("east/barred")])
            .1
            .contains(PROMOTE)
    );
}

/// The guard's own work, without systemd.
#[tokio::test(flavor = "multi_thread")]
async fn a_barred_guard_is_known_and_a_writer_outlives_sites_that_are_slow_to_notice() {
    let mut etcd = Etcd::start(1);
    let store = store(&etcd);
    let data = Scratch::new("guarded");
    let asked = Arc::new(AtomicUsize::new(0));
    let alone = move || {
        let knows = asked.fetch_add(1, Ordering::Relaxed) >= 2;
        std::future::ready(if knows {
            StatusCode::OK
        } else {
            StatusCode::CONFLICT
        })
    };

    let site = servers::Server::http(Router::new().fallback(alone)).await;

    // A second site has TLS, with a certificate from a private CA.
    let certificates = servers::certificates(data.path());
    let acceptor = servers::acceptor(&certificates.server);
    let secure = servers::Server::start(move |stream| {
        let handshake = acceptor.accept(stream);
        async move {
            let Ok(mut stream) = handshake.await else {
                return;
            };
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                .await;
            let _ = stream.shutdown().await;
        }
    })
    .await;
    let key = |key: &str| format!("{}guards/db/east/{key}", store.prefix);
    assert!(etcd.ctl(0, &["put", &key("barred"), "an earlier move"]).0);
    let lease = Duration::from_secs(16);
    let stops_within = Duration::from_secs(8);
    let guard = GuardSettings {
        store: store.clone(),
        cluster: "db".to_owned(),
        region: "east".to_owned(),
        name: "server".to_owned(),
        server: GuardedServer::Postgres(data.path().to_owned()),
        address: None,
        lease,
        stops_within,
        sites: [site.url("/"), format!("https://{}", secure.address)]
            .map(|url| url.parse().unwrap())
            .into(),
        sites_ca: Some(certificates.ca),
        site_names: Vec::new(),
    };
    let (tell, mut runs) = tokio::sync::watch::channel(false);
    let mut guard = tokio::spawn(guard.keep(Arc::new(Watcher(tell))));
    until("etcd to know of the guard", PATIENCE, || {
        etcd.ctl(0, &["get", &key("guard/server")]).1.contains("16")
    });
    assert!(!*runs.borrow());
    forget(&store, "db", "east").await.unwrap();
    runs.wait_for(|runs| *runs).await.unwrap();
    etcd.kill(0);
    let ended =
        tokio::time::timeout(lease - stops_within + Duration::from_secs(1), &mut guard).await;
    assert!(ended.is_err(), "{ended:?}");
}

fn configure(daemon: &Daemon, net: &Net, etcd: &Etcd, cluster: &str, [eu, us]: [HostPort; 2]) {
    let site = net.address(SITE);
    let text = complete(&format!(
        "\
mode: act
dns: {{open_after: 1s}}
listen: {{dns: [\"127.0.0.1:0\"], http: \"{site}:8053\", control: control.sock}}
store: {{embedded: {{path: state}}, etcd: {{endpoints: [\"{}\"], lease: 2s}}}}
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 1}}}}
clusters:
  shop-db:
    {cluster}
regions:
  eu: {{layers: {{reach: [{{tcp: {{address: \"{eu}\"}}}}], quorum: [shop-db]}}}}
  us: {{layers: {{reach: [{{tcp: {{address: \"{us}\"}}}}], quorum: [shop-db]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [eu, us]}}
    switched_by: workflow
    answers: {{eu: 192.0.2.1, us: 192.0.2.2}}
workflows: [{{file: move.yaml, when: {{region: eu, turns: [no_quorum, unreachable], for: 1s}}}}]
",
        etcd.url(0),
    ));
    daemon.write("pointsman.yaml", &text);
    daemon.write("points", "points\n");
    daemon.write(
        "move.yaml",
        "version: 1\nstages:\n  \
         promote: {agent: database, spec: {cluster: shop-db, role: writer}}\n  \
         dial: {agent: dial, spec: {service: shop}}\n",
    );
}
