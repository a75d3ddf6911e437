//! An upgrade interrupts no stage, and the daemon keeps working while the upgrade waits.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_control::STOP_WAIT;
use pointsman_workflow::{StageState, State};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::common::daemon::{BINARY, Daemon, ZONE, binary, command_of, complete};
use crate::common::etcd::Etcd;
use crate::common::shop::Shop;
use crate::common::{Program, client, find_foreign, now, ports, until};
use crate::upgrade::{install, install_script};

const PATIENCE: Duration = Duration::from_secs(30);
const EU: &str = "192.0.2.1";
const US: &str = "192.0.2.2";

/// A daemon with three workflows. `move` runs two programs that end when the test allows it, `pause` waits for an hour,
/// and `failover` dials `shop` when `eu` is lost.
struct World {
    daemon: Daemon,
    dns: SocketAddr,
    eu: Shop,
    _us: Shop,
    /// The process group of the daemon and its successors.
    group: Pid,
}

impl World {
    async fn start(name: &str, program: &Path, etcd: Option<&Etcd>) -> Self {
        let (eu, us) = (Shop::start().await, Shop::start().await);
        let mut daemon = Daemon::prepare(name);
        let dns = SocketAddr::from(([127, 0, 0, 1], ports::free_for_both()));
        let etcd =
            etcd.map_or_else(String::new, |etcd| format!(", etcd: {{endpoints: ['{}']}}", etcd.url(0)));
        let service = format!("policy: {{failover: [eu, us]}}, answers: {{eu: {EU}, us: {US}}}");
        let config = format!(
            "\
mode: act
listen: {{dns: ['{dns}'], control: control.sock}}
store: {{embedded: {{path: state}}{etcd}}}
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}}}
regions:
  eu: {{layers: {{service: [{{http: {{url: '{}', status: [200]}}}}]}}}}
  us: {{layers: {{service: [{{http: {{url: '{}', status: [200]}}}}]}}}}
services:
  www: {{names: [www.gtm.example.com], {service}}}
  shop: {{names: [shop.gtm.example.com], switched_by: workflow, {service}}}
workflows:
  - {{file: move.yaml}}
  - {{file: pause.yaml}}
  - {{file: failover.yaml, when: {{region: eu, turns: [unreachable], for: 500ms}}}}
",
            eu.url("/healthz"),
            us.url("/healthz"),
        );
        daemon.write("pointsman.yaml", &complete(&config));
        let directory = daemon.directory().display();
        let script = format!(
            "cd {directory}; echo $1 begun >> ran; while [ -e ran -a ! -e $1 ]; do sleep 0.05; done; echo $1 done >> ran"
        );
        daemon.write("stage.sh", &script);
        let stage = |name| {
            format!("  {name}: {{agent: exec, spec: {{command: [/bin/sh, {directory}/stage.sh, {name}]}}}}\n")
        };
        daemon.write("move.yaml", &format!("stages:\n{}{}", stage("first"), stage("second")));
        daemon.write("pause.yaml", "stages:\n  pause: {agent: wait, spec: {for: 1h}}\n");
        daemon.write("failover.yaml", "stages:\n  dial: {agent: dial, spec: {service: shop}}\n");
        install(&daemon, program);
        daemon.start_by(command_of(&daemon.directory().join("pointsman")));
        let group = Pid::from_raw(daemon.pid().cast_signed()).unwrap();
        let world = Self { daemon, dns, eu, _us: us, group };
        until("both regions to be healthy", PATIENCE, || {
            ["eu", "us"].iter().all(|region| world.daemon.health(region) == "healthy")
        });
        world
    }

    /// Starts a workflow, and waits until its first stage is running.
    fn run(&self, workflow: &str) {
        let output = self.daemon.cli(&["workflow", "run", workflow, "--from", "eu", "--reason", "test"]);
        assert!(output.succeeded(), "{output}");
        until("the stage to run", PATIENCE, || {
            let executions = self.daemon.executions();
            executions.iter().any(|it| it.workflow == workflow && it.stages[0].state == StageState::Running)
        });
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.daemon.directory().join(file)).unwrap_or_default()
    }

    /// Starts `pointsman upgrade`, and returns when it reports that it waits for the first stage.
    fn waiting_upgrade(&self) -> Program {
        let mut command = binary();
        command.arg("--config").arg(self.daemon.config()).arg("upgrade");
        let upgrade =
            Program::start(&mut command, "upgrade", &self.daemon.directory().join("upgrade.log")).may_stop();
        until("the upgrade to report what it waits for", PATIENCE, || {
            assert!(!upgrade.has_ended(), "{}", self.read("upgrade.log"));
            self.read("upgrade.log").contains("/first (")
        });
        upgrade
    }

    fn answers(&self, name: &str) -> Vec<String> {
        client::addresses(self.dns, &format!("{name}.gtm.example.com"))
    }

    /// Lets both programs end, and checks that each has run once and to its end.
    fn finish_move(&self) {
        ["first", "second"].iter().for_each(|stage| self.daemon.write(stage, ""));
        until("the execution to succeed", PATIENCE, || {
            self.daemon.executions().iter().any(|it| it.workflow == "move" && it.state == State::Succeeded)
        });
        assert_eq!(self.read("ran"), "first begun\nfirst done\nsecond begun\nsecond done\n");
    }
}

