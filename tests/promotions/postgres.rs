//! Creates, starts and copies PostgreSQL servers.

use std::process::Command;

use crate::cluster::PATIENCE;
use crate::common::database_host::GRANTS;
use crate::common::postgres_programs;
use crate::server::Server;
use crate::story::within;

/// `max_prepared_transactions`
pub const PREPARED_MAX: usize = 60;
/// While this file is in a server's directory, its archive refuses all files.
pub const ARCHIVE_FAILS: &str = "archive-fails";

/// Small, idle when nobody writes, and quick to notice a lost connection.
pub const SETTINGS: [(&str, &str); 17] = [
    ("fsync", "off"),
    ("hot_standby_feedback", "on"),
    ("wal_receiver_status_interval", "1s"),
    ("jit", "off"),
    ("autovacuum", "off"),
    ("max_connections", "40"),
    ("shared_buffers", "8MB"),
    ("dynamic_shared_memory_type", "mmap"),
    ("unix_socket_directories", ""),
    ("max_prepared_transactions", "60"),
    ("wal_level", "logical"),
    ("wal_log_hints", "on"),
    ("wal_keep_size", "64MB"),
    ("wal_receiver_timeout", "4s"),
    ("wal_sender_timeout", "4s"),
    ("wal_retrieve_retry_interval", "1s"),
    ("log_min_error_statement", "panic"),
];

/// The application's table, and the privileges that docs/how-to/fail-over-postgresql.md lists.
const SCHEMA: [&str; 17] = [
    "CREATE ROLE rotated LOGIN REPLICATION PASSWORD 'new'",
    "CREATE TABLE churn (id int)",
    "CREATE ROLE repl LOGIN REPLICATION",
    "CREATE ROLE app LOGIN",
    "CREATE SCHEMA shop AUTHORIZATION app CREATE TABLE orders (id bigint PRIMARY KEY)",
    "CREATE UNLOGGED TABLE shop.sessions (id int)",
    "CREATE ROLE pointsman LOGIN CREATEROLE",
    "GRANT pg_monitor, pg_signal_backend TO pointsman",
    "GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman",
    "GRANT CREATE ON DATABASE postgres TO pointsman",
    "DO $$ BEGIN IF current_setting('server_version_num')::int >= 160000 THEN
       EXECUTE 'GRANT app TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE';
     END IF; END $$",
    "GRANT ALTER SYSTEM ON PARAMETER synchronous_standby_names TO pointsman",
    "GRANT EXECUTE ON FUNCTION pg_reload_conf() TO pointsman",
    GRANTS,
    // Every standby is a copy of all files.
    "ALTER DATABASE template0 IS_TEMPLATE false",
    "DROP DATABASE template0",
    "CHECKPOINT",
];

/// The start of a command line that runs a program as the user `postgres`.
pub fn as_postgres(program: &str) -> Vec<String> {
    let description = [
        "setpriv",
        "--reuid=postgres",
        "--regid=postgres",
        "--clear-groups",
        "--pdeathsig=KILL",
        program,
    ];
    description.map(str::to_owned).into()
}

pub fn command_line(server: &Server) -> Vec<String> {
    let mut description = as_postgres(&format!("{}/postgres", postgres_programs()));
    description.extend([
        format!("-D{}", server.data().display()),
        format!("-h{}", server.host.address),
    ]);
    description.extend(SETTINGS.map(|(name, value)| format!("--{name}={value}")));
    description.push(format!(
        "--unix_socket_directories={}",
        server.directory().display()
    ));
    let push = crate::archive::push_command(server);
    let archive =
        format!("--archive_command=test ! -e ../{ARCHIVE_FAILS} && {push} && : > ../archived-%f");
    description.extend(["--archive_mode=on".to_owned(), archive]);
    description
}

pub fn has_archived(server: &Server, segment: &str) -> bool {
    server
        .directory()
        .join(format!("archived-{segment}"))
        .exists()
}

