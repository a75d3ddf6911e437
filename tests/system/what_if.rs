//! `what-if` and `test`: predictions agree with a real daemon, touch nothing, and cover the shipped
//! examples.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_test_support::repository;
use serde_json::{Value, json};

use crate::common::daemon::{CommandOutput, Daemon, complete, pointsman};
use crate::common::deployment::Deployment;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(60);
const REGIONS: [(&str, &str); 3] = [
    ("fra", "192.0.2.1"),
    ("ams", "192.0.2.2"),
    ("lon", "192.0.2.3"),
];

/// Health moves `web`, and a workflow moves `shop` out of fra.
const CONFIG: &str = r#"
defaults: {check: {interval: 1s, timeout: 900ms, fall: 2, rise: 2}}
regions:
  fra: {capacity_hook: {url: "http://<fra>/capacity"}, layers: {service: [{http: {url: "http://<fra>/healthz"}}]}}
  ams: {capacity_hook: {url: "http://<ams>/capacity"}, layers: {service: [{http: {url: "http://<ams>/healthz"}}]}}
  lon: {capacity_hook: {url: "http://<lon>/capacity"}, layers: {service: [{http: {url: "http://<lon>/healthz"}}]}}
services:
  web:
    names: [web.gtm.example.com]
    policy: {failover: [fra, ams, lon]}
    answers: {fra: 192.0.2.1, ams: 192.0.2.2, lon: 192.0.2.3}
    ttl: {min: 1s, max: 5s}
  shop:
    names: [shop.gtm.example.com]
    switched_by: workflow
    policy: {failover: [fra, ams, lon]}
    answers: {fra: 192.0.2.1, ams: 192.0.2.2, lon: 192.0.2.3}
    ttl: {min: 1s, max: 5s}
workflows: [{file: failover.yaml, when: {region: fra, turns: [unreachable], for: 2s}}]
"#;

fn prepare(name: &str) -> Deployment {
    let site = Deployment::new(name, &REGIONS.map(|(region, _)| region));
    let stages = "  room: {agent: capacity}\n  dial: {agent: dial, spec: {service: shop}}\n";
    site.write("failover.yaml", &format!("version: 1\nstages:\n{stages}"));
    site.configure(CONFIG);
    site
}

/// Loses fra, and compares what the daemon does with a prediction. Returns the region that `shop`
/// ends in.
fn compare_with(site: &Deployment, prediction: &Value) -> String {
    assert_eq!(prediction["not_modelled"], json!([]));
    let before = site.daemon.log().len();
    site.target("fra").freeze();
    until("the workflow to end", PATIENCE, || {
        site.daemon
            .executions()
            .iter()
            .any(|view| view.state.is_over())
    });
    assert_eq!(
        workflow(prediction, "failover")["state"],
        json!(site.daemon.executions()[0].state)
    );

    let log = site.daemon.log();
    let real = real_events(&log[before..]);
    assert_eq!(predicted_events(prediction), real, "{}", &log[before..]);
    assert_eq!(real.len(), 5, "{real:?}");
    for name in ["web", "shop"] {
        let region = &service(prediction, name)["after"];
        let (_, address) = REGIONS
            .into_iter()
            .find(|(name, _)| region == name)
            .unwrap();
        assert_eq!(
            site.daemon.addresses(&format!("{name}.gtm.example.com")),
            [address],
            "{name}"
        );
    }

    service(prediction, "shop")["after"]
        .as_str()
        .unwrap()
        .to_owned()
}

/// Flips, the trigger's states and changed answers, in order.
fn predicted_events(prediction: &Value) -> Vec<String> {
    let events = prediction["timeline"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|entry| {
            let name = entry["names"][0].as_str()?;
            let state = entry["state"].as_str()?;
            match (entry["kind"].as_str()?, state) {
                ("region", "unknown") | ("workflow", "succeeded") | ("stage", _) => None,
                _ => Some(format!("{name} {state}")),
            }
        });
    events.collect()
}

