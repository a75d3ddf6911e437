//! Alerts as checks: the shipped daemon with webhooks from a real Alertmanager.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::common::deployment::Deployment;
use crate::common::{Program, find, http, until};
use serde_json::{Value, json};

const PATIENCE: Duration = Duration::from_secs(40);

/// The region `west` is checked by alerts.
const CONFIG: &str = r#"
mode: answer
dns: {open_after: 1s}
defaults: {check: {interval: 200ms, timeout: 150ms, fall: 1, rise: 1}}
alertmanagers:
  prod: {token: {file: token}, repeat_interval: 2s, group_interval: 1s}
regions:
  west:
    layers: {service: [{alertmanager: {from: prod, matchers: ['alertname=~"Down|Lost"', region=west]}}]}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {all: [west]}
    answers: {west: {a: [192.0.2.1]}}
    ttl: {min: 1s, max: 5s}
    failback: {auto: {after: 1s}}
"#;

fn program() -> PathBuf {
    find("prometheus-alertmanager", "prometheus-alertmanager", &[])
}

/// Starts only the daemon.
fn start(name: &str) -> Deployment {
    program();
    let mut site = Deployment::new(name, &[])
        .with_http()
        .with_port("alertmanager");
    site.configure(CONFIG);
    site.write("token", "hunter2\n");
    site.start();
    site
}

fn ask(site: &Deployment, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    http::request(
        &site.address("alertmanager").to_string(),
        method,
        path,
        "",
        body,
    )
}

/// Starts Alertmanager with this token, and additional settings for the webhook.
fn start_alertmanager(site: &Deployment, token: &str, more: &str) -> Program {
    let text = format!(
        "\
route: {{receiver: pointsman, group_by: [alertname], group_wait: 200ms, group_interval: 1s, repeat_interval: 2s}}
receivers:
  - name: pointsman
    webhook_configs:
      - url: \"http://<http>/v1/alertmanager/prod\"
        http_config: {{authorization: {{credentials: {token}}}}}
        {more}
"
    );
    start_with(site, &text)
}

fn start_with(site: &Deployment, configuration: &str) -> Program {
    site.write("alertmanager.yml", configuration);
    let directory = site.daemon.directory();
    let mut command = Command::new(program());
    command
        .arg(format!(
            "--config.file={}",
            directory.join("alertmanager.yml").display()
        ))
        .arg(format!(
            "--storage.path={}",
            directory.join("alertmanager").display()
        ))
        .arg(format!(
            "--web.listen-address={}",
            site.address("alertmanager")
        ))
        .arg("--cluster.listen-address=");
    let alertmanager = Program::start(
        &mut command,
        "alertmanager",
        &directory.join("alertmanager.log"),
    );
    until("Alertmanager to be ready", PATIENCE, || {
        ask(site, "GET", "/-/ready", "").is_some_and(|(status, _)| status == 200)
    });
    alertmanager
}

#[track_caller]
fn post(site: &Deployment, path: &str, body: &Value) {
    let (status, output) = ask(site, "POST", path, &body.to_string()).unwrap();
    assert_eq!(status, 200, "{output}");
}

/// Sends an alert to Alertmanager, as Prometheus does.
fn alert(site: &Deployment, name: &str, region: &str, fires: bool) {
    let ends = if fires {
        "2099-01-01T00:00:00Z"
    } else {
        "2026-01-02T00:00:00Z"
    };
    let alert = json!([{
        "labels": {"alertname": name, "region": region},
        "annotations": {"summary": format!("{name} in {region}")},
        "startsAt": "2026-01-01T00:00:00Z", "endsAt": ends,
    }]);
    post(site, "/api/v2/alerts", &alert);
}

fn why(site: &Deployment) -> String {
    site.daemon.region("west")["why"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[track_caller]
fn until_west(site: &Deployment, health: &str, description: &str) {
    let came = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        until(
            &format!("west to be {health}: {description}"),
            PATIENCE,
            || {
                std::thread::sleep(Duration::from_millis(50));
                let west = site.daemon.region("west");
                west["health"] == health && west["why"].as_str().unwrap().contains(description)
            },
        );
    }));
    assert!(came.is_ok(), "{}", site.daemon.region("west"));
}

