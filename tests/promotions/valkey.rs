//! Creates, starts and copies Valkey servers. Redis stands in where Valkey is not installed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::redis_sentinels::manual_line;
use crate::common::{Program, cache, find};
use crate::layout::REGIONS;
use crate::server::Server;

/// The settings that docs/how-to/fail-over-redis.md asks for, and a short timeout for an
/// unresponsive primary. Saving is slow, so that faults can hit it.
const SETTINGS: &str = "protected-mode no
appendonly yes
appendfsync always
save \"\"
enable-protected-configs yes
repl-diskless-sync-delay 0
repl-ping-replica-period 1
repl-timeout 4
rdb-key-save-delay 200000
";

/// The password of all users.
pub const PASSWORD: &str = "points";

/// What the server logs at the steps of a rejoin.
const STEPS: [&str; 7] = [
    "CONFIG REWRITE executed",
    "MODE enabled",
    "Background saving started",
    "DB saved on disk",
    "Full resync from",
    "Loading DB in memory",
    "Finished with success",
];

/// The least number of bytes that a commit adds to the replication stream.
pub const COMMIT_BYTES: usize = "*3\r\n$4\r\nSADD\r\n$6\r\norders\r\n$1\r\n1\r\n".len();

pub fn program() -> PathBuf {
    let valkey = cache().join("conda/bin/valkey-server");
    if valkey.exists() {
        valkey
    } else {
        find("redis-server", "redis-server", &[])
    }
}

/// The configuration file is in the data directory, so that a restore brings back the server's role
/// too.
fn configuration(server: &Server) -> PathBuf {
    server.data().join("valkey.conf")
}

pub fn command_line(server: &Server) -> Vec<String> {
    [program(), configuration(server)]
        .map(|path| path.display().to_string())
        .into()
}

/// Makes the server an empty primary, or a replica of `writer`.
pub fn create(server: &Server, writer: Option<&Server>) {
    server.erase();
    std::fs::create_dir(server.data()).unwrap();
    let source = writer.map_or_else(String::new, |writer| {
        format!("replicaof {} 6379\n", writer.host.address)
    });
    let sentinel =
        manual_line("user sentinel-eu ").replace("-eu", &format!("-{}", REGIONS[server.region]));
    let logins = format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\n{sentinel}\n");
    let text = format!(
        "bind {}\ndir {}\n{SETTINGS}{logins}{source}",
        server.host.address,
        server.data().display()
    );
    std::fs::write(configuration(server), text).unwrap();
}

/// Starts the Sentinel on a server's host. That of the first region monitors its server.
pub fn start_sentinel(server: &Server, log: &Path) -> Program {
    let address = &server.host.address;
    let path = server.directory().join("sentinel.conf");
    let mut text = format!("bind {address}\nprotected-mode no\n");
    if server.region == 0 {
        text += &format!(
            "sentinel monitor shop {address} 6379 1\nsentinel down-after-milliseconds shop 1000\n\
             sentinel auth-user shop sentinel-{}\nsentinel auth-pass shop {PASSWORD}\n",
            REGIONS[0]
        );
    }

    std::fs::write(&path, text).unwrap();
    let mut command = Command::new(program());
    server
        .host
        .run(|| Program::start(command.arg(&path).arg("--sentinel"), "a Sentinel", log))
}

/// The steps of all rejoins, among other things that the server has done.
pub fn steps(server: &Server) -> Vec<String> {
    let log = std::fs::read_to_string(server.log()).unwrap();
    let found = log
        .lines()
        .filter_map(|line| STEPS.into_iter().find(|step| line.contains(step)));
    found.map(|step| format!("the log has `{step}`")).collect()
}

/// The files that fences and rejoins have saved.
pub fn saved(server: &Server) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(server.data())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.to_string_lossy().contains("dump.rdb.pointsman-"))
        .collect()
}

/// Makes the server a primary with the data of a saved file.
pub fn load_saved(server: &Server, file: &Path) {
    create(server, None);
    std::fs::copy(file, server.data().join("dump.rdb")).unwrap();
    let text = std::fs::read_to_string(configuration(server)).unwrap();
    std::fs::write(configuration(server), text + "appendonly no\n").unwrap();
}

pub fn promote(server: &Server) -> Result<(), String> {
    server
        .sql(&["REPLICAOF NO ONE", "CONFIG REWRITE"])
        .map(drop)
}

pub fn rows(server: &Server) -> Result<BTreeSet<u64>, String> {
    Ok(server
        .sql(&["SMEMBERS orders"])?
        .iter()
        .map(|row| row[0].parse().unwrap())
        .collect())
}

/// Address of the server that this one replicates from.
pub fn source(server: &Server) -> Option<String> {
    let lines = server.sql(&["INFO replication"]).ok()?.concat();
    let field = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name));
    field("master_link_status:up")
        .and(field("master_host:"))
        .map(str::to_owned)
}