/// Like [`predicted_events`], from the daemon's log.
fn real_events(log: &str) -> Vec<String> {
    let lines = log
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let events = lines.filter_map(|line| {
        let pair = |one: &str, other: &str| {
            Some(format!("{} {}", line[one].as_str()?, line[other].as_str()?))
        };
        match line["event"].as_str()? {
            "region.flip" => pair("region", "to"),
            "trigger" if line["state"] != "ran" => pair("workflow", "state"),
            "workflow.call" => Some("failover running".to_owned()),
            "service.answers" => pair("service", "regions"),
            _ => None,
        }
    });

    // Answers are also logged if only their TTL has changed.
    let mut seen = BTreeSet::from(["web fra".to_owned(), "shop fra".to_owned()]);
    events.filter(|event| seen.insert(event.clone())).collect()
}

fn service<'a>(prediction: &'a Value, name: &str) -> &'a Value {
    let mut services = prediction["services"].as_array().unwrap().iter();
    services
        .find(|it| it["names"].as_array().unwrap().contains(&json!(name)))
        .unwrap()
}

#[track_caller]
fn workflow<'a>(prediction: &'a Value, name: &str) -> &'a Value {
    let mut workflows = prediction["workflows"].as_array().unwrap().iter();
    workflows
        .find(|it| it["name"] == name)
        .unwrap_or_else(|| panic!("{name} does not react: {prediction:#}"))
}

fn health<'a>(prediction: &'a Value, region: &str) -> &'a Value {
    &prediction["regions"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == region)
        .unwrap()["health"]
}

#[track_caller]
fn predict(config: &Path, losses: &[&str]) -> Value {
    let losses = losses.iter().flat_map(|loss| ["--lose", *loss]);
    let output = pointsman(
        config,
        &["what-if", "-o", "json"]
            .into_iter()
            .chain(losses)
            .collect::<Vec<_>>(),
    );
    assert!(output.succeeded(), "{output}");
    serde_json::from_str(&output.out).unwrap()
}

fn example(name: &str) -> PathBuf {
    repository().join("config").join(name)
}

#[test]
fn the_daemon_does_what_was_predicted_from_the_files() {
    let mut site = prepare("what-if-files");
    let prediction = predict(&site.daemon.config(), &["fra"]);
    site.start();
    assert!(
        site.target("fra").connections() > 0,
        "other tests rely on this count"
    );
    assert_eq!(compare_with(&site, &prediction), "ams");
}

#[test]
fn the_daemon_does_what_was_predicted_from_its_state() {
    let mut site = prepare("what-if-live");
    site.start();
    let live = || {
        site.daemon
            .cli_json::<Value>(&["what-if", "--lose", "fra", "--live"])
    };
    site.daemon.order(&["dial", "shop", "fra=100"]);
    site.daemon
        .order(&["region", "drain", "ams", "--expires", "1h"]);
    site.daemon.order(&["automation", "off", "--expires", "1h"]);
    let paused = live();
    assert_eq!(workflow(&paused, "failover")["state"], "blocked");
    assert_eq!(service(&paused, "shop")["failing"], true);
    site.daemon.order(&["automation", "on"]);
    assert_eq!(compare_with(&site, &live()), "lon");

    // fra is lost already, and its workflow does not run again.
    let next: Value = site
        .daemon
        .cli_json(&["what-if", "--lose", "ams", "--live"]);
    assert_eq!(
        (health(&next, "fra"), &service(&next, "shop")["before"]),
        (&json!("unreachable"), &json!("lon"))
    );
    assert_eq!(
        (&next["workflows"], &next["not_modelled"]),
        (&json!([]), &json!([]))
    );

    // What counts is the configuration that is served.
    let changed = std::fs::read_to_string(site.daemon.config())
        .unwrap()
        .replace("shop", "store");
    site.daemon.write("pointsman.yaml", &changed);
    let same: Value = site
        .daemon
        .cli_json(&["what-if", "--lose", "lon", "--live"]);
    assert_eq!(service(&same, "shop")["before"], json!("lon"));
}

