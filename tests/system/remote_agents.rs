//! Stages that agents on other machines carry out: the shipped one, and the one-page example in
//! Python.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pointsman_agent::Worker;
use pointsman_workflow::State;
use serde_json::json;

use crate::common::daemon::{Daemon, binary, complete};
use crate::common::{ports, until};

const PATIENCE: Duration = Duration::from_secs(20);

/// A process that ends with the test.
struct Agent(Child);

impl Agent {
    fn start(mut command: Command, address: SocketAddr) -> Self {
        let child = command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        until("the agent to listen", PATIENCE, || {
            TcpStream::connect(address).is_ok()
        });
        Self(child)
    }

    fn example(directory: &Path, address: SocketAddr) -> Self {
        let mut python = Command::new("python3");
        python.arg(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("config/agent.py"));
        python
            .arg(address.port().to_string())
            .args(["token", "python"].map(|name| directory.join(name)));
        Self::start(python, address)
    }

    fn shipped(directory: &Path, address: SocketAddr) -> Self {
        let mut command = binary();
        let token = directory.join("token");
        let state = directory.join("agent");
        command.args(["agent", "run", "--listen", &address.to_string()]);
        Self::start(
            {
                command.arg("--token").arg(token).arg("--state").arg(state);
                command
            },
            address,
        )
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], ports::free()))
}

fn test(address: SocketAddr, token: &Path, more: &[&str]) -> (bool, String) {
    let mut command = binary();
    command
        .args(["agent", "test", &format!("http://{address}"), "--token"])
        .arg(token)
        .args(more);
    let output = command.output().unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap(),
    )
}

#[test]
fn the_shipped_agent_and_the_example_pass_the_test() {
    let scratch = Daemon::prepare("agent-test");
    scratch.write("token", "hunter2\n");
    let directory = scratch.directory().to_owned();
    let token = scratch.directory().join("token");
    let shipped = address();
    let _shipped = Agent::shipped(&directory, shipped);
    let example = address();
    let _example = Agent::example(&directory, example);
    for address in [shipped, example] {
        // Twice: what an agent remembers of an earlier test must not matter.
        for _ in 0..2 {
            let (passed, output) = test(address, &token, &[]);
            assert!(
                passed && output.lines().count() == 9,
                "{address}:\n{output}"
            );
        }
    }

    // No agent listens at this address.
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let place = other.local_addr().unwrap();
    drop(other);
    let (passed, output) = test(place, &token, &[]);
    assert!(!passed && output.contains("connection refused"), "{output}");
}

#[test]
fn an_agent_that_loses_its_state_when_killed_fails_the_test() {
    let scratch = Daemon::prepare("agent-restart");
    let address = address();
    scratch.write("token", "hunter2\n");
    let directory = scratch.directory();
    let mut agent = Agent::shipped(directory, address);
    for forgets in [false, true] {
        let token = directory.join("token");
        let kill = format!("kill -9 {}", agent.0.id());
        let tested = std::thread::spawn(move || test(address, &token, &["--restart", &kill]));
        until("the agent to be killed", PATIENCE, || {
            agent.0.try_wait().unwrap().is_some()
        });
        if forgets {
            std::fs::remove_dir_all(directory.join("agent")).unwrap();
        }

        agent = Agent::shipped(directory, address);
        let (passed, output) = tested.join().unwrap();
        assert_eq!(
            (passed, output.matches("FAILED").count()),
            if forgets { (false, 3) } else { (true, 0) },
            "{output}"
        );
    }
}

