//! The page at the daemon's address, in a real browser.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod answers;
mod beacon;
pub(crate) mod chromium;
mod console_ca;
mod database;
mod hostile;
mod incident;
mod keycloak;
mod login;
mod operator;
mod orders;
mod phone;
mod picture;
mod scale;
mod world;

use std::process::Command;

use crate::common::daemon::Daemon;
use crate::common::{find, ports};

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
    let output = Command::new("curl")
        .arg("-s")
        .args(arguments)
        .output()
        .unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn browsers_get_a_page_and_scripts_the_list() {
    find("curl", "curl", &[]);
    let daemon = start("page");
    let url = format!("http://{}/", daemon.http.unwrap());
    assert!(curl(&[&url]).starts_with("pointsman\n"));
    let page = curl(&[
        "-i",
        "-H",
        "Accept: text/html,application/xhtml+xml,*/*;q=0.8",
        &url,
    ]);
    assert!(
        page.contains("<!doctype html>")
            && page.contains("content-security-policy: default-src 'none'"),
        "{page}"
    );
    assert!(
        !page.contains("http://") && !page.contains("https://"),
        "nothing comes from elsewhere"
    );
}

#[test]
fn the_page_cannot_be_framed_and_bad_requests_are_refused() {
    find("curl", "curl", &[]);
    let daemon = start("page-refusals");
    for path in ["", "page.js", "page.css", "parts/dom.js"] {
        let head = curl(&[
            "-I",
            "-H",
            "Accept: text/html",
            &format!("http://{}/{path}", daemon.http.unwrap()),
        ]);
        assert!(
            head.contains("frame-ancestors 'none'") && !head.contains("unsafe"),
            "{head}"
        );
    }

    for (path, code, detail) in [
        ("services?offset=-1", 400, "offset"),
        (
            "services?condition=fine",
            400,
            "expected one of `no_answer`",
        ),
        ("region", 400, "missing field `name`"),
        ("region?name=mars", 404, "there is no region `mars`"),
        (
            "service?name=www.gtm.example.com",
            404,
            "there is no service",
        ),
        ("cluster?name=x", 404, "there is no cluster"),
        ("execution?name=x", 404, "there is no execution"),
    ] {
        let (status, body) = daemon
            .request("GET", &format!("/v1/page/{path}"), "")
            .unwrap();
        assert!(
            status == code && body.contains(detail),
            "{path}: {status} {body}"
        );
    }

    let beyond = daemon.get(&format!("/v1/page/services?offset={}", u64::MAX));
    assert_eq!(
        beyond["view"]["rows"][0]["name"], "www",
        "a list that has shrunk shows its last page"
    );
}
