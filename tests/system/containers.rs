//! The build context of the image, `deploy/kubernetes.yaml` against a real API server, and the
//! shipped binary as it runs in a pod. `tests/containers` has the trials with a kubelet and Podman.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::common::daemon::{Daemon, ZONE, binary, complete, pointsman, tested};
use crate::common::kubelet::{CONFIG_MAP_MODE, apply_fs_group, project};
use crate::common::kubernetes::Kubernetes;
use crate::common::{Scratch, ports, until};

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
    let dns = ports::free().to_string();
    let text = text
        .replace("0.0.0.0:8053", &format!("127.0.0.1:{http}"))
        .replace("0.0.0.0:5353", &format!("127.0.0.1:{dns}"));
    daemon.write("pointsman.yaml", &text);
    daemon.start();
    for probe in ["readinessProbe", "livenessProbe"] {
        let get = &pod[probe]["httpGet"];
        assert_eq!(get["port"], "http");
        let path = get["path"].as_str().unwrap().replace("5353", &dns);
        let (code, output) = daemon.request("GET", &path, "").unwrap();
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

fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|it| it == "rs") {
            files.push(path);
        }
    }
    files
}

#[test]
fn the_build_context_has_every_file_that_the_build_reads() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .canonicalize()
        .unwrap();
    let rules = fs::read_to_string(root.join("deploy/Containerfile.dockerignore")).unwrap();
    let allowed = Vec::from_iter(rules.lines().filter_map(|it| it.strip_prefix('!')));

    let context = Scratch::new("build-context");
    for name in &allowed {
        let link = context.path().join(name);
        assert!(root.join(name).exists(), "{name} does not exist");
        fs::create_dir_all(link.parent().unwrap()).unwrap();
        symlink(root.join(name), link).unwrap();
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
    let output = cargo.current_dir(context.path()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

    let mut missing = BTreeSet::new();
    let mut count = 0;
    for source in ["src", "crates"]
        .map(|it| rust_files(&root.join(it)))
        .concat()
    {
        let text = fs::read_to_string(&source).unwrap();
        for call in ["include_str!(", "include_bytes!("]
            .iter()
            .flat_map(|name| text.split(name).skip(1))
        {
            let name = call.split('"').nth(1).unwrap();
            let file = source.with_file_name(name).canonicalize().unwrap();
            if !allowed.iter().any(|it| file.starts_with(root.join(it))) {
                missing.insert(file);
            }
            count += 1;
        }
    }
    assert!(count > 20 && missing.is_empty(), "{missing:?}");
}

#[test]
fn a_pod_is_ready_while_it_answers_on_the_ports_of_its_service() {
    let mut daemon = Daemon::prepare("containers-ready");
    let dns = ports::free();
    let http = ports::free();
    daemon.http = Some(([127, 0, 0, 1], http).into());
    let config = complete(&format!(
        "listen: {{dns: ['127.0.0.1:{dns}'], http: '127.0.0.1:{http}', control: control.sock}}\n\
         dns: {{shutdown_delay: 1m}}\n"
    ));
    daemon.write("pointsman.yaml", &config);
    daemon.start();

    let code = |query: &str| {
        let response = daemon.request("GET", &format!("/readyz{query}"), "");
        response.unwrap().0
    };
    assert_eq!(code(&format!("?dns={dns}")), 200);
    assert_eq!(code(&format!("?dns={http}")), 503);
    assert_eq!(code(&format!("?dns={dns}&tls={dns}")), 503);

    let process = Pid::from_raw(daemon.pid().try_into().unwrap()).unwrap();
    kill_process(process, Signal::TERM).unwrap();
    daemon.until_event("daemon.stop_delayed");
    assert_eq!([code(""), code(&format!("?dns={dns}"))], [503, 200]);
    daemon.stop();
}

#[test]
fn as_process_one_the_daemon_collects_orphans_and_refuses_an_upgrade() {
    let mut daemon = Daemon::prepare("containers-first");
    let runs = daemon.directory().join("runs");
    let config = complete(&format!(
        "regions:\n\
         \x20 hangs: {{layers: {{service: [{{exec: {{argv: [/bin/sh, -c, 'echo >>{}; sleep 9 | sleep 9'], \
         interval: 1s, timeout: 500ms}}}}]}}}}\n\
         \x20 works: {{layers: {{service: [{{exec: {{argv: [/bin/true], interval: 1s, timeout: 900ms}}}}]}}}}\n",
        runs.display()
    ));
    daemon.write("pointsman.yaml", &config);
    let mut unshare = Command::new("unshare");
    unshare.args(["--pid", "--fork", "--kill-child", "--mount-proc"]);
    unshare.arg(tested());
    daemon.start_by(unshare);

    let children = |parent: &str| {
        let ps = Command::new("ps")
            .args(["-o", "pid=", "--ppid", parent])
            .output();
        let text = String::from_utf8(ps.unwrap().stdout).unwrap();
        Vec::from_iter(text.split_whitespace().map(str::to_owned))
    };
    let first = children(&daemon.pid().to_string()).remove(0);
    until("five timeouts", PATIENCE, || {
        fs::read(&runs).is_ok_and(|it| it.len() > 5)
    });
    until("the orphans to be collected", PATIENCE, || {
        children(&first).len() <= 2
    });
    daemon.until_health("works", "healthy");

    let upgraded = daemon.cli(&["upgrade"]);
    assert!(
        !upgraded.succeeded() && upgraded.err.contains("container"),
        "{upgraded}"
    );
    assert_eq!(daemon.addresses("ns1.gtm.example.com"), ["192.0.2.53"]);
    daemon.kill();
}
