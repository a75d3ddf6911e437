//! `deploy/kubernetes.yaml` against a real API server, and the shipped binary with the volumes of a
//! pod.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::daemon::{Daemon, ZONE, binary, complete, pointsman};
use crate::common::kubelet::{CONFIG_MAP_MODE, apply_fs_group, project};
use crate::common::kubernetes::Kubernetes;
use crate::common::{ports, until};

const PATIENCE: Duration = Duration::from_secs(60);

/// The objects of the manifest.
fn objects() -> Vec<Value> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/kubernetes.yaml");
    let text = std::fs::read_to_string(path).unwrap();
    text.split("\n---\n")
        .map(|object| serde_yaml::from_str(object).unwrap())
        .collect()
}

fn object(kind: &str) -> Value {
    objects()
        .into_iter()
        .find(|object| object["kind"] == kind)
        .unwrap()
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn kubernetes_accepts_the_manifest_under_its_strictest_standard() {
    let kubernetes = Kubernetes::start();
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    kubernetes.ask(
        "POST",
        "/api/v1/namespaces",
        &json!({"metadata": {"name": "dns", "labels": labels}}),
    );
    for object in objects() {
        let version = object["apiVersion"].as_str().unwrap();
        let kind = object["kind"].as_str().unwrap();
        let api = if version == "v1" { "api" } else { "apis" };
        let path = format!(
            "/{api}/{version}/namespaces/dns/{}s?fieldValidation=Strict",
            kind.to_lowercase()
        );
        kubernetes.ask("POST", &path, &object);
    }

    // The pod itself is made by a controller, and refused if it asks for more than the standard
    // allows.
    until("the pod", PATIENCE, || {
        let pods = kubernetes.get("/api/v1/namespaces/dns/pods");
        pods["items"][0]["metadata"]["name"] == "pointsman-0"
    });
}

#[test]
fn the_configuration_of_the_manifest_starts_and_its_probes_are_answered() {
    let mut daemon = Daemon::prepare("containers");
    for (name, text) in object("ConfigMap")["data"].as_object().unwrap() {
        daemon.write(name, text.as_str().unwrap());
    }

    let checked = pointsman(&daemon.config(), &["check"]);
    assert!(checked.succeeded(), "{checked}");
    let pod = &object("StatefulSet")["spec"]["template"]["spec"]["containers"][0];
    let text = std::fs::read_to_string(daemon.config()).unwrap();
    for port in pod["ports"].as_array().unwrap() {
        assert!(
            text.contains(&format!("\"0.0.0.0:{}\"", port["containerPort"])),
            "{port}: {text}"
        );
    }

    let http = ports::free();
    daemon.http = Some(([127, 0, 0, 1], http).into());
    let text = text
        .replace("0.0.0.0:8053", &format!("127.0.0.1:{http}"))
        .replace("0.0.0.0:5353", "127.0.0.1:0");
    daemon.write("pointsman.yaml", &text);
    daemon.start();
    for probe in ["readinessProbe", "livenessProbe"] {
        let get = &pod[probe]["httpGet"];
        assert_eq!(get["port"], "http");
        let (code, output) = daemon
            .request("GET", get["path"].as_str().unwrap(), "")
            .unwrap();
        assert_eq!(code, 200, "{probe}: {output}");
    }

    assert_eq!(daemon.addresses("ns1.gtm.example.com"), ["192.0.2.53"]);

    // The health check of deploy/Containerfile.
    let listed = daemon.cli(&["workflow", "list"]);
    assert!(listed.succeeded(), "{listed}");
    daemon.stop();
    assert_eq!(daemon.cli(&["workflow", "list"]).code, Some(3));
}

#[test]
fn a_signed_zone_survives_the_replacement_of_its_pod() {
    let mut daemon = Daemon::prepare("containers-signed");
    let config = complete(
        "zones: [{name: gtm.example.com, file: gtm.example.com.zone, dnssec: {}}]\n\
         dns: {resolvers: ['127.0.0.1:9'], cookies: {secrets: [{file: secrets/cookie}]}}\n",
    );
    project(
        daemon.directory(),
        &[("pointsman.yaml", &config), ("gtm.example.com.zone", ZONE)],
        CONFIG_MAP_MODE,
    );
    project(
        &daemon.directory().join("secrets"),
        &[("cookie", "00112233445566778899aabbccddeeff")],
        0o440,
    );
    let state = daemon.directory().join("state");
    fs::create_dir(&state).unwrap();
    apply_fs_group(&state);
    daemon.start();
    let key_files = || {
        let entries = fs::read_dir(state.join("keys/gtm.example.com")).unwrap();
        entries
            .map(|entry| entry.unwrap().file_name())
            .collect::<BTreeSet<_>>()
    };
    let keys = key_files();
    daemon.stop();

    apply_fs_group(&state);
    let refused = daemon.cli(&["check"]);
    assert!(refused.err.contains("mode 0770"), "{refused}");
    daemon.start();
    assert_eq!(daemon.addresses("ns1.gtm.example.com"), ["192.0.2.53"]);
    assert!(key_files() == keys && !daemon.event("dnssec.signed").is_null());
    assert!(!daemon.event("dnssec.permissions_restored").is_null());
    daemon.stop();

    // No mount opens a file to everybody.
    apply_fs_group(&state);
    fs::set_permissions(
        state.join("keys/gtm.example.com/keys.json"),
        Permissions::from_mode(0o666),
    )
    .unwrap();
    daemon.launch(binary());
    assert!(!daemon.ends_well());
    assert!(daemon.log().contains("chmod go-rwx"), "{}", daemon.log());
}
