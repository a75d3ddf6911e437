//! `GlobalService` objects: against a mock that gives responses that are rare in a real cluster,
//! and against real API servers (long tests).
#![allow(clippy::unwrap_used, reason = "tests")]

mod access;
mod argocd;
mod lifecycle;
pub mod mock;
mod pauses;
mod real;
mod reports;
mod served;

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::daemon::{Daemon, ZONE, complete};
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(60);
const EU: &str = "192.0.2.1";
const US: &str = "198.51.100.1";

/// A daemon that watches two clusters. Its regions are healthy while the listener is open.
fn start(name: &str, kubeconfigs: [&Path; 2], zone_options: &str) -> (Daemon, TcpListener) {
    let (mut daemon, listener) = prepare(name, kubeconfigs, zone_options, "");
    daemon.start();
    (daemon, listener)
}

/// `more`: further top-level keys.
fn prepare(
    name: &str,
    [eu, us]: [&Path; 2],
    zone_options: &str,
    more: &str,
) -> (Daemon, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let accepting = listener.try_clone().unwrap();
    std::thread::spawn(move || accepting.incoming().for_each(drop));
    let layers = format!(
        "layers: {{reach: [{{tcp: {{address: '{}'}}}}]}}",
        listener.local_addr().unwrap()
    );
    let config = format!(
        "zones: [{{name: gtm.example.com, file: gtm.example.com.zone{zone_options}}}]
reload_guard: {{enforce: true}}
defaults: {{check: {{interval: 1s, timeout: 900ms}}}}
regions:
  eu: {{kubernetes: {{kubeconfig: {{file: {}}}}}, {layers}}}
  us: {{kubernetes: {{kubeconfig: {{file: {}}}}}, {layers}}}
global_services: {{per_namespace_max: 10000, claims: [{{namespaces: [shop], names: ['*.apps.gtm.example.com']}}]}}
{more}",
        eu.display(),
        us.display()
    );
    let daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", &complete(&config));
    daemon.write("gtm.example.com.zone", ZONE);
    (daemon, listener)
}

fn object(name: &str) -> Value {
    json!({
        "apiVersion": "pointsman.io/v1alpha1", "kind": "GlobalService",
        "metadata": {"namespace": "shop", "name": name},
        "spec": {
            "names": [format!("{name}.apps.gtm.example.com")], "policy": {"failover": ["eu", "us"]},
            "failbackAfter": "1s", "targetRef": {"kind": "Service", "name": "web"},
        },
    })
}

fn answer(daemon: &Daemon, name: &str) -> String {
    daemon
        .addresses(&format!("{name}.apps.gtm.example.com"))
        .join(",")
}

#[track_caller]
fn until_answer(daemon: &Daemon, name: &str, wanted: &str) {
    until(
        &format!("{name} to be answered with `{wanted}`"),
        PATIENCE,
        || answer(daemon, name) == wanted,
    );
}

#[track_caller]
fn until_status_says(daemon: &Daemon, text: &str) {
    let description = || {
        daemon
            .cli(&["status"])
            .out
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    until(text, PATIENCE, || description().contains(text));
}

#[track_caller]
fn until_saved(daemon: &Daemon, text: &str) {
    let file = daemon.directory().join("state/configuration/objects.json");
    until("the objects to be saved", PATIENCE, || {
        std::fs::read_to_string(&file).is_ok_and(|it| it.contains(text))
    });
}
