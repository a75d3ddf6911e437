//! The `database` agent: one promotion, never two writers, and no acknowledged write is lost.

use std::collections::BTreeSet;

use super::{Files, PATIENCE, Proxy, REGIONS, System, at_every_point, at_some_points, block_on};
use crate::common::daemon::Daemon;
use crate::common::galera::Galera;
use crate::common::mysql_pair::{self, Kind};
use crate::common::patroni::Region;
use crate::common::postgres::{self, Postgres, ROLES, Write, query};
use crate::common::scene::Scene;
use crate::common::{ports, until};
use crate::database::{logins, never_two_writers, notes};
use crate::database_patroni::follows;

const OF_POSTGRESQL: &[&str] = &[
    "pg_try_advisory_lock",
    "CREATE SCHEMA",
    "CREATE TABLE",
    "INSERT INTO",
    "DELETE FROM",
    "ALTER ROLE",
    "COMMIT",
    "pg_terminate_backend(",
    "pg_promote(true",
    "lo_create",
    "standby_cluster",
    "candidate",
];
const TIMELINE: &str =
    "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int";

/// The files for a workflow that moves a cluster's writer, from the cluster's kind, the servers of
/// each region, and additional options.
fn files(daemon: &Daemon, kind: &str, [eu, us]: [Vec<String>; 2], options: &str) -> Files {
    for password in ["points", "apples", "copy", "patroni"] {
        daemon.write(password, password);
    }

    let top = format!(
        "clusters: {{db: {{{kind}: {{across: {{eu: {eu:?}, us: {us:?}}}, password: {{file: \
         points}}, {options}}}}}}}"
    );
    let stages = ["writer", "reader"]
        .map(|role| format!("agent: database, spec: {{cluster: db, role: {role}}}"));
    Files {
        top,
        stages: stages.into(),
        ..Files::default()
    }
}

/// `written`: what applications wrote in each region; `there`: what the new writer has.
fn nothing_is_lost(written: &[Vec<Write>; 2], to: usize, there: &BTreeSet<String>) {
    never_two_writers(&written[1 - to], &written[to]);
    assert!(
        written
            .iter()
            .flatten()
            .all(|write| there.contains(&write.note)),
        "a write is lost"
    );
}

struct Postgresql {
    servers: [Postgres; 2],
    applications: Option<[postgres::Writer; 2]>,
    moves: usize,
}

impl System for Postgresql {
    const CHANGES: &[&str] = OF_POSTGRESQL;
    const POINTS: usize = 20;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let [eu, us] = Postgres::replicated(["eu", "us"]);
        let places = [&eu, &us].map(|server| {
            let port = proxy.before(&server.target().address.to_string()).port();
            vec![format!("host=127.0.0.1 port={port} user=pointsman")]
        });
        let files = files(
            daemon,
            "postgres",
            places,
            "application: {proof: {user: app, password: {file: apples}}}",
        );
        (
            Self {
                servers: [eu, us],
                applications: None,
                moves: 0,
            },
            files,
        )
    }

    fn prepare(&mut self, to: usize) {
        let [old, new] = self.servers.get_disjoint_mut([1 - to, to]).unwrap();
        old.sql("TRUNCATE orders");
        if self.moves > 0 {
            new.kill();
            new.copy_from(old);
            new.start();
        }

        old.wait_for(new);
        let applications = self.applications.insert(
            self.servers
                .each_ref()
                .map(|server| server.writer_that_stays("web")),
        );
        block_on(applications[1 - to].until_acknowledged(1));
    }

    fn check(&mut self, to: usize, _: &Proxy) {
        self.moves += 1;
        let new = &self.servers[to];
        let applications = self.applications.take().unwrap();
        block_on(applications[to].until_acknowledged(1));
        nothing_is_lost(
            &applications.map(|application| block_on(application.stop())),
            to,
            &notes(new),
        );
        assert_eq!(new.sql(TIMELINE), (self.moves + 1).to_string());
        assert_eq!(
            [&self.servers[1 - to], new].map(logins),
            ["pointsman", "app pointsman web"]
        );
    }
}

