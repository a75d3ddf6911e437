//! An upgrade interrupts no stage, and the daemon keeps working while the upgrade waits.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_control::STOP_WAIT;
use pointsman_workflow::{StageState, State};

use crate::common::daemon::{BINARY, ZONE, binary, command_of};
use crate::common::deployment::Deployment;
use crate::common::etcd::Etcd;
use crate::common::{Program, client, find_foreign, now, until};
use crate::upgrade::{install, install_script};

const PATIENCE: Duration = Duration::from_secs(30);
const US: &str = "192.0.2.2";

/// A daemon with three workflows. `move` runs two programs that end when the test allows it,
/// `pause` waits for an hour, and `failover` dials `shop` when `eu` is lost.
const CONFIG: &str = "
services:
  www: {names: [www.gtm.example.com], policy: {failover: [eu, us]}, answers: {eu: 192.0.2.1, us: 192.0.2.2}}
  shop: {names: [shop.gtm.example.com], switched_by: workflow, policy: {failover: [eu, us]}, answers: {eu: 192.0.2.1, us: 192.0.2.2}}
workflows:
  - {file: move.yaml}
  - {file: pause.yaml}
  - {file: failover.yaml, when: {region: eu, turns: [unreachable], for: 500ms}}
";

const MOVE: &str = "
stages:
  first: {agent: exec, spec: {command: [/bin/sh, <directory>/stage.sh, first]}}
  second: {agent: exec, spec: {command: [/bin/sh, <directory>/stage.sh, second]}}
";

const STAGE: &str = "
cd <directory>
echo $1 begun >> ran
while [ -e ran -a ! -e $1 ]; do sleep 0.05; done
echo $1 done >> ran
";

fn start(name: &str, program: &Path, etcd: Option<&Etcd>) -> Deployment {
    let mut site = Deployment::new(name, &["eu", "us"]);
    let etcd = etcd.map_or_else(String::new, |etcd| {
        format!(", etcd: {{endpoints: ['{}']}}", etcd.url(0))
    });
    site.configure(&format!(
        "store: {{embedded: {{path: state}}{etcd}}}{CONFIG}"
    ));
    site.write("stage.sh", STAGE);
    site.write("move.yaml", MOVE);
    site.write(
        "pause.yaml",
        "stages:\n  pause: {agent: wait, spec: {for: 1h}}\n",
    );
    site.write(
        "failover.yaml",
        "stages:\n  dial: {agent: dial, spec: {service: shop}}\n",
    );
    install(&site.daemon, program);
    site.start_for_upgrades(command_of(&site.daemon.directory().join("pointsman")));
    site
}

/// Starts a workflow, and waits until its first stage is running.
fn run(site: &Deployment, workflow: &str) {
    site.daemon
        .order(&["workflow", "run", workflow, "--from", "eu"]);
    until("the stage to run", PATIENCE, || {
        let executions = site.daemon.executions();
        executions
            .iter()
            .any(|it| it.workflow == workflow && it.stages[0].state == StageState::Running)
    });
}

/// Starts `pointsman upgrade`, and returns when it reports that it waits for the first stage.
fn waiting_upgrade(site: &Deployment) -> Program {
    let mut command = binary();
    command
        .arg("--config")
        .arg(site.daemon.config())
        .arg("upgrade");
    let upgrade = Program::start(
        &mut command,
        "upgrade",
        &site.daemon.directory().join("upgrade.log"),
    )
    .may_stop();
    until("the upgrade to report what it waits for", PATIENCE, || {
        assert!(!upgrade.has_ended(), "{}", site.daemon.read("upgrade.log"));
        site.daemon.read("upgrade.log").contains("/first (")
    });
    upgrade
}

fn answers(site: &Deployment, name: &str) -> Vec<String> {
    client::addresses(site.address("dns"), &format!("{name}.gtm.example.com"))
}

/// Lets both programs end, and checks that each has run once and to its end.
fn finish_move(site: &Deployment) {
    ["first", "second"]
        .iter()
        .for_each(|stage| site.daemon.write(stage, ""));
    until("the execution to succeed", PATIENCE, || {
        site.daemon
            .executions()
            .iter()
            .any(|it| it.workflow == "move" && it.state == State::Succeeded)
    });
    assert_eq!(
        site.daemon.read("ran"),
        "first begun\nfirst done\nsecond begun\nsecond done\n"
    );
}

