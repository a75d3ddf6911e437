//! Real API servers, with the shipped definition and permissions.

use std::time::Duration;

use serde_json::{Value, json};

use super::{EU, PATIENCE, US, answer, object, start, until_answer, until_saved, until_status_says};
use crate::common::kubernetes::Kubernetes;
use crate::common::{now, until};

const OBJECTS: &str = "/apis/pointsman.io/v1alpha1/namespaces/shop/globalservices";
const CRD: &str = include_str!("../../../deploy/helm/pointsman/crds/globalservice.yaml");
const RBAC: &str = include_str!("../../../deploy/kubernetes-watch-rbac.yaml");

/// A cluster with a Deployment behind a Service. The user `guest` has the permissions of Pointsman.
fn cluster(address: &str) -> Option<Kubernetes> {
    let cluster = Kubernetes::start()?;
    let post = |path: &str, body: &Value| drop(cluster.ask("POST", path, body));
    let yaml = |text: &str| serde_yaml::from_str::<Value>(text).unwrap();
    post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &yaml(CRD));
    let (role, binding) = RBAC.split_once("---\n").unwrap();
    let mut binding = yaml(binding);
    binding["subjects"] = json!([{"kind": "User", "name": "guest"}]);
    post("/apis/rbac.authorization.k8s.io/v1/clusterroles", &yaml(role));
    post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding);
    post("/api/v1/namespaces", &json!({"metadata": {"name": "shop"}}));
    post("/api/v1/nodes", &json!({"metadata": {"name": "n1"}}));
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]});
    post("/api/v1/namespaces/shop/services", &json!({"metadata": {"name": "web"}, "spec": spec}));
    cluster.expose(
        "/api/v1/namespaces/shop/services/web",
        &json!({"loadBalancer": {"ingress": [{"ip": address}]}}),
    );
    cluster.workload("Deployment", "web", 1);
    until("a ready endpoint", PATIENCE * 2, || {
        cluster.run_pods();
        let slices = cluster.get("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices");
        slices["items"][0]["endpoints"][0]["conditions"]["ready"] == true
    });
    Some(cluster)
}

#[track_caller]
fn until_shown(cluster: &Kubernetes, name: &str, text: &str) {
    let row = || cluster.table(&format!("{OBJECTS}/{name}"))["rows"][0]["cells"].to_string();
    until(&format!("{text} in the row of {name}"), PATIENCE, || row().contains(text));
    eprintln!("{}", row());
}

#[track_caller]
fn until_event(cluster: &Kubernetes, reason: &str) {
    until(reason, PATIENCE, || cluster.get("/api/v1/namespaces/shop/events").to_string().contains(reason));
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn objects_in_two_clusters_are_answered_and_survive_an_outage() {
    let (Some(mut eu), Some(mut us)) = (cluster(EU), cluster(US)) else { return };
    let (mut daemon, _up) = start("objects-real", [&eu.kubeconfig("guest"), &us.kubeconfig("guest")], "");
    let began = now();
    eu.ask("POST", OBJECTS, &object("web"));
    until_answer(&daemon, "web", EU);
    eprintln!("from apply to answer: {:?}", now() - began);
    us.ask("POST", OBJECTS, &object("web"));
    until_shown(&us, "web", r#""True","eu","192.0.2.1","all regions are available""#);

    for (name, spec, reason) in [
        ("thief", json!({"names": ["web.apps.gtm.example.com"]}), "NameTaken"),
        ("outside", json!({"names": ["www.gtm.example.com"]}), "NameNotAllowed"),
        ("typo", json!({"policy": {"failover": ["eu", "su"]}}), "Invalid"),
    ] {
        let mut bad = object(name);
        bad["spec"].as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
        eu.ask("POST", OBJECTS, &bad);
        until_shown(&eu, name, "False");
        assert_eq!(eu.get(&format!("{OBJECTS}/{name}"))["status"]["conditions"][0]["reason"], reason);
        until_event(&eu, reason);
    }
    let version = || eu.get(&format!("{OBJECTS}/typo"))["metadata"]["resourceVersion"].clone();
    let written = version();

    eu.ask("PATCH", &format!("{OBJECTS}/web"), &json!({"spec": {"policy": {"failover": ["us", "eu"]}}}));
    until_shown(&eu, "web", "the object in us has another spec");
    assert_eq!(answer(&daemon, "web"), EU);

    eu.ask("PATCH", "/apis/apps/v1/namespaces/shop/deployments/web", &json!({"spec": {"replicas": 0}}));
    until_answer(&daemon, "web", US);
    until_shown(&us, "web", "eu: no ready endpoints");
    until_event(&us, "AnswerChanged");
    until_saved(&daemon, "\"is_ready\":false");
    // Longer than a watch lasts.
    std::thread::sleep(Duration::from_secs(45));
    assert!(!daemon.log().contains("kubernetes.watch_failed"), "{}", daemon.log());
    assert_eq!(version(), written, "a status is written only when it changes");

    for cluster in [&mut eu, &mut us] {
        cluster.silence();
        until_status_says(&daemon, "has failed for");
        daemon.kill();
        daemon.start();
        assert_eq!(answer(&daemon, "web"), US);
        until_status_says(&daemon, "has failed for");
        assert_eq!(answer(&daemon, "web"), US);
    }
    eprintln!("{}", daemon.cli(&["status"]).out);
}

/// `--nocapture` prints the times.
#[test]
#[ignore = "long: part of `make test-long`"]
fn a_new_object_is_answered_among_5000() {
    let Some(cluster) = cluster(EU) else { return };
    cluster.create_all(OBJECTS, (0..5000).map(|nth| object(&format!("n{nth}"))));
    let kubeconfig = cluster.kubeconfig("guest");
    let (daemon, _up) = start("objects-many", [&kubeconfig, &kubeconfig], "");
    until("all objects", PATIENCE * 3, || {
        daemon.metric("pointsman_kubernetes_objects{state=\"served\"}") == Some(5000.0)
    });
    for name in ["a", "b", "c", "d", "e"] {
        std::thread::sleep(Duration::from_secs(3));
        let began = now();
        cluster.ask("POST", OBJECTS, &object(name));
        until_answer(&daemon, name, EU);
        eprintln!("from apply to answer: {:?}", now() - began);
    }
}
