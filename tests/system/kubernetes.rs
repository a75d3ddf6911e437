//! Capacity in a region's Kubernetes cluster: against a real API server with its controllers (long tests), and against
//! a mock that gives responses that are rare in a real cluster.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use pointsman_agent::Agents;
use pointsman_base::{SecretRef, Token};
use pointsman_io::Net;
use pointsman_workflow::{Act, Call, CapacityOp, ExecutionId, Op, Outcome, Provider, Retry, Workloads};
use serde_json::{Value, json};

use crate::common::daemon::{Daemon, complete};
use crate::common::kubernetes::Kubernetes;
use crate::common::servers::Server;
use crate::common::{Scratch, find_foreign, until};
use crate::transfer::world::{SECRET, configuration, write_key};

const PATIENCE: Duration = Duration::from_secs(40);

fn op(kubeconfig: &Path, percent: u32, replicas: &[(&str, u32)]) -> Op {
    let kubernetes = Workloads {
        kubeconfig: Some(SecretRef::File(kubeconfig.to_owned())),
        replicas: replicas.iter().map(|(name, pods)| ((*name).to_owned(), *pods)).collect(),
        ..Workloads::default()
    };
    Op::Capacity(CapacityOp::new("eu".into(), percent, Provider::Kubernetes { kubernetes }))
}

