//! `follow: true`: the daemon applies changed files automatically.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::common::daemon::{Daemon, ZONE, complete, tested};
use crate::common::kubelet::{CONFIG_MAP_MODE, project};
use crate::common::until;
use crate::upgrade::{install, install_script, program};

const PATIENCE: Duration = Duration::from_secs(30);
/// Long enough for the two polls that apply a change.
const POLLS: Duration = Duration::from_millis(3500);
const WORKFLOW: &str = "version: 1\nname: first\nstages: {pause: {agent: wait, spec: {for: 1s}}}\n";

fn config(address: u8) -> String {
    complete(&format!(
        "follow: true\nreload_guard: {{enforce: true}}\nregions: {{eu: {{}}, us: {{}}}}\n\
         services:\n  {}",
        service("www", address)
    ))
}

fn service(name: &str, address: u8) -> String {
    format!(
        "{name}: {{names: [{name}.gtm.example.com], policy: {{failover: [eu]}}, answers: {{eu: \
         192.0.2.{address}}}}}\n"
    )
}

fn swap(daemon: &Daemon, config: &str) {
    let files = [("pointsman.yaml", config), ("gtm.example.com.zone", ZONE)];
    project(daemon.directory(), &files, CONFIG_MAP_MODE);
}

fn start(name: &str, config: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    swap(&daemon, config);
    daemon.start();
    daemon
}

fn answers(daemon: &Daemon, name: &str, address: u8) -> bool {
    daemon.addresses(&format!("{name}.gtm.example.com")) == [format!("192.0.2.{address}")]
}

fn reloads(daemon: &Daemon) -> usize {
    daemon.log().matches("\"daemon.reloading\"").count()
}

fn refusal(daemon: &Daemon) -> String {
    daemon
        .status()
        .refused_reloads
        .pop()
        .map(|refused| refused.why)
        .unwrap_or_default()
}

#[test]
fn a_refused_change_is_reported_once_and_the_next_one_is_applied() {
    let daemon = start("follow-refused", &config(1));
    let guarded = config(2).split_once("services:").unwrap().0.to_owned();
    let cases = [
        (config(2).replace("failover", "failower"), "failower"),
        (
            config(2).replace("name: fra1", "name: nyc1"),
            "restart the daemon",
        ),
        (guarded, "--accept"),
    ];
    for (text, why) in &cases {
        swap(&daemon, text);
        until(why, PATIENCE, || refusal(&daemon).contains(why));
        assert_eq!(daemon.metric("pointsman_config_reload_success"), Some(0.0));
        assert!(answers(&daemon, "www", 1));
    }

    sleep(POLLS);
    assert_eq!(reloads(&daemon), cases.len());

    swap(&daemon, &config(3));
    until("the change", PATIENCE, || {
        answers(&daemon, "www", 3) && refusal(&daemon).is_empty()
    });
    assert_eq!(daemon.metric("pointsman_config_reload_success"), Some(1.0));
}

#[test]
fn included_files_workflows_and_zones_are_followed() {
    let mut daemon = Daemon::prepare("follow-files");
    fs::create_dir(daemon.directory().join("conf.d")).unwrap();
    daemon.write("pointsman.yaml", &(config(1) + "include: [conf.d]\n"));
    daemon.start();

    daemon.write("conf.d/api.yaml", "services: [\n");
    until("the error", PATIENCE, || {
        refusal(&daemon).contains("api.yaml")
    });
    daemon.write(
        "conf.d/api.yaml",
        &format!(
            "workflows: [{{file: ../flow.yaml}}]\nservices:\n  {}",
            service("api", 2)
        ),
    );
    until("the missing workflow", PATIENCE, || {
        refusal(&daemon).contains("flow.yaml")
    });
    daemon.write("flow.yaml", WORKFLOW);
    until("the included service", PATIENCE, || {
        answers(&daemon, "api", 2)
    });
    daemon.write(
        "gtm.example.com.zone",
        &format!("{ZONE}mail A 192.0.2.25\n"),
    );
    until("the record", PATIENCE, || answers(&daemon, "mail", 25));
}

#[test]
fn nothing_is_read_without_the_key_or_without_a_new_version() {
    let unfollowed = |address| config(address).replace("follow: true\n", "");
    let off = start("follow-off", &unfollowed(1));
    let on = start("follow-on", &config(1));
    swap(&off, &unfollowed(2));
    sleep(POLLS);
    assert_eq!((reloads(&off), reloads(&on)), (0, 0));

    swap(&on, &config(2));
    assert!(on.cli(&["reload"]).succeeded());
    let before = reloads(&on);
    sleep(POLLS);
    assert_eq!(reloads(&on), before);
}

