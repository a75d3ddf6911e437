//! Deployments, stateful sets and horizontal pod autoscalers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use pointsman_workflow::{Act, Outcome, RetryAdvice};
use serde_json::{Value, json};

use super::{findings, is_applied, op, perform, ready};
use crate::common::Scratch;
use crate::common::kubernetes::Kubernetes;
use crate::common::servers::Server;

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_real_cluster_gets_its_pods_and_keeps_them() {
    let kubernetes = Kubernetes::start();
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

    // Nothing runs the pods yet: the outcome reports what is missing, and the next attempt
    // continues to wait.
    assert_eq!(ready(&op(&admin, 100, &[])), "");
    assert!(findings(&op(&admin, 100, &[]), false).contains("deployment/jobs, statefulset/cart"));
    assert_eq!(
        kubernetes.pods("deployments/web"),
        2,
        "looking changes nothing"
    );
    let outcome = perform(op(&admin, 100, &[]), Act::Apply, 7);
    let Outcome::NotApplied {
        reason,
        retry: RetryAdvice::Backoff,
        ..
    } = &outcome
    else {
        panic!("{outcome:?}")
    };

    assert!(
        reason.contains("deployment/web: 0 of 6") && reason.contains("6 × pending"),
        "{reason}"
    );

    // Pods that run a moment later.
    let kubernetes = Arc::new(kubernetes);
    let over = Arc::new(AtomicBool::new(false));
    let node = std::thread::spawn({
        let kubernetes = Arc::clone(&kubernetes);
        let over = Arc::clone(&over);
        move || {
            while !over.load(Ordering::Relaxed) {
                kubernetes.run_pods();
                std::thread::sleep(Duration::from_millis(300));
            }
        }
    });
    is_applied(
        &perform(op(&admin, 100, &[]), Act::Apply, 60),
        "deployment/web has 6 pods",
    );
    is_applied(
        &perform(op(&admin, 100, &[]), Act::Observe, 10),
        "(as before)",
    );

    // The autoscaler, which runs every second, has not reverted the change.
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(kubernetes.pods("deployments/web"), 6);

    // Named workloads, with and without an autoscaler, also beyond its maximum.
    let named = [("deployment/web", 8), ("statefulset/cart", 3)];
    is_applied(
        &perform(op(&admin, 100, &named), Act::Apply, 60),
        "statefulset/cart has 3 pods",
    );
    let scaler =
        kubernetes.get("/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers/web");
    assert_eq!(
        (
            &scaler["spec"]["minReplicas"],
            &scaler["spec"]["maxReplicas"]
        ),
        (&json!(8), &json!(8))
    );

    // A late call does not scale anything down.
    is_applied(
        &perform(op(&admin, 10, &named), Act::Apply, 30),
        "(as before)",
    );
    assert_eq!(
        (
            kubernetes.pods("deployments/web"),
            kubernetes.pods("statefulsets/cart")
        ),
        (8, 3)
    );
    assert_eq!(
        ["deployments/jobs", "deployments/off"].map(|name| kubernetes.pods(name)),
        [1, 0],
        "nobody has asked for more"
    );

    // A restore covers the named workloads, or else all, and keeps what somebody has changed.
    let more = [("deployment/off", 2), ("deployment/jobs", 2)];
    is_applied(
        &perform(op(&admin, 100, &more), Act::Apply, 60),
        "deployment/off has 2 pods",
    );
    kubernetes.ask(
        "PATCH",
        "/apis/apps/v1/namespaces/shop/deployments/jobs",
        &json!({"spec": {"replicas": 3}}),
    );
    let sizes = || {
        ["deployments/off", "deployments/jobs", "statefulsets/cart"]
            .map(|name| kubernetes.pods(name))
    };
    let bounds = || {
        let scaler =
            kubernetes.get("/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers/web");
        ["minReplicas", "maxReplicas"].map(|field| scaler["spec"][field].as_u64().unwrap())
    };
    assert_eq!(ready(&op(&admin, 0, &[])), "");
    is_applied(
        &perform(op(&admin, 0, &more), Act::Apply, 30),
        "deployment/jobs",
    );
    assert_eq!((sizes(), bounds()), ([0, 3, 3], [8, 8]));
    is_applied(
        &perform(op(&admin, 0, &[]), Act::Apply, 30),
        "statefulset/cart",
    );
    assert_eq!((sizes(), bounds()), ([0, 3, 1], [1, 6]));

    for (found, description) in [
        (
            ready(&op(&kubernetes.kubeconfig("guest"), 100, &[])),
            "forbidden",
        ),
        (
            ready(&op(&kubernetes.kubeconfig("stranger"), 100, &[])),
            "Unauthorized",
        ),
        (
            ready(&op(&admin, 100, &[("deployment/wep", 2)])),
            "\"wep\" not found",
        ),
    ] {
        assert!(found.contains(description), "{found}");
    }

    over.store(true, Ordering::Relaxed);
    node.join().unwrap();
}

