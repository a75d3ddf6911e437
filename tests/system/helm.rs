//! The Helm chart: what it renders, what it refuses, and its pod's files with the shipped binary.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::daemon::{CommandOutput, Daemon, binary};
use crate::common::kubelet::{CONFIG_MAP_MODE, project};
use crate::common::kubernetes::Kubernetes;
use crate::common::{Scratch, find_conda, ports, until};

const PATIENCE: Duration = Duration::from_secs(60);
const SITES: &str = "\
version: 1
mode: answer
sites: [dns-0, dns-1, nyc1]
listen: {dns: ['0.0.0.0:5353', '[::]:5353'], http: '0.0.0.0:8053', quic: ['0.0.0.0:8853'], api: '0.0.0.0:8443'}
dns: {shutdown_delay: 1m30s}
store: {etcd: {endpoints: ['https://etcd.example.com:2379']}}
";

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn documents(yaml: &str) -> Vec<Value> {
    serde_yaml::from_multiple(yaml).unwrap()
}

fn file(path: &str) -> Vec<Value> {
    documents(&std::fs::read_to_string(in_repository(path)).unwrap())
}

fn object<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = objects
        .iter()
        .find(|it| it["kind"] == kind && it["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn everything() -> Value {
    let on = json!({"enabled": true});
    json!({
        "config": SITES, "replicas": 2, "secrets": ["etcd.login"], "rbac": {"watch": true},
        "service": {"sites": [{"annotations": {"example.com/pool": "a"}}], "ipFamilies": ["IPv4"],
            "loadBalancerSourceRanges": ["192.0.2.0/24"], "labels": {"public": "yes"}},
        "commonLabels": {"team": "edge"}, "podLabels": {"tier": "0", "app.kubernetes.io/name": "other"},
        "extraArgs": ["--log", "text"], "podSecurityContext": {"runAsUser": null},
        "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}],
        "cloudnativePG": {"clusters": [{"namespace": "default", "name": "db"}]},
        "serviceMonitor": on, "prometheusRule": on, "dashboard": on,
    })
}

pub struct Helm {
    program: PathBuf,
    home: Scratch,
}

impl Helm {
    pub fn find() -> Self {
        Self {
            program: find_conda("helm"),
            home: Scratch::new("helm"),
        }
    }

    /// Runs a command on the chart. Without `--kubeconfig` it knows no cluster.
    pub fn run(&self, arguments: &[&str], values: &Value) -> CommandOutput {
        let path = self.home.path().join("values.json");
        std::fs::write(&path, values.to_string()).unwrap();
        let mut helm = Command::new(&self.program);
        helm.env_clear()
            .env("HOME", self.home.path())
            .args(arguments);
        helm.arg(in_repository("deploy/helm/pointsman"))
            .arg("--values")
            .arg(path)
            .output()
            .unwrap()
            .into()
    }

    fn render(&self, values: &Value) -> Vec<Value> {
        let output = self.run(&["template", "dns"], values);
        assert!(output.succeeded(), "{output}");
        documents(&output.out)
    }
}

#[test]
fn the_chart_has_the_version_of_the_program() {
    let chart = &file("deploy/helm/pointsman/Chart.yaml")[0];
    assert_eq!(
        [&chart["version"], &chart["appVersion"]],
        [env!("CARGO_PKG_VERSION"); 2]
    );
}

#[test]
fn the_objects_follow_the_configuration_and_the_shipped_files() {
    let helm = Helm::find();
    let linted = helm.run(&["lint", "--strict"], &everything());
    assert!(linted.succeeded(), "{linted}");
    let objects = helm.render(&everything());

    assert_eq!(
        object(&objects, "ConfigMap", "dns")["data"]["pointsman.yaml"],
        SITES
    );
    let pod = &object(&objects, "StatefulSet", "dns")["spec"]["template"]["spec"];
    assert_eq!(pod["terminationGracePeriodSeconds"], 110);
    assert_eq!(
        pod["containers"][0]["env"][0]["valueFrom"]["fieldRef"]["fieldPath"],
        "metadata.name"
    );
    let ports = |name| {
        let ports = object(&objects, "Service", name)["spec"]["ports"]
            .as_array()
            .unwrap();
        ports
            .iter()
            .map(|port| port["port"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };

    assert_eq!(
        (ports("dns-dns-1"), ports("dns-status")),
        (vec![53, 53, 853], vec![8053, 8443])
    );
    let selector = &object(&objects, "Service", "dns-dns-1")["spec"]["selector"];
    assert_eq!(selector["statefulset.kubernetes.io/pod-name"], "dns-1");

    assert_eq!(
        object(&objects, "PrometheusRule", "dns")["spec"],
        file("config/prometheus/alerts.yml")[0]
    );
    let dashboard =
        std::fs::read_to_string(in_repository("config/grafana/pointsman.json")).unwrap();
    assert_eq!(
        object(&objects, "ConfigMap", "dns-dashboard")["data"]["pointsman.json"],
        dashboard
    );
    let rules = &object(&objects, "ClusterRole", "default:dns:watch")["rules"];
    assert_eq!(
        *rules,
        file("deploy/kubernetes-watch-rbac.yaml")[0]["rules"]
    );

    let plain = helm.render(&json!({}));
    assert!(
        plain
            .iter()
            .all(|object| object["kind"] != "ClusterRole" && object["kind"] != "Role")
    );
    let template = &object(&plain, "StatefulSet", "dns")["spec"]["template"];
    assert_eq!(template["spec"]["automountServiceAccountToken"], false);

    // A changed file must not replace the pod, which would not start if the file is invalid.
    let changed = helm.render(&json!({"files": {"more.zone": "invalid"}}));
    assert_eq!(
        object(&changed, "StatefulSet", "dns")["spec"]["template"],
        *template
    );
}

#[test]
fn the_usual_values_reach_their_objects() {
    let helm = Helm::find();
    let mut values = everything();
    values["initContainers"] = json!([{"name": "plugins", "image": "none"}]);
    values["securityContext"] = json!({"readOnlyRootFilesystem": false});
    let objects = helm.render(&values);
    assert!(
        objects
            .iter()
            .all(|it| it["metadata"]["labels"]["team"] == "edge")
    );
    let set = &object(&objects, "StatefulSet", "dns")["spec"];
    let labels = &set["template"]["metadata"]["labels"];
    let pod = &set["template"]["spec"];
    assert_eq!(
        ["team", "tier", "app.kubernetes.io/name"].map(|key| &labels[key]),
        ["edge", "0", "pointsman"]
    );
    assert_eq!(
        pod["topologySpreadConstraints"][0]["labelSelector"],
        set["selector"]
    );
    assert_eq!(pod["initContainers"], values["initContainers"]);
    assert!(
        pod["securityContext"]["runAsUser"].is_null()
            && pod["securityContext"]["runAsNonRoot"] == true
    );
    assert_eq!(
        pod["containers"][0]["args"],
        json!(["serve", "--log", "text"])
    );
    assert_eq!(
        pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"],
        false
    );
    let service = object(&objects, "Service", "dns-dns-1");
    assert_eq!(service["metadata"]["labels"]["public"], "yes");
    for key in ["ipFamilies", "loadBalancerSourceRanges"] {
        assert_eq!(service["spec"][key], values["service"][key]);
    }

    // As after `helm upgrade --reuse-values` from a chart without these values.
    let earlier = json!({"podSecurityContext": null, "securityContext": null, "commonLabels": null, "podLabels": null,
        "cloudnativePG": null, "serviceAccount": {"create": null, "name": null},
        "service": {"labels": null, "ipFamilies": null, "ipFamilyPolicy": null}});
    assert_eq!(helm.render(&earlier), helm.render(&json!({})));
}

#[test]
fn the_network_of_a_pod_follows_the_values() {
    let helm = Helm::find();
    let dns_config = json!({"options": [{"name": "ndots", "value": "1"}]});
    let objects = helm.render(&json!({
        "config": SITES.replace("0.0.0.0:5353", "192.0.2.53:53").replace(":5353", ":53"), "hostNetwork": true, "dnsConfig": dns_config,
        "service": {"sites": [{"nodePort": 30053}]},
    }));

    let pod = &object(&objects, "StatefulSet", "dns")["spec"]["template"]["spec"];
    assert!(pod["hostNetwork"] == true && pod["dnsPolicy"] == "ClusterFirstWithHostNet");
    assert_eq!(pod["dnsConfig"], dns_config);
    let container = &pod["containers"][0];
    assert_eq!(container["name"], "pointsman-53");
    assert_eq!(
        container["readinessProbe"]["httpGet"]["path"],
        "/readyz?dns=53&quic=8853&api=8443"
    );

    let ports = &object(&objects, "Service", "dns-dns-0")["spec"]["ports"];
    let node_ports = [0, 1, 2].map(|at| ports[at]["nodePort"].as_u64());
    assert_eq!(node_ports, [Some(30053), Some(30053), None]);
}

#[test]
fn only_the_named_database_clusters_are_granted() {
    let helm = Helm::find();
    let clusters = [("a", "one"), ("b", "two"), ("a", "three")]
        .map(|(space, name)| json!({"namespace": space, "name": name}));
    let account = json!({"create": false, "name": "own"});
    let objects =
        helm.render(&json!({"cloudnativePG": {"clusters": clusters}, "serviceAccount": account}));
    let by_namespace = |kind: &str, field: &str| -> Value {
        let all = objects.iter().filter(|it| it["kind"] == kind);
        all.map(|it| {
            (
                it["metadata"]["namespace"].as_str().unwrap(),
                it[field].clone(),
            )
        })
        .collect()
    };

    let rules = |names: &[&str]| {
        json!([{"apiGroups": ["postgresql.cnpg.io"], "resources": ["clusters"],
        "resourceNames": names, "verbs": ["get", "patch"]}])
    };
    assert_eq!(
        by_namespace("Role", "rules"),
        json!({"a": rules(&["one", "three"]), "b": rules(&["two"])})
    );
    let subjects = json!([{"kind": "ServiceAccount", "name": "own", "namespace": "default"}]);
    assert_eq!(
        by_namespace("RoleBinding", "subjects"),
        json!({"a": subjects, "b": subjects})
    );
    assert!(objects.iter().all(|it| it["kind"] != "ServiceAccount"));
    let pod = &object(&objects, "StatefulSet", "dns")["spec"]["template"]["spec"];
    assert!(pod["serviceAccountName"] == "own" && pod["automountServiceAccountToken"] == true);
}

#[test]
fn values_that_cannot_work_are_refused() {
    let helm = Helm::find();
    let sites = |from: &str, to: &str| json!({"replicas": 2, "config": SITES.replace(from, to)});
    let secret_keys =
        "zones: [{name: a.test, dnssec: {directory: /etc/pointsman-secrets/keys}}]\nmode:";
    for (values, expected) in [
        (json!({"replica": 2}), "replica"),
        (
            json!({"cloudnativePG": {"clusters": [{"namespace": "a", "name": ""}]}}),
            "cloudnativePG",
        ),
        (
            json!({"service": {"ipFamilyPolicy": "PreferDualStack"}}),
            "listen.dns",
        ),
        (
            json!({"service": {"type": "NodePort", "loadBalancerSourceRanges": ["10.0.0.0/8"]}}),
            "service.type",
        ),
        (
            json!({"serviceAccount": {"create": false, "annotations": {"a": "b"}}}),
            "serviceAccount.create",
        ),
        (json!({"replicas": 0}), "replicas"),
        (json!({"image": {"digest": "latest"}}), "digest"),
        (json!({"files": {"zones/a.zone": ""}}), "zones/a.zone"),
        (json!({"files": {"pointsman.yaml": ""}}), "pointsman.yaml"),
        (json!({"config": "listen: ["}), "not valid YAML"),
        (json!({"replicas": 2}), "named after its pod"),
        (json!({"replicas": 3, "config": SITES}), "sites lacks dns-2"),
        (sites("etcd: ", "other: "), "store.etcd"),
        (
            sites("0.0.0.0:5353", "0.0.0.0:53"),
            "listen.dns has 0.0.0.0:53",
        ),
        (
            sites("0.0.0.0:8053", "127.0.0.1:8053"),
            "listen.http has 127.0.0.1:8053",
        ),
        (
            sites("http: '0.0.0.0:8053', ", ""),
            "listen.http is missing",
        ),
        (
            sites("mode:", "regions: {eu: {kubernetes: {}}, us: {}}\nmode:"),
            "set rbac.watch",
        ),
        (sites("1m30s", "90"), "shutdown_delay"),
        (sites("mode:", secret_keys), "cannot be in a Secret"),
    ] {
        let output = helm.run(&["template", "dns"], &values);
        assert!(
            !output.succeeded() && output.err.contains(expected),
            "{values}: {output}"
        );
    }
}

#[test]
fn the_daemon_starts_from_the_config_map_and_follows_its_changes() {
    let helm = Helm::find();
    let mut daemon = Daemon::prepare("helm-pod");
    let dns = ports::free().to_string();
    let http = ports::free();
    daemon.http = Some(([127, 0, 0, 1], http).into());
    let mount = |daemon: &Daemon, objects: &[Value]| {
        let data = object(objects, "ConfigMap", "dns")["data"]
            .as_object()
            .unwrap();
        let on_loopback = |text: &Value| {
            let text = text
                .as_str()
                .unwrap()
                .replace("0.0.0.0:8053", &format!("127.0.0.1:{http}"));
            text.replace("0.0.0.0:5353", &format!("127.0.0.1:{dns}"))
        };

        let texts: Vec<_> = data.values().map(on_loopback).collect();
        let files: Vec<_> = data
            .keys()
            .zip(&texts)
            .map(|(name, text)| (&**name, &**text))
            .collect();
        project(daemon.directory(), &files, CONFIG_MAP_MODE);
    };

    let objects = helm.render(&json!({}));
    mount(&daemon, &objects);
    let mut command = binary();
    command.env("STATE_DIRECTORY", daemon.directory().join("volume"));
    daemon.start_by(command);
    let container =
        &object(&objects, "StatefulSet", "dns")["spec"]["template"]["spec"]["containers"][0];
    for probe in ["readinessProbe", "livenessProbe", "startupProbe"] {
        let path = container[probe]["httpGet"]["path"].as_str().unwrap();
        let path = &path.replace("5353", &dns);
        assert_eq!(daemon.request("GET", path, "").unwrap().0, 200, "{probe}");
    }

    assert_eq!(daemon.addresses("ns1.gtm.example.com"), ["192.0.2.53"]);

    let zone = "$TTL 1h\n@ SOA ns1 hostmaster 2 1h 15m 14d 1m\n@ NS ns1\nns1 A 192.0.2.54\n";
    mount(
        &daemon,
        &helm.render(&json!({"files": {"gtm.example.com.zone": zone}})),
    );
    until("the new address", PATIENCE, || {
        daemon.addresses("ns1.gtm.example.com") == ["192.0.2.54"]
    });
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn kubernetes_installs_and_upgrades_the_chart_under_its_strictest_standard() {
    let helm = Helm::find();
    let kubernetes = Kubernetes::start();
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    kubernetes.ask(
        "POST",
        "/api/v1/namespaces",
        &json!({"metadata": {"name": "edge", "labels": labels}}),
    );
    let admin = kubernetes.admin();
    let apply = |values: &Value| {
        let cluster = [
            "--kubeconfig",
            admin.to_str().unwrap(),
            "--namespace",
            "edge",
        ];
        let output = helm.run(
            &[&["upgrade", "--install", "dns"], &cluster[..]].concat(),
            values,
        );
        assert!(output.succeeded(), "{output}");
        output.out
    };

    let notes = apply(&json!({}));
    assert!(
        notes.contains("dns-0 -- /usr/bin/pointsman status") && !notes.contains("WARNING"),
        "{notes}"
    );

    let mut values = everything();

    // The cluster has no Prometheus Operator.
    values["serviceMonitor"] = json!({});
    values["prometheusRule"] = json!({});
    let notes = apply(&values);
    assert!(
        notes
            .lines()
            .any(|line| line.contains("WARNING") && line.contains("`follow: true`")),
        "{notes}"
    );

    // A controller makes the pods, which are refused if they ask for more than the standard allows.
    until("the second pod", PATIENCE, || {
        kubernetes.get("/api/v1/namespaces/edge/pods")["items"][1]["metadata"]["name"] == "dns-1"
    });
    let may = |verb: &str, group: &str, resource: &str, name: &str| {
        let review = json!({"spec": {
            "user": "system:serviceaccount:edge:dns",
            "resourceAttributes": {"verb": verb, "group": group, "resource": resource, "namespace": "default", "name": name},
        }});
        kubernetes.ask(
            "POST",
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            &review,
        )["status"]["allowed"]
            == true
    };

    until("the role", PATIENCE, || {
        may("list", "pointsman.io", "globalservices", "")
    });
    assert!(!may("list", "", "secrets", ""));
    let on_cluster = |verb, name| may(verb, "postgresql.cnpg.io", "clusters", name);
    until("the role for the database", PATIENCE, || {
        on_cluster("patch", "db")
    });
    assert!(!on_cluster("patch", "other") && !on_cluster("delete", "db"));
}
