//! When the daemon runs its readiness tests of workflows.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::net::SocketAddr;
use std::time::Duration;

use pointsman_base::Timestamp;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::common::daemon::{Daemon, complete};
use crate::common::servers::Server;
use crate::common::{ports, until};

/// A daemon with the workflow `check`, which needs the program `hook`, and the workflow `idle`,
/// which only waits.
async fn started(name: &str) -> (Daemon, Server) {
    let target =
        Server::start(|mut client: TcpStream| async move { drop(client.read(&mut [0; 64]).await) })
            .await;
    let mut daemon = Daemon::prepare(name);
    let region = format!(
        "{{layers: {{reach: [{{tcp: \"127.0.0.1:{}\"}}]}}}}",
        target.port()
    );
    let config = format!(
        "mode: act\nregions: {{eu: {region}, us: {region}}}\n\
         workflows: [{{file: check.yaml}}, {{file: idle.yaml}}]\n"
    );
    let http = SocketAddr::from(([127, 0, 0, 1], ports::free()));
    let listen =
        format!("listen: {{dns: [\"127.0.0.1:0\"], http: \"{http}\", control: control.sock}}\n");
    daemon.write("pointsman.yaml", &complete(&(config + &listen)));
    daemon.http = Some(http);
    let hook = daemon.directory().join("hook");
    std::os::unix::fs::symlink("/bin/true", &hook).unwrap();
    daemon.write(
        "check.yaml",
        &format!("version: 1\nstages:\n  run: {{agent: exec, spec: {{command: [{hook:?}]}}}}\n"),
    );
    daemon.write(
        "idle.yaml",
        "version: 1\nstages:\n  rest: {agent: wait, spec: {for: 5m}}\n",
    );
    daemon.start();
    assert_eq!(daemon.cli(&["workflow", "ready"]).code, Some(0));
    (daemon, target)
}

fn tested_at(daemon: &Daemon) -> Timestamp {
    daemon.status().readiness[0].at
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_and_plan_test_at_once_even_while_another_workflow_runs() {
    let (daemon, _target) = started("ready-now").await;
    let run = daemon.cli(&[
        "workflow", "run", "idle", "--from", "eu", "--to", "us", "--reason", "test",
    ]);
    assert_eq!(run.code, Some(0), "{run}");
    let hook = daemon.directory().join("hook");
    std::fs::remove_file(&hook).unwrap();
    let ready = daemon.cli(&["workflow", "ready", "check"]);
    assert!(
        ready.code == Some(1) && ready.out.contains("check  not ready"),
        "{ready}"
    );
    std::os::unix::fs::symlink("/bin/true", &hook).unwrap();
    let plan: Value = daemon.cli_json(&["workflow", "plan", "check", "--from", "eu", "--to", "us"]);
    assert_eq!(plan["obstacles"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_an_execution_causes_a_test_and_the_http_port_does_not() {
    let (daemon, _target) = started("ready-after").await;
    let before = tested_at(&daemon);
    assert_eq!(daemon.request("POST", "/v1/readiness", "").unwrap().0, 404);
    assert_eq!(
        daemon
            .request("GET", "/v1/workflows/check/obstacles?from=eu&to=us", "")
            .unwrap()
            .0,
        200
    );
    assert_eq!(tested_at(&daemon), before);
    daemon.cli(&[
        "workflow", "run", "check", "--from", "eu", "--to", "us", "--reason", "test",
    ]);

    // The regular test is due only after a minute.
    until("another test", Duration::from_secs(20), || {
        tested_at(&daemon) > before
    });
}
