//! Sites for the tests of anycast, and how their advice is observed.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::common::daemon::{CommandOutput, Daemon, complete};
use crate::common::etcd::Etcd;
use crate::common::until;

pub const PATIENCE: Duration = Duration::from_secs(30);
pub const SITES: [&str; 2] = ["ams1", "fra1"];

/// A site that is not started yet.
pub fn prepare(name: &str, config: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", &complete(config));
    daemon
}

/// One of two sites that share a store.
pub fn sharing(name: &str, site: usize, etcd: &Etcd, more: &str) -> Daemon {
    let site = SITES[site];
    let url = etcd.url(0);
    let store = format!("{{embedded: {{path: state}}, etcd: {{endpoints: ['{url}'], lease: 3s}}}}");
    prepare(
        &format!("{name}-{site}"),
        &format!("site: {{name: {site}}}\nsites: [ams1, fra1]\nstore: {store}\n{more}"),
    )
}

/// The state and the cause, such as `withdraw drained`, as the command reports them. Checks its
/// exit code.
#[track_caller]
pub fn advice(site: &Daemon) -> String {
    let output = site.cli(&["site", "anycast", "-o", "json"]);
    let answer: Value =
        serde_json::from_str(&output.out).unwrap_or_else(|why| panic!("{why}: {output}"));
    let state = answer["state"]
        .as_str()
        .unwrap_or_else(|| panic!("{output}"));
    let codes = [
        ("announce", Some(0)),
        ("withdraw", Some(1)),
        ("last_resort", Some(5)),
    ];
    assert!(
        codes.contains(&(state, output.code)),
        "{:?}: {output}",
        output.code
    );
    format!("{state} {}", answer["cause"].as_str().unwrap())
}

#[track_caller]
pub fn until_advice(site: &Daemon, expected: &str) {
    until(&format!("the advice `{expected}`"), PATIENCE, || {
        advice(site) == expected
    });
}

/// Waits until every site knows the leader, and that all sites are announced.
#[track_caller]
pub fn until_all_announce(sites: &[Daemon]) {
    until("all sites to be announced", PATIENCE, || {
        sites
            .iter()
            .map(|site| site.get("/v1/status"))
            .all(|status| {
                let views = status["sites"].as_array().unwrap();
                views.iter().all(|view| view["anycast"] == "serving")
                    && views.iter().any(|view| view["leads"] == true)
            })
    });
}

pub fn drain(at: &Daemon, site: &str, more: &[&str]) -> CommandOutput {
    let order = [
        "site",
        "drain",
        site,
        "--expires",
        "1h",
        "--reason",
        "kernel",
        "--owner",
        "ada",
    ];
    at.cli(&[&order, more].concat())
}

pub fn release(at: &Daemon, site: &str) -> CommandOutput {
    at.cli(&[
        "site", "release", site, "--reason", "done", "--owner", "bob",
    ])
}

#[track_caller]
pub fn assert_says(output: &CommandOutput, code: i32, text: &str) {
    assert!(
        output.code == Some(code) && output.to_string().contains(text),
        "{:?}: {output}",
        output.code
    );
}

pub fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

/// The process that an upgrade has started. It is killed when this is dropped.
pub struct Successor(u32);

impl Successor {
    /// Upgrades a site, and checks that its advice stays the same all the time.
    #[track_caller]
    pub fn of(site: &Daemon) -> Self {
        let before = advice(site);
        let (output, seen) = std::thread::scope(|scope| {
            let upgrade = scope.spawn(|| site.cli(&["upgrade"]));
            let mut seen = Vec::new();
            while !upgrade.is_finished() {
                seen.push(advice(site));
            }
            (upgrade.join().unwrap(), seen)
        });
        assert!(output.succeeded(), "{output}");
        let successor = Self(
            site.event("daemon.succeeded")["successor"]
                .as_u64()
                .unwrap()
                .try_into()
                .unwrap(),
        );
        assert!(
            seen.iter().chain([&advice(site)]).all(|it| *it == before),
            "{before}: {seen:?}"
        );
        successor
    }
}

impl Drop for Successor {
    fn drop(&mut self) {
        signal(self.0, Signal::KILL);
    }
}
