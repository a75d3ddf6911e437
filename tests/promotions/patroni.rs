//! Configures Patroni for a server, and gives it the orders that an operator could give.

use serde_json::{Map, Value, json};

use crate::common::{http, postgres_programs};
use crate::layout::{Product, REGIONS};
use crate::postgres::{SETTINGS, as_postgres};
use crate::server::Server;

pub fn command_line(server: &Server) -> Vec<String> {
    // As process 1 of its namespace, Patroni logs from a handler of SIGCHLD, which can deadlock on
    // the queue of its log. So a shell is process 1: it reaps orphans and passes SIGTERM on. The
    // signal interrupts the first `wait`.
    const INIT: &str = r#"patroni "$0" & trap 'kill $!' TERM; wait $!; wait $!"#;

    // Without a namespace, PR_SET_CHILD_SUBREAPER (36) keeps PostgreSQL among the shell's
    // descendants.
    const REAPER: &str = "import ctypes, os, sys; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0); \
                          os.execvp('sh', sys.argv[1:])";
    let mut description = as_postgres("/usr/bin/python3");
    description.extend(["-c", REAPER, "sh", "-c", INIT].map(str::to_owned));
    description.push(server.directory().join("patroni.yml").display().to_string());
    description
}

/// Writes the server's `patroni.yml`. `store` is the URL of etcd and `scope` the name of the
/// Patroni cluster, which is a standby cluster if it `follows` a server.
pub fn configure(server: &Server, store: &str, scope: &str, follows: Option<&Server>) {
    let address = &server.host.address;
    let parameters: Map<String, Value> = SETTINGS
        .iter()
        .map(|(name, value)| ((*name).to_owned(), json!(value)))
        .collect();
    let mut shared = json!({
        "ttl": 10, "loop_wait": 2, "retry_timeout": 4,
        "postgresql": {"use_pg_rewind": true, "use_slots": false, "parameters": parameters},
    });
    if let Some(writer) = follows {
        shared["standby_cluster"] = json!({"host": writer.host.address, "port": 5432, "create_replica_methods": ["basebackup"]});
    }

    let configuration = json!({
        "scope": scope,
        "name": REGIONS[server.region],
        "restapi": {"listen": format!("{address}:8008"), "connect_address": format!("{address}:8008")},
        "etcd3": {"hosts": [store.trim_start_matches("http://")]},
        "bootstrap": {"dcs": shared},
        "postgresql": {
            "listen": format!("{address}:5432"),
            "connect_address": format!("{address}:5432"),
            "data_dir": server.data(),
            "pgpass": server.directory().join("pgpass"),
            "bin_dir": postgres_programs(),
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "repl"}},
            "basebackup": ["no-sync", {"checkpoint": "fast"}],
        },
    });
    std::fs::write(
        server.directory().join("patroni.yml"),
        configuration.to_string(),
    )
    .unwrap();
}

/// Has Patroni promote the server, as `patronictl edit-config` or `patronictl failover` would.
pub fn promote(server: &Server) -> Result<(), String> {
    let (method, path, body) = match server.product {
        Product::SpanningPatroni => (
            "POST",
            "/failover",
            json!({"candidate": REGIONS[server.region]}),
        ),
        _ => ("PATCH", "/config", json!({"standby_cluster": null})),
    };
    match http::request(
        &format!("{}:8008", server.host.address),
        method,
        path,
        "",
        &body.to_string(),
    ) {
        Some((200, _)) => Ok(()),
        answer => Err(format!("{answer:?}")),
    }
}