fn perform(op: Op, act: Act, seconds: u64) -> Outcome {
    let call = Call {
        execution: ExecutionId("failover-7".to_owned()),
        stage: "prescale".to_owned(),
        attempt: 1,
        act,
        token: Token { epoch: 3, index: 412 },
        op,
        timeout: Duration::from_secs(seconds),
        began: None,
        approved: false,
        asked: String::new(),
        hazards: None,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(Agents::new(Net::new()).perform(&call))
}

fn ready(op: &Op) -> String {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let found = runtime.block_on(Agents::new(Net::new()).ready(op));
    found.into_iter().map(|finding| finding.what).collect::<Vec<_>>().join("; ")
}

#[track_caller]
fn is_applied(outcome: &Outcome, description: &str) {
    assert!(
        matches!(outcome, Outcome::Applied { detail, .. } if detail.contains(description)),
        "{outcome:?}"
    );
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_real_cluster_gets_its_pods_and_keeps_them() {
    let Some(kubernetes) = Kubernetes::start() else { return };
    let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    kubernetes.ask("POST", "/api/v1/namespaces", &space);
    kubernetes.workload("Deployment", "web", 2);
    kubernetes.workload("StatefulSet", "cart", 1);
    kubernetes.workload("Deployment", "jobs", 1);
    kubernetes.autoscaler("Deployment", "web", 1, 6);
    kubernetes.workload("Deployment", "off", 0);
    for idle in ["gone", "off"] {
        kubernetes.autoscaler("Deployment", idle, 1, 2);
    }
    let admin = kubernetes.admin();

    // Nothing runs the pods yet: the outcome reports what is missing, and the next attempt continues to wait.
    assert_eq!(ready(&op(&admin, 100, &[])), "");
    assert_eq!(kubernetes.pods("deployments/web"), 2, "looking changes nothing");
    let outcome = perform(op(&admin, 100, &[]), Act::Apply, 7);
    let Outcome::NotApplied { reason, retry: Retry::Backoff, .. } = &outcome else { panic!("{outcome:?}") };
    assert!(reason.contains("deployment/web: 0 of 6 pods are available (6 × pending)"), "{reason}");

    // Pods that run a moment later.
    let (kubernetes, over) = (Arc::new(kubernetes), Arc::new(AtomicBool::new(false)));
    let node = std::thread::spawn({
        let (kubernetes, over) = (Arc::clone(&kubernetes), Arc::clone(&over));
        move || {
            while !over.load(Ordering::Relaxed) {
                kubernetes.run_pods();
                std::thread::sleep(Duration::from_millis(300));
            }
        }
    });
    is_applied(&perform(op(&admin, 100, &[]), Act::Apply, 60), "deployment/web has 6 pods");
    is_applied(&perform(op(&admin, 100, &[]), Act::Observe, 10), "(as before)");
    // The autoscaler, which runs every second, has not reverted the change.
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(kubernetes.pods("deployments/web"), 6);

    // Named workloads, with and without an autoscaler, also beyond its maximum.
    let named = [("deployment/web", 8), ("statefulset/cart", 3)];
    is_applied(&perform(op(&admin, 100, &named), Act::Apply, 60), "statefulset/cart has 3 pods");
    let scaler = kubernetes.get("/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers/web");
    assert_eq!((&scaler["spec"]["minReplicas"], &scaler["spec"]["maxReplicas"]), (&json!(8), &json!(8)));
    // A late call does not scale anything down.
    is_applied(&perform(op(&admin, 10, &named), Act::Apply, 30), "(as before)");
    assert_eq!((kubernetes.pods("deployments/web"), kubernetes.pods("statefulsets/cart")), (8, 3));
    assert_eq!(
        ["deployments/jobs", "deployments/off"].map(|name| kubernetes.pods(name)),
        [1, 0],
        "nobody has asked for more"
    );

    for (found, description) in [
        (ready(&op(&kubernetes.kubeconfig("guest"), 100, &[])), "forbidden"),
        (ready(&op(&kubernetes.kubeconfig("stranger"), 100, &[])), "Unauthorized"),
        (ready(&op(&admin, 100, &[("deployment/wep", 2)])), "\"wep\" not found"),
    ] {
        assert!(found.contains(description), "{found}");
    }
    over.store(true, Ordering::Relaxed);
    node.join().unwrap();
}

/// As in the real API, a list from the cache ignores `limit`.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_nodes_that_is_too_large_is_read_in_pages() {
    let list = |uri: Uri| async move {
        let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        match uri.query().unwrap().rsplit('&').next().unwrap() {
            "resourceVersion=0" => " ".repeat(17 << 20),
            "continue=" => json!({"metadata": {"continue": "a+b"}, "items": [node, node]}).to_string(),
            "continue=a%2Bb" => json!({"metadata": {}, "items": [node]}).to_string(),
            other => panic!("{other}"),
        }
    };
    let server = Server::http(Router::new().fallback(list)).await;
    let mut daemon = Daemon::prepare("kubernetes-pages");
    let cluster =
        format!("{{name: k, cluster: {{server: \"{}\", insecure-skip-tls-verify: true}}}}", server.url(""));
    let context = "{name: c, context: {cluster: k, user: \"\"}}";
    daemon.write(
        "kubeconfig",
        &format!("{{current-context: c, contexts: [{context}], clusters: [{cluster}]}}"),
    );
    let region = "{kubernetes: {kubeconfig: {file: kubeconfig}}, layers: {service: [{kubernetes: {}}]}}";
    daemon.write("pointsman.yaml", &complete(&format!("regions: {{eu: {region}}}\n")));
    daemon.start();
    until("all nodes", PATIENCE, || daemon.region("eu").to_string().contains("3 of 3 nodes are ready"));
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_region_follows_its_nodes_and_zones() {
    let Some(mut kubernetes) = Kubernetes::start() else { return };
    let set = |name: &str, ready: &str| {
        kubernetes.expose(
            &format!("/api/v1/nodes/{name}"),
            &json!({"conditions": [{"type": "Ready", "status": ready}]}),
        );
    };
    for zone in ["eu-a", "eu-b", "us-a", "us-b"] {
        let labels = json!({"topology.kubernetes.io/region": zone[..2], "topology.kubernetes.io/zone": zone});
        kubernetes.ask("POST", "/api/v1/nodes", &json!({"metadata": {"name": zone, "labels": labels}}));
        set(zone, "True");
    }
    let regions = ["eu", "us"].map(|name| {
        let cluster = format!("kubernetes: {{kubeconfig: {{file: {}}}}}", kubernetes.admin().display());
        format!(
            "  {name}: {{{cluster}, layers: {{service: [{{kubernetes: {{region: {name}, zones: 2}}}}]}}}}\n"
        )
    });
    let mut daemon = Daemon::prepare("kubernetes-nodes");
    let checks = "defaults: {check: {interval: 1s, timeout: 900ms, fall: 1, rise: 1}}";
    daemon.write("pointsman.yaml", &complete(&format!("{checks}\nregions:\n{}", regions.concat())));
    daemon.start();
    let turn = |health: [&str; 2]| {
        until(&format!("{health:?}"), PATIENCE, || ["eu", "us"].map(|name| daemon.health(name)) == health);
    };
    turn(["healthy", "healthy"]);
    set("eu-b", "Unknown");
    until("eu to fail", PATIENCE, || {
        daemon
            .region("eu")
            .to_string()
            .contains("1 of 2 nodes are ready (eu-a: 1 of 1, eu-b: 0 of 1); 2 zones")
    });
    turn(["unreachable", "healthy"]);
    set("eu-b", "True");
    turn(["healthy", "healthy"]);
    kubernetes.silence();
    turn(["unknown", "unknown"]);
}

/// Answers follow what controllers write into the status of an ingress, a service and a gateway.
#[test]
#[ignore = "long: part of `make test-long`"]
fn answers_follow_load_balancers() {
    let Some(mut kubernetes) = Kubernetes::start() else { return };
    let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    kubernetes.ask("POST", "/api/v1/namespaces", &space);
    let ingresses = "/apis/networking.k8s.io/v1/namespaces/shop/ingresses";
    kubernetes.ask(
        "POST",
        ingresses,
        &json!({"metadata": {"name": "web"},
        "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}}),
    );
    let services = "/api/v1/namespaces/shop/services";
    kubernetes.ask(
        "POST",
        services,
        &json!({"metadata": {"name": "web"},
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
    );
    // Gateways are an extension; define only the part that this test needs.
    let free = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    kubernetes.ask("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &json!({
        "metadata": {"name": "gateways.gateway.networking.k8s.io",
            "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"}},
        "spec": {"group": "gateway.networking.k8s.io", "scope": "Namespaced",
            "names": {"plural": "gateways", "singular": "gateway", "kind": "Gateway"},
            "versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": free, "status": free}}}}]},
    }));
    let gateways = "/apis/gateway.networking.k8s.io/v1/namespaces/shop/gateways";
    until("the API to know gateways", PATIENCE, || {
        kubernetes.curl("GET", gateways, "").contains("GatewayList")
    });
    kubernetes.ask(
        "POST",
        gateways,
        &json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway",
        "metadata": {"name": "web"}, "spec": {}}),
    );
    let balancer = |address: &str| json!({"loadBalancer": {"ingress": [{"ip": address}]}});
    kubernetes.expose(&format!("{ingresses}/web"), &balancer("192.0.2.1"));
    kubernetes.expose(&format!("{services}/web"), &balancer("192.0.2.2"));
    kubernetes.expose(
        &format!("{gateways}/web"),
        &json!({"addresses": [{"type": "IPAddress", "value": "192.0.2.3"}]}),
    );

    let mut daemon = Daemon::prepare("exposed");
    let services_of = |kind: &str| {
        format!(
            "  {kind}:\n    names: [{kind}.gtm.example.com]\n    policy: {{failover: [eu]}}\n    ttl: {{min: 1s, max: 5s}}\n    answers: {{eu: {{kubernetes: {{{kind}: shop/web}}}}}}\n"
        )
    };
    let config = format!(
        "version: 1\nmode: answer\nsite: {{name: fra1}}\nlisten: {{dns: [\"127.0.0.1:0\"], control: control.sock}}\nstore: {{embedded: {{path: state}}}}\n\
         zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]\nregions: {{eu: {{kubernetes: {{kubeconfig: {{file: {}}}}}}}}}\nservices:\n{}",
        kubernetes.admin().display(),
        ["ingress", "service", "gateway"].map(services_of).concat()
    );
    daemon.write("pointsman.yaml", &config);
    daemon.start();
    let follows = |daemon: &Daemon, kind: &str, address: &str| {
        until(&format!("{kind} to be {address}"), PATIENCE, || {
            daemon.addresses(&format!("{kind}.gtm.example.com")) == [address]
        });
    };
    follows(&daemon, "ingress", "192.0.2.1");
    follows(&daemon, "service", "192.0.2.2");
    follows(&daemon, "gateway", "192.0.2.3");
    assert!(daemon.cli(&["status"]).out.contains("ingress shop/web in eu"), "{}", daemon.cli(&["status"]));
    kubernetes.expose(&format!("{ingresses}/web"), &balancer("192.0.2.9"));
    follows(&daemon, "ingress", "192.0.2.9");
    // Neither an empty status nor an unreachable API server removes an address.
    kubernetes.expose(&format!("{ingresses}/web"), &json!({"loadBalancer": null}));
    std::thread::sleep(Duration::from_secs(25));
    assert_eq!(daemon.addresses("ingress.gtm.example.com"), ["192.0.2.9"]);
    kubernetes.silence();
    std::thread::sleep(Duration::from_secs(25));
    assert_eq!(daemon.addresses("service.gtm.example.com"), ["192.0.2.2"]);
    assert!(daemon.cli(&["status"]).out.contains("stale"), "{}", daemon.cli(&["status"]));
    daemon.stop();
}