#[test]
fn no_target_is_contacted_and_no_file_is_written() {
    let site = prepare("what-if-quiet");
    let scenario =
        "{name: fra, lose: [fra], expect: [{workflow: failover, is: succeeded, within: 1m}]}";
    let file = site.daemon.directory().join("scenarios.yaml");
    site.daemon.write(
        "scenarios.yaml",
        &format!("version: 1\nscenarios: [{scenario}]\n"),
    );
    let files = || std::fs::read_dir(site.daemon.directory()).unwrap().count();
    let before = files();
    assert_eq!(
        workflow(&predict(&site.daemon.config(), &["fra"]), "failover")["state"],
        "succeeded"
    );
    site.daemon.run(&["test", file.to_str().unwrap()]);
    assert!(
        REGIONS
            .iter()
            .all(|(region, _)| site.target(region).connections() == 0)
    );
    assert_eq!(files(), before);
}

#[test]
fn the_last_client_moves_when_the_longest_cached_answer_expires() {
    let prediction = predict(&example("pointsman.yaml"), &["eu-west"]);
    let mut timeline = prediction["timeline"].as_array().unwrap().iter();
    let changed = timeline.find(|entry| entry["kind"] == "answers").unwrap()["at"]
        .as_f64()
        .unwrap();

    // The probe after the loss begins after 5 s, and times out after 2 s. The shortest TTL is 5 s.
    assert!(
        changed > 7.0 && prediction["last_client_moved"].as_f64().unwrap() >= changed + 5.0,
        "{prediction:#}"
    );
}

#[test]
fn databases_are_promoted_by_the_real_rules() {
    let silent = predict(&example("shop.yaml"), &["fra"]);
    assert_eq!(workflow(&silent, "make-room")["state"], "succeeded");
    assert_eq!(
        workflow(&silent, "shop-failover")["state"],
        "waiting_for_approval"
    );
    assert_eq!(
        (
            &service(&silent, "catalogue")["after"],
            &service(&silent, "cart")["failing"]
        ),
        (&json!("ams"), &json!(true))
    );

    let daemon = Daemon::prepare("what-if-promote");
    let config = std::fs::read_to_string(example("pointsman.yaml")).unwrap();
    let config = config.replace("unreachable_writer: ask", "unreachable_writer: promote");
    daemon.write(
        "pointsman.yaml",
        &config.replace("file: ", &format!("file: {}", example("").display())),
    );
    let promoted = predict(&daemon.config(), &["eu-west"]);
    assert_eq!(
        service(&promoted, "petstore")["after"],
        "us-east",
        "{promoted:#}"
    );

    // The standby keeps its connection to the silent writer for a minute.
    assert!(
        service(&promoted, "petstore")["last_client_moved"]
            .as_f64()
            .unwrap()
            > 60.0
    );
}