impl Drop for World {
    fn drop(&mut self) {
        let _ = kill_process_group(self.group, Signal::KILL);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_daemon_keeps_working_and_hands_over_between_two_stages() {
    let Some(etcd) = Etcd::start(1) else { return };
    let mut world = World::start("upgrade-waits", BINARY.as_ref(), Some(&etcd)).await;
    world.run("move");
    let mut upgrade = world.waiting_upgrade();
    until("the successor to be prepared", PATIENCE, || world.daemon.log().contains("daemon.upgrade_waiting"));
    let prepared = now();

    world.eu.set_healthy(false);
    until("the checks to move the answer", PATIENCE, || world.answers("www") == [US]);
    until("the failover to run", PATIENCE, || world.answers("shop") == [US]);
    let output = world.daemon.cli(&["region", "drain", "eu", "--expires", "1h", "--reason", "test"]);
    assert!(output.succeeded(), "{output}");
    // The prepared successor has read the zone without this record.
    world.daemon.write("gtm.example.com.zone", &format!("{ZONE}new A 192.0.2.99\n"));
    assert!(world.daemon.cli(&["reload"]).succeeded());
    std::thread::sleep((STOP_WAIT * 3 / 2).saturating_sub(now() - prepared).max(Duration::from_secs(3)));
    assert!(!upgrade.has_ended(), "{}", world.read("upgrade.log"));

    // The second stage never ends before the upgrade has.
    world.daemon.write("first", "");
    upgrade.wait();
    assert!(upgrade.succeeded(), "{}", world.read("upgrade.log"));
    assert!(world.daemon.ends_well());
    assert_eq!(world.answers("new"), ["192.0.2.99"]);
    world.finish_move();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_is_refused_at_its_time_limit_or_cancelled_and_does_not_wait_for_a_wait() {
    let mut world = World::start("upgrade-refused", BINARY.as_ref(), None).await;
    world.run("pause");
    world.run("move");
    let output = world.daemon.cli(&["upgrade", "--wait", "1s"]);
    assert_eq!(output.code, Some(1), "{output}");
    assert!(output.err.contains("refused after waiting 1s for the running stage move-"), "{output}");

    world.waiting_upgrade().kill();
    until("the upgrade to be cancelled", PATIENCE, || world.daemon.log().contains("requested it has ended"));
    world.finish_move();
    assert!(!world.daemon.log().contains("daemon.handing_over"));

    // The request of earlier releases, while the `wait` stage is still running.
    let (status, body) = world.daemon.control_request("POST", "/v1/upgrade", "").unwrap();
    assert_eq!(status, 200, "{body}");
    assert!(world.daemon.ends_well());
    until("the wait to be resumed", PATIENCE, || {
        let executions = world.daemon.executions();
        let pause = &executions.iter().find(|it| it.workflow == "pause").unwrap().stages[0];
        (pause.state, pause.attempts) == (StageState::Running, 2)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_continue_while_the_successor_has_the_store() {
    let world = World::start("upgrade-checks", BINARY.as_ref(), None).await;
    let has_store = world.daemon.directory().join("has-store");
    install_script(
        &world.daemon,
        &format!("echo prepared >&0; read go; : > {}; read end", has_store.display()),
    );
    kill_process(world.group, Signal::USR2).unwrap();
    until("the store to change hands", PATIENCE, || has_store.exists());
    world.eu.set_healthy(false);
    until("the checks to move the answer", PATIENCE, || world.answers("www") == [US]);
    assert!(!world.daemon.log().contains("daemon.upgrade_failed"));
}

fn released() -> Option<PathBuf> {
    let given = std::env::var_os("POINTSMAN_TEST_FE94A44").map(PathBuf::from);
    given.or_else(|| find_foreign("pointsman-fe94a44", "POINTSMAN_TEST_FE94A44 or a build of that commit"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: make test-long builds the released version"]
async fn the_command_waits_on_behalf_of_a_released_daemon() {
    let Some(released) = released() else { return };
    // The successor is the released program too, so only the command can wait.
    let world = World::start("upgrade-old-daemon", &released, None).await;
    world.run("move");
    let output = world.daemon.cli(&["upgrade", "--wait", "1s"]);
    assert!(output.code == Some(1) && output.err.contains("refused after waiting 1s"), "{output}");
    let mut upgrade = world.waiting_upgrade();
    std::thread::sleep(STOP_WAIT * 3 / 2);
    world.daemon.write("second", "");
    world.daemon.write("first", "");
    upgrade.wait();
    assert!(upgrade.succeeded(), "{}", world.read("upgrade.log"));
    world.finish_move();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: make test-long builds the released version"]
async fn the_successor_waits_on_behalf_of_a_released_daemon() {
    let Some(released) = released() else { return };
    let mut world = World::start("upgrade-old-signal", &released, None).await;
    world.run("move");
    install(&world.daemon, BINARY.as_ref());
    kill_process(world.group, Signal::USR2).unwrap();
    std::thread::sleep(STOP_WAIT * 2);
    world.daemon.write("second", "");
    world.daemon.write("first", "");
    assert!(world.daemon.ends_well());
    world.finish_move();

    let mut command = command_of(&released);
    let output = command.arg("--config").arg(world.daemon.config()).arg("upgrade").output().unwrap();
    assert!(output.status.success(), "the released command upgrades the current daemon: {output:?}");
}
