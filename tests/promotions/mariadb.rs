//! Creates, starts and copies MariaDB servers.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::server::Server;
use crate::story::within;

pub const SERVER: &str = "/usr/sbin/mariadbd";

/// From MariaDB 11.4, a replica uses TLS, and needs a password to verify its source's self-signed
/// certificate.
pub const REPLICA_PASSWORD: &str = "copy";

/// Settings that keep the files small.
const STORAGE: [&str; 6] = [
    "--innodb-buffer-pool-size=8M",
    "--innodb-log-file-size=4M",
    "--innodb-data-file-path=ibdata1:4M:autoextend",
    "--innodb-temp-data-file-path=ibtmp1:4M:autoextend",
    "--innodb-use-native-aio=0",
    "--innodb-flush-log-at-trx-commit=2",
];

/// The settings that docs/how-to/fail-over-mysql.md asks for, and a short timeout for an unresponsive
/// writer.
const REPLICATION: [&str; 6] = [
    "--rpl-semi-sync-slave-enabled=ON",
    "--log-bin=binlog",
    "--relay-log=relay",
    "--log-slave-updates=ON",
    "--gtid-strict-mode=ON",
    "--slave-net-timeout=4",
];

/// The application's table, and the privileges that docs/how-to/fail-over-mysql.md asks for.
const SCHEMA: &str = "FLUSH PRIVILEGES;
CREATE USER root@'%', repl@'%', pointsman@'%', app@'%';
GRANT ALL ON *.* TO root@'%';
GRANT REPLICATION SLAVE ON *.* TO repl@'%';
GRANT CREATE, SELECT, INSERT, UPDATE ON pointsman.* TO pointsman@'%';
GRANT READ_ONLY ADMIN, CONNECTION ADMIN, REPLICATION SLAVE ADMIN, REPLICA MONITOR, RELOAD, PROCESS ON *.* TO pointsman@'%';
GRANT REPLICATION MASTER ADMIN ON *.* TO pointsman@'%';
CREATE DATABASE shop;
CREATE TABLE shop.orders (id BIGINT PRIMARY KEY);
GRANT ALL ON shop.* TO app@'%';
";

/// The option file is in the data directory, so that a restore brings back the server's id too.
pub fn options(server: &Server) -> PathBuf {
    server.data().join("server.cnf")
}

/// Keeps a server on saved data from replicating.
pub fn isolate(server: &Server) {
    write_options(server, "skip-slave-start\n");
}

/// Gives the server a new id, because a replica skips the transactions that have its own.
fn write_options(server: &Server, more: &str) {
    static NEXT_ID: AtomicU32 = AtomicU32::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    std::fs::write(
        options(server),
        format!("[mysqld]\nread-only=ON\nserver-id={id}\n{more}"),
    )
    .unwrap();
}

pub fn command_line(server: &Server) -> Vec<String> {
    let file = format!("--defaults-file={}", options(server).display());
    let common = [SERVER, &file, "--user=root", "--skip-name-resolve"];
    let mut description: Vec<String> = common
        .into_iter()
        .chain(STORAGE)
        .chain(REPLICATION)
        .map(str::to_owned)
        .collect();
    let directory = server.directory().display();
    description.extend([
        format!("--bind-address={}", server.host.address),
        format!("--datadir={}", server.data().display()),
        format!("--socket={directory}/socket"),
        format!("--pid-file={directory}/pid"),
        format!("--tmpdir={directory}"),
    ]);
    description
}

/// Creates the data directory that every server starts from. Its binary log is empty.
pub fn create_model(server: &Server) {
    let schema = server.directory().join("schema.sql");
    let password = format!("ALTER USER repl@'%' IDENTIFIED BY '{REPLICA_PASSWORD}';\n");
    std::fs::write(&schema, format!("{SCHEMA}{password}")).unwrap();
    let mut install = Command::new("mariadb-install-db");
    install.args([
        "--no-defaults",
        "--user=root",
        "--auth-root-authentication-method=normal",
        "--skip-test-db",
    ]);
    install.arg(format!("--datadir={}", server.data().display()));
    install.arg(format!("--extra-file={}", schema.display()));
    let output = install
        .args(STORAGE)
        .env("TMPDIR", server.directory())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    write_options(server, "");
}

/// Makes the server a replica that starts from a snapshot of the writer.
pub fn rebuild(server: &Server, writer: &Server) -> Result<(), String> {
    writer.take_snapshot();
    server.load(&writer.snapshot());
    write_options(server, "");
    server.start();
    within(60.0, || server.answers());
    let source = format!(
        "CHANGE MASTER TO MASTER_HOST='{}', MASTER_USER='repl', \
         MASTER_PASSWORD='{REPLICA_PASSWORD}', MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1",
        writer.host.address
    );
    server
        .sql(&[
            "STOP SLAVE",
            "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos",
            &source,
            "START SLAVE",
        ])
        .map(drop)
}

pub fn promote(server: &Server) -> Result<(), String> {
    server
        .sql(&[
            "STOP SLAVE",
            "RESET SLAVE ALL",
            "SET GLOBAL read_only = OFF",
        ])
        .map(drop)
}

/// Removes the delay of a replica, and leaves any other server as it is.
pub fn end_delay(server: &Server) {
    // Column: SQL_Delay.
    if server
        .sql(&["SHOW SLAVE STATUS"])
        .is_ok_and(|status| status.first().is_some_and(|row| row[47] != "0"))
    {
        let _ = server.sql(&[
            "STOP SLAVE",
            "CHANGE MASTER TO MASTER_DELAY = 0",
            "START SLAVE",
        ]);
    }
}

/// Address of the server that this one replicates from.
pub fn source(server: &Server) -> Option<String> {
    // Columns: Master_Host, Slave_IO_Running and Slave_SQL_Running.
    let row = server.sql(&["SHOW SLAVE STATUS"]).ok()?.pop()?;
    (row[10] == "Yes" && row[11] == "Yes").then(|| row[1].clone())
}