struct Mariadb {
    servers: [mysql_pair::Server; 2],
    applications: Option<[mysql_pair::Writer; 2]>,
    moves: usize,
}

impl System for Mariadb {
    const CHANGES: &[&str] = &[
        "GET_LOCK",
        "CREATE ",
        "INSERT ",
        "UPDATE ",
        "SET GLOBAL",
        "KILL ",
        "STOP ",
        "RESET ",
        "CHANGE ",
        "START ",
        "COMMIT",
    ];
    const POINTS: usize = 15;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let servers = mysql_pair::Server::pair(&Kind::mariadb());
        let places = servers
            .each_ref()
            .map(|server| vec![proxy.before(&server.address().to_string()).to_string()]);
        let options = "user: pointsman, proof: {user: shop, password: {file: apples}}, \
                       replication: {user: replica, password: {file: copy}}";
        let mut files = files(daemon, "mysql", places, options);

        // The promotion alone has to make the old writer follow.
        files.stages.truncate(1);
        (
            Self {
                servers,
                applications: None,
                moves: 0,
            },
            files,
        )
    }

    fn prepare(&mut self, to: usize) {
        self.servers[1 - to].sql("DELETE FROM shop.orders");
        let applications = self
            .applications
            .insert(self.servers.each_ref().map(mysql_pair::Server::writer));
        block_on(applications[1 - to].until_acknowledged(1));
    }

    fn check(&mut self, to: usize, _: &Proxy) {
        self.moves += 1;
        let old = &self.servers[1 - to];
        let new = &self.servers[to];
        let applications = self.applications.take().unwrap();
        block_on(applications[to].until_acknowledged(1));
        nothing_is_lost(
            &applications.map(|application| block_on(application.stop())),
            to,
            &new.notes(),
        );
        assert_eq!(
            new.sql("SELECT timeline, region FROM pointsman.fence"),
            format!("{}|{}", self.moves, REGIONS[to])
        );
        assert!(!old.accepts_writes());
        new.wait_for(old);
    }
}

/// The files for servers under Patroni, by their addresses in each region.
fn under_patroni(
    proxy: &Proxy,
    daemon: &Daemon,
    hosts: [&[String]; 2],
    spans_regions: bool,
) -> Files {
    let sql = ports::free();
    let rest = ports::free();
    let place = |host: &String| {
        proxy.at(&format!("{host}:{sql}"), &format!("{host}:5432"));
        proxy.at(&format!("{host}:{rest}"), &format!("{host}:8008"));
        format!("host={host} port={sql} user=pointsman")
    };
    let options = format!(
        "patroni: {{port: {rest}, user: admin, password: {{file: patroni}}, spans_regions: \
         {spans_regions}}}"
    );
    files(
        daemon,
        "postgres",
        hosts.map(|hosts| hosts.iter().map(place).collect()),
        &options,
    )
}

/// Writes an order to a server as the application; returns the server's number of orders
/// afterwards.
fn order(host: &str) -> Result<usize, String> {
    let sql = "INSERT INTO orders (note) VALUES ('x'); SELECT count(*) FROM orders";
    query(&format!("host={host} user=web dbname=postgres"), sql).map(|count| count.parse().unwrap())
}

/// A Patroni cluster in each region.
struct StandbyCluster {
    regions: [Region; 2],
    moves: usize,
}

impl System for StandbyCluster {
    const CHANGES: &[&str] = OF_POSTGRESQL;
    const POINTS: usize = 18;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let eu = Region::start("eu", None);
        eu.sql(ROLES);
        let us = Region::start("us", Some(&eu.wait_for_leader()));
        let files = under_patroni(proxy, daemon, [&eu.addresses, &us.addresses], false);
        (
            Self {
                regions: [eu, us],
                moves: 0,
            },
            files,
        )
    }

    fn prepare(&mut self, to: usize) {
        let writer = self.regions[1 - to].wait_for_leader();
        self.regions[to].patronictl(&format!(
            "patronictl edit-config --set standby_cluster.host={writer} --set \
             standby_cluster.port=5432"
        ));
        let orders = Ok(order(&writer).unwrap().to_string());
        until("the region to follow", PATIENCE, || {
            follows(&self.regions[to])
                && self.regions[to].try_sql("SELECT count(*) FROM orders") == orders
        });
    }

    fn check(&mut self, to: usize, _: &Proxy) {
        self.moves += 1;
        assert_eq!(
            order(&self.regions[to].wait_for_leader()),
            Ok(2 * self.moves)
        );
        assert_eq!(self.regions[to].sql(TIMELINE), (self.moves + 1).to_string());
        assert!(
            self.regions[1 - to]
                .addresses
                .iter()
                .all(|host| order(host).is_err())
        );
    }
}

