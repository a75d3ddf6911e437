//! Real API servers: one with the Helm chart, and one with the plain definition and permissions.
#![allow(clippy::print_stderr, reason = "the manual quotes these figures")]

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use super::{
    EU, PATIENCE, US, answer, object, prepare, start, until_answer, until_saved, until_status_says,
};
use crate::common::daemon::Daemon;
use crate::common::kubernetes::Kubernetes;
use crate::common::{now, until};
use crate::helm::Helm;

const OBJECTS: &str = "/apis/pointsman.io/v1alpha1/namespaces/shop/globalservices";
const CRD: &str = include_str!("../../../deploy/helm/pointsman/crds/globalservice.yaml");
const RBAC: &str = include_str!("../../../deploy/kubernetes-watch-rbac.yaml");

/// The clusters of `eu` and `us`, each with a kubeconfig for Pointsman.
fn clusters() -> [(Kubernetes, PathBuf); 2] {
    let helm = Helm::find();
    let eu = cluster(EU);
    let us = cluster(US);
    let admin = eu.admin();
    let install = [
        "install",
        "pointsman",
        "--create-namespace",
        "-n",
        "dns",
        "--kubeconfig",
        admin.to_str().unwrap(),
    ];
    let output = helm.run(&install, &json!({"rbac": {"watch": true}}));
    assert!(output.succeeded(), "{output}");
    let token = eu.ask(
        "POST",
        "/api/v1/namespaces/dns/serviceaccounts/pointsman/token",
        &json!({"spec": {}}),
    );
    let of_pod = eu.kubeconfig("pod");
    let text = std::fs::read_to_string(&of_pod).unwrap();
    std::fs::write(
        &of_pod,
        text.replace(
            "token: pod",
            &format!("token: {}", token["status"]["token"]),
        ),
    )
    .unwrap();

    let yaml = |text: &str| serde_yaml::from_str::<Value>(text).unwrap();
    us.ask(
        "POST",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        &yaml(CRD),
    );
    let (role, binding) = RBAC.split_once("---\n").unwrap();
    let mut binding = yaml(binding);
    binding["subjects"] = json!([{"kind": "User", "name": "guest"}]);
    us.ask(
        "POST",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
        &yaml(role),
    );
    us.ask(
        "POST",
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        &binding,
    );
    until("the resource", PATIENCE, || {
        us.curl("GET", OBJECTS, "").contains("GlobalServiceList")
    });
    let of_guest = us.kubeconfig("guest");
    [(eu, of_pod), (us, of_guest)]
}

/// A cluster with a Deployment behind a Service.
fn cluster(address: &str) -> Kubernetes {
    let cluster = Kubernetes::start();
    let post = |path: &str, body: &Value| drop(cluster.ask("POST", path, body));
    post("/api/v1/namespaces", &json!({"metadata": {"name": "shop"}}));
    post("/api/v1/nodes", &json!({"metadata": {"name": "n1"}}));
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]});
    post(
        "/api/v1/namespaces/shop/services",
        &json!({"metadata": {"name": "web"}, "spec": spec}),
    );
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
    cluster
}

#[track_caller]
fn until_shown(cluster: &Kubernetes, name: &str, text: &str) {
    let row = || cluster.table(&format!("{OBJECTS}/{name}"))["rows"][0]["cells"].to_string();
    until(&format!("{text} in the row of {name}"), PATIENCE, || {
        row().contains(text)
    });
    eprintln!("{}", row());
}

#[track_caller]
fn until_event(cluster: &Kubernetes, reason: &str) {
    until(reason, PATIENCE, || {
        cluster
            .get("/api/v1/namespaces/shop/events")
            .to_string()
            .contains(reason)
    });
}