/// The reference has every kind of cluster and of check.
#[test]
fn every_system_is_healthy_at_first_and_can_be_lost() {
    let config = example("reference.yaml");
    let (setup, _) = pointsman_sys::load(&config).unwrap();
    let clusters: Vec<_> = setup
        .config
        .clusters
        .names()
        .map(|name| format!("cluster:{name}"))
        .collect();
    let prediction = predict(
        &config,
        &clusters.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let timeline = prediction["timeline"].as_array().unwrap();
    for group in setup.config.groups.names() {
        let is_lost = |entry: &Value| {
            entry["state"] == "no_quorum"
                && entry["names"].as_array().unwrap().contains(&json!(group))
        };
        assert!(timeline.iter().any(is_lost), "{group}: {prediction:#}");
    }

    assert!(
        !prediction["not_modelled"]
            .to_string()
            .contains("Before the loss"),
        "{prediction:#}"
    );
    assert!(
        pointsman(&config, &["what-if", "--lose", "eu-west"])
            .out
            .contains("UNCERTAIN")
    );
}

#[test]
fn sites_need_evidence_a_leader_and_their_store() {
    let site = prepare("what-if-sites");
    let etcd = site.target("fra");
    let config = std::fs::read_to_string(site.daemon.config()).unwrap();
    let shared = format!("store: {{etcd: {{endpoints: [\"{}\"]}}, ", etcd.url(""));
    let sites = "sites: {fra1: {region: fra}, ams1: {region: ams}, lon1: {region: lon}}\n";
    site.daemon.write(
        "pointsman.yaml",
        &(config.replace("store: {", &shared) + sites),
    );

    let lost = predict(&site.daemon.config(), &["fra"]);
    assert_eq!(
        (&lost["site"], &workflow(&lost, "failover")["state"]),
        (&json!("ams1"), &json!("succeeded"))
    );
    assert!(
        lost["timeline"]
            .as_array()
            .unwrap()
            .iter()
            .any(|entry| entry["state"] == "leader"),
        "{lost:#}"
    );
    for also in ["site:lon1", "store"] {
        let stuck = predict(&site.daemon.config(), &["fra", also]);
        assert_eq!(workflow(&stuck, "failover")["state"], "blocked", "{also}");
        assert_eq!(
            (
                &service(&stuck, "web")["after"],
                &service(&stuck, "shop")["after"]
            ),
            (&json!("ams"), &json!("fra"))
        );
    }

    let output = site.daemon.cli(&[
        "what-if",
        "--lose",
        "fra",
        "--lose",
        "ams",
        "--lose",
        "site:lon1",
    ]);
    let names_all_sites = ["fra1", "ams1", "lon1"]
        .iter()
        .all(|site| output.err.contains(site));
    assert!(output.code == Some(1) && names_all_sites, "{output}");
    assert_eq!(etcd.connections(), 0);
}

#[test]
fn a_partition_is_predicted_from_both_sides() {
    let site = prepare("what-if-partition");
    let sites = "sites: {fra1: {region: fra}, ams1: {region: ams}, lon1: {region: lon}}\n";
    site.configure(&format!("{CONFIG}{sites}"));

    let outside = predict(&site.daemon.config(), &["partition:ams"]);
    let inside = &outside["inside"];
    assert_eq!(service(&outside, "web")["after"], "fra");
    assert_eq!(inside["site"], "ams1");
    assert_eq!(service(inside, "web")["after"], "ams");
}

#[test]
fn the_text_stays_short_with_many_services() {
    let site = prepare("what-if-many");
    let services = (0..1000).fold("services:\n".to_owned(), |all, n| {
        let policy = format!("{{weighted: {{fra: {}, ams: {}, lon: 1}}}}", n + 1, n + 2);
        let answers = "{fra: 192.0.2.1, ams: 192.0.2.2, lon: 192.0.2.3}";
        all + &format!(
            "  s{n}: {{names: [s{n}.gtm.example.com], policy: {policy}, answers: {answers}}}\n"
        )
    });
    let config = std::fs::read_to_string(site.daemon.config()).unwrap();
    site.daemon
        .write("pointsman.yaml", &config.replace("services:\n", &services));
    let output = site.daemon.cli(&["what-if", "--lose", "fra"]);
    assert!(
        output.succeeded()
            && output.out.lines().count() < 60
            && output.out.contains("1002 services"),
        "{output}"
    );
    assert!(output.out.contains("failover/dial"), "{output}");
}

/// Runs scenarios against the shipped configuration.
fn test(scenarios: &str, more: &[&str]) -> CommandOutput {
    let scratch = Daemon::prepare("scenarios");
    scratch.write("scenarios.yaml", scenarios);
    let file = scratch.directory().join("scenarios.yaml");
    pointsman(
        &example("pointsman.yaml"),
        &[&["test", file.to_str().unwrap()], more].concat(),
    )
}

fn losing_eu_west(assertions: &[&str]) -> String {
    let head =
        "version: 1\nscenarios:\n  - name: lost\n    lose: [eu-west]\n    expect:\n".to_owned();
    assertions
        .iter()
        .fold(head, |all, assertion| all + "      - {" + assertion + "}\n")
}

#[test]
fn the_shipped_scenarios_pass() {
    let page =
        std::fs::read_to_string(repository().join("docs/how-to/test-a-failover.md")).unwrap();
    let in_manual = page
        .split("```yaml\n")
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap();
    for scenarios in [
        &std::fs::read_to_string(example("scenarios.yaml")).unwrap(),
        in_manual,
    ] {
        let output = test(scenarios, &[]);
        assert!(
            output.succeeded() && !output.out.contains("UNCERTAIN"),
            "{output}"
        );
    }
}

#[test]
fn every_false_assertion_fails_at_its_place() {
    let assertions = [
        "service: storefront, answers: [us-east], within: 2s",
        "service: storefront, answers: [eu-west], until: 1m",
        "service: storefront, answers: [eu-west], within: 1s",
        "service: storefront, answers: [eu-west, us-east], within: 1m",
        "service: storefront, client: 192.0.2.7, answers: [\"2001:db8::10\"], within: 1m",
        "region: eu-west, is: no_quorum, within: 1m",
        "workflow: petstore-failover, is: not_started, until: 1m",
        "workflow: petstore-failover, is: started, within: 10s",
        "workflow: petstore-failover, is: blocked, within: 1m",
        "workflow: petstore-failover, is: succeeded, within: 1m",
    ];
    let output = test(&losing_eu_west(&assertions), &["-o", "json"]);
    let result: Value = serde_json::from_str(&output.out).unwrap();
    let lines = result["scenarios"][0]["failures"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["line"].as_u64().unwrap());
    assert!(
        output.code == Some(1) && result["passed"] == false && lines.eq(6..16),
        "{output}"
    );
    let output = test(&losing_eu_west(&assertions[..1]), &[]);
    for part in [
        "scenarios.yaml:6:9",
        "storefront answers [us-east] within 2s",
        "[eu-west] at first, [us-east] after",
    ] {
        assert!(output.out.contains(part), "{part}: {output}");
    }
}

#[test]
fn errors_in_a_scenario_file_have_their_place() {
    let wrong = [
        ("service: storefront, answers: [us-east]", "needs `within`"),
        (
            "service: storefront, answers: [eu-west], until: 0s",
            "nothing is checked",
        ),
        (
            "service: storefront, answers: [us-west], within: 1m",
            "no region `us-west`",
        ),
        (
            "service: storefront, answers: [192.0.2.99], within: 1m",
            "has the address",
        ),
        (
            "service: storefront, answers: [us-east, 192.0.2.10], within: 1m",
            "either regions or addresses",
        ),
        (
            "service: storfront, answers: [us-east], within: 1m",
            "no service",
        ),
        ("region: eu-west, is: down, within: 1m", "not one of"),
        (
            "region: eu-west, is: healthy, client: 192.0.2.7, within: 1m",
            "an assertion has",
        ),
        ("region: eu-west, is: healthy, until: 2h", "at most 1h"),
        ("region: eu-west, is: healthy, untill: 1m", "untill"),
    ];
    for (assertion, message) in wrong {
        let output = test(&losing_eu_west(&[assertion]), &["-o", "json"]);
        let error = &serde_json::from_str::<Value>(&output.out).unwrap()["diagnostics"][0];
        assert!(output.code == Some(1) && error["line"] == 6, "{output}");
        assert!(
            error["message"].as_str().unwrap().contains(message),
            "{output}"
        );
    }

    for (scenarios, message) in [
        ("[]", "no scenario"),
        ("[{name: a, lose: [eu-west], expect: []}]", "no assertion"),
        (
            "[{name: a, lose: [\"quorum:petstore-db\"], expect: []}]",
            "does not decide by a majority",
        ),
    ] {
        let output = test(&format!("version: 1\nscenarios: {scenarios}\n"), &[]);
        assert!(
            output.code == Some(1) && output.err.contains(message),
            "{output}"
        );
    }
}

#[test]
fn an_assertion_that_cannot_fail_is_an_error() {
    let daemon = Daemon::prepare("what-if-vacuous");
    daemon.write(
        "wait.yaml",
        "version: 1\nstages: {settle: {agent: wait, spec: {for: 5s}}}\n",
    );
    let config = "\
regions: {fra: {}, ams: {}}
services: {web: {names: [web.gtm.example.com], policy: {failover: [fra]}, answers: {fra: 192.0.2.1}}}
workflows: [{file: wait.yaml}]
";
    daemon.write("pointsman.yaml", &complete(config));
    let assertions = [
        "region: fra, is: unknown, until: 1m",
        "service: web, answers: [fra], until: 1m",
        "workflow: wait, is: not_started, until: 1m",
    ];
    daemon.write(
        "scenarios.yaml",
        &losing_eu_west(&assertions).replace("eu-west", "fra"),
    );
    let output = daemon.cli(&[
        "test",
        daemon.directory().join("scenarios.yaml").to_str().unwrap(),
    ]);
    assert!(
        output.code == Some(1) && output.err.matches("so this cannot fail").count() == 3,
        "{output}"
    );
}
