//! KEDA's and Argo Rollouts' real definitions, with the shipped permissions. The tests stand in for
//! their controllers.

use pointsman_workflow::{Act, Outcome, RetryAdvice};
use serde_json::{Value, json};

use super::{findings, is_applied, op, perform, ready};
use crate::common::kubernetes::Kubernetes;
use crate::common::{PATIENCE, until};

const ROLE: &str = include_str!("../../../deploy/kubernetes-capacity-rbac.yaml");
/// The first rules of that role are those that earlier releases needed.
const REQUIRED_RULES: usize = 4;
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop";
const ROLLOUTS: &str = "/apis/argoproj.io/v1alpha1/namespaces/shop/rollouts";
const SCALED: &str = "/apis/keda.sh/v1alpha1/namespaces/shop/scaledobjects";
const AUTOSCALERS: &str = "/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers";

fn start() -> Kubernetes {
    let cluster = Kubernetes::start();
    cluster.ask(
        "POST",
        "/api/v1/namespaces",
        &json!({"metadata": {"name": "shop"}}),
    );
    let binding = json!({"metadata": {"name": "guest"}, "subjects": [{"kind": "User", "name": "guest"}],
        "roleRef": {"kind": "Role", "name": "pointsman-capacity"}});
    cluster.ask("POST", &format!("{RBAC}/rolebindings"), &binding);
    cluster
}

fn grant(cluster: &Kubernetes, rules: usize) {
    let mut role: Value = serde_yaml::from_str(ROLE).unwrap();
    role["rules"].as_array_mut().unwrap().truncate(rules);
    cluster.ask("PUT", &format!("{RBAC}/roles/pointsman-capacity"), &role);
}

/// Adds the idle Deployment `worker` and the Rollout `api`, both under KEDA.
fn install(cluster: &Kubernetes) {
    cluster.install_definition("keda/keda.sh_scaledobjects.yaml");
    cluster.install_definition("argo-rollouts/rollout-crd.yaml");
    cluster.workload("Deployment", "worker", 0);
    let rollout = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "metadata": {"name": "api"},
        "spec": {"strategy": {"canary": {"trafficRouting": {}}}}});
    cluster.ask("POST", ROLLOUTS, &rollout);
    let api = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "name": "api"});
    for mut spec in [
        json!({"scaleTargetRef": {"name": "worker"}, "idleReplicaCount": 0, "minReplicaCount": 1, "maxReplicaCount": 2}),
        json!({"scaleTargetRef": api, "maxReplicaCount": 3}),
    ] {
        spec["triggers"] = json!([{"type": "cron", "metadata": {}}]);
        let object = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject",
            "metadata": {"name": spec["scaleTargetRef"]["name"]}, "spec": spec});
        cluster.ask("POST", SCALED, &object);
    }

    cluster.autoscaler("Deployment", "worker", 1, 2);
    let owner = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "worker",
        "uid": cluster.get(&format!("{SCALED}/worker"))["metadata"]["uid"]});
    cluster.ask(
        "PATCH",
        &format!("{AUTOSCALERS}/worker"),
        &json!({"metadata": {"ownerReferences": [owner]}}),
    );
}

