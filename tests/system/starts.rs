//! Workflows that another program or the clock starts, with the shipped daemon.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_workflow::{Cause, State};
use serde_json::{Value, json};

use crate::common::daemon::{BINARY, at_time, binary};
use crate::common::deployment::Deployment;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(20);

/// A workflow that writes its initiator into a file, and sends the clients of one service
/// elsewhere.
const MOVE: &str = r#"
version: 1
parameters: {file: nobody}
stages:
  note: {agent: exec, spec: {command: [/usr/bin/touch, "<directory>/${file}"], idempotent: true}}
  dial: {agent: dial, spec: {service: cart}}
"#;

const CONFIG: &str = r#"
dns: {open_after: 1s}
defaults: {check: {interval: 300ms, timeout: 250ms, fall: 1, rise: 1}}
regions:
  west: {layers: {reach: [{tcp: {address: "<west>"}}]}}
  east: {layers: {reach: [{tcp: {address: "<east>"}}]}}
services:
  cart:
    names: [cart.gtm.example.com]
    policy: {failover: [west, east]}
    answers: {west: 192.0.2.1, east: 192.0.2.2}
workflows:
  - file: move.yaml
"#;

/// `starts`: a further key for the workflow's entry.
fn start(name: &str, starts: &str, command: Command) -> Deployment {
    let mut site = Deployment::new(name, &["west", "east"]).with_http();
    site.configure(&format!("{CONFIG}    {starts}\n"));
    site.write("move.yaml", MOVE);
    site.write("token", "hunter2\n");
    site.start_by(command);
    site
}

/// Requests a start as the manual shows it; returns the status and the answer.
fn ask(site: &Deployment, workflow: &str, token: &str, body: &str) -> (String, String) {
    let url = format!(
        "http://{}/v1/workflows/{workflow}/run",
        site.address("http")
    );
    let token = format!("Authorization: Bearer {token}");
    let mut curl = Command::new("curl");
    curl.args(["-s", "-w", "\n%{http_code}", "-d", body, "-H", &token, &url]);
    let output = String::from_utf8(curl.output().unwrap().stdout).unwrap();
    let (output, status) = output.rsplit_once('\n').unwrap();
    (status.to_owned(), output.to_owned())
}

#[test]
fn secrets_and_control_characters_are_not_exposed() {
    let site = start("start-text", "webhook: {token: {file: token}}", binary());
    let spec = "{command: [/bin/sh, -xc, 'test -z \"$T\" || exit 78'], env: {T: {file: api}}, \
                idempotent: true}";
    site.daemon.write(
        "move.yaml",
        &format!("version: 1\nstages:\n  leak: {{agent: exec, spec: {spec}}}\n"),
    );
    site.daemon.write("api", "SEKRET0123456789");
    site.daemon.run(&["reload"]);

    // Counters exist before their first event.
    let refused =
        "pointsman_stages_total{workflow=\"move\",stage=\"leak\",outcome=\"not_applied\"}";
    for counter in [
        refused,
        "pointsman_flips_total{region=\"west\",to=\"unreachable\"}",
        "pointsman_executions_total{workflow=\"move\",state=\"failed\"}",
    ] {
        assert_eq!(site.daemon.metric(counter), Some(0.0), "{counter}");
    }

    assert_eq!(
        ask(
            &site,
            "move",
            "hunter2",
            r#"{"from": "west", "reason": "a\u001b[2Jb"}"#
        )
        .0,
        "200"
    );
    until("the stage to fail", PATIENCE, || {
        site.daemon.executions()[0].state == State::Paused
    });
    assert_eq!(site.daemon.metric(refused), Some(1.0));
    let store = std::fs::read(site.daemon.directory().join("state/pointsman.redb")).unwrap();
    let shown = site.daemon.cli(&["workflow", "show"]).out;
    assert!(
        shown.contains("test -z ***") && shown.contains("a\\x1b[2Jb"),
        "{shown}"
    );
    let api = site.daemon.get("/v1/executions").to_string();
    assert!(!api.contains("\\u001b"), "{api}");
    for text in [
        site.daemon.log(),
        api,
        String::from_utf8_lossy(&store).into_owned(),
    ] {
        assert!(!text.contains("SEKRET"));
    }
}

