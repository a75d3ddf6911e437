//! What the command line prints for an operator: problems first, summaries, and next steps.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::net::TcpListener;
use std::time::Duration;

use pointsman_decide::view::Status;
use serde_json::{Value, json};

use crate::common::daemon::{Daemon, binary, complete, paste};
use crate::common::replicated::names;
use crate::common::{ports, until};

/// The regions `eu` and `us`, which check these ports, and the services `s0`, `s1` and so on. `s0`
/// has a lower TTL.
fn prepare(name: &str, [eu, us]: [u16; 2], services: usize) -> Daemon {
    let daemon = Daemon::prepare(name);
    let layers = |port: u16| format!("{{reach: [{{tcp: \"127.0.0.1:{port}\"}}]}}");
    let mut config = format!(
        "mode: act\nworkflows: [{{file: idle.yaml}}, {{file: move.yaml}}]\n\
         regions: {{eu: {{layers: {}}}, us: {{layers: {}}}}}\nservices:\n",
        layers(eu),
        layers(us)
    );
    for nth in 0..services {
        config.push_str(&format!(
"  s{nth}: {{names: [name{nth}.gtm.example.com], policy: {{failover: [eu, us]}}, ttl: {{min: 1s, \
 max: {}s}}, answers: {{eu: {{a: [192.0.2.1]}}, us: {{a: [192.0.2.2]}}}}}}\n",
if nth == 0 { 2 } else { 5 }));
    }

    daemon.write("pointsman.yaml", &complete(&config));
    daemon.write(
        "idle.yaml",
        "version: 1\nstages:\n  rest: {agent: wait, spec: {for: 5m}}\n",
    );
    daemon.write(
        "move.yaml",
        "version: 1\nstages:\n  dial: {agent: dial, spec: {service: s0}}\n",
    );
    daemon
}

/// A target that accepts connections, and its port.
fn target() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

#[test]
fn check_lists_alike_services_together() {
    let daemon = prepare("output-check", [1, 2], 300);
    let output = daemon.cli(&["check"]);
    assert!(
        output.succeeded() && output.out.lines().count() < 25,
        "{output}"
    );
    assert!(
        output.out.contains("\n  s0 (") && output.out.contains("\n  299 services: s1, "),
        "{output}"
    );
    let ttls = output.out.lines().filter(|line| line.contains("(TTL)"));
    assert!(
        ttls.zip([" 2 s ", " 5 s "])
            .filter(|(line, ttl)| line.contains(ttl))
            .count()
            == 2,
        "{output}"
    );
    assert_eq!(
        daemon
            .cli(&["check", "--all-services"])
            .out
            .matches("(TTL)")
            .count(),
        300
    );
    assert_eq!(
        daemon.cli_json::<Vec<serde_json::Value>>(&["check"]).len(),
        300
    );
}

#[test]
fn status_puts_problems_first_and_takes_a_filter() {
    let (_eu, port) = target();
    let mut daemon = prepare("output-status", [port, ports::free()], 60);
    daemon.start();
    until(
        "both regions to be measured",
        Duration::from_secs(30),
        || {
            let regions = daemon.cli_json::<Status>(&["status"]).regions;
            regions
                .iter()
                .map(|region| region.health.to_string())
                .eq(["healthy", "unreachable"])
        },
    );
    let begins_with_problem = |text: &str| {
        text.lines()
            .skip(1)
            .find(|line| !line.is_empty())
            .is_some_and(|line| line.starts_with("us is down"))
    };
    let output = daemon.cli(&["status"]);
    assert!(begins_with_problem(&output.out), "{output}");
    for heading in ["REGION", "CHECK"] {
        let first_row = output
            .out
            .lines()
            .skip_while(|line| !line.starts_with(heading))
            .nth(1)
            .unwrap();
        assert!(first_row.starts_with("us"), "{output}");
    }

    let counts_the_rest = |line: &str| names(line, "60") && line.contains("--output json");
    assert!(output.out.lines().any(counts_the_rest), "{output}");

    let output = daemon.cli(&["status", "--problems"]);
    assert!(
        output.out.contains("\nus/reach")
            && !output.out.contains("\neu")
            && !output.out.contains("SERVICE"),
        "{output}"
    );
    let output = daemon.cli(&["status", "NAME59.gtm"]);
    assert!(
        output.out.contains("\ns59 ")
            && !output.out.contains("\ns5 ")
            && !output.out.contains("REGION"),
        "{output}"
    );
    assert!(
        output.code == Some(1) && begins_with_problem(&output.out),
        "{output}"
    );
    let output = daemon.cli(&["status", "zebra"]);
    assert!(
        output.out.contains("zebra") && !output.out.contains("SERVICE"),
        "{output}"
    );
    assert_eq!(
        daemon.cli_json::<Status>(&["status", "s59"]).services.len(),
        1
    );
    assert_eq!(daemon.cli_json::<Status>(&["status"]).services.len(), 60);

    let output = daemon.cli(&["explain", "s1"]);
    let first = output.out.lines().next().unwrap();
    assert!(
        ["s1", "eu", "TTL"].iter().all(|it| names(first, it)),
        "{output}"
    );
}

