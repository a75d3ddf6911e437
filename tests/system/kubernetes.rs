//! Checks of nodes, the addresses of load balancers, and external-dns, mostly against a real API
//! server (long tests).
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use serde_json::json;

use crate::common::daemon::{Daemon, complete};
use crate::common::kubernetes::Kubernetes;
use crate::common::servers::Server;
use crate::common::{find_foreign, until};
use crate::transfer::world::{SECRET, configuration, write_key};

const PATIENCE: Duration = Duration::from_secs(40);

/// As in the real API, a list from the cache ignores `limit`.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_nodes_that_is_too_large_is_read_in_pages() {
    let list = |uri: Uri| async move {
        let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        match uri.query().unwrap().rsplit('&').next().unwrap() {
            "resourceVersion=0" => " ".repeat(17 << 20),
            "continue=" => {
                json!({"metadata": {"continue": "a+b"}, "items": [node, node]}).to_string()
            }
            "continue=a%2Bb" => json!({"metadata": {}, "items": [node]}).to_string(),
            other => panic!("{other}"),
        }
    };

    let server = Server::http(Router::new().fallback(list)).await;
    let mut daemon = Daemon::prepare("kubernetes-pages");
    let cluster = format!(
        "{{name: k, cluster: {{server: \"{}\", insecure-skip-tls-verify: true}}}}",
        server.url("")
    );
    let context = "{name: c, context: {cluster: k, user: \"\"}}";
    daemon.write(
        "kubeconfig",
        &format!("{{current-context: c, contexts: [{context}], clusters: [{cluster}]}}"),
    );
    let region =
        "{kubernetes: {kubeconfig: {file: kubeconfig}}, layers: {service: [{kubernetes: {}}]}}";
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("regions: {{eu: {region}}}\n")),
    );
    daemon.start();
    until("all nodes", PATIENCE, || {
        daemon.region("eu").to_string().contains("3 of 3")
    });
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_region_follows_its_nodes_and_zones() {
    let mut kubernetes = Kubernetes::start();
    let set = |name: &str, ready: &str| {
        kubernetes.expose(
            &format!("/api/v1/nodes/{name}"),
            &json!({"conditions": [{"type": "Ready", "status": ready}]}),
        );
    };
    for zone in ["eu-a", "eu-b", "us-a", "us-b"] {
        let labels = json!({"topology.kubernetes.io/region": zone[..2], "topology.kubernetes.io/zone": zone});
        kubernetes.ask(
            "POST",
            "/api/v1/nodes",
            &json!({"metadata": {"name": zone, "labels": labels}}),
        );
        set(zone, "True");
    }

    let regions = ["eu", "us"].map(|name| {
        let cluster = format!(
            "kubernetes: {{kubeconfig: {{file: {}}}}}",
            kubernetes.admin().display()
        );
        format!(
            "  {name}: {{{cluster}, layers: {{service: [{{kubernetes: {{region: {name}, zones: \
             2}}}}]}}}}\n"
        )
    });
    let mut daemon = Daemon::prepare("kubernetes-nodes");
    let checks = "defaults: {check: {interval: 1s, timeout: 900ms, fall: 1, rise: 1}}";
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("{checks}\nregions:\n{}", regions.concat())),
    );
    daemon.start();
    let turn = |health: [&str; 2]| {
        until(&format!("{health:?}"), PATIENCE, || {
            ["eu", "us"].map(|name| daemon.health(name)) == health
        });
    };
    turn(["healthy", "healthy"]);
    set("eu-b", "Unknown");
    until("eu to fail", PATIENCE, || {
        let region = daemon.region("eu").to_string();
        ["eu-a: 1 of 1", "eu-b: 0 of 1", "2 zones"]
            .iter()
            .all(|count| region.contains(count))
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
    let mut kubernetes = Kubernetes::start();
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
            "  {kind}:\n    names: [{kind}.gtm.example.com]\n    policy: {{failover: [eu]}}\n    \
             ttl: {{min: 1s, max: 5s}}\n    \
             answers: {{eu: {{kubernetes: {{{kind}: shop/web}}}}}}\n"
        )
    };

    let config = format!(
        "version: 1\nmode: answer\nsite: {{name: fra1}}\n\
         listen: {{dns: [\"127.0.0.1:0\"], control: control.sock}}\n\
         store: {{embedded: {{path: state}}}}\n\
         zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]\n\
         regions: {{eu: {{kubernetes: {{kubeconfig: {{file: {}}}}}}}}}\nservices:\n{}",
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
    assert!(
        daemon.cli(&["status"]).out.contains("ingress shop/web"),
        "{}",
        daemon.cli(&["status"])
    );
    kubernetes.expose(&format!("{ingresses}/web"), &balancer("192.0.2.9"));
    follows(&daemon, "ingress", "192.0.2.9");

    // Neither an empty status nor an unreachable API server removes an address.
    kubernetes.expose(&format!("{ingresses}/web"), &json!({"loadBalancer": null}));
    std::thread::sleep(Duration::from_secs(25));
    assert_eq!(daemon.addresses("ingress.gtm.example.com"), ["192.0.2.9"]);
    kubernetes.silence();
    std::thread::sleep(Duration::from_secs(25));
    assert_eq!(daemon.addresses("service.gtm.example.com"), ["192.0.2.2"]);
    assert!(
        daemon.cli(&["status"]).out.contains("stale"),
        "{}",
        daemon.cli(&["status"])
    );
    daemon.stop();
}

/// external-dns keeps a zone in sync with the services of a cluster, by dynamic updates and
/// transfers.
#[test]
#[ignore = "long: part of `make test-long`"]
fn external_dns_keeps_a_zone_in_sync_with_the_cluster() {
    let program = find_foreign("external-dns", "external-dns");
    let kubernetes = Kubernetes::start();
    let mut daemon = Daemon::prepare("external-dns");
    write_key(&daemon);
    daemon.write(
        "a.zone",
        "$TTL 300\n@ SOA ns1 admin 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.53\n\
         old A 192.0.2.1\n",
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
        let host = daemon.dns().ip();
        let port = daemon.dns().port();
        let mut command = std::process::Command::new(&program);
        command.args([
            "--once",
            "--source=service",
            "--policy=sync",
            "--txt-owner-id=tests",
            "--provider=rfc2136",
        ]);
        command.arg(format!("--kubeconfig={}", kubernetes.admin().display()));
        command.args([
            format!("--rfc2136-host={host}"),
            format!("--rfc2136-port={port}"),
        ]);
        command.args([
            "--rfc2136-zone=a.test",
            "--rfc2136-tsig-keyname=transfer-key",
            "--rfc2136-tsig-axfr",
        ]);
        command.args([
            "--rfc2136-tsig-secret-alg=hmac-sha256",
            &format!("--rfc2136-tsig-secret={SECRET}"),
        ]);
        let output = command.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.success() && !printed.contains("level=error"),
            "{printed}\n{}",
            daemon.log()
        );
    };

    for address in ["192.0.2.80", "192.0.2.81"] {
        let status = json!({"loadBalancer": {"ingress": [{"ip": address}]}});
        kubernetes.expose(&format!("{services}/web"), &status);
        sync();
        assert_eq!(daemon.addresses("web.a.test"), [address]);
    }

    kubernetes.curl("DELETE", &format!("{services}/web"), "");
    sync();
    assert_eq!(
        daemon.addresses("web.a.test"),
        [""; 0],
        "what external-dns has set is gone"
    );
    assert_eq!(
        daemon.addresses("old.a.test"),
        ["192.0.2.1"],
        "what it has not stays"
    );
}
