//! Regions report their load to the shipped daemon, and `region drain --wait` waits for it to
//! leave.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use pointsman_io::Clock;
use serde_json::{Value, json};

use crate::common::daemon::{CommandOutput, binary};
use crate::common::deployment::Deployment;
use crate::common::servers::Server;
use crate::common::{Program, Scratch, find, http, ports, until};

const PATIENCE: Duration = Duration::from_secs(60);
const PUSH: &str = "capacity: 200, load: {push: {token: {file: token}}}";
const DRAIN: [&str; 7] = [
    "region",
    "drain",
    "west",
    "--expires",
    "1h",
    "--reason",
    "test",
];

const CONFIG: &str = "
dns: {open_after: 1s}
defaults: {check: {interval: 2s, timeout: 2s, rise: 1}}
workflows: [{file: move.yaml}]
";

/// A daemon with the healthy regions `west` and `east`. `west`: that region's keys besides
/// `layers`.
fn start(name: &str, west: &str) -> Deployment {
    let mut site = Deployment::new(name, &["west", "east"]).with_http();
    site.write("token", "hunter2\n");
    site.write(
        "move.yaml",
        "version: 1\nname: move\nstages: {dial: {agent: dial, spec: {service: shop}}}\n",
    );
    configure(&site, [("west", west), ("east", "")]);
    site.start();
    site
}

fn configure(site: &Deployment, regions: [(&str, &str); 2]) {
    let regions = regions.map(|(name, keys)| {
        format!("  {name}: {{layers: {{reach: [{{tcp: '<{name}>'}}]}}, {keys}}}\n")
    });
    site.configure(&format!("{CONFIG}regions:\n{}", regions.concat()));
}

fn post(site: &Deployment, region: &str, token: &str, body: &str) -> (u16, String) {
    let address = site.daemon.http.unwrap().to_string();
    let path = format!("/v1/load/{region}");
    http::request(
        &address,
        "POST",
        &path,
        &format!("authorization: Bearer {token}\r\n"),
        body,
    )
    .unwrap()
}

/// Reports the load of `west`, and waits until the daemon has it.
fn push(site: &Deployment, load: f64) {
    let body = json!({"load": load}).to_string();
    until("the report to be accepted", PATIENCE, || {
        post(site, "west", "hunter2", &body).0 == 200
    });
    until("the load", PATIENCE, || west_load(site)["value"] == load);
}

/// Starts `region drain` with these options, and returns once the drain is in force.
fn drain(site: &Deployment, options: &[&str]) -> Child {
    let mut command = binary();
    command
        .arg("--config")
        .arg(site.daemon.config())
        .args(DRAIN)
        .args(options);
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    until("the drain", PATIENCE, || {
        west_load(site)["drain"]["cause"] == "drained"
    });
    child
}

fn west_load(site: &Deployment) -> Value {
    site.daemon.region("west")["load"].clone()
}

fn end(child: Child) -> CommandOutput {
    child.wait_with_output().unwrap().into()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    parts
        .iter()
        .for_each(|part| assert!(words.contains(part), "`{part}` is missing in:\n{text}"));
}

