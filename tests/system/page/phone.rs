//! Incidents that operators finish on a phone, without the command line.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::chromium::{Browser, PHONE};
use super::world::{PATIENCE, report};
use crate::api::site::{SHOP, Site};
use crate::common::daemon::binary;
use crate::common::servers::Server;
use crate::common::until;

const ON_CALL: &str = "{allow: [read, dial, release, run, approve, steer, automation]}";
const CHIEF: &str = "{allow: [read, dial, run, approve, steer, resolve, override_guards]}";

/// `scale` and `warm` fail until a file of their name exists. The outcome of `switch` is unknown.
const WORKFLOW: &str = "\
version: 1
parameters: {note: ''}
defaults: {retry: {max_attempts: 1}, on_failure: pause}
stages:
  confirm: {agent: approval, timeout: 10m, spec: {question: 'Leave ${deactivate}? ${note}', persons: 2}}
  scale: {agent: exec, needs: [confirm], spec: {command: [/bin/ls, HOME/scale], idempotent: true}}
  warm: {agent: exec, needs: [confirm], spec: {command: [/bin/ls, HOME/warm], idempotent: true}}
  switch: {agent: exec, needs: [scale], spec: {command: [/bin/sh, -c, 'kill -9 $$']}}
  dial: {agent: dial, needs: [switch, warm], spec: {service: shop}}
";

/// A site whose workflow starts when `eu` has been lost for `hold`.
fn start(name: &str, hold: &str, channels: Value) -> Site {
    let mut site = Site::prepare(name, &[("alice", ON_CALL), ("bob", CHIEF)], "");
    let mut config: Value = serde_yaml::from_str(&site.config()).unwrap();
    let check = json!({"push": {"name": "eu", "token": {"file": "token"}, "ttl": "10m"}});
    config["regions"]["eu"] = json!({"layers": {"service": [check]}});
    config["defaults"]["check"]["fall"] = json!(1);
    config["services"]["shop"]["switched_by"] = json!("workflow");
    let trigger = json!({"region": "eu", "turns": ["unreachable"], "for": hold});
    config["workflows"] = json!([{"file": "failover.yaml", "when": trigger}]);
    config["console_url"] = json!(format!("https://{}/", site.api));
    config["channels"] = channels;
    site.daemon.write("pointsman.yaml", &config.to_string());
    site.daemon.write("token", super::world::TOKEN);
    site.daemon
        .write("failover.yaml", &WORKFLOW.replace("HOME/", &site.path("")));
    site.daemon.http = Some(site.http.parse().unwrap());
    site.daemon.launch(binary());
    report(&site.daemon, "eu", "pass", "fine");
    until("DNS to be served", PATIENCE, || {
        site.daemon
            .request("GET", "/readyz", "")
            .is_some_and(|it| it.0 == 200)
    });
    ["eu", "us"]
        .iter()
        .for_each(|region| site.daemon.until_health(region, "healthy"));
    site
}

fn phone(site: &Site, person: &str, link: &str) -> Browser {
    let mut browser = Browser::start(&format!("phone-{person}"));
    browser.resize(PHONE);
    browser.open_api(site, link);
    browser.sign_in(site, person);
    browser
}

