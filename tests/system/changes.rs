//! Previews of a change, and reloads that are rolled back unless they are confirmed.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use serde_json::Value;

use crate::common::daemon::{Daemon, complete};
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(30);
const SHOP: &str = "shop.gtm.example.com";
const RELOADED: &str = "pointsman_config_reload_success";
const CONFIG: &str = "\
regions: {eu: {}, us: {}}
services:
  shop: {names: [shop.gtm.example.com], policy: {failover: [eu, us]}, answers: {eu: 192.0.2.1, us: 192.0.2.2}}
";

fn start(name: &str, config: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", &complete(config));
    daemon.start();
    daemon
}

fn edit(daemon: &Daemon, file: &str, from: &str, to: &str) {
    let text = std::fs::read_to_string(daemon.directory().join(file)).unwrap();
    assert!(text.contains(from), "{text}");
    daemon.write(file, &text.replace(from, to));
}

#[track_caller]
fn run(daemon: &Daemon, arguments: &[&str]) {
    let output = daemon.cli(arguments);
    assert!(output.succeeded(), "{output}");
}

fn until_shop_is(daemon: &Daemon, address: &str) {
    until(&format!("the shop to be at {address}"), PATIENCE, || {
        daemon.addresses(SHOP) == [address]
    });
}

fn restart(daemon: &mut Daemon) {
    daemon.kill();
    daemon.start();
}

/// Everything in the directory of the kept configuration.
fn kept(daemon: &Daemon) -> String {
    let files = std::fs::read_dir(daemon.directory().join("state/configuration")).unwrap();
    files
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap_or_default())
        .collect()
}

#[test]
fn diff_dry_run_and_reload_report_the_same_change() {
    let daemon = start("changes-same", CONFIG);
    run(&daemon, &["diff", "--fail-on", "change"]);
    run(
        &daemon,
        &[
            "region",
            "drain",
            "eu",
            "--expires",
            "1h",
            "--reason",
            "test",
        ],
    );
    edit(&daemon, "pointsman.yaml", "192.0.2.2", "192.0.2.22");
    edit(
        &daemon,
        "gtm.example.com.zone",
        "ns1  IN A",
        "new IN A 192.0.2.9\nns1  IN A",
    );

    let diff = daemon.cli_json::<Value>(&["diff"])["changes"].take();
    let now = &diff["answers"][0];
    assert_eq!(now["if_lost"], Value::Null, "the drain counts: {diff}");
    assert_eq!(now["after"]["variants"][0]["records"][0], "A 192.0.2.22");
    assert_eq!(diff["records"][0]["added"].as_array().unwrap().len(), 1);
    assert_eq!(daemon.cli(&["diff", "--fail-on", "change"]).code, Some(1));
    assert_eq!(
        daemon.cli_json::<Value>(&["reload", "--dry-run"])["changes"],
        diff
    );
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.2"]);
    assert_eq!(daemon.cli_json::<Value>(&["reload"])["changes"], diff);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.22"]);

    edit(&daemon, "pointsman.yaml", "192.0.2.22", "nonsense address");
    assert_eq!(daemon.cli(&["reload", "--dry-run"]).code, Some(1));
    assert_eq!(
        daemon.metric(RELOADED),
        Some(1.0),
        "a dry run raises no alert"
    );
}