/// The promotion may have happened, and the database does not answer: no number of checks makes
/// that "not applied".
#[tokio::test]
async fn an_observation_that_cannot_reach_the_database_leaves_the_outcome_unknown() {
    let scratch = Daemon::prepare("agent-doubt");
    let worker = Worker::open(&scratch.directory().join("agent"), None).unwrap();
    let lost = json!({"exec": {"argv": ["/bin/false"], "env": {}, "idempotent": false}});
    let target = json!({"address": {"host": "127.0.0.1", "port": ports::free()}, "user": "u", "database": "d", "tls": "disable"});
    let promotion = json!({"database": {"cluster": "db", "role": "writer", "region": "us", "unreachable_writer": "ask",
        "nodes": [{"region": "us", "target": target}], "application": {"roles": []}}});
    for (index, (act, op)) in [
        ("apply", &lost),
        ("observe", &promotion),
        ("observe", &promotion),
    ]
    .iter()
    .enumerate()
    {
        let order = json!({"execution": "move-1-abcd", "stage": "promote", "attempt": 1, "act": act, "op": op,
            "token": {"epoch": 1, "index": index}, "timeout_seconds": 2});
        let outcome = worker.take(serde_json::from_value(order).unwrap()).await;
        assert_eq!(outcome.kind_and_text().0, "unknown", "{index}: {outcome:?}");
    }
}

#[test]
fn an_agent_with_a_certificate_of_a_private_ca_is_trusted_by_that_ca() {
    let agent = address();
    let (daemon, _regions) = with_agent("agent-ca", agent);
    let directory = daemon.directory();
    let certificates = crate::common::servers::certificates(directory);
    let mut command = binary();
    command
        .args(["agent", "run", "--listen", &agent.to_string()])
        .current_dir(directory);
    command
        .args(["--token", "token", "--state", "agent", "--certificate"])
        .arg(&certificates.server.0);
    command.arg("--key").arg(&certificates.server.1);
    let _agent = Agent::start(command, agent);
    let stage = "{agent: exec, runs_on: in-west, spec: {command: [/bin/true], idempotent: true}}";
    daemon.write(
        "move.yaml",
        &format!("version: 1\nstages:\n  it: {stage}\n"),
    );
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let config = config.replace(
        &format!("\"http://{agent}\""),
        &format!("\"https://{agent}\"CA"),
    );
    let mut daemon = daemon;
    for (ca, is_trusted) in [
        (String::new(), false),
        (format!(", ca: {}", certificates.ca.display()), true),
    ] {
        daemon.write("pointsman.yaml", &config.replace("CA", &ca));
        daemon.start();
        until("healthy regions", PATIENCE, || {
            ["west", "east"]
                .iter()
                .all(|it| daemon.health(it) == "healthy")
        });
        let ready = daemon.cli(&["workflow", "ready"]);
        assert_eq!(ready.succeeded(), is_trusted, "{ready}");
        daemon.stop();
    }
}