/// `--nocapture` prints the times.
fn time_new_objects(daemon: &Daemon, cluster: &Kubernetes) {
    for name in ["a", "b", "c", "d", "e"] {
        std::thread::sleep(Duration::from_secs(3));
        let began = now();
        cluster.ask("POST", OBJECTS, &object(name));
        until_answer(daemon, name, EU);
        eprintln!("from apply to answer: {:?}", now() - began);
    }
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn objects_in_two_clusters_are_answered_and_survive_an_outage() {
    let [(mut eu, of_eu), (mut us, of_us)] = clusters();
    let (mut daemon, _up) = prepare(
        "objects-real",
        [&of_eu, &of_us],
        "",
        "dns: {resolvers: ['127.0.0.1:9']}\n",
    );
    daemon.start();
    time_new_objects(&daemon, &eu);
    let ingresses = "/apis/networking.k8s.io/v1/namespaces/shop/ingresses";
    let spec = json!({"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}});
    eu.ask(
        "POST",
        ingresses,
        &json!({"metadata": {"name": "front"}, "spec": spec}),
    );
    eu.expose(
        &format!("{ingresses}/front"),
        &json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.80"}]}}),
    );
    let mut front = object("front");
    front["spec"]["targetRef"] = json!({"kind": "Ingress", "name": "front"});
    front["spec"]["policy"] = json!("eu");
    eu.ask("POST", OBJECTS, &front);
    until_answer(&daemon, "front", "192.0.2.80");
    let unresolved = json!({"loadBalancer": {"ingress": [{"hostname": "lb.example.net"}]}});
    eu.expose(&format!("{ingresses}/front"), &unresolved);
    until_shown(&eu, "front", "eu: its load balancer's name has no address");
    eu.ask("DELETE", &format!("{ingresses}/front"), &Value::Null);
    until_shown(&eu, "front", "eu: the target does not exist");

    eu.ask("POST", OBJECTS, &object("web"));
    us.ask("POST", OBJECTS, &object("web"));
    until_shown(
        &us,
        "web",
        r#""True","eu","192.0.2.1","all regions are available""#,
    );

    for (name, spec, reason) in [
        (
            "thief",
            json!({"names": ["web.apps.gtm.example.com"]}),
            "NameTaken",
        ),
        (
            "outside",
            json!({"names": ["www.gtm.example.com"]}),
            "NameNotAllowed",
        ),
        (
            "typo",
            json!({"policy": {"failover": ["eu", "su"]}}),
            "Invalid",
        ),
    ] {
        let mut bad = object(name);
        bad["spec"]
            .as_object_mut()
            .unwrap()
            .extend(spec.as_object().unwrap().clone());
        eu.ask("POST", OBJECTS, &bad);
        until_shown(&eu, name, "False");
        assert_eq!(
            eu.get(&format!("{OBJECTS}/{name}"))["status"]["conditions"][0]["reason"],
            reason
        );
        until_event(&eu, reason);
    }

    eu.ask(
        "PATCH",
        &format!("{OBJECTS}/web"),
        &json!({"spec": {"policy": {"failover": ["us", "eu"]}}}),
    );
    until_shown(&eu, "web", "the object in us has another spec");
    assert_eq!(answer(&daemon, "web"), EU);

    eu.ask(
        "PATCH",
        "/apis/apps/v1/namespaces/shop/deployments/web",
        &json!({"spec": {"replicas": 0}}),
    );
    until_answer(&daemon, "web", US);
    until_shown(&us, "web", "eu: no ready endpoints");
    until_event(&us, "AnswerChanged");
    until_saved(&daemon, "\"is_ready\":false");
    let rejected = || eu.get(&format!("{OBJECTS}/typo"));
    until("the condition", PATIENCE, || {
        rejected()["status"]["conditions"][1]["reason"] == "NoReadyEndpoints"
    });
    let version = || rejected()["metadata"]["resourceVersion"].clone();
    let written = version();

    // Longer than a watch lasts.
    std::thread::sleep(Duration::from_secs(45));
    assert!(
        !daemon.log().contains("kubernetes.watch_failed"),
        "{}",
        daemon.log()
    );
    assert_eq!(
        version(),
        written,
        "a status is written only when it changes"
    );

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

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_new_object_is_answered_among_5000() {
    let [(mut eu, of_eu), (us, of_us)] = clusters();
    for cluster in [&eu, &us] {
        cluster.create_all(OBJECTS, (0..5000).map(|nth| object(&format!("n{nth}"))));
    }

    let (mut daemon, _up) = start("objects-many", [&of_eu, &of_us], "");
    until("all objects", PATIENCE * 3, || {
        daemon.metric("pointsman_kubernetes_objects{state=\"served\"}") == Some(5000.0)
    });
    time_new_objects(&daemon, &eu);

    let began = now();
    eu.ask(
        "PATCH",
        "/apis/apps/v1/namespaces/shop/deployments/web",
        &json!({"spec": {"replicas": 0}}),
    );
    until_answer(&daemon, "n4999", US);
    eprintln!(
        "from scaling to zero to the changed answer: {:?}",
        now() - began
    );
    until_saved(&daemon, "\"is_ready\":false");
    eu.silence();
    daemon.kill();
    daemon.start();
    assert_eq!(
        [
            answer(&daemon, "n0"),
            answer(&daemon, "n4999"),
            answer(&daemon, "e")
        ],
        [US, US, EU]
    );
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn routes_follow_the_real_gateway_api() {
    const API: &str = "/apis/gateway.networking.k8s.io/v1/namespaces/shop";
    let [(eu, of_eu), (us, of_us)] = clusters();
    let (mut daemon, _up) = prepare("objects-routes", [&of_eu, &of_us], "", "");
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write(
        "pointsman.yaml",
        &config.replace(
            "claims:",
            "gateways: {mesh: {service: shop/web, namespaces: ['*']}}, claims:",
        ),
    );
    daemon.start();
    let create = |kind: &str, spec: Value, status: Value| {
        let plural = format!("{}s", kind.to_lowercase());
        eu.install_definition(&format!(
            "gateway-api/gateway.networking.k8s.io_{plural}.yaml"
        ));
        let version = "gateway.networking.k8s.io/v1";
        let object =
            json!({"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec});
        eu.ask("POST", &format!("{API}/{plural}"), &object);
        eu.expose(&format!("{API}/{plural}/web"), &status);
    };

    let accepted = json!([{"type": "Accepted", "status": "True", "reason": "Accepted", "message": "",
        "observedGeneration": 1, "lastTransitionTime": "2026-01-01T00:00:00Z"}]);
    let listeners = json!([{"name": "it", "port": 80, "protocol": "TCP"}]);
    let spec = json!({"gatewayClassName": "any", "listeners": listeners});
    create(
        "Gateway",
        spec,
        json!({"addresses": [{"value": "192.0.2.80"}]}),
    );
    create(
        "ListenerSet",
        json!({"parentRef": {"name": "web"}, "listeners": listeners}),
        json!({"conditions": accepted}),
    );
    let routes = [
        ("http", "HTTPRoute", "ListenerSet"),
        ("tcp", "TCPRoute", "Gateway"),
        ("tls", "TLSRoute", "Gateway"),
    ];
    for (name, kind, parent) in routes {
        let parent = json!({"kind": parent, "name": "web"});
        let rules = json!([{"backendRefs": [{"name": "web", "port": 80}]}]);
        let entry = json!({"parentRef": parent, "controllerName": "example.com/it", "conditions": accepted});
        create(
            kind,
            json!({"parentRefs": [parent], "hostnames": ["a.test"], "rules": rules}),
            json!({"parents": [entry]}),
        );
        let mut declared = object(name);
        us.ask("POST", OBJECTS, &declared);
        declared["spec"]["targetRef"]["kind"] = json!(kind);
        eu.ask("POST", OBJECTS, &declared);
    }

    routes
        .iter()
        .for_each(|(name, ..)| until_answer(&daemon, name, "192.0.2.80"));

    eu.ask("DELETE", &format!("{API}/gateways/web"), &Value::Null);
    routes
        .iter()
        .for_each(|(name, ..)| until_answer(&daemon, name, US));
    eu.ask(
        "PATCH",
        &format!("{OBJECTS}/tcp"),
        &json!({"spec": {"gateway": "mesh"}}),
    );
    until_answer(&daemon, "tcp", EU);
}