#[test]
fn an_unconfirmed_change_is_rolled_back_and_stays_so_until_the_files_are_reloaded() {
    let mut daemon = start("changes-rollback", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.1,", "192.0.2.11,");
    edit(
        &daemon,
        "gtm.example.com.zone",
        "ns1  IN A",
        "new IN A 192.0.2.9\nns1  IN A",
    );
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    restart(&mut daemon);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.11"]);
    assert!(daemon.status().unconfirmed_reload.is_some());

    // Neither a plain reload nor a second trial changes what is rolled back to.
    edit(&daemon, "pointsman.yaml", "192.0.2.11", "192.0.2.12");
    run(&daemon, &["reload"]);
    assert!(daemon.status().unconfirmed_reload.is_some());
    run(&daemon, &["reload", "--confirm-within", "2s"]);
    restart(&mut daemon);
    until("the rollback", PATIENCE, || {
        daemon.metric(RELOADED) == Some(0.0)
    });
    for _ in 0..2 {
        assert_eq!(daemon.addresses(SHOP), ["192.0.2.1"]);
        assert!(daemon.addresses("new.gtm.example.com").is_empty());
        assert_eq!(
            (daemon.metric(RELOADED), daemon.status().unconfirmed_reload),
            (Some(0.0), None)
        );
        assert_eq!(daemon.cli(&["reload", "--confirm"]).code, Some(1));
        restart(&mut daemon);
    }

    run(&daemon, &["reload"]);
    restart(&mut daemon);
    assert_eq!(
        (daemon.addresses(SHOP), daemon.metric(RELOADED)),
        (vec!["192.0.2.12".to_owned()], Some(1.0))
    );
}

#[test]
fn a_rollback_that_cannot_be_saved_is_served_once_and_saved_later() {
    let mut daemon = start("changes-unsaved", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.1,", "192.0.2.11,");
    run(&daemon, &["reload", "--confirm-within", "1h"]);

    // Even root cannot write a file where a directory is.
    let blocker = daemon
        .directory()
        .join("state/configuration/served.json.new");
    std::fs::create_dir(&blocker).unwrap();
    run(&daemon, &["reload", "--roll-back"]);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.1"]);
    assert_eq!(daemon.cli(&["reload", "--confirm"]).code, Some(1));
    std::fs::remove_dir(&blocker).unwrap();
    let previous = daemon.directory().join("state/configuration/previous.json");
    until("the rollback to be saved", PATIENCE, || !previous.exists());
    assert_eq!(daemon.log().matches("config.rolled_back").count(), 1);
    restart(&mut daemon);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.1"]);

    // Without its copy the daemon does not fall back to the files that were rolled back.
    daemon.kill();
    daemon.write("state/configuration/served.json", "{");
    daemon.launch(crate::common::daemon::binary());
    assert!(!daemon.ends_well());
}

#[test]
fn a_rollback_restores_included_files() {
    let (main, team) = CONFIG.split_once('\n').unwrap();
    let mut daemon = Daemon::prepare("changes-included");
    std::fs::create_dir(daemon.directory().join("conf.d")).unwrap();
    daemon.write("conf.d/shop.yaml", team);
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("{main}\ninclude: [conf.d]\n")),
    );
    daemon.start();
    std::fs::remove_file(daemon.directory().join("conf.d/shop.yaml")).unwrap();
    daemon.write("conf.d/cart.yaml", &team.replace("shop", "cart"));
    run(&daemon, &["reload", "--confirm-within", "1s"]);
    until("the rollback", PATIENCE, || {
        daemon.metric(RELOADED) == Some(0.0)
    });
    restart(&mut daemon);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.1"]);
    assert!(daemon.addresses("cart.gtm.example.com").is_empty());
}

