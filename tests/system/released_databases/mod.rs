//! Compatibility with the releases that stopped in the middle of a database failover or rejoin: see
//! `tests/released/README.md`.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod c53c162f;
mod fe94a44;
mod mixed;

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::common::daemon::Daemon;
use crate::common::postgres::Postgres;
use crate::common::until;

#[derive(Clone, Copy, PartialEq)]
enum Store {
    Embedded,
    Etcd,
}

impl Store {
    fn archive(self, samples: &Path) -> PathBuf {
        samples.join(if self == Self::Etcd { "etcd.tar.gz" } else { "embedded.tar.gz" })
    }
}

/// Waits until no other test uses an address, and keeps them off it until the result is dropped.
fn reserve(address: &str) -> UnixListener {
    let name = SocketAddr::from_abstract_name(format!("pointsman-test-{address}")).unwrap();
    let mut reservation = None;
    until("the address to be free", Duration::from_secs(300), || {
        reservation = UnixListener::bind_addr(&name).ok();
        reservation.is_some()
    });
    reservation.unwrap()
}

/// The only execution of a workflow, or null.
fn execution(daemon: &Daemon, workflow: &str) -> Value {
    let executions = daemon.get("/v1/executions");
    let mut executions = executions.as_array().unwrap().iter();
    executions.find(|it| it["workflow"] == workflow).cloned().unwrap_or_default()
}

#[track_caller]
fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

/// A primary on this port and a standby on the next one. Stored positions name the system identifier.
fn pair(address: &str, port: u16) -> Option<[Postgres; 2]> {
    let relocate = |server: &mut Postgres, port| {
        server.add_settings(&[&format!("listen_addresses = '{address}'"), &format!("port = {port}")]);
        (server.host.address, server.port) = (address.to_owned(), port);
        server.start();
    };
    let mut primary = Postgres::primary("primary")?;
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
    Some([primary, standby])
}