/// One Patroni cluster with a server in each region.
struct Switchover {
    cluster: Region,
    moves: usize,
}

impl System for Switchover {
    const CHANGES: &[&str] = OF_POSTGRESQL;
    const POINTS: usize = 9;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let cluster = Region::start("all", None);
        cluster.sql(ROLES);
        let files = under_patroni(
            proxy,
            daemon,
            [&cluster.addresses[..1], &cluster.addresses[1..]],
            true,
        );
        (Self { cluster, moves: 0 }, files)
    }

    fn prepare(&mut self, to: usize) {
        self.cluster.wait_for_standby();
        order(&self.cluster.addresses[1 - to]).unwrap();
    }

    fn check(&mut self, to: usize, _: &Proxy) {
        self.moves += 1;
        assert_eq!(order(&self.cluster.addresses[to]), Ok(2 * self.moves));
        assert_eq!(self.cluster.sql(TIMELINE), (self.moves + 1).to_string());
        assert!(order(&self.cluster.addresses[1 - to]).is_err());
    }
}

/// A Galera cluster that loses the second of its two members repeatedly.
struct Bootstrap(Scene<Galera>);

impl Bootstrap {
    fn is(&self, status: &str) -> bool {
        let output = self.0.system.sql(
            self.0.scratch.path(),
            0,
            "SHOW STATUS LIKE 'wsrep_cluster_status'",
        );
        output.is_some_and(|output| output.ends_with(&format!("\t{status}")))
    }
}

impl System for Bootstrap {
    const CHANGES: &[&str] = &["pc.bootstrap"];
    const POINTS: usize = 2;
    const ASKS: bool = true;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let mut scene = Scene::prepare("crashes-galera", 2, Galera::find(2, false));
        Galera::seed(scene.scratch.path());
        scene.start_member(0);
        scene.system.until_synced(scene.scratch.path(), 0);
        scene.net.host(scene.net.watcher()).enter();
        let [eu, us] = [0, 1].map(|host| format!("{}:3306", scene.net.address(host)));
        let files = files(
            daemon,
            "galera",
            [vec![proxy.before(&eu).to_string()], vec![us]],
            "user: founder",
        );
        daemon.write("points", "w4tch");
        let stages = vec!["agent: database, spec: {cluster: db, role: bootstrap}".to_owned()];
        (Self(scene), Files { stages, ..files })
    }

    fn prepare(&mut self, _: usize) {
        self.0.start_member(1);
        self.0.system.until_synced(self.0.scratch.path(), 1);
        self.0.kill(1);
        until("the quorum to be lost", PATIENCE, || self.is("non-Primary"));
    }

    fn check(&mut self, _: usize, proxy: &Proxy) {
        assert!(self.is("Primary"));
        assert_eq!(proxy.passed(|_| true), 1);
    }
}

#[test]
fn postgresql_at_some_points() {
    at_some_points::<Postgresql>();
}

#[test]
#[ignore = "long"]
fn mariadb_at_some_points() {
    at_some_points::<Mariadb>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn postgresql_at_every_point() {
    at_every_point::<Postgresql>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn mariadb_at_every_point() {
    at_every_point::<Mariadb>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_standby_cluster_of_patroni_at_every_point() {
    at_every_point::<StandbyCluster>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_switchover_of_patroni_at_every_point() {
    at_every_point::<Switchover>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn galera_at_every_point() {
    at_every_point::<Bootstrap>();
}
