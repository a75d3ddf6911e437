//! Held connections and other hints. Most tests probe once an hour, so that only a hint can reveal
//! a failure.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod clusters;
mod harm;
mod sites;
mod web;

use std::time::Duration;

use crate::common::daemon::{Daemon, complete};
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(40);
/// The timeout is long, so that a busy machine does not look like a server without room.
const HOURLY: &str = "defaults: {check: {interval: 1h, timeout: 20s}}\n";

fn daemon(text: &str) -> Daemon {
    let mut daemon = Daemon::prepare("hints");
    daemon.write("pointsman.yaml", &complete(text));
    daemon.start();
    daemon
}

#[track_caller]
fn until_health(daemon: &Daemon, region: &str, health: &str) {
    until(&format!("{region} to be {health}"), PATIENCE, || {
        daemon.health(region) == health
    });
}

#[track_caller]
fn until_held(daemon: &Daemon, connections: u32) {
    until(&format!("{connections} held connections"), PATIENCE, || {
        daemon.metric("pointsman_held_connections") == Some(f64::from(connections))
    });
}

fn hints(daemon: &Daemon) -> f64 {
    daemon
        .metric("pointsman_held_connections_closed_total{outcome=\"hint\"}")
        .unwrap()
}

/// How often a region has changed to a health.
fn flips(daemon: &Daemon, region: &str, to: &str) -> f64 {
    daemon
        .metric(&format!(
            "pointsman_flips_total{{region=\"{region}\",to=\"{to}\"}}"
        ))
        .unwrap_or(0.0)
}