#[test]
fn a_file_is_not_read_while_its_writer_has_it_open() {
    let daemon = start("follow-open", &config(1));

    // By now the daemon watches the directory.
    swap(&daemon, &config(2));
    until("the first change", PATIENCE, || answers(&daemon, "www", 2));
    sleep(POLLS / 2);
    let mut file = File::create(daemon.config()).unwrap();
    file.write_all(config(3).as_bytes()).unwrap();
    sleep(POLLS);
    assert!(answers(&daemon, "www", 2));
    drop(file);
    until("the complete file", PATIENCE, || answers(&daemon, "www", 3));
}

#[test]
fn a_rollback_stays_until_an_operator_reloads() {
    let mut daemon = start("follow-rollback", &config(1));
    let tried = daemon.cli(&["reload", "--confirm-within", "1h"]);
    assert!(tried.out.contains("`follow: true`"), "{tried}");
    swap(&daemon, &config(2));
    until("the change", PATIENCE, || answers(&daemon, "www", 2));
    assert!(daemon.cli(&["reload", "--roll-back"]).succeeded());

    swap(&daemon, &(config(2) + "# an unrelated change\n"));
    sleep(POLLS);
    assert!(answers(&daemon, "www", 1));
    daemon.stop();
    daemon.start();
    sleep(POLLS);
    assert!(answers(&daemon, "www", 1) && refusal(&daemon).contains("rolled back"));

    assert!(daemon.cli(&["reload"]).succeeded());
    swap(&daemon, &config(3));
    until("the next change", PATIENCE, || answers(&daemon, "www", 3));
}

#[test]
fn a_file_that_is_cut_off_neither_ends_following_nor_removes_the_last_zone() {
    let whole = |address: u8| {
        complete(&format!(
            "follow: true\nreload_guard: {{enforce: true}}\n# {address}\n"
        ))
    };
    let daemon = start("follow-cut", &whole(1));
    swap(&daemon, &whole(1).replace("follow: true\n", ""));
    until("the refusal", PATIENCE, || {
        refusal(&daemon).contains("`follow: true`")
    });
    swap(&daemon, &whole(1).replace("zones:", "# zones:"));
    until("the guard", PATIENCE, || {
        refusal(&daemon).contains("--accept")
    });
    swap(&daemon, &whole(2));
    until("the restored file", PATIENCE, || {
        refusal(&daemon).is_empty()
    });
    assert!(answers(&daemon, "ns1", 53));
}

#[test]
fn a_stopping_daemon_leaves_a_change_to_the_next_one() {
    let delayed = |address| config(address) + "dns: {shutdown_delay: 5m}\n";
    let daemon = start("follow-stop", &delayed(1));
    kill_process(
        Pid::from_raw(daemon.pid().try_into().unwrap()).unwrap(),
        Signal::TERM,
    )
    .unwrap();
    until("the delay", PATIENCE, || {
        !daemon.event("daemon.stop_delayed").is_null()
    });
    swap(&daemon, &delayed(2));
    sleep(POLLS);
    assert!(reloads(&daemon) == 0 && answers(&daemon, "www", 1));
}

#[test]
fn a_change_waits_for_an_upgrade_and_is_applied_if_that_fails() {
    let mut daemon = Daemon::prepare("follow-upgrade");
    swap(&daemon, &config(1));
    install(&daemon, &tested());
    daemon.start_by(Command::new(program(&daemon)));

    // A successor that prepares until the test lets it fail.
    let gate = daemon.directory().join("gate");
    let wait = format!(
        "for _ in $(seq 600); do [ -e {} ] && break; sleep 0.1; done; exit 1",
        gate.display()
    );
    install_script(&daemon, &wait);
    kill_process(
        Pid::from_raw(daemon.pid().try_into().unwrap()).unwrap(),
        Signal::USR2,
    )
    .unwrap();
    until("the upgrade", PATIENCE, || {
        !daemon.event("daemon.upgrading").is_null()
    });

    swap(&daemon, &config(2));
    sleep(POLLS);
    assert_eq!(reloads(&daemon), 0);
    fs::write(gate, "").unwrap();
    until("the change", PATIENCE, || answers(&daemon, "www", 2));
}

#[test]
fn a_rotated_secret_that_only_a_reload_reads_starts_one() {
    let mut daemon = Daemon::prepare("follow-secret");
    let secrets = daemon.directory().join("secrets");
    project(&secrets.join("key"), &[("value", &"A".repeat(44))], 0o440);
    project(
        &secrets.join("cookie"),
        &[("value", &"0".repeat(32))],
        0o440,
    );
    let config = config(1)
        + "keys: {peer: {algorithm: hmac-sha256, secret: {file: secrets/key/value}}}\n\
           dns: {resolvers: ['127.0.0.1:9'], cookies: {secrets: [{file: secrets/cookie/value}]}}\n";
    swap(&daemon, &config);
    daemon.start();

    for (name, value) in [("key", "B".repeat(44)), ("cookie", "1".repeat(32))] {
        let before = reloads(&daemon);
        project(&secrets.join(name), &[("value", &value)], 0o440);
        until(name, PATIENCE, || reloads(&daemon) > before);
    }
    assert!(daemon.status().refused_reloads.is_empty());
}