/// Replaces the settings in `role.conf` or `limit.conf`. They are outside the data directory, so
/// they stay with the host.
pub fn configure(server: &Server, file: &str, settings: &str) {
    std::fs::write(server.directory().join(format!("{file}.conf")), settings).unwrap();
    // A server that is starting may have read the old file.
    within(PATIENCE, || {
        server.sql(&["SELECT pg_reload_conf()"]).is_ok() || !server.runs()
    });
}

/// The rows whose transactions are prepared. A standby lists none.
pub fn prepared(server: &Server) -> Result<Vec<u64>, String> {
    Ok(server
        .sql(&["SELECT gid FROM pg_prepared_xacts"])?
        .iter()
        .map(|row| row[0].parse().unwrap())
        .collect())
}

/// Does what a transaction manager does once there is a writer again.
pub fn commit_prepared(server: &Server) -> Result<(), String> {
    let commits: Vec<_> = prepared(server)?
        .iter()
        .map(|row| format!("COMMIT PREPARED '{row}'"))
        .collect();
    server
        .sql(&commits.iter().map(String::as_str).collect::<Vec<_>>())
        .map(drop)
}

/// Runs one of PostgreSQL's tools on the server's data directory.
fn run_tool(server: &Server, tool: &str, arguments: &[&str]) -> Result<(), String> {
    let words = as_postgres(&format!("{}/{tool}", postgres_programs()));
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .arg("-D")
        .arg(server.data())
        .arg("--no-sync")
        .args(arguments);
    let output = command
        .env("LC_ALL", "C")
        .current_dir("/")
        .output()
        .unwrap();
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Creates the data directory that every cluster starts from.
pub fn create_model(server: &Server) {
    run_tool(
        server,
        "initdb",
        &["--username=postgres", "--auth=trust", "--wal-segsize=1"],
    )
    .unwrap();
    let access = "local all all trust\nhost all all samenet trust\n\
                  host replication rotated samenet scram-sha-256\n\
                  host replication all samenet trust\n";
    std::fs::write(server.data().join("pg_hba.conf"), access).unwrap();
    let path = server.data().join("postgresql.conf");
    let includes = "include_if_exists '../role.conf'\ninclude_if_exists '../limit.conf'\n";
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + includes).unwrap();
    server.start();
    assert!(
        within(60.0, || server.answers()),
        "PostgreSQL does not start"
    );
    server.sql(&SCHEMA).unwrap();
    server.stop();
}

/// Makes the server a standby, with a new copy of the writer's data.
pub fn rebuild(server: &Server, writer: &Server, slot: Option<&str>) -> Result<(), String> {
    server.erase();
    let source = format!(
        "--dbname=host={} user=repl connect_timeout=2",
        writer.host.address
    );
    let mut arguments = vec![
        "--checkpoint=fast",
        "--write-recovery-conf",
        "--no-manifest",
        &source,
    ];
    if let Some(slot) = slot {
        // The slot may exist.
        let _ = writer.sql(&[&format!(
            "SELECT pg_create_physical_replication_slot('{slot}', true)"
        )]);
        arguments.extend(["--slot", slot]);
    }

    run_tool(server, "pg_basebackup", &arguments)?;
    remove_recovery_target(server);
    server.start();
    Ok(())
}

fn remove_recovery_target(server: &Server) {
    let path = server.data().join("postgresql.auto.conf");
    let old = std::fs::read_to_string(&path).unwrap();
    let kept = old
        .split_inclusive('\n')
        .filter(|line| !line.starts_with("recovery_target_time "));
    std::fs::write(path, String::from_iter(kept)).unwrap();
}

pub fn promote(server: &Server) -> Result<(), String> {
    server.sql(&["SELECT pg_promote(false)"]).map(drop)
}

/// Address of the server that this one streams from.
pub fn source(server: &Server) -> Option<String> {
    server
        .sql(&["SELECT sender_host FROM pg_stat_wal_receiver WHERE status = 'streaming'"])
        .ok()?
        .pop()?
        .pop()
}
