//! Creates, starts and copies Valkey servers. Redis stands in where Valkey is not installed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::common::{cache, find};
use crate::server::Server;

/// The settings that docs/how-to/fail-over-redis.md asks for, and a short timeout for an unresponsive primary.
const SETTINGS: &str = "protected-mode no
appendonly yes
appendfsync always
save \"\"
enable-protected-configs yes
repl-diskless-sync-delay 0
repl-ping-replica-period 1
repl-timeout 4
";

pub fn program() -> Option<PathBuf> {
    let valkey = cache().join("conda/bin/valkey-server");
    if valkey.exists() { Some(valkey) } else { find("redis-server", "redis-server", &[]) }
}

/// The configuration file is in the data directory, so that a restore brings back the server's role too.
fn configuration(server: &Server) -> PathBuf {
    server.data().join("valkey.conf")
}

pub fn command_line(server: &Server) -> Vec<String> {
    [program().unwrap(), configuration(server)].map(|path| path.display().to_string()).into()
}

/// Makes the server an empty primary, or a replica of `writer`.
pub fn create(server: &Server, writer: Option<&Server>) {
    server.erase();
    std::fs::create_dir(server.data()).unwrap();
    let source =
        writer.map_or_else(String::new, |writer| format!("replicaof {} 6379\n", writer.host.address));
    let text = format!("bind {}\ndir {}\n{SETTINGS}{source}", server.host.address, server.data().display());
    std::fs::write(configuration(server), text).unwrap();
}

pub fn promote(server: &Server) -> Result<(), String> {
    server.sql(&["REPLICAOF NO ONE", "CONFIG REWRITE"]).map(drop)
}

pub fn rows(server: &Server) -> Result<BTreeSet<u64>, String> {
    Ok(server.sql(&["SMEMBERS orders"])?.iter().map(|row| row[0].parse().unwrap()).collect())
}

/// Address of the server that this one replicates from.
pub fn source(server: &Server) -> Option<String> {
    let lines = server.sql(&["INFO replication"]).ok()?.concat();
    let field = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name));
    field("master_link_status:up").and(field("master_host:")).map(str::to_owned)
}