/// Another client changes an autoscaler and a deployment concurrently. Other autoscalers have
/// nothing to scale, and the API fails once while the pods start.
#[test]
fn a_concurrent_change_is_not_reverted() {
    let state = Arc::new(Mutex::new((
        json!({"minReplicas": 2, "maxReplicas": 4}),
        2u64,
        0u64,
        false,
    )));
    let answer = {
        let state = Arc::clone(&state);
        let has_failed = Arc::new(AtomicBool::new(false));
        move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| {
            let state = Arc::clone(&state);
            let has_failed = Arc::clone(&has_failed);
            async move {
                assert_eq!(headers["authorization"], "Bearer secret");
                let mut state = state.lock().unwrap();
                let (scaler, pods, version, is_waiting) = &mut *state;
                let path = uri.path();
                if method == Method::PATCH {
                    let change: Value = serde_json::from_slice(&body).unwrap();
                    if *version == 0 {
                        // Another client has raised the number of pods since the agent read it.
                        *version = 1;
                        *pods = 5;
                    }

                    if change["metadata"]["resourceVersion"].as_str() != Some(&version.to_string())
                    {
                        return (
                            StatusCode::CONFLICT,
                            json!({"message": "modified"}).to_string(),
                        );
                    }

                    let spec = &change["spec"];
                    if path.ends_with("/scale") {
                        *pods = spec["replicas"].as_u64().unwrap();
                    } else {
                        spec.as_object()
                            .unwrap()
                            .iter()
                            .for_each(|(key, value)| scaler[key] = value.clone());
                    }

                    *version += 1;
                }

                let metadata =
                    json!({"name": "web", "generation": 1, "resourceVersion": version.to_string()});
                let object = match path.rsplit('/').next().unwrap() {
                    "horizontalpodautoscalers" => {
                        json!({"items": (["gone", "off", "web"].map(|name| json!({
                        "metadata": {"name": name},
                        "spec": {"scaleTargetRef": {"kind": "Deployment", "name": name}, "maxReplicas": 4}})))})
                    }
                    "gone" => {
                        return (
                            StatusCode::NOT_FOUND,
                            json!({"message": "not found"}).to_string(),
                        );
                    }
                    "off" => json!({"spec": {"replicas": 0}}),
                    "scale" => json!({"metadata": metadata, "spec": {"replicas": pods}}),
                    _ if path.contains("autoscalers") => {
                        json!({"metadata": metadata, "spec": scaler})
                    }
                    "scaledobjects" | "rollouts" | "v1alpha1" => {
                        return (StatusCode::NOT_FOUND, String::new());
                    }
                    "deployments" | "statefulsets" => {
                        *is_waiting = true;
                        json!({"items": []})
                    }
                    _ if *is_waiting && !has_failed.swap(true, Ordering::Relaxed) => {
                        return (StatusCode::SERVICE_UNAVAILABLE, String::new());
                    }
                    _ => json!({"metadata": metadata, "spec": {"replicas": pods},
                        "status": {"observedGeneration": 1, "availableReplicas": pods}}),
                };

                (StatusCode::OK, object.to_string())
            }
        }
    };

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let server = runtime.block_on(Server::http(Router::new().fallback(answer)));
    let scratch = Scratch::new("kubeconfig");
    let config = scratch.path().join("config");
    std::fs::write(
        scratch.path().join("issue"),
        "#!/bin/sh\necho \"{\\\"status\\\": {\\\"token\\\": \\\"$WORD\\\"}}\"\n",
    )
    .unwrap();
    std::process::Command::new("chmod")
        .arg("+x")
        .arg(scratch.path().join("issue"))
        .status()
        .unwrap();
    let text = format!(
        "{{current-context: x, clusters: [{{name: c, cluster: {{server: \"http://{}\"}}}}], \
         contexts: [{{name: x, context: {{cluster: c, user: u}}}}], users: [{{name: u, user: \
         {{exec: {{apiVersion: client.authentication.k8s.io/v1, command: ./issue, env: [{{name: \
         WORD, value: secret}}]}}}}}}]}}",
        server.address
    );
    std::fs::write(&config, &text).unwrap();
    let outcome = perform(op(&config, 100, &[]), Act::Apply, 20);
    ["web has 5 pods", "deployment/gone", "deployment/off"]
        .into_iter()
        .for_each(|it| is_applied(&outcome, it));
    let (scaler, pods, ..) = state.lock().unwrap().clone();
    assert_eq!(
        (scaler, pods),
        (json!({"minReplicas": 4, "maxReplicas": 4}), 5),
        "five pods stay five"
    );

    for (text, words) in [
        (
            text.replace("./issue", "./nothing"),
            "nothing`: No such file",
        ),
        (
            text.replace("current-context: x", "current-context: y"),
            "it has no context `y`",
        ),
        (
            "clusters: 7".to_owned(),
            "it is not a valid kubeconfig file",
        ),
        (
            text.replace("server:", "proxy-url: \"http://p\", server:"),
            "it asks for a proxy",
        ),
    ] {
        std::fs::write(&config, text).unwrap();
        let outcome = perform(op(&config, 100, &[]), Act::Apply, 5);
        assert!(
            matches!(&outcome, Outcome::NotApplied { reason, .. } if reason.contains(words)),
            "{outcome:?}"
        );
    }
}