/// external-dns keeps a zone in sync with the services of a cluster, by dynamic updates and transfers.
#[test]
#[ignore = "long: part of `make test-long`"]
fn external_dns_keeps_a_zone_in_sync_with_the_cluster() {
    let Some(program) = find_foreign("external-dns", "external-dns") else { return };
    let Some(kubernetes) = Kubernetes::start() else { return };
    let mut daemon = Daemon::prepare("external-dns");
    write_key(&daemon);
    daemon.write(
        "a.zone",
        "$TTL 300\n@ SOA ns1 admin 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.53\nold A 192.0.2.1\n",
    );
    let zone = "  - {name: a.test, file: a.zone, transfer: {allow: [{key: transfer-key}]}, \
                updates: {allow: [{key: transfer-key}]}}\n";
    daemon.write("pointsman.yaml", &configuration(zone, ""));
    daemon.start();
    let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    kubernetes.ask("POST", "/api/v1/namespaces", &space);
    let services = "/api/v1/namespaces/shop/services";
    let name = "external-dns.alpha.kubernetes.io/hostname";
    kubernetes.ask(
        "POST",
        services,
        &json!({"metadata": {"name": "web", "annotations": {name: "web.a.test"}},
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
    );
    let sync = || {
        let (host, port) = (daemon.dns().ip(), daemon.dns().port());
        let mut command = std::process::Command::new(&program);
        command.args([
            "--once",
            "--source=service",
            "--policy=sync",
            "--txt-owner-id=tests",
            "--provider=rfc2136",
        ]);
        command.arg(format!("--kubeconfig={}", kubernetes.admin().display()));
        command.args([format!("--rfc2136-host={host}"), format!("--rfc2136-port={port}")]);
        command.args(["--rfc2136-zone=a.test", "--rfc2136-tsig-keyname=transfer-key", "--rfc2136-tsig-axfr"]);
        command.args(["--rfc2136-tsig-secret-alg=hmac-sha256", &format!("--rfc2136-tsig-secret={SECRET}")]);
        let output = command.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success() && !printed.contains("level=error"), "{printed}\n{}", daemon.log());
    };
    for address in ["192.0.2.80", "192.0.2.81"] {
        let status = json!({"loadBalancer": {"ingress": [{"ip": address}]}});
        kubernetes.expose(&format!("{services}/web"), &status);
        sync();
        assert_eq!(daemon.addresses("web.a.test"), [address]);
    }
    kubernetes.curl("DELETE", &format!("{services}/web"), "");
    sync();
    assert_eq!(daemon.addresses("web.a.test"), [""; 0], "what external-dns has set is gone");
    assert_eq!(daemon.addresses("old.a.test"), ["192.0.2.1"], "what it has not stays");
}

/// Another client changes an autoscaler and a deployment concurrently. Other autoscalers have nothing to scale, and the
/// API fails once while the pods start.
#[test]
fn a_concurrent_change_is_not_reverted() {
    let state = Arc::new(Mutex::new((json!({"minReplicas": 2, "maxReplicas": 4}), 2u64, 0u64)));
    let answer = {
        let (state, has_failed) = (Arc::clone(&state), Arc::new(AtomicBool::new(false)));
        move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| {
            let (state, has_failed) = (Arc::clone(&state), Arc::clone(&has_failed));
            async move {
                assert_eq!(headers["authorization"], "Bearer secret");
                let mut state = state.lock().unwrap();
                let (scaler, pods, version) = &mut *state;
                let path = uri.path();
                if method == Method::PATCH {
                    let change: Value = serde_json::from_slice(&body).unwrap();
                    if *version == 0 {
                        // Another client has raised the number of pods since the agent read it.
                        (*version, *pods) = (1, 5);
                    }
                    if change["metadata"]["resourceVersion"].as_str() != Some(&version.to_string()) {
                        return (StatusCode::CONFLICT, json!({"message": "modified"}).to_string());
                    }
                    let spec = &change["spec"];
                    if path.ends_with("/scale") {
                        *pods = spec["replicas"].as_u64().unwrap();
                    } else {
                        spec.as_object().unwrap().iter().for_each(|(key, value)| scaler[key] = value.clone());
                    }
                    *version += 1;
                }
                let metadata =
                    json!({"name": "web", "generation": 1, "resourceVersion": version.to_string()});
                let object = match path.rsplit('/').next().unwrap() {
                    "horizontalpodautoscalers" => json!({"items": (["gone", "off", "web"].map(|name| json!({
                        "metadata": {"name": name},
                        "spec": {"scaleTargetRef": {"kind": "Deployment", "name": name}, "maxReplicas": 4}})))}),
                    "gone" => return (StatusCode::NOT_FOUND, json!({"message": "not found"}).to_string()),
                    "off" => json!({"spec": {"replicas": 0}}),
                    "scale" => json!({"metadata": metadata, "spec": {"replicas": pods}}),
                    _ if path.contains("autoscalers") => json!({"metadata": metadata, "spec": scaler}),
                    _ if *version > 0 && !has_failed.swap(true, Ordering::Relaxed) => {
                        return (StatusCode::SERVICE_UNAVAILABLE, String::new());
                    }
                    _ => json!({"metadata": metadata,
                        "status": {"observedGeneration": 1, "availableReplicas": pods}}),
                };
                (StatusCode::OK, object.to_string())
            }
        }
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let server = runtime.block_on(Server::http(Router::new().fallback(answer)));
    let scratch = Scratch::new("kubeconfig");
    let config = scratch.path().join("config");
    std::fs::write(
        scratch.path().join("issue"),
        "#!/bin/sh\necho \"{\\\"status\\\": {\\\"token\\\": \\\"$WORD\\\"}}\"\n",
    )
    .unwrap();
    std::process::Command::new("chmod").arg("+x").arg(scratch.path().join("issue")).status().unwrap();
    let text = format!(
        "{{current-context: x, clusters: [{{name: c, cluster: {{server: \"http://{}\"}}}}], contexts: [{{name: x, context: {{cluster: c, user: u}}}}], \
         users: [{{name: u, user: {{exec: {{apiVersion: client.authentication.k8s.io/v1, command: ./issue, env: [{{name: WORD, value: secret}}]}}}}}}]}}",
        server.address
    );
    std::fs::write(&config, &text).unwrap();
    is_applied(
        &perform(op(&config, 100, &[]), Act::Apply, 20),
        "web has 5 pods, deployment/gone does not exist, deployment/off is switched off",
    );
    let (scaler, pods, _) = state.lock().unwrap().clone();
    assert_eq!((scaler, pods), (json!({"minReplicas": 4, "maxReplicas": 4}), 5), "five pods stay five");

    for (text, words) in [
        (text.replace("./issue", "./nothing"), "nothing`: No such file"),
        (text.replace("current-context: x", "current-context: y"), "it has no context `y`"),
        ("clusters: 7".to_owned(), "it is not a valid kubeconfig file"),
        (text.replace("server:", "proxy-url: \"http://p\", server:"), "it asks for a proxy"),
    ] {
        std::fs::write(&config, text).unwrap();
        let outcome = perform(op(&config, 100, &[]), Act::Apply, 5);
        assert!(
            matches!(&outcome, Outcome::NotApplied { reason, .. } if reason.contains(words)),
            "{outcome:?}"
        );
    }
}
