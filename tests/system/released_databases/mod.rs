//! Compatibility with the releases that stopped in the middle of a database failover or rejoin: see
//! `tests/released/README.md`.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod b5626cf3;
mod c53c162f;
mod fe94a44;
mod mixed;
mod mixed_sites;
mod open_incident;
mod r3c1bba51;
mod r794716e1;
mod sample;
mod v0_4_0;

use std::process::Command;

use serde_json::Value;

use crate::common::daemon::Daemon;
use crate::common::postgres::Postgres;
use crate::common::replicated::{has_succeeded, insert};
use crate::common::{PATIENCE, until};

/// The newest execution of a workflow, or null.
fn execution(daemon: &Daemon, workflow: &str) -> Value {
    let executions = daemon.get("/v1/executions");
    let executions = executions
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["workflow"] == workflow);
    let number = |it: &&Value| {
        it["id"]
            .as_str()
            .unwrap()
            .split('-')
            .nth(1)
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };

    executions.max_by_key(number).cloned().unwrap_or_default()
}

/// Approves the waiting execution of a workflow, which must then succeed without another question.
#[track_caller]
fn approve(daemon: &Daemon, workflow: &str) {
    let asked = execution(daemon, workflow)["decisions"].clone();
    daemon.run(&[
        "workflow", "approve", workflow, "--reason", "gone", "--owner", "ops",
    ]);
    let mut newest = Value::Null;
    until(
        "the execution to end or to need an operator",
        PATIENCE,
        || {
            newest = execution(daemon, workflow);
            newest["ended"].is_string()
                || (newest["decisions"].is_array() && newest["decisions"] != asked)
        },
    );
    assert!(has_succeeded(&newest), "{newest:#}");
}

/// Gives a standby all of the log that a sample has seen, whatever the version of PostgreSQL.
fn advance_log(primary: &Postgres, standby: &Postgres) {
    primary.sql("SELECT pg_switch_wal()");
    insert(primary, 1).unwrap();
    primary.wait_for(standby);
}

#[track_caller]
fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

/// A primary on this port and a standby on the next one. Stored positions name the system
/// identifier.
fn pair(address: &str, port: u16) -> [Postgres; 2] {
    let relocate = |server: &mut Postgres, port| {
        server.add_settings(&[
            &format!("listen_addresses = '{address}'"),
            &format!("port = {port}"),
        ]);
        server.host.address = address.to_owned();
        server.port = port;
        server.start();
    };

    let mut primary = Postgres::primary("primary");
    primary.shut_down();
    primary.set_system_identifier(port.into());

    // A stored plan would contain the absolute path of a password file.
    let access = "host all app samenet scram-sha-256\nhost all,replication all samenet trust\n";
    std::fs::write(primary.data().join("pg_hba.conf"), access).unwrap();
    relocate(&mut primary, port);
    let mut standby = primary.standby("standby");
    standby.shut_down();
    relocate(&mut standby, port + 1);
    primary.wait_for(&standby);
    [primary, standby]
}
