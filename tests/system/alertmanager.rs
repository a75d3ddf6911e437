//! Alerts as checks: the shipped daemon with webhooks from a real Alertmanager.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use crate::common::daemon::{Daemon, complete};
use crate::common::{Program, find, ports, until};
use serde_json::{Value, json};

const PATIENCE: Duration = Duration::from_secs(40);

/// A daemon whose region `west` is checked by alerts of a real Alertmanager.
struct Scene {
    daemon: Daemon,
    alertmanager: Option<Program>,
    program: std::path::PathBuf,
    api: SocketAddr,
    http: SocketAddr,
}

impl Scene {
    /// `None`: Alertmanager is not installed.
    fn start(name: &str) -> Option<Self> {
        let program = find("prometheus-alertmanager", "prometheus-alertmanager", &[])?;
        let [api, http] = [(); 2].map(|()| SocketAddr::from(([127, 0, 0, 1], ports::free())));
        let mut daemon = Daemon::prepare(name);
        daemon.http = Some(http);
        let text = complete(&format!(
            "\
listen: {{dns: [\"127.0.0.1:0\"], http: \"{http}\", control: control.sock}}
dns: {{open_after: 1s}}
defaults: {{check: {{interval: 200ms, timeout: 150ms, fall: 1, rise: 1}}}}
alertmanagers:
  prod: {{token: {{file: token}}, repeat_interval: 2s, group_interval: 1s}}
regions:
  west:
    layers: {{service: [{{alertmanager: {{from: prod, matchers: ['alertname=~\"Down|Lost\"', region=west]}}}}]}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{all: [west]}}
    answers: {{west: {{a: [192.0.2.1]}}}}
    ttl: {{min: 1s, max: 5s}}
    failback: {{auto: {{after: 1s}}}}
"
        ));
        daemon.write("pointsman.yaml", &text);
        daemon.write("token", "hunter2\n");
        daemon.start();
        Some(Self { daemon, alertmanager: None, program, api, http })
    }

    /// Starts Alertmanager with this token, and additional settings for the webhook.
    fn start_alertmanager(&mut self, token: &str, more: &str) {
        let text = format!(
            "route: {{receiver: pointsman, group_by: [alertname], group_wait: 200ms, group_interval: 1s, repeat_interval: 2s}}
receivers:
  - name: pointsman
    webhook_configs:
      - url: \"http://{}/v1/alertmanager/prod\"
        http_config: {{authorization: {{credentials: {token}}}}}
        {more}
",
            self.http
        );
        self.daemon.write("alertmanager.yml", &text);
        let directory = self.daemon.directory();
        let mut command = Command::new(&self.program);
        command
            .arg(format!("--config.file={}", directory.join("alertmanager.yml").display()))
            .arg(format!("--storage.path={}", directory.join("alertmanager").display()))
            .arg(format!("--web.listen-address={}", self.api))
            .arg("--cluster.listen-address=");
        self.alertmanager =
            Some(Program::start(&mut command, "alertmanager", &directory.join("alertmanager.log")));
        until("Alertmanager to be ready", PATIENCE, || {
            self.ask("GET", "/-/ready", "").is_some_and(|(status, _)| status == 200)
        });
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect_timeout(&self.api, Duration::from_secs(1)).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: am\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all((head + body).as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) {
        let (status, output) = self.ask("POST", path, &body.to_string()).unwrap();
        assert_eq!(status, 200, "{output}");
    }

    /// Sends an alert to Alertmanager, as Prometheus does.
    fn alert(&self, name: &str, region: &str, fires: bool) {
        let ends = if fires { "2099-01-01T00:00:00Z" } else { "2026-01-02T00:00:00Z" };
        let alert = json!([{
            "labels": {"alertname": name, "region": region},
            "annotations": {"summary": format!("{name} in {region}")},
            "startsAt": "2026-01-01T00:00:00Z", "endsAt": ends,
        }]);
        self.post("/api/v2/alerts", &alert);
    }

    fn why(&self) -> String {
        self.daemon.region("west")["why"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn until(&self, health: &str, description: &str) {
        let came = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            until(&format!("west to be {health}: {description}"), PATIENCE, || {
                std::thread::sleep(Duration::from_millis(50));
                let west = self.daemon.region("west");
                west["health"] == health && west["why"].as_str().unwrap().contains(description)
            });
        }));
        assert!(came.is_ok(), "{}", self.daemon.region("west"));
    }
}

#[test]
fn alerts_of_a_real_alertmanager_fail_and_pass() {
    let Some(mut scene) = Scene::start("alertmanager") else { return };
    scene.until("unknown", "has sent nothing yet");
    scene.start_alertmanager("hunter2", "");
    // No watched alert fires, but without the watchdog alert it is not known whether alerts are being delivered.
    scene.alert("Watchdog", "none", true);
    scene.until("unknown", "Alertmanager `prod` has reported no such alert");
    scene.until("healthy", "");
    scene.alert("Down", "east", true);
    scene.alert("Down", "west", true);
    scene.until("unreachable", "`Down` fires: Down in west");
    scene.alert("Lost", "west", true);
    scene.alert("Down", "west", false);
    scene.until("unreachable", "`Lost` fires");
    scene.alert("Lost", "west", false);
    scene.until("healthy", "");
    let notified = scene.daemon.metric("pointsman_alertmanager_notifications_total{alertmanager=\"prod\"}");
    assert!(notified > Some(4.0), "{notified:?}");
    let probed = scene.daemon.cli(&["probe", "west"]);
    assert!(probed.succeeded() && probed.out.contains("POST /v1/alertmanager/prod"), "{probed}");

    // An alert that is silenced in Alertmanager no longer affects the region's health.
    scene.alert("Down", "west", true);
    scene.until("unreachable", "`Down` fires");
    let silence = json!({
        "matchers": [{"name": "alertname", "value": "Down", "isRegex": false}],
        "startsAt": "2026-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z", "createdBy": "x", "comment": "x",
    });
    scene.post("/api/v2/silences", &silence);
    scene.until("unknown", "neither repeated nor resolved");
    assert_eq!(scene.daemon.region("west")["last_known"], "unreachable", "unknown changes nothing");

    scene.alertmanager = None;
    scene.until("unknown", "has sent nothing for");
}

#[test]
fn truncated_alerts_or_refused_webhooks_make_health_unknown() {
    let Some(mut scene) = Scene::start("alertmanager-cut") else { return };
    scene.start_alertmanager("wrong", "");
    scene.alert("Watchdog", "none", true);
    scene.until("unknown", "refused since, the last");
    scene.until("unknown", "unknown name or wrong token");
    scene.alertmanager = None;

    scene.start_alertmanager("hunter2", "max_alerts: 1");
    scene.alert("Watchdog", "none", true);
    scene.until("healthy", "");
    for region in ["south", "north"] {
        scene.alert("Down", region, true);
    }
    scene.until("unknown", "1 alerts of a group `Down` were cut off");
    assert!(scene.why().contains("max_alerts"), "{}", scene.why());
    // Alerts that were truncated from a group with another name cannot be the watched alerts.
    for region in ["south", "north"] {
        scene.alert("Down", region, false);
        scene.alert("Other", region, true);
    }
    scene.until("healthy", "");
}