#[test]
fn alerts_of_a_real_alertmanager_fail_and_pass() {
    let site = start("alertmanager");
    until_west(&site, "unknown", "has sent nothing yet");
    let alertmanager = start_alertmanager(&site, "hunter2", "");

    // No watched alert fires, but without the watchdog alert it is not known whether alerts are
    // being delivered.
    alert(&site, "Watchdog", "none", true);
    until_west(
        &site,
        "unknown",
        "Alertmanager `prod` has reported no such alert",
    );
    until_west(&site, "healthy", "");
    alert(&site, "Down", "east", true);
    alert(&site, "Down", "west", true);
    until_west(&site, "unreachable", "`Down` fires: Down in west");
    alert(&site, "Lost", "west", true);
    alert(&site, "Down", "west", false);
    until_west(&site, "unreachable", "`Lost` fires");
    alert(&site, "Lost", "west", false);
    until_west(&site, "healthy", "");
    let notified = site
        .daemon
        .metric("pointsman_alertmanager_notifications_total{alertmanager=\"prod\"}");
    assert!(notified > Some(4.0), "{notified:?}");
    let probed = site.daemon.cli(&["probe", "west"]);
    assert!(
        probed.succeeded() && probed.out.contains("POST /v1/alertmanager/prod"),
        "{probed}"
    );

    // An alert that is silenced in Alertmanager no longer affects the region's health.
    alert(&site, "Down", "west", true);
    until_west(&site, "unreachable", "`Down` fires");
    let silence = json!({
        "matchers": [{"name": "alertname", "value": "Down", "isRegex": false}],
        "startsAt": "2026-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z", "createdBy": "x", "comment": "x",
    });
    post(&site, "/api/v2/silences", &silence);
    until_west(&site, "unknown", "neither repeated nor resolved");
    assert_eq!(
        site.daemon.region("west")["last_known"],
        "unreachable",
        "unknown changes nothing"
    );

    drop(alertmanager);
    until_west(&site, "unknown", "has sent nothing for");
}

#[test]
fn truncated_alerts_or_refused_webhooks_make_health_unknown() {
    let site = start("alertmanager-cut");
    let alertmanager = start_alertmanager(&site, "wrong", "");
    alert(&site, "Watchdog", "none", true);
    until_west(&site, "unknown", "refused since, the last");
    until_west(&site, "unknown", "unknown name or wrong token");
    drop(alertmanager);

    let _alertmanager = start_alertmanager(&site, "hunter2", "max_alerts: 1");
    alert(&site, "Watchdog", "none", true);
    until_west(&site, "healthy", "");
    for region in ["south", "north"] {
        alert(&site, "Down", region, true);
    }

    until_west(&site, "unknown", "1 alerts of a group `Down` were cut off");
    assert!(why(&site).contains("max_alerts"), "{}", why(&site));

    // Alerts that were truncated from a group with another name cannot be the watched alerts.
    for region in ["south", "north"] {
        alert(&site, "Down", region, false);
        alert(&site, "Other", region, true);
    }

    until_west(&site, "healthy", "");
}

#[test]
fn the_shipped_rules_hide_only_the_consequences_of_an_outage() {
    let site = Deployment::new("inhibition", &[]).with_port("alertmanager");
    let _alertmanager = start_with(
        &site,
        include_str!("../../config/prometheus/alertmanager.yml"),
    );
    let alerts = [
        ("RegionNotHealthy", "region", "west", true),
        ("ServiceNotHealthy", "region", "west", false),
        ("ServiceNotHealthy", "region", "east", true),
        ("ObligationsOpen", "region", "west", false),
        ("DatabaseNoWriter", "cluster", "db", true),
        ("DatabaseUnprotected", "cluster", "db", false),
        ("DatabaseCommitsLost", "cluster", "db", true),
        ("WorkflowPaused", "workflow", "failover", true),
        ("FailoverStalled", "workflow", "failover", false),
    ];
    let mut expected = Vec::new();
    for (name, label, value, pages) in alerts {
        let name = format!("Pointsman{name}");
        assert!(
            include_str!("../../config/prometheus/alerts.yml")
                .contains(&format!("alert: {name}\n"))
        );
        let labels = json!({"alertname": name, "severity": "critical", label: value});
        post(&site, "/api/v2/alerts", &json!([{"labels": labels}]));
        expected.extend(pages.then_some(labels));
    }

    until("one group with the causes", PATIENCE, || {
        let (_, body) = ask(&site, "GET", "/api/v2/alerts/groups?inhibited=false", "").unwrap();
        let groups: Value = serde_json::from_str(&body).unwrap();
        groups[0]["alerts"].as_array().is_some_and(|shown| {
            shown.len() == expected.len() && shown.iter().all(|it| expected.contains(&it["labels"]))
        })
    });
}
