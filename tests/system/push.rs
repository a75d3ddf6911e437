//! Targets that push their own health reports to the shipped daemon.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::common::deployment::Deployment;
use crate::common::until;
use serde_json::{Value, json};

const PATIENCE: Duration = Duration::from_secs(20);

/// `west` sends reports, and `east` is probed.
const CONFIG: &str = r#"
mode: answer
dns: {open_after: 1s}
defaults: {check: {interval: 300ms, timeout: 250ms, fall: 1, rise: 1}}
regions:
  west: {layers: {service: [{push: {name: orders, token: {file: token}, OPTIONS}}]}}
  east: {layers: {reach: [{tcp: {address: "<east>"}}]}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {failover: [west, east]}
    answers: {west: {a: [192.0.2.1]}, east: {a: [192.0.2.2]}}
    ttl: {min: 1s, max: 5s}
    failback: {auto: {after: 1s}}
"#;

fn start(name: &str, options: &str) -> Deployment {
    let mut site = Deployment::new(name, &["east"]).with_http();
    site.configure(&CONFIG.replace("OPTIONS", options));
    site.write("token", "hunter2\n");
    site.daemon.start();
    site
}

/// Sends a report; returns the status and body of the answer.
fn send(site: &Deployment, name: &str, token: &str, body: &str) -> (u16, String) {
    let authorization = if token.is_empty() {
        String::new()
    } else {
        format!("authorization: Bearer {token}\r\n")
    };
    let mut stream = TcpStream::connect(site.address("http")).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!(
        "POST /v1/push/{name} HTTP/1.1\r\nhost: pointsman\r\nconnection: close\r\n\
         {authorization}content-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).unwrap();

    // A refusal may arrive before the whole report is sent.
    let _ = stream.write_all(body.as_bytes());
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .unwrap_or_else(|| panic!("no answer: {answer}"));
    let body: Value = serde_json::from_str(body).unwrap();
    let words = body["said"]
        .as_str()
        .or(body["detail"].as_str())
        .unwrap()
        .to_owned();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), words)
}

/// Sends a report, and waits long enough before it that the rate limit allows it.
#[track_caller]
fn report(site: &Deployment, report: &Value) {
    std::thread::sleep(Duration::from_millis(110));
    let (status, description) = send(site, "orders", "hunter2", &report.to_string());
    assert_eq!(status, 200, "{description}");
}