/// Gives the order of the first button with this text, once its preview has a note.
#[track_caller]
fn give(browser: &mut Browser, button: &str, note: &str) {
    browser.tap(".offers button", button);
    browser.wait_for("dialog .notes", note);
    browser.shoot_all(&format!(
        "order-{}",
        button.to_lowercase().replace(' ', "-")
    ));
    browser.confirm("", "incident 4711");
    browser.close_accepted();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_persons_take_a_stuck_failover_from_the_notification_to_its_end() {
    let pager = Arc::new(Mutex::new(String::new()));
    let inbox = Arc::clone(&pager);
    let receive = move |axum::Json(body): axum::Json<Value>| async move {
        *inbox.lock().unwrap() += &format!("{} ", body["text"].as_str().unwrap());
    };
    let channel = Server::http(axum::Router::new().fallback(receive)).await;
    let site = start(
        "phone-incident",
        "1s",
        json!({"pager": {"webhook": {"url": channel.url("/")}}}),
    );
    report(&site.daemon, "eu", "fail", "status 500");
    let console = format!("https://{}/", site.api);
    let link = || {
        pager
            .lock()
            .unwrap()
            .split_whitespace()
            .find_map(|word| word.strip_prefix(&console).map(str::to_owned))
    };

    until("the notification", PATIENCE, || link().is_some());
    let link = link().unwrap();

    let mut alice = phone(&site, "alice", &link);
    give(&mut alice, "Approve", "1 more must approve");
    alice.new_tab();
    alice.resize(PHONE);
    alice.open_api(&site, "");
    alice.wait_for(
        ".problems > li:first-child:has(.critical)",
        "Approved by alice",
    );
    assert_eq!(
        alice.texts(".waits button"),
        ["Decline…", "Cancel execution…"]
    );
    alice.shoot_all("incident-overview");
    let status = site.daemon.cli(&["status"]);
    let first_incident = status.out.split("\n\n").nth(1).unwrap();
    assert!(
        first_incident.contains("Approved by alice") && first_incident.contains("workflow approve"),
        "{status}"
    );

    let mut bob = phone(&site, "bob", &link);
    give(&mut bob, "Approve", "these stages run");
    alice.open_api(&site, link.split('?').next().unwrap());
    alice.wait_until("document.querySelectorAll('.graph .state.critical').length === 2");
    assert_eq!(
        alice.texts(".waits button"),
        ["Retry…", "Cancel execution…"].repeat(2)
    );
    alice.wait_for(
        ".graph",
        "approved by alice (credential alice) and bob (credential bob)",
    );
    alice.shoot_all("incident-stuck");
    site.daemon.write("scale", "");
    give(&mut alice, "Retry", "stage scale");
    bob.wait_for(".graph", "backing off");
    give(&mut bob, "Skip", "stage warm");
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    bob.wait_for(".graph", "unresolved");
    give(&mut bob, "Resolve as done", "stage switch");
    alice.wait_for("h1", "succeeded");
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.2"]);
    let edges = "[...document.querySelectorAll('.rail')].map((rail) => \
                 rail.querySelectorAll('path').length)";
    assert_eq!(alice.evaluate(edges), json!([0, 1, 1, 1, 2]));
    alice.shoot_all("incident-over");

    for (kind, name, lanes) in [
        (
            "service",
            "shop",
            json!([
                ["eu critical", "us good"],
                ["healthy good", "unreachable critical"]
            ]),
        ),
        (
            "region",
            "eu",
            json!([
                ["1 service critical", "no clients notice"],
                ["healthy good", "unreachable critical"]
            ]),
        ),
    ] {
        let strip = site.daemon.get(&format!("/v1/page/strip?{kind}={name}"));
        let describe = |it: &Value| {
            format!(
                "{} {}",
                it["caption"].as_str().unwrap(),
                it["severity"].as_str().unwrap_or("good")
            )
        };

        let newest = [0, 1].map(|lane| {
            strip["lanes"][lane]["periods"]
                .as_array()
                .unwrap()
                .last_chunk::<2>()
                .unwrap()
                .each_ref()
                .map(describe)
        });
        assert_eq!(json!(newest), lanes);
        alice.open_api(&site, &format!("#/{kind}s/{name}"));
        alice.wait_for(".strip", "unreachable");
        alice.shoot_all(&format!("incident-{kind}"));
    }

    let log = site
        .daemon
        .events("audit.accepted")
        .into_iter()
        .map(|it| json!([it["person"], it["action"]]));
    assert_eq!(
        log.collect::<Value>(),
        json!([
            ["alice", "approve"],
            ["bob", "approve"],
            ["alice", "retry"],
            ["bob", "skip"],
            ["bob", "applied"]
        ])
    );
}

#[test]
#[ignore = "long"]
fn a_service_says_what_will_move_it_and_an_operator_can_do_it() {
    let site = start("phone-outlook", "1h", json!({}));
    let mut browser = phone(&site, "alice", "#/services/shop");
    report(&site.daemon, "eu", "fail", "status 500");
    browser.wait_for("main > .callout", "the workflow starts in 59m");
    browser.shoot_all("outlook-coming");
    browser.open_api(&site, "#/workflows");
    browser.shoot_all("workflows");
    give(&mut browser, "Switch automation off", "no workflow starts");
    browser.open_api(&site, "#/services/shop");
    browser.wait_for("main > .callout", "No failover can start");
    assert_eq!(browser.texts(".heading button"), ["Dial shop…"]);
    browser.open_api(&site, "");
    give(&mut browser, "Switch automation on", "executions continue");

    site.daemon.edit("\"region\":\"eu\"", "\"region\":\"us\"");
    site.daemon.run(&["reload"]);
    browser.wait_for(".waits", "No failover starts without an operator");
    browser.tap(".waits button", "Run failover");
    browser.tap("dialog summary", "Parameters");
    browser.fill("#parameters", "typo=1");
    browser.wait_for("dialog .callout", "no parameter typo");
    browser.fill("#parameters", "note=It is flooded.");
    browser.wait_for("dialog h3", "Answers change for 1 name");
    browser.shoot_all("order-run");
    browser.confirm("Run", "flood");
    browser.close_accepted();
    browser.wait_for(".waits", "Leave eu? It is flooded.");

    browser.sign_in(&site, "bob");
    browser.open_api(&site, "#/services/shop");
    browser.wait_for("main > .callout", "is paused, and needs an operator");
    browser.tap(".heading button", "Dial shop");
    browser.fill(".shares label:nth-of-type(1) input", "0");
    browser.fill(".shares label:nth-of-type(2) input", "100");
    browser.tap(".override", "--even-if-unapproved");
    browser.confirm("Override and dial", "nobody else is awake");
    browser.close_accepted();
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.2"]);
    give(&mut browser, "Cancel execution", "nothing is undone");
    site.daemon
        .until_execution(pointsman_workflow::State::Cancelled);
}

#[test]
fn equal_problems_are_one_item_everywhere() {
    let site = Site::start("phone-merged", &[("alice", ON_CALL), ("bob", CHIEF)], "");
    let mut browser = phone(&site, "alice", "");
    for region in ["eu", "us", "ap"] {
        site.daemon
            .order(&["region", "force", region, "--expires", "1h"]);
    }

    browser.wait_for(".problems", "3 regions are forced");
    assert_eq!(browser.texts(".problems .warning").len(), 1);
    assert_eq!(browser.texts(".answer .state")[1], "1 warning");
    let status = site.daemon.run(&["status"]).out;
    assert!(
        status.contains("3 regions are forced") && status.contains("0 critical, 1 warning\n"),
        "{status}"
    );
    browser.tap(".members > summary", "Show each");
    browser.shoot_all("merged");
    give(&mut browser, "Release us", "ends the override");
    browser.wait_for(".answer", "2 warnings");
}