#[test]
fn another_program_starts_a_workflow_with_its_token() {
    let site = start("start-webhook", "webhook: {token: {file: token}}", binary());
    let body =
        r#"{"from": "west", "reason": "work is announced", "parameters": {"file": "webhook"}}"#;
    for (workflow, token, body, status, why) in [
        (
            "move",
            "hunter3",
            body,
            "401",
            "unknown name or wrong token",
        ),
        (
            "mvoe",
            "hunter2",
            body,
            "401",
            "unknown name or wrong token",
        ),
        ("move", "hunter2", "west", "400", "Expected JSON like"),
        (
            "move",
            "hunter2",
            r#"{"from": "west"}"#,
            "400",
            "missing field `reason`",
        ),
        (
            "move",
            "hunter2",
            r#"{"from": "wset", "reason": "x"}"#,
            "409",
            "region `wset`",
        ),
        (
            "move",
            "hunter2",
            r#"{"from": "west", "reason": "x", "parameters": {"fiel": "y"}}"#,
            "409",
            "the workflow has no parameter `fiel`; it has file",
        ),
        (
            "move",
            "hunter2",
            r#"{"from": "west", "reason": "x", "parameters": {"file": "../x"}}"#,
            "409",
            "`pattern`",
        ),
    ] {
        let (found, output) = ask(&site, workflow, token, body);
        assert!(
            found == status && output.contains(why),
            "{body}: {found} {output}"
        );
    }

    assert!(site.daemon.executions().is_empty(), "nothing has started");
    assert_eq!(site.daemon.events("api.denied").len(), 2);
    assert_eq!(site.daemon.events("audit.refused").len(), 5);

    let (status, output) = ask(&site, "move", "hunter2", body);
    assert!(
        status == "200" && output.contains("move-"),
        "{status} {output}"
    );
    until("the execution to be over", PATIENCE, || {
        site.daemon.executions()[0].state == State::Succeeded
    });
    let Cause::Person(by) = site.daemon.executions()[0].cause.clone() else {
        panic!("nothing has flipped")
    };

    assert_eq!(
        (by.who.as_str(), by.why.as_str()),
        ("webhook", "work is announced (with file=webhook)")
    );
    assert!(site.daemon.directory().join("webhook").exists());
    assert_eq!(site.daemon.addresses("cart.gtm.example.com"), ["192.0.2.2"]);
}

#[test]
fn a_schedule_starts_a_drill() {
    let soon = at_time(Path::new(BINARY), "2030-01-07T08:59:50Z".parse().unwrap());
    let starts = "schedule: {from: west, at: [\"09:00\"], drill: {percent: 5, lasts: 2s}}";
    let site = start("start-schedule", starts, soon);
    until("the drill to have passed", PATIENCE, || {
        site.daemon
            .executions()
            .iter()
            .any(|execution| execution.state == State::Succeeded)
    });
    let drill = &site.daemon.executions()[0];
    let Cause::Person(by) = &drill.cause else {
        panic!("nothing has flipped")
    };

    assert_eq!(
        (drill.workflow.as_str(), by.who.as_str()),
        ("move-drill", "schedule")
    );
    assert!(
        !site.daemon.directory().join("nobody").exists(),
        "a drill runs no program"
    );
    assert_eq!(site.daemon.event("schedule.started")["workflow"], "move");
    let output = site.daemon.cli(&["workflow", "list"]);
    assert!(
        output.out.contains("a drill ") && output.out.contains("(next: 2030-01-08T09:00:00Z)"),
        "{output}"
    );
}

#[test]
fn a_plan_lists_blockers_and_changes_nothing() {
    let site = start("start-plan", "", binary());
    let plan = ["workflow", "plan", "move", "--from", "west"];
    let blockers = || site.daemon.cli_json::<Value>(&plan)["obstacles"].clone();
    until("the agents to be tested", PATIENCE, || {
        blockers() == json!([])
    });
    for order in [&["automation", "off"][..], &["region", "drain", "east"]] {
        assert!(
            site.daemon
                .cli(&[order, &["--expires", "1h", "--reason", "work"]].concat())
                .succeeded()
        );
    }

    for text in [blockers().to_string(), site.daemon.run(&plan).out] {
        assert!(
            ["automation", "east", "drained"]
                .iter()
                .all(|it| text.contains(it)),
            "{text}"
        );
    }

    assert!(
        site.daemon.executions().is_empty() && !site.daemon.directory().join("nobody").exists()
    );
}

#[test]
fn a_failed_verification_fails_its_stage_and_the_final_wait_completes() {
    let site = start("start-verify", "", binary());
    let text = r#"
version: 1
stages:
  one:
    agent: wait
    timeout: 3s
    on_failure: continue
    spec: {until: {http: {url: "http://<http>/v1/leave/${activate}"}}}
    verify: {until: {http: {url: "http://<http>/v1/leave/${stage}"}}}
  complain:
    agent: exec
    when: {failed: [one]}
    on_failure: abort
    spec: {command: [/bin/sh, -c, "touch <directory>/complained; exit 78"], idempotent: true}
finally:
  settle: {agent: wait, spec: {for: 300ms}}
"#;
    site.write("move.yaml", text);
    for command in [
        &["reload"][..],
        &[
            "workflow", "run", "move", "--from", "west", "--reason", "test",
        ],
    ] {
        site.daemon.run(command);
    }

    until("the execution to be over", PATIENCE, || {
        site.daemon.executions()[0].state.is_over()
    });
    let stages = site.daemon.executions().remove(0).stages;
    let states: Vec<&str> = stages.iter().map(|stage| stage.state.as_str()).collect();
    assert_eq!(
        states,
        ["applied", "failed", "failed", "applied"],
        "{stages:#?}"
    );
    assert!(site.daemon.directory().join("complained").exists());
}