#[test]
fn starting_and_steering_say_what_happens_next() {
    let (_target, port) = target();
    let mut daemon = prepare("output-next", [port, port], 1);
    daemon.start();
    until(
        "both regions to be healthy",
        Duration::from_secs(30),
        || daemon.cli(&["status"]).succeeded(),
    );
    let run = daemon.cli(&[
        "workflow", "run", "idle", "--from", "eu", "--to", "us", "--reason", "test",
    ]);
    let id = run.out.trim();
    assert!(
        daemon.cli(&["workflow", "show", id]).succeeded(),
        "standard output has only the ID: {run}"
    );
    let follow = format!(" workflow show {id}\n");
    assert!(
        ["eu", "us", "rest"].iter().all(|it| names(&run.err, it)) && run.err.ends_with(&follow),
        "{run}"
    );
    for (command, next) in [
        ("pause", "no other stage starts"),
        ("resume", "continues"),
        ("cancel", "next safe point"),
    ] {
        let output = daemon.cli(&["workflow", command, "--reason", "test"]);
        assert!(
            output.succeeded() && output.err.contains(next) && output.err.contains(&follow),
            "{output}"
        );
    }

    let drill = daemon.cli(&[
        "workflow", "drill", "move", "--from", "eu", "--to", "us", "--reason", "test",
    ]);
    assert!(
        drill.err.contains(" 1 %") && drill.err.contains(" 15 min"),
        "{drill}"
    );
}

#[test]
fn results_and_errors_are_json_on_request() {
    let (_target, port) = target();
    let mut daemon = prepare("output-json", [port, port], 1);
    let json = |daemon: &Daemon, line: &str, code: i32| -> Value {
        let output = daemon.cli(&line.split(' ').chain(["-o", "json"]).collect::<Vec<_>>());
        assert_eq!(output.code, Some(code), "{output}");
        serde_json::from_str(&output.out).unwrap_or_else(|why| panic!("{line}: {why}: {output}"))
    };
    assert!(json(&daemon, "status", 3)["error"].is_string());
    daemon.start();
    until("us to be healthy", Duration::from_secs(20), || {
        daemon.health("us") == "healthy"
    });
    for order in [
        "dial s0 us=100",
        "region hold eu --expires 1h",
        "automation off --expires 1h",
        "automation on",
    ] {
        assert!(json(&daemon, &format!("{order} --reason test"), 0)["message"].is_string());
    }

    let id = json(
        &daemon,
        "workflow run idle --from eu --to us --reason test",
        0,
    )["execution"]
        .clone();
    assert_eq!(id, daemon.executions()[0].id.to_string());
    assert!(json(&daemon, "reload", 0)["message"].is_string());
    assert_eq!(
        json(&daemon, "workflow lint", 0)["files"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    assert!(json(&daemon, "region release nowhere --reason test", 1)["error"].is_string());

    let place = |error: &Value| {
        let mut all = error["diagnostics"].as_array().unwrap().iter();
        let first = all.find(|it| it["severity"] == "error").unwrap();
        json!([
            first["file"].as_str().unwrap().rsplit('/').next(),
            first["line"],
            first["column"]
        ])
    };

    daemon.write("idle.yaml", "version: 1\nstages:\n  rest: {agent: sleep}\n");
    for command in ["check", "workflow lint", "reload"] {
        assert_eq!(
            place(&json(&daemon, command, 1)),
            json!(["idle.yaml", 3, 17]),
            "{command}"
        );
    }
}

#[test]
fn the_commands_that_people_guess_work() {
    let (_eu, eu) = target();
    let (_us, us) = target();
    let mut daemon = prepare("output-guesses", [eu, us], 1);
    assert_eq!(daemon.run(&["validate"]).out, daemon.run(&["check"]).out);
    assert_eq!(daemon.run(&["version"]).out, daemon.run(&["--version"]).out);

    daemon.start();
    let regions = daemon.run(&["region", "list"]).out;
    assert!(names(&regions, "eu") && names(&regions, "us"), "{regions}");
    assert!(regions.starts_with("REGION") && !names(&regions, "s0"));
    assert_eq!(daemon.cli_json::<Vec<Value>>(&["region", "list"]).len(), 2);
    let sites = daemon.run(&["site", "list"]).out;
    assert!(sites.contains(&daemon.status().site), "{sites}");
    assert!(names(&daemon.run(&["workflow", "status"]).out, "idle"));

    let drain = daemon.cli(&["drain", "eu"]);
    assert_eq!(drain.code, Some(2));
    assert!(drain.err.contains("pointsman region drain"), "{drain}");
}

#[test]
fn an_export_to_a_full_disk_fails_and_other_commands_only_warn() {
    for (command, code) in [("schema", 3), ("version", 0)] {
        let full_disk = std::fs::File::create("/dev/full").unwrap();
        let output = binary().arg(command).stdout(full_disk).output().unwrap();

        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("No space left"));
    }
}

#[test]
fn a_watched_status_repeats_until_nobody_reads_it() {
    let (_eu, eu) = target();
    let mut daemon = prepare("output-watch", [eu, ports::free()], 1);
    daemon.start();
    daemon.until_health("us", "unreachable");

    let config = daemon.config();
    let watched = paste(&format!(
        "pointsman -c {config:?} status --watch | /bin/grep -m 2 '^REGION '"
    ));
    assert_eq!(watched.out.lines().count(), 2, "{watched}");
}
