//! A pool that reconnects to the old writer before DNS has changed is disconnected again.

use std::process::Command;
use std::time::Duration;

use super::rejoin::{ON_RETURN, rejoin_stage, start_when};
use crate::common::deployment::{SHOP, shop_address};
use crate::common::mysql_pair::{Kind, Server};
use crate::common::postgres::Postgres;
use crate::common::replicated::{Replicated, Setup, is_standby, postgres};
use crate::common::{PATIENCE, Program, until};

const MARIADB_USERS: &str = "SELECT GROUP_CONCAT(user ORDER BY user) FROM \
     information_schema.processlist WHERE user IN ('shop', 'exporter', 'reports')";

/// A client that stays connected, and has sent this statement.
fn mariadb_client(server: &Server, user: &str, sql: &str) -> Program {
    let mut client = Command::new("sh");
    let program = server.kind.program("mariadb", "mysql");
    let port = server.address().port;
    client
        .args([
            "-c",
            r#"sql=$1; shift; { echo "$sql;"; sleep 300; } | "$@""#,
        ])
        .args(["sh", sql])
        .arg(program.get_program())
        .args([
            "--no-defaults",
            "--skip-reconnect",
            "-h127.0.0.1",
            "-papples",
        ])
        .args([format!("-P{port}"), format!("-u{user}")]);

    let log = server.data().with_extension(format!("{user}.log"));
    Program::start(&mut client, "a client", &log).may_exit()
}

fn mariadb_with_more_users() -> [Server; 2] {
    let servers = Server::pair(&Kind::mariadb());
    servers[0].sql(
        "CREATE USER exporter@'%' IDENTIFIED BY 'apples', reports@'%' IDENTIFIED BY 'apples'; \
         GRANT SELECT ON shop.* TO reports@'%'",
    );
    servers[0].wait_for(&servers[1]);
    servers
}

#[test]
fn mariadb_ends_the_pool_and_spares_monitoring_and_a_dump() {
    let servers = mariadb_with_more_users();
    let world = Replicated::mariadb(&servers.each_ref(), Setup::default());
    world.move_to_ams();

    let old = &servers[0];
    let dump = "START TRANSACTION WITH CONSISTENT SNAPSHOT; SELECT * FROM shop.orders";
    let _monitor = mariadb_client(old, "exporter", "SELECT 1");

    // A dump that has only just begun looks like a pool between two statements.
    let mut dumps = Vec::new();
    until("a dump to have lasted", PATIENCE, || {
        if !old.sql(MARIADB_USERS).contains("reports") {
            dumps.push(mariadb_client(old, "reports", dump));
        }
        std::thread::sleep(Duration::from_secs(5));
        old.sql(MARIADB_USERS) == "exporter,reports"
    });

    let _pool = mariadb_client(old, "shop", "SELECT 1");
    until("the pool's session to be ended", PATIENCE * 2, || {
        world.daemon.log().contains("database.sessions_ended")
    });
    until("only the other sessions to remain", PATIENCE, || {
        old.sql(MARIADB_USERS) == "exporter,reports"
    });
}

#[test]
fn sessions_stay_while_another_service_reads_from_the_old_writer() {
    let servers = mariadb_with_more_users();
    let world = Replicated::mariadb(&servers.each_ref(), Setup::default());
    let reader = format!(
        "services:\n  reads: {{names: [reads.{SHOP}], policy: {{failover: [fra]}}, answers: {{fra: \
         {}}}}}",
        shop_address(0)
    );
    world.reload(|text| text.replacen("services:", &reader, 1));
    world.move_to_ams();

    // The sessions would be ended after 7 s and 14 s.
    let _reader = mariadb_client(&servers[0], "shop", "SELECT 1");
    std::thread::sleep(Duration::from_secs(17));
    assert_eq!(servers[0].sql(MARIADB_USERS), "shop");

    world.reload(|text| text.replacen(&reader, "services:", 1));
    until("the session to be ended", PATIENCE * 2, || {
        servers[0].sql(MARIADB_USERS) == "NULL"
    });
}

fn postgres_client(server: &Postgres, user: &str, application: &str) -> Program {
    let login = format!(
        "{} dbname=postgres user={user} password=apples application_name={application}",
        server.place()
    );
    let mut psql = Command::new(server.binaries().join("psql"));
    psql.args(["-X", &login, "-c", "SELECT pg_sleep(300)"]);

    let log = server.directory().join(format!("{application}.log"));
    Program::start(&mut psql, "psql", &log).may_exit()
}

#[test]
fn postgresql_ends_the_pool_and_spares_a_reader_and_a_dump() {
    const CLIENTS: &str = "SELECT string_agg(application_name, ',' ORDER BY application_name) FROM \
         pg_stat_activity WHERE usename IN ('app', 'reader')";

    let servers = postgres::<2>(&["autovacuum = off"]);
    let [fra, _] = &servers;
    fra.sql("CREATE ROLE reader LOGIN PASSWORD 'apples'; GRANT SELECT ON orders TO reader");
    let (world, _hosts) = start_when(&servers, ON_RETURN, &rejoin_stage(""));
    world.start_move();
    until("the rejoin to end", PATIENCE * 2, || {
        let execution = world.execution();
        execution["workflow"] == "rejoin" && execution["ended"].is_string()
    });
    assert!(is_standby(fra));

    let _others = [
        postgres_client(fra, "reader", "reports"),
        postgres_client(fra, "app", "pg_dump"),
    ];
    until("the other sessions", PATIENCE, || {
        fra.sql(CLIENTS) == "pg_dump,reports"
    });

    let pool = postgres_client(fra, "app", "pool");
    until("the pool's session to be ended", PATIENCE * 2, || {
        pool.has_ended() && world.daemon.log().contains("database.sessions_ended")
    });
    assert_eq!(fra.sql(CLIENTS), "pg_dump,reports");
}
