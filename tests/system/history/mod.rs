//! `history` and `explain --at`: the shipped binary's account of its past, compared with what
//! really happened.
#![allow(clippy::unwrap_used, reason = "tests")]

mod answers;
mod entries;

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use pointsman_report::history::{History, Topic};
use pointsman_report::past::PastView;

use crate::common::daemon::Daemon;
use crate::common::deployment::Deployment;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(30);
const WWW: &str = "www.gtm.example.com";
const BLOG: &str = "blog.gtm.example.com";

/// `www` fails over from `eu` to `us`, `blog` is only in `ap`, and the workflow `move` dials `shop`
/// after an approval.
const CONFIG: &str = r#"
workflows: [{file: move.yaml}]
regions:
  eu: {layers: {service: [{http: {url: "http://<eu>/healthz"}}]}}
  us: {layers: {service: [{exec: {argv: [/bin/true], interval: 5s}}]}}
  ap: {}
services:
  blog: {names: [blog.gtm.example.com], policy: ap, answers: {ap: 192.0.2.3}}
  shop: {names: [shop.gtm.example.com], switched_by: workflow, policy: {failover: [eu, us]}, answers: {eu: 192.0.2.11, us: 192.0.2.12}}
  www:
    names: [www.gtm.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: 192.0.2.1, us: 192.0.2.2}
    failback: {auto: {after: 4s}}
    ttl: {min: 1s, max: 30s}
"#;

fn start(name: &str) -> Deployment {
    let mut site = Deployment::new(name, &["eu"]);
    site.configure(CONFIG);
    site.write("move.yaml", ASKING_WORKFLOW);
    site.start();
    site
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
    daemon.run(&command.split(' ').collect::<Vec<_>>());
}

/// Runs `move` with an approval.
#[track_caller]
pub fn run_and_approve(daemon: &Daemon) {
    run(
        daemon,
        "workflow run move --from eu --to us --owner dan --reason moving",
    );
    until("the question", PATIENCE, || {
        daemon
            .executions()
            .iter()
            .any(|view| !view.decisions.is_empty())
    });
    run(daemon, "workflow approve --owner eve --reason agreed");
    until("the execution to end", PATIENCE, || {
        daemon.executions().iter().all(|view| view.state.is_over())
    });
}

/// The history with these options.
#[track_caller]
pub fn history(daemon: &Daemon, options: &str) -> History {
    daemon.cli_json(
        &std::iter::once("history")
            .chain(options.split_whitespace())
            .collect::<Vec<_>>(),
    )
}

/// The topics of the entries, in order.
pub fn topics(history: &History) -> Vec<Topic> {
    history.entries.iter().map(|entry| entry.topic).collect()
}

/// Each owner's name, without the user ID, and the reason.
pub fn owners(history: &History) -> Vec<String> {
    let each = history.entries.iter().filter_map(|entry| {
        Some(format!(
            "{} {}",
            entry.owner.as_ref()?.split(' ').next()?,
            entry.reason.as_ref()?
        ))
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