/// Performs a call while pods start.
fn with_pods(cluster: &Kubernetes, call: impl FnOnce() -> Outcome + Send) -> Outcome {
    std::thread::scope(|scope| {
        let call = scope.spawn(call);
        until("the call", PATIENCE * 2, || {
            cluster.run_pods();
            call.is_finished()
        });
        call.join().unwrap()
    })
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn rollouts_and_scaled_objects_are_raised_and_restored() {
    let cluster = start();
    grant(&cluster, usize::MAX);
    let () = install(&cluster);
    let guest = cluster.kubeconfig("guest");
    let api = format!("{ROLLOUTS}/api");
    let specs =
        || ["api", "worker"].map(|name| cluster.get(&format!("{SCALED}/{name}"))["spec"].clone());
    let before = specs();
    let full = op(&guest, 100, &[]);
    assert_eq!([ready(&full), findings(&full, false)], ["", ""]);
    assert_eq!(specs(), before);

    // Two of the three pods belong to a canary.
    let status = json!({"observedGeneration": "2", "availableReplicas": 3, "updatedReplicas": 2,
        "stableRS": "old", "currentPodHash": "new"});
    cluster.expose(&api, &status);
    let outcome = perform(full.clone(), Act::Apply, 30);
    let Outcome::NotApplied {
        reason,
        retry: RetryAdvice::Backoff,
        ..
    } = &outcome
    else {
        panic!("{outcome:?}")
    };

    assert!(reason.contains("rollout/api: 1 of 3"), "{reason}");
    assert_eq!(specs().map(|it| it["minReplicaCount"].clone()), [3, 2]);
    assert!(specs()[1]["idleReplicaCount"].is_null());
    assert_eq!(cluster.get(&api)["spec"]["replicas"], 3);
    assert_eq!(
        cluster.get(&format!("{AUTOSCALERS}/worker"))["spec"]["minReplicas"],
        1
    );

    // The canary's pods have crashed, and the three pods are the stable ones.
    let labels = json!({"app": "api"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "it", "image": "none"}]}});
    let spec = json!({"replicas": 3, "selector": {"matchLabels": labels}, "template": template});
    cluster.ask(
        "POST",
        "/apis/apps/v1/namespaces/shop/replicasets",
        &json!({"metadata": {"name": "api-old"}, "spec": spec}),
    );
    is_applied(
        &with_pods(&cluster, || perform(full, Act::Apply, 60)),
        "rollout/api has 3 pods",
    );

    is_applied(
        &perform(op(&guest, 0, &[]), Act::Apply, 30),
        "scaledobject/worker",
    );
    assert_eq!(specs(), before);
    assert_eq!(
        cluster.pods("deployments/worker"),
        2,
        "KEDA removes the pods"
    );

    // A GitOps controller reverts the minimum while the stage waits.
    let worker = op(&guest, 100, &[("deployment/worker", 3)]);
    let call = std::thread::spawn(|| perform(worker, Act::Apply, 30));
    until("the minimum", PATIENCE, || {
        specs()[1]["minReplicaCount"] == 3
    });
    cluster.ask(
        "PATCH",
        &format!("{SCALED}/worker"),
        &json!({"spec": before[1]}),
    );
    let outcome = call.join().unwrap();
    assert!(outcome.kind_and_text().1.contains("GitOps"), "{outcome:?}");
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_missing_definition_or_permission_is_a_note() {
    let cluster = start();
    grant(&cluster, REQUIRED_RULES);
    cluster.workload("Deployment", "web", 1);
    let admin = cluster.admin();
    let guest = cluster.kubeconfig("guest");
    let named = [("deployment/web", 2), ("rollout/api", 2)];
    is_applied(
        &perform(op(&admin, 100, &named[1..]), Act::Apply, 30),
        "rollout/api",
    );
    let advice = findings(&op(&guest, 100, &named[..1]), false);
    assert!(
        advice.contains("`patch`") && !advice.contains("scaledobjects"),
        "{advice}"
    );

    let () = install(&cluster);
    for (replicas, left_out) in [(&named[..], "rollout/api"), (&[], "deployment/worker")] {
        let op = op(&guest, 100, replicas);
        let advice = findings(&op, false);
        assert!(
            advice.contains(left_out) && advice.contains("scaledobjects"),
            "{advice}"
        );
        assert_eq!(ready(&op), "");
        is_applied(
            &with_pods(&cluster, || perform(op, Act::Apply, 60)),
            left_out,
        );
    }

    assert_eq!(cluster.pods("deployments/web"), 2);
    assert!(ready(&op(&admin, 100, &[("rollout/typo", 2)])).contains("rollout/typo"));
}