fn why(site: &Deployment) -> String {
    site.daemon.region("west")["why"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn pass() -> Value {
    json!({"status": "pass"})
}

#[test]
fn answers_follow_pushed_reports() {
    let mut site = start("push", "ttl: 2s");
    assert_eq!(
        site.daemon.health("west"),
        "unknown",
        "until the first report"
    );
    report(
        &site,
        &json!({"status": "pass", "reason": "drained", "facts": {"lag_seconds": 0.5}}),
    );
    site.daemon.until_health("west", "healthy");
    let check = site.daemon.region("west")["checks"][0].clone();
    assert_eq!(check["name"], "west/service/orders");
    assert_eq!(check["reason"], "says pass: drained (lag_seconds 0.5)");
    assert_eq!(site.daemon.addresses("shop.gtm.example.com"), ["192.0.2.1"]);

    report(&site, &json!({"status": "fail", "reason": "disk full"}));
    site.daemon.until_health("west", "unreachable");
    assert!(why(&site).contains("disk full"), "{}", why(&site));
    assert_eq!(site.daemon.addresses("shop.gtm.example.com"), ["192.0.2.2"]);
    let probed = site.daemon.cli(&["probe", "west/service/orders"]);
    assert_eq!(probed.code, Some(1), "{probed}");
    assert!(probed.out.contains("disk full"), "{probed}");
    assert!(probed.out.contains("POST /v1/push/orders"), "{probed}");

    // Missing reports change nothing, and the reason is shown.
    site.daemon.until_health("west", "unknown");
    assert_eq!(site.daemon.region("west")["last_known"], "unreachable");
    assert_eq!(site.daemon.addresses("shop.gtm.example.com"), ["192.0.2.2"]);
    let description = "(a report is valid for 2s); the last one says fail: disk full";
    assert!(why(&site).contains(description), "{}", why(&site));

    // After ten intervals the log reports that once, and once more when it is over.
    let lines = |event: &str| site.daemon.log().matches(&format!("\"{event}\"")).count();
    until("the log to tell of it", PATIENCE, || {
        lines("check.unmeasured") > 0
    });
    std::thread::sleep(Duration::from_millis(1500));
    assert_eq!((lines("check.unmeasured"), lines("check.measured")), (1, 0));
    let told = site.daemon.event("check.unmeasured");
    assert_eq!(told["check"], "west/service/orders");

    // After a restart there is no report yet, and the region keeps its last known health.
    report(&site, &pass());
    site.daemon.until_health("west", "healthy");
    until("the log to tell of its end", PATIENCE, || {
        lines("check.measured") == 1
    });
    assert_eq!(lines("check.unmeasured"), 1);
    site.daemon.stop();
    site.daemon.start();
    let west = site.daemon.region("west");
    assert_eq!(
        (&west["health"], &west["last_known"]),
        (&json!("unknown"), &json!("healthy"))
    );
    report(&site, &pass());
    site.daemon.until_health("west", "healthy");
    let counted = "pointsman_push_reports_total{check=\"west/service/orders\",says=\"pass\"}";
    assert_eq!(site.daemon.metric(counted), Some(1.0));
    let age = site
        .daemon
        .metric("pointsman_push_age_seconds{check=\"west/service/orders\"}")
        .unwrap();
    assert!((0.0..10.0).contains(&age), "{age}");
}

#[test]
fn only_reports_with_the_token_are_accepted() {
    let site = start("push-token", "ttl: 1s");
    let good = pass().to_string();
    let (status, description) = send(&site, "orders", "", &good);
    assert_eq!(status, 401, "{description}");
    let wrong = send(&site, "orders", "hunter3", &good);
    assert_eq!(wrong.0, 401);
    assert_eq!(
        send(&site, "nobody", "hunter2", &good),
        wrong,
        "who guesses names learns nothing"
    );
    assert_eq!(send(&site, "orders", "hunter2", "pass").0, 400);
    assert_eq!(send(&site, "orders", "hunter2", &"x".repeat(20_000)).0, 413);
    assert_eq!(
        send(&site, "orders", "wrong", &"x".repeat(20_000)).0,
        401,
        "before the body is looked at"
    );
    let answer = site.daemon.request("GET", "/v1/push/orders", "").unwrap();
    assert_eq!(answer.0, 405, "nothing is to be read there");
    until("the refusals to be told", PATIENCE, || {
        why(&site).contains("refused since")
    });
    assert_eq!(
        site.daemon
            .metric("pointsman_push_refused_total{to=\"push\",why=\"denied\"}"),
        Some(4.0)
    );
    assert!(!site.daemon.log().contains("hunter"), "a token in the log");

    // The token changes without a restart.
    report(&site, &pass());
    site.daemon.write("token", "correct horse");
    assert_eq!(send(&site, "orders", "hunter2", &good).0, 401);
    std::thread::sleep(Duration::from_millis(110));
    assert_eq!(send(&site, "orders", "correct horse", &good).0, 200);
    std::fs::remove_file(site.daemon.directory().join("token")).unwrap();
    let (status, description) = send(&site, "orders", "correct horse", &good);
    assert_eq!(status, 503, "our own trouble: {description}");

    let mut slow = TcpStream::connect(site.address("http")).unwrap();
    site.daemon.write("token", "hunter2");
    slow.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = "POST /v1/push/orders HTTP/1.1\r\nhost: p\r\nauthorization: Bearer hunter2\r\n\
                content-length: 100\r\n\r\n{";
    slow.write_all(head.as_bytes()).unwrap();
    let mut answer = [0; 12];
    slow.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 408", "a body that never comes");
}

#[test]
fn missing_reports_withdraw_the_region_if_silence_is_fail() {
    let site = start("push-silence", "ttl: 1s, silence: fail");
    report(&site, &pass());
    site.daemon.until_health("west", "healthy");

    // The other region still answers, so the missing reports are not caused by the site's own
    // network.
    site.daemon.until_health("west", "unreachable");
    assert!(
        why(&site).contains(" 1s"),
        "the ttl is named: {}",
        why(&site)
    );
    assert_eq!(site.daemon.addresses("shop.gtm.example.com"), ["192.0.2.2"]);
    report(&site, &pass());
    site.daemon.until_health("west", "healthy");
}

#[test]
fn a_sequence_number_that_was_too_high_does_not_fail_the_region() {
    let site = start("push-clock", "ttl: 2s, silence: fail");
    report(&site, &json!({"status": "pass", "sequence": 3_600_000}));
    site.daemon.until_health("west", "healthy");
    let mut refused = 0;
    until("its reports to be taken in again", PATIENCE, || {
        refused += 1;
        std::thread::sleep(Duration::from_millis(300));
        let report = json!({"status": "pass", "sequence": refused});
        let (status, description) = send(&site, "orders", "hunter2", &report.to_string());
        assert!(
            status == 200 || status == 409 && description.contains(" 2s"),
            "{status} {description}"
        );
        status == 200
    });
    assert!(refused > 3, "a replay is refused");
    site.daemon.until_health("west", "healthy");
    assert!(
        !site.daemon.log().contains("unreachable"),
        "{}",
        site.daemon.log()
    );
}

#[test]
fn reports_missed_while_the_daemon_was_frozen_do_not_fail_the_region() {
    let site = start("push-frozen", "ttl: 2s, silence: fail");
    report(&site, &pass());
    site.daemon.until_health("west", "healthy");
    site.daemon.freeze(Duration::from_secs(4));
    std::thread::sleep(Duration::from_secs(1));
    report(&site, &pass());
    let log = site.daemon.log();
    assert!(
        log.contains("`push`") && !log.contains("unreachable"),
        "{log}"
    );

    // From then on reports count as usual.
    site.daemon.until_health("west", "unreachable");
}