#[test]
fn the_daemon_keeps_working_and_hands_over_between_two_stages() {
    let etcd = Etcd::start(1);
    let mut site = start("upgrade-waits", BINARY.as_ref(), Some(&etcd));
    run(&site, "move");
    let mut upgrade = waiting_upgrade(&site);
    until("the successor to be prepared", PATIENCE, || {
        site.daemon.log().contains("daemon.upgrade_waiting")
    });
    let prepared = now();

    site.target("eu").set_healthy(false);
    until("the checks to move the answer", PATIENCE, || {
        answers(&site, "www") == [US]
    });
    until("the failover to run", PATIENCE, || {
        answers(&site, "shop") == [US]
    });
    site.daemon
        .order(&["region", "drain", "eu", "--expires", "1h"]);

    // The prepared successor has read the zone without this record.
    site.daemon
        .write("gtm.example.com.zone", &format!("{ZONE}new A 192.0.2.99\n"));
    site.daemon.run(&["reload"]);
    std::thread::sleep(
        (STOP_WAIT * 3 / 2)
            .saturating_sub(now() - prepared)
            .max(Duration::from_secs(3)),
    );
    assert!(!upgrade.has_ended(), "{}", site.daemon.read("upgrade.log"));

    // The second stage never ends before the upgrade has.
    site.daemon.write("first", "");
    upgrade.wait();
    assert!(upgrade.succeeded(), "{}", site.daemon.read("upgrade.log"));
    assert!(site.daemon.ends_well());
    assert_eq!(answers(&site, "new"), ["192.0.2.99"]);
    finish_move(&site);
}

#[test]
fn an_upgrade_is_refused_at_its_time_limit_or_cancelled_and_does_not_wait_for_a_wait() {
    let mut site = start("upgrade-refused", BINARY.as_ref(), None);
    run(&site, "pause");
    run(&site, "move");
    let output = site.daemon.cli(&["upgrade", "--wait", "1s"]);
    assert_eq!(output.code, Some(1), "{output}");
    assert!(
        ["1s", "move-", "/first"]
            .iter()
            .all(|name| output.err.contains(name)),
        "{output}"
    );

    let failures = || site.daemon.events("daemon.upgrade_failed").len();
    until("the refusal to be logged", PATIENCE, || failures() == 1);
    waiting_upgrade(&site).kill();
    until("the upgrade to be cancelled", PATIENCE, || failures() == 2);
    finish_move(&site);
    assert!(!site.daemon.log().contains("daemon.handing_over"));

    // The request of earlier releases, while the `wait` stage is still running.
    let (status, body) = site
        .daemon
        .control_request("POST", "/v1/upgrade", "")
        .unwrap();
    assert_eq!(status, 200, "{body}");
    assert!(site.daemon.ends_well());
    until("the wait to be resumed", PATIENCE, || {
        let executions = site.daemon.executions();
        let pause = &executions
            .iter()
            .find(|it| it.workflow == "pause")
            .unwrap()
            .stages[0];
        (pause.state, pause.attempts) == (StageState::Running, 2)
    });
}

#[test]
fn checks_continue_while_the_successor_has_the_store() {
    let site = start("upgrade-checks", BINARY.as_ref(), None);
    let has_store = site.daemon.directory().join("has-store");
    install_script(
        &site.daemon,
        &format!(
            "echo prepared >&0; read go; : > {}; read end",
            has_store.display()
        ),
    );
    site.daemon.signal_upgrade();
    until("the store to change hands", PATIENCE, || has_store.exists());
    site.target("eu").set_healthy(false);
    until("the checks to move the answer", PATIENCE, || {
        answers(&site, "www") == [US]
    });
    assert!(!site.daemon.log().contains("daemon.upgrade_failed"));
}

fn released() -> PathBuf {
    let given = std::env::var_os("POINTSMAN_TEST_FE94A44").map(PathBuf::from);
    given.unwrap_or_else(|| {
        find_foreign(
            "pointsman-fe94a44",
            "POINTSMAN_TEST_FE94A44 or a build of that commit",
        )
    })
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn the_command_waits_on_behalf_of_a_released_daemon() {
    let released = released();

    // The successor is the released program too, so only the command can wait.
    let site = start("upgrade-old-daemon", &released, None);
    run(&site, "move");
    let output = site.daemon.cli(&["upgrade", "--wait", "1s"]);
    assert!(
        output.code == Some(1) && output.err.contains(" 1s"),
        "{output}"
    );
    let mut upgrade = waiting_upgrade(&site);
    std::thread::sleep(STOP_WAIT * 3 / 2);
    site.daemon.write("second", "");
    site.daemon.write("first", "");
    upgrade.wait();
    assert!(upgrade.succeeded(), "{}", site.daemon.read("upgrade.log"));
    finish_move(&site);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn the_successor_waits_on_behalf_of_a_released_daemon() {
    let released = released();
    let mut site = start("upgrade-old-signal", &released, None);
    run(&site, "move");
    install(&site.daemon, BINARY.as_ref());
    site.daemon.signal_upgrade();
    std::thread::sleep(STOP_WAIT * 2);
    site.daemon.write("second", "");
    site.daemon.write("first", "");
    assert!(site.daemon.ends_well());
    finish_move(&site);

    let mut command = command_of(&released);
    let output = command
        .arg("--config")
        .arg(site.daemon.config())
        .arg("upgrade")
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "the released command upgrades the current daemon: {output:?}"
    );
}
