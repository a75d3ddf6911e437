//! `history` and `explain --at`: the shipped binary's account of its past, compared with what really happened.
#![allow(clippy::unwrap_used, reason = "tests")]

mod answers;
mod entries;

use std::net::SocketAddr;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use pointsman_report::history::{History, Topic};
use pointsman_report::past::PastView;

use crate::common::daemon::{Daemon, complete};
use crate::common::shop::Shop;
use crate::common::{ports, until};

const PATIENCE: Duration = Duration::from_secs(30);
const WWW: &str = "www.gtm.example.com";
const BLOG: &str = "blog.gtm.example.com";

/// `www` fails over from `eu` to `us`, `blog` is only in `ap`, and the workflow `move` dials `shop` after an approval.
struct World {
    eu: Shop,
    dns: SocketAddr,
    daemon: Daemon,
}

impl World {
    async fn start(name: &str) -> Self {
        let dns = SocketAddr::from(([127, 0, 0, 1], ports::free_for_both()));
        let mut world = Self { eu: Shop::start().await, dns, daemon: Daemon::prepare(name) };
        let config = format!(
            "\
mode: act
listen: {{dns: [\"{dns}\"], control: control.sock}}
defaults: {{check: {{interval: 500ms, timeout: 450ms, fall: 2, rise: 2}}}}
workflows: [{{file: move.yaml}}]
regions:
  eu: {{layers: {{service: [{{http: {{url: \"{}\"}}}}]}}}}
  us: {{layers: {{service: [{{exec: {{argv: [/bin/true], interval: 5s}}}}]}}}}
  ap: {{}}
services:
  blog: {{names: [{BLOG}], policy: ap, answers: {{ap: 192.0.2.3}}}}
  shop: {{names: [shop.gtm.example.com], switched_by: workflow, policy: {{failover: [eu, us]}}, \
answers: {{eu: 192.0.2.11, us: 192.0.2.12}}}}
  www:
    names: [{WWW}]
    policy: {{failover: [eu, us]}}
    answers: {{eu: 192.0.2.1, us: 192.0.2.2}}
    failback: {{auto: {{after: 4s}}}}
    ttl: {{min: 1s, max: 30s}}
",
            world.eu.url("/healthz")
        );
        world.daemon.write("pointsman.yaml", &complete(&config));
        world.daemon.write("move.yaml", ASKING_WORKFLOW);
        world.daemon.start();
        world.until_health("healthy");
        world
    }

    fn until_health(&self, health: &str) {
        until(&format!("eu to be {health}"), PATIENCE, || self.daemon.health("eu") == health);
    }

    fn edit(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.daemon.config()).unwrap();
        assert!(text.contains(from), "{from}");
        self.daemon.write("pointsman.yaml", &text.replace(from, to));
    }
}

/// A workflow that waits for an approval, and then dials `shop`.
pub const ASKING_WORKFLOW: &str = "\
stages:
  ask: {agent: approval, spec: {question: Move}}
  dial: {agent: dial, spec: {service: shop}}
";

/// Runs a command that must succeed.
#[track_caller]
fn run(daemon: &Daemon, command: &str) {
    let output = daemon.cli(&command.split(' ').collect::<Vec<_>>());
    assert!(output.succeeded(), "{command}: {output}");
}

/// Runs `move` with an approval.
#[track_caller]
pub fn run_and_approve(daemon: &Daemon) {
    run(daemon, "workflow run move --from eu --to us --owner dan --reason moving");
    until("the question", PATIENCE, || daemon.executions().iter().any(|view| !view.decisions.is_empty()));
    run(daemon, "workflow approve --owner eve --reason agreed");
    until("the execution to end", PATIENCE, || daemon.executions().iter().all(|view| view.state.is_over()));
}

/// The history with these options.
#[track_caller]
pub fn history(daemon: &Daemon, options: &str) -> History {
    daemon.cli_json(&std::iter::once("history").chain(options.split_whitespace()).collect::<Vec<_>>())
}

/// The topics of the entries, in order.
pub fn topics(history: &History) -> Vec<Topic> {
    history.entries.iter().map(|entry| entry.topic).collect()
}

/// Each owner's name, without the user ID, and the reason.
pub fn owners(history: &History) -> Vec<String> {
    let each = history.entries.iter().filter_map(|entry| {
        Some(format!("{} {}", entry.owner.as_ref()?.split(' ').next()?, entry.reason.as_ref()?))
    });
    each.collect()
}

/// The current time, in a millisecond in which the test does nothing else.
pub fn moment() -> Timestamp {
    std::thread::sleep(Duration::from_millis(2));
    let now = Clock.now().wall;
    std::thread::sleep(Duration::from_millis(2));
    now
}

/// What the daemon says about a name at a time.
#[track_caller]
pub fn explain(daemon: &Daemon, name: &str, at: Timestamp) -> PastView {
    daemon.cli_json(&["explain", name, "--at", &at.to_string()])
}