#[test]
fn a_confirmed_change_stays_and_no_restart_applies_edited_files() {
    let mut daemon = start("changes-confirm", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.1,", "192.0.2.11,");
    run(
        &daemon,
        &[
            "reload",
            "--confirm-within",
            "1h",
            "--owner",
            "ada",
            "--reason",
            "new address",
        ],
    );
    run(&daemon, &["reload", "--confirm", "--owner", "bob"]);
    until("both to be in the history", PATIENCE, || {
        let history = daemon
            .cli_json::<Value>(&["history", "--kind", "reload"])
            .to_string();
        ["ada (uid", "new address", "bob (uid", "reload_confirmed"]
            .iter()
            .all(|fact| history.contains(fact))
    });
    restart(&mut daemon);
    assert_eq!(daemon.status().unconfirmed_reload, None);
    assert_eq!(daemon.cli(&["reload", "--roll-back"]).code, Some(1));

    edit(&daemon, "pointsman.yaml", "192.0.2.11", "192.0.2.12");
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    edit(&daemon, "pointsman.yaml", "192.0.2.12", "192.0.2.13");
    restart(&mut daemon);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.12"]);
    run(&daemon, &["reload", "--roll-back"]);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.11"]);
    edit(
        &daemon,
        "gtm.example.com.zone",
        "ns1  IN A",
        "new IN A 192.0.2.9\nns1  IN A",
    );
    assert_eq!(
        daemon
            .cli(&[
                "reload",
                "--zone",
                "gtm.example.com",
                "--confirm-within",
                "1h"
            ])
            .code,
        Some(1)
    );
    run(&daemon, &["reload", "--zone", "gtm.example.com"]);
    restart(&mut daemon);
    assert_eq!(
        (daemon.addresses(SHOP), daemon.metric(RELOADED)),
        (vec!["192.0.2.11".to_owned()], Some(0.0))
    );
    assert_eq!(daemon.addresses("new.gtm.example.com"), ["192.0.2.9"]);

    // An earlier release deletes this file. What it has served since is newer than the copy.
    daemon.kill();
    std::fs::remove_file(daemon.directory().join("state/zones/.configuration")).unwrap();
    daemon.start();
    assert_eq!(
        (daemon.addresses(SHOP), daemon.metric(RELOADED)),
        (vec!["192.0.2.13".to_owned()], Some(1.0))
    );
}

#[test]
fn a_daemon_that_was_down_at_the_deadline_never_serves_the_change() {
    let mut daemon = start("changes-overdue", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.1,", "192.0.2.11,");
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    daemon.kill();
    let path = daemon.directory().join("state/configuration/trial.json");
    let mut trial: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    trial["until"] = "2020-01-01T00:00:00Z".into();
    std::fs::write(&path, trial.to_string()).unwrap();
    daemon.start();
    assert_eq!(
        (daemon.addresses(SHOP), daemon.metric(RELOADED)),
        (vec!["192.0.2.1".to_owned()], Some(0.0))
    );
    assert!(
        daemon.event("daemon.reloaded").is_null(),
        "it has started with the previous configuration"
    );
}

#[test]
fn a_rollback_needs_no_state_directory() {
    let daemon = start("changes-lost", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.1,", "192.0.2.11,");
    run(&daemon, &["reload", "--confirm-within", "2s"]);
    std::fs::rename(
        daemon.directory().join("state"),
        daemon.directory().join("lost"),
    )
    .unwrap();
    until_shop_is(&daemon, "192.0.2.1");
}

#[test]
fn a_rollback_keeps_dials_and_waits_if_it_would_undo_one() {
    let daemon = start("changes-dials", CONFIG);
    edit(&daemon, "pointsman.yaml", "192.0.2.2", "192.0.2.22");
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    let dial = |to: &str| {
        run(
            &daemon,
            &[
                "dial",
                "shop",
                to,
                "--expires",
                "1h",
                "--reason",
                "test",
                "--even-if-unfit",
            ],
        );
    };

    dial("us=100");
    run(&daemon, &["reload", "--roll-back"]);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.2"]);

    let third = CONFIG
        .replace("us: {}", "us: {}, ap: {}")
        .replace("us]", "us, ap]")
        .replace(".2}", ".2, ap: 192.0.2.3}");
    daemon.write("pointsman.yaml", &complete(&third));
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    dial("ap=100");
    run(&daemon, &["reload", "--confirm-within", "1s"]);
    until("the alert", PATIENCE, || {
        daemon.metric(RELOADED) == Some(0.0)
    });
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.3"]);
    run(&daemon, &["reload"]);
    until("the alert to return", PATIENCE, || {
        daemon.metric(RELOADED) == Some(0.0)
    });
    dial("eu=100");
    until("the rollback", PATIENCE, || {
        daemon.status().regions.len() == 2
    });
    until_shop_is(&daemon, "192.0.2.1");
}

#[test]
fn a_change_that_a_rollback_must_not_undo_cannot_be_tried() {
    let zone = "zones: [{name: gtm.example.com, file: gtm.example.com.zone, \
         transfer: {allow: [{prefix: 127.0.0.0/8}, {key: one}], dynamic_names: leave_out}}]\n";
    let secrets = "keys: {one: {algorithm: hmac-sha256, secret: {file: one.key}}}\n\
         traces: {url: 'http://127.0.0.1:9/', headers: {authorization: Bearer literal-value}}\n\
         dns: {resolvers: ['127.0.0.1:9']}\n";
    let config = complete(&format!("{zone}{secrets}{CONFIG}"));
    let mut daemon = Daemon::prepare("changes-irreversible");
    daemon.write("one.key", "c2VjcmV0LWluLWEtZmlsZS0wMTIzNDU2Nzg5YWJjZGVm\n");
    daemon.write("two.key", "YW5vdGhlci1zZWNyZXQtMDEyMzQ1Njc4OWFiY2RlZmdo\n");
    daemon.write("pointsman.yaml", &config);
    daemon.start();
    let changes = [
        ("one.key", "two.key"),
        ("{prefix: 127.0.0.0/8}, ", ""),
        ("literal-value", "another-value"),
        (
            "dynamic_names: leave_out}",
            "dynamic_names: leave_out, unsigned: true}, dnssec: {}",
        ),
    ];
    for (from, to) in changes {
        daemon.write("pointsman.yaml", &config.replace(from, to));
        run(&daemon, &["reload", "--dry-run"]);
        assert_eq!(
            daemon.cli(&["reload", "--confirm-within", "1h"]).code,
            Some(1),
            "{from}"
        );
        assert_eq!(daemon.status().unconfirmed_reload, None);
    }

    // The saved copies have no secret, and still serve.
    daemon.write(
        "pointsman.yaml",
        &config.replace("192.0.2.1,", "192.0.2.11,"),
    );
    run(&daemon, &["reload", "--confirm-within", "1h"]);
    let sent = daemon
        .control_request("GET", "/v1/configuration", "")
        .unwrap()
        .1;
    for copy in [kept(&daemon), sent] {
        assert!(
            copy.contains("one.key")
                && !copy.contains("literal-value")
                && !copy.contains("c2VjcmV0"),
            "{copy}"
        );
    }

    run(&daemon, &["diff", "--fail-on", "change"]);
    restart(&mut daemon);
    edit(&daemon, "pointsman.yaml", "one.key", "two.key");
    assert_eq!(
        daemon.cli(&["reload"]).code,
        Some(1),
        "a plain reload would join the trial"
    );
    run(&daemon, &["reload", "--roll-back"]);
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.1"]);

    // Secondary servers would not fetch a lower serial.
    daemon.write("pointsman.yaml", &config);
    edit(
        &daemon,
        "gtm.example.com.zone",
        "ns1  IN A",
        "new IN A 192.0.2.9\nns1  IN A",
    );
    assert_eq!(
        daemon.cli(&["reload", "--confirm-within", "1h"]).code,
        Some(1)
    );
}