#[test]
fn pushed_load_is_shown_until_it_is_stale() {
    let site = start("load-push", PUSH);
    let daemon = &site.daemon;
    let metric = |name: &str| daemon.metric(&format!("pointsman_region_{name}{{region=\"west\"}}"));
    assert_eq!(
        (&west_load(&site)["state"], metric("load_stale")),
        (&json!("waiting"), Some(0.0))
    );
    push(&site, 50.0);
    for (region, token, body, status, message) in [
        ("west", "guess", r#"{"load": 1}"#, 401, "wrong token"),
        ("east", "hunter2", r#"{"load": 1}"#, 401, "wrong token"),
        (
            "west",
            "hunter2",
            r#"{"load": -1}"#,
            400,
            "-1 is not a load",
        ),
        (
            "west",
            "hunter2",
            r#"{"load": 1e999}"#,
            400,
            "a report looks like",
        ),
        (
            "west",
            "hunter2",
            r#"{"load": "7"}"#,
            400,
            "a report looks like",
        ),
        ("west", "hunter2", "", 400, "a report looks like"),
        (
            "west",
            "hunter2",
            r#"{"load": 1, "age_seconds": -1}"#,
            400,
            "`age_seconds` must be",
        ),
    ] {
        let answer = post(&site, region, token, body);
        assert!(
            answer.0 == status && answer.1.contains(message),
            "{body}: {answer:?}"
        );
    }

    until("the refusal", PATIENCE, || {
        west_load(&site)["error"].is_string()
    });
    assert_has(
        &daemon.cli(&["status"]).out,
        &["west 50 200 25 % 80 %", "last error: a report was refused"],
    );
    assert_has(
        &daemon.cli(&["probe", "west/load"]).out,
        &["load: 50 of 200 (25 %)"],
    );
    assert_eq!(
        ["load", "capacity", "utilisation_ratio"].map(metric),
        [50.0, 200.0, 0.25].map(Some)
    );
    until("the page", PATIENCE, || {
        daemon.get("/v1/page/region?name=west")["view"]["load"]["view"]["value"] == 50.0
    });

    // The regions change their numbers.
    configure(
        &site,
        [
            ("east", PUSH),
            ("west", &PUSH.replace("}}}", "}}, stale_after: 3s}")),
        ],
    );
    daemon.run(&["reload"]);
    push(&site, 70.0);
    assert_eq!(daemon.region("east")["load"]["value"], Value::Null);
    until("stale load", PATIENCE, || {
        daemon.log().contains("load.stale")
    });
    daemon.until_problem("stale_load", Some("west"));
    assert!(metric("load_stale") == Some(1.0) && metric("load").unwrap().is_nan());
    assert_eq!(daemon.cli(&["probe", "west/load"]).code, Some(3));
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["192.0.2.1"]);
    push(&site, 70.0);
    until("fresh load", PATIENCE, || {
        daemon.log().contains("load.fresh")
    });
}

#[test]
fn a_drain_waits_for_the_load_to_leave() {
    let mut site = start("load-wait", PUSH);
    let refused = site.daemon.cli(&[
        "region",
        "drain",
        "east",
        "--expires",
        "1h",
        "--reason",
        "test",
        "--wait",
    ]);
    assert_eq!(
        (refused.code, &site.daemon.region("east")["duty"]),
        (Some(1), &json!("active")),
        "{refused}"
    );
    assert_has(&refused.err, &["nothing was drained", "has no `load`"]);

    push(&site, 100.0);
    let late = end(drain(&site, &["--wait", "--timeout", "1s"]));
    assert_eq!(
        (late.code, &site.daemon.region("west")["duty"]),
        (Some(4), &json!("drained")),
        "{late}"
    );
    assert_has(
        &late.err,
        &["west stays drained, but after 1s 0 % of the load of 100 has left"],
    );
    push(&site, 40.0);
    until("half of the load", PATIENCE, || {
        west_load(&site)["drain"]["reached"][0].is_object()
    });
    assert_has(
        &site.daemon.cli(&["status"]).out,
        &["the load was 100 when west was drained", "50 % after"],
    );

    // A new process has the measurement, but no load.
    site.daemon.stop();
    site.daemon.start();
    let unknown = end(drain(
        &site,
        &["--wait=50%", "--timeout", "1s", "-o", "json"],
    ));
    assert_eq!(unknown.code, Some(4), "{unknown}");
    assert_has(
        &unknown.err,
        &["0 s: the load is unknown: no load has arrived yet"],
    );
    assert_eq!(
        serde_json::from_str::<Value>(&unknown.out).unwrap()["load"]["drain"]["baseline"],
        100.0
    );

    let mut waits = drain(&site, &["--wait", "--timeout", "60s"]);
    push(&site, 11.0);
    std::thread::sleep(Duration::from_secs(1));
    assert!(waits.try_wait().unwrap().is_none());
    site.daemon.stop();
    site.daemon.start();
    push(&site, 10.0);
    let done = end(waits);
    assert!(done.succeeded(), "{done}");
    assert_has(
        &done.out,
        &["west is drained: 90 % of the load of 100 has left"],
    );

    let release = ["region", "release", "west", "--reason", "test"];
    site.daemon.run(&release);
    let waits = drain(&site, &["--wait", "--timeout", "60s"]);
    site.daemon.run(&release);
    let released = end(waits);
    assert_eq!(released.code, Some(1), "{released}");
    assert_has(&released.err, &["west is not drained any more"]);
}

#[test]
fn a_report_says_when_the_load_had_left() {
    let mut site = start("load-report", PUSH);
    push(&site, 100.0);
    site.daemon
        .order(&["workflow", "run", "move", "--from", "west", "--to", "east"]);
    until("the dial", PATIENCE, || {
        west_load(&site)["drain"].is_object()
    });
    push(&site, 7.0);
    until("90 % of the load", PATIENCE, || {
        west_load(&site)["drain"]["reached"][1].is_object()
    });
    let report: Value = site.daemon.cli_json(&["workflow", "report"]);
    assert_eq!(report["drain"]["reached"][1]["percent"], 90.0);
    let file = site.daemon.directory().join("report.html");
    site.daemon
        .run(&["workflow", "report", "--html", file.to_str().unwrap()]);
    assert_has(
        &std::fs::read_to_string(file).unwrap(),
        &["<dt>90 % of the load left</dt><dd>after "],
    );
    let figures = [
        "load at the start 100 when move-",
        "50 % of the load left after",
        "load that left 93 % after",
    ];
    assert_has(&site.daemon.cli(&["workflow", "report"]).out, &figures);
    site.daemon.stop();
    assert_has(&site.daemon.cli(&["workflow", "report"]).out, &figures);
}

#[test]
fn load_comes_from_a_real_prometheus_with_the_age_of_its_samples() {
    let prometheus = find("prometheus", "prometheus", &[]);
    let scratch = Scratch::new("load-prometheus");
    let at = |name: &str| scratch.path().join(name);
    let old = Clock.now().wall.as_millisecond() - 130_000;
    let is_up = Arc::new(AtomicBool::new(true));
    let answers = Arc::clone(&is_up);
    let has_errors = Arc::new(AtomicBool::new(true));
    let counts_errors = Arc::clone(&has_errors);
    let metrics = move || {
        let errors = if counts_errors.load(Ordering::Relaxed) {
            "errors 0\n"
        } else {
            ""
        };
        let status = if answers.load(Ordering::Relaxed) {
            StatusCode::OK
        } else {
            StatusCode::BAD_GATEWAY
        };
        std::future::ready((
            status,
            format!("busy{{host=\"a\"}} 30\nbusy{{host=\"b\"}} 20\nold 9 {old}\n{errors}"),
        ))
    };

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let target = runtime.block_on(Server::http(
        axum::Router::new().route("/metrics", axum::routing::get(metrics)),
    ));
    let jobs = format!(
        "[{{job_name: it, static_configs: [{{targets: [\"{}\"]}}]}}]",
        target.address
    );
    std::fs::write(
        at("prometheus.yml"),
        format!("global: {{scrape_interval: 1s}}\nscrape_configs: {jobs}\n"),
    )
    .unwrap();
    let port = ports::free();
    let mut command = std::process::Command::new(prometheus);
    command
        .arg(format!("--config.file={}", at("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", at("data").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = Program::start(&mut command, "prometheus", &at("prometheus.log"));

    let keys = |query: &str| {
        format!(
            "capacity: 200, load: {{prometheus: {{url: \"http://127.0.0.1:{port}\", query: \
             '{query}', interval: 2s}}}}"
        )
    };
    let site = start("load-query", &keys("sum(busy)"));
    until("the load", PATIENCE, || west_load(&site)["value"] == 50.0);
    let probe = |query: &str| {
        configure(&site, [("west", &keys(query)), ("east", "")]);
        site.daemon.cli(&["probe", "west/load"])
    };
    for (query, code, message) in [
        (
            "sum(avg_over_time(busy[1m])) + (sum(never) or vector(0))",
            0,
            "load: 50 of 200 (25 %)",
        ),
        ("vector(20)", 0, "load: 20 of 200"),
        ("sum(busy) + sum(old)", 3, "the last load, 59, is 2 min"),
        ("busy", 3, "the query gives 2 series"),
        ("never", 3, "the query has no result"),
        ("sum(never) or vector(0)", 3, "have ended"),
        ("-sum(busy)", 3, "-50 is not a load"),
        ("sum(busy) / 0", 3, "inf is not a load"),
        ("sum(", 3, "Prometheus refuses the query"),
    ] {
        let output = probe(query);
        assert!(
            output.code == Some(code) && output.out.contains(message),
            "{query}: {output}"
        );
    }

    has_errors.store(false, Ordering::Relaxed);
    until("a series to end", PATIENCE, || {
        probe("errors").out.contains("no result")
    });
    let without_errors = "sum(busy) - (sum(max_over_time(errors[5m])) or vector(0))";
    assert_has(&probe(without_errors).out, &["load: 50 of 200"]);
    assert_has(
        &probe("sum(busy) - sum(max_over_time(errors[5m]))").out,
        &["have ended"],
    );
    is_up.store(false, Ordering::Relaxed);
    until("the error", PATIENCE, || {
        west_load(&site)["error"] == "the query has no result"
    });
    assert_eq!(site.daemon.health("west"), "healthy");
    assert_has(&probe("sum(avg_over_time(busy[5m]))").out, &["have ended"]);
    assert_has(
        &probe("sum(avg_over_time(busy[5m])) or vector(0)").out,
        &["have ended"],
    );
}
