//! The page at the daemon's address, in a real browser.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::process::Command;
use std::time::Duration;

use crate::common::daemon::Daemon;
use crate::common::{Program, Scratch, find, ports, until};

const TOKEN: &str = "token-of-the-page";

fn start(name: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    let http = ([127, 0, 0, 1], ports::free()).into();
    daemon.http = Some(http);
    daemon.write("token", TOKEN);
    daemon.write(
        "pointsman.yaml",
        &format!(
            "\
version: 1
mode: answer
site: {{name: fra1}}
listen: {{dns: [\"127.0.0.1:0\"], http: \"{http}\", control: control.sock}}
store: {{embedded: {{path: state}}}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]
regions:
  eu-west:
    location: {{latitude: 53.35, longitude: -6.26}}
    layers: {{service: [{{push: {{name: shop, token: {{file: token}}, ttl: 1m}}}}]}}
services:
  www: {{names: [www.gtm.example.com], policy: {{failover: [eu-west]}}, answers: {{eu-west: {{a: [192.0.2.10]}}}}}}
"
        ),
    );
    daemon.start();
    daemon
}

fn curl(arguments: &[&str]) -> String {
    let output = Command::new("curl").arg("-s").args(arguments).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn browsers_get_a_page_and_scripts_the_list() {
    if find("curl", "curl", &[]).is_none() {
        return;
    }
    let daemon = start("page");
    let url = format!("http://{}/", daemon.http.unwrap());
    assert!(curl(&[&url]).starts_with("pointsman\n"));
    let page = curl(&["-i", "-H", "Accept: text/html,application/xhtml+xml,*/*;q=0.8", &url]);
    assert!(
        page.contains("<!doctype html>") && page.contains("content-security-policy: default-src 'none'"),
        "{page}"
    );
    assert!(!page.contains("http://") && !page.contains("https://"), "nothing comes from elsewhere");
}

/// A browser shows the state, logs no error, and interprets no text as HTML.
#[test]
#[ignore = "long: part of `make test-long`"]
fn a_browser_shows_the_state() {
    let Some(browser) = find("chromium", "chromium", &[]) else { return };
    let daemon = start("page-in-a-browser");
    let address = daemon.http.unwrap();
    let report = "{\"status\": \"fail\", \"reason\": \"<img src=x onerror=alert(1)> is out\"}";
    let header = format!("Authorization: Bearer {TOKEN}");
    curl(&["-X", "POST", "-H", &header, "-d", report, &format!("http://{address}/v1/push/shop")]);
    until("the report to count", Duration::from_secs(20), || {
        daemon.region("eu-west")["checks"][0]["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("is out"))
    });
    let profile = Scratch::new("browser");
    let output = Command::new(browser)
        .args([
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--enable-logging=stderr",
            "--virtual-time-budget=4000",
        ])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(["--dump-dom", &format!("http://{address}/")])
        .output()
        .unwrap();
    let (page, log) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(page.contains("&lt;img src=x onerror=alert(1)&gt; is out"), "{page}");
    assert!(!page.contains("<img") && page.contains("<circle") && page.contains("fra1 · answer"), "{page}");
    assert!(!log.contains("CONSOLE"), "{log}");
}

/// Prometheus has a result for each expression of the dashboard.
#[test]
fn every_dashboard_expression_has_a_result() {
    let Some(prometheus) = find("prometheus", "prometheus", &[]) else { return };
    if find("curl", "curl", &[]).is_none() {
        return;
    }
    let mut daemon = start("dashboard");
    let (http, port) = (daemon.http.unwrap(), ports::free());
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let group = format!(
        "clusters: {{s: {{etcd: {{inside: {{eu-west: [\"http://127.0.0.1:{port}\"]}}}}}}}}\nregions:\n"
    );
    let config = config.replace("regions:\n", &group);
    let config = config
        .replace("layers: {service: [", &format!("layers: {{service: [{{tcp: {{address: \"{http}\"}}}}, "));
    daemon.write("w.yaml", "version: 1\nname: move\nstages:\n  dial: {agent: dial, spec: {service: www}}\n");
    let config = config.replace("mode: answer", "mode: act") + "workflows: [{file: w.yaml}]\n";
    let config = config.replace("eu-west:\n    location", "us-east: {}\n  eu-west:\n    location");
    daemon.write("pointsman.yaml", &config);
    daemon.stop();
    daemon.start();
    daemon.addresses("www.gtm.example.com");

    let scratch = Scratch::new("dashboard-prometheus");
    let file = scratch.path().join("prometheus.yml");
    let text = format!(
        "global: {{scrape_interval: 1s}}\nscrape_configs: [{{job_name: it, static_configs: [{{targets: [\"{http}\"]}}]}}]\n"
    );
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(prometheus);
    command.arg(format!("--config.file={}", file.display()));
    command.arg(format!("--storage.tsdb.path={}", scratch.path().join("data").display()));
    command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = Program::start(&mut command, "prometheus", &scratch.path().join("log"));
    let dashboard: serde_json::Value =
        serde_json::from_str(include_str!("../../config/grafana/pointsman.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let expressions = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let expressions: Vec<&str> = expressions.map(|target| target["expr"].as_str().unwrap()).collect();
    assert!(expressions.len() >= 10);
    for expression in expressions {
        let query = format!("query={expression}");
        let url = format!("http://127.0.0.1:{port}/api/v1/query");
        until(&format!("a result of {expression}"), Duration::from_secs(60), || {
            let said = curl(&["--data-urlencode", &query, &url]);
            serde_json::from_str::<serde_json::Value>(&said).is_ok_and(|said| {
                assert_ne!(said["status"], "error", "{said}");
                said["data"]["result"].as_array().is_some_and(|result| !result.is_empty())
            })
        });
    }
}