#[test]
fn a_non_loopback_listener_needs_a_certificate() {
    let mut command = binary();
    let arguments = [
        "agent",
        "run",
        "--listen",
        "0.0.0.0:0",
        "--token",
        "/etc/hostname",
        "--state",
        "/nowhere",
    ];
    let output = command.args(arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let refusal = String::from_utf8(output.stderr).unwrap();
    assert!(
        refusal.contains("--certificate") && refusal.contains("--key"),
        "{refusal}"
    );
}

/// A workflow runs a program in the source region. The agent is killed while the program runs, and
/// again before it can report the result. The program runs once.
#[test]
fn a_stage_is_carried_out_once_although_its_agent_is_killed() {
    let agent = address();
    let (mut daemon, _regions) = with_agent("agent-killed", agent);
    let directory = daemon.directory().to_owned();

    // `observe` determines the program's outcome if the agent can no longer report it.
    daemon.write(
        "move.yaml",
        &format!(
            "\
version: 1
defaults: {{retry: {{initial_interval: 200ms, max_interval: 200ms}}}}
stages:
  freeze:
    agent: exec
    attempt_timeout: 3s
    runs_on: in-${{deactivate}}
    spec: {{command: [{0}/freeze], observe: [{0}/is-frozen]}}
  dial: {{agent: dial, spec: {{service: cart}}}}
",
            directory.display()
        ),
    );
    let place = directory.display();
    script(
        &directory.join("freeze"),
        &format!("echo began >> {place}/done; sleep 1; echo ended >> {place}/done"),
    );
    script(
        &directory.join("is-frozen"),
        &format!("grep -q ended {place}/done"),
    );
    let running = Agent::shipped(&directory, agent);
    begin(&mut daemon);
    until("the program to run", PATIENCE, || {
        directory.join("done").exists()
    });
    drop(running);
    let _again = Agent::shipped(&directory, agent);
    until("the execution to be over", PATIENCE, || {
        daemon.executions()[0].state.is_over()
    });
    assert_eq!(
        std::fs::read_to_string(directory.join("done")).unwrap(),
        "began\nended\n",
        "once means once"
    );
    assert_eq!(daemon.executions()[0].state, State::Succeeded);
}

#[test]
fn a_program_that_fails_runs_once_and_an_operator_is_asked() {
    for start in [Agent::shipped, Agent::example] {
        let agent = address();
        let (mut daemon, _regions) = with_agent("agent-fails", agent);
        let program = daemon.directory().join("freeze");
        let done = daemon.directory().join("done");
        script(
            &program,
            &format!("echo $WORD >> {}; exit 3", done.display()),
        );
        let spec = format!("{{command: [{}], env: {{WORD: ran}}}}", program.display());
        let stage =
            format!("{{agent: exec, runs_on: in-west, retry: {{max_interval: 1s}}, spec: {spec}}}");
        daemon.write(
            "move.yaml",
            &format!("version: 1\nstages: {{freeze: {stage}}}"),
        );
        let _agent = start(daemon.directory(), agent);
        begin(&mut daemon);
        until("an operator to be asked", PATIENCE, || {
            !daemon.executions()[0].decisions.is_empty()
        });
        let asked = daemon.executions().remove(0).decisions.remove(0).what;
        assert!(
            asked.starts_with("unresolved") && asked.ends_with(" 3"),
            "{asked}"
        );
        assert_eq!(std::fs::read_to_string(done).unwrap(), "ran\n");
        let output = daemon.cli(&["workflow", "cancel", "--reason", "enough"]);
        assert!(
            output.succeeded() && output.err.contains("resolve"),
            "{output}"
        );
        assert!(!daemon.executions()[0].state.is_over());
    }
}

/// A daemon with the agent `in-west` and a workflow `move` that is yet to be written, and its two
/// regions.
fn with_agent(name: &str, agent: SocketAddr) -> (Daemon, [TcpListener; 2]) {
    let regions = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [west, east] = regions
        .each_ref()
        .map(|region| region.local_addr().unwrap());
    let daemon = Daemon::prepare(name);
    let text = complete(&format!(
        "\
mode: act
dns: {{open_after: 1s}}
defaults: {{check: {{interval: 300ms, timeout: 250ms, fall: 1, rise: 1}}}}
regions:
  west: {{layers: {{reach: [{{tcp: {{address: \"{west}\"}}}}]}}}}
  east: {{layers: {{reach: [{{tcp: {{address: \"{east}\"}}}}]}}}}
services:
  cart:
    names: [cart.gtm.example.com]
    policy: {{failover: [west, east]}}
    answers: {{west: 192.0.2.1, east: 192.0.2.2}}
agents:
  in-west: {{url: \"http://{agent}\", token: {{file: token}}}}
workflows: [{{file: move.yaml}}]
"
    ));
    daemon.write("pointsman.yaml", &text);
    daemon.write("token", "hunter2\n");
    (daemon, regions)
}

fn begin(daemon: &mut Daemon) {
    daemon.start();
    until("both regions to be healthy", PATIENCE, || {
        ["west", "east"]
            .iter()
            .all(|region| daemon.health(region) == "healthy")
    });
    let output = daemon.cli(&[
        "workflow", "run", "move", "--from", "west", "--reason", "work",
    ]);
    assert_eq!(output.code, Some(0), "{}", output.err);
}

fn script(path: &Path, text: &str) {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::write(path, format!("#!/bin/sh\n{text}\n")).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}
