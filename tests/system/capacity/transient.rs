//! Each request of a stage fails in turn. The stage must reach the same result as without the
//! failure.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use pointsman_workflow::{Act, Op, Outcome, RetryAdvice};
use serde_json::{Value, json};

use super::{op, perform};
use crate::common::Scratch;
use crate::common::servers::Server;

const ANNOTATION: &str = "pointsman.io/previous-capacity";

/// A cluster without KEDA and Argo Rollouts, whose pods start at once.
#[derive(Default)]
struct Cluster {
    /// By `PLURAL/NAME`.
    objects: BTreeMap<String, Value>,
    requests: Vec<String>,
    fault: Option<(usize, Fault)>,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Unavailable,
    /// The request takes effect, and a proxy then reports a timeout.
    ReplyLost,
}

impl Cluster {
    /// Each autoscaler is named after its workload, and has the maximum 4.
    fn with(deployments: &[(&str, u64)], autoscalers: &[(&str, &str)]) -> BTreeMap<String, Value> {
        let mut objects = BTreeMap::new();
        for (name, replicas) in deployments {
            let object = json!({"metadata": {"name": name}, "spec": {"replicas": replicas}});
            objects.insert(format!("deployments/{name}"), object);
        }

        for (kind, name) in autoscalers {
            let spec = json!({"scaleTargetRef": {"kind": kind, "name": name}, "minReplicas": 1, "maxReplicas": 4});
            objects.insert(
                format!("horizontalpodautoscalers/{name}"),
                json!({"metadata": {"name": name}, "spec": spec}),
            );
        }

        objects
    }

    fn answer(&mut self, method: &Method, path: &str, body: &[u8]) -> (StatusCode, String) {
        let number = self.requests.len();
        self.requests.push(format!("{method} {path}"));
        match self.fault {
            Some((at, Fault::Unavailable)) if at == number => {
                (StatusCode::SERVICE_UNAVAILABLE, String::new())
            }
            Some((at, Fault::ReplyLost)) if at == number => {
                self.serve(method, path, body);
                (StatusCode::GATEWAY_TIMEOUT, String::new())
            }
            _ => match self.serve(method, path, body) {
                Some(object) => (StatusCode::OK, object.to_string()),
                None => (StatusCode::NOT_FOUND, String::new()),
            },
        }
    }

    fn serve(&mut self, method: &Method, path: &str, body: &[u8]) -> Option<Value> {
        if path.contains("keda.sh") || path.contains("argoproj.io") {
            return None;
        }

        let key = path
            .split_once("/namespaces/default/")?
            .1
            .trim_end_matches("/scale");
        if !key.contains('/') {
            let items = self
                .objects
                .iter()
                .filter(|(it, _)| it.starts_with(key))
                .map(|(_, object)| object);
            return Some(json!({"items": Vec::from_iter(items)}));
        }

        if method == Method::PATCH {
            merge(
                self.objects.get_mut(key)?,
                &serde_json::from_slice(body).unwrap(),
            );
            self.autoscale();
        }

        let mut object = self.objects.get(key)?.clone();
        object["status"] = json!({"availableReplicas": object["spec"]["replicas"]});
        Some(object)
    }

    /// An autoscaler keeps a workload below its maximum.
    fn autoscale(&mut self) {
        for (key, scaler) in self.objects.clone() {
            let workload = key.replace("horizontalpodautoscalers/", "deployments/");
            if let Some(most) = scaler["spec"]["maxReplicas"].as_u64()
                && let Some(workload) = self.objects.get_mut(&workload)
                && workload["spec"]["replicas"].as_u64() > Some(most)
            {
                workload["spec"]["replicas"] = most.into();
            }
        }
    }

    /// The specs, and the recorded values without their time.
    fn summary(&self) -> Value {
        let each = self.objects.iter().map(|(key, object)| {
            let record = object["metadata"]["annotations"][ANNOTATION]
                .as_str()
                .unwrap_or("{}");
            json!([
                key,
                object["spec"],
                serde_json::from_str::<Value>(record).unwrap()["fields"]
            ])
        });
        each.collect()
    }
}

/// RFC 7396.
fn merge(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return patch.clone_into(target);
    };
    for (key, value) in fields {
        merge(&mut target[key], value);
        target
            .as_object_mut()
            .unwrap()
            .retain(|_, it| !it.is_null());
    }
}

struct Api {
    cluster: Arc<Mutex<Cluster>>,
    kubeconfig: PathBuf,
    _server: Server,
    _runtime: tokio::runtime::Runtime,
    _scratch: Scratch,
}

impl Api {
    fn start(objects: BTreeMap<String, Value>) -> Self {
        let cluster = Arc::new(Mutex::new(Cluster {
            objects,
            ..Cluster::default()
        }));
        let shared = Arc::clone(&cluster);
        let answer = move |method: Method, uri: Uri, body: Bytes| {
            std::future::ready(shared.lock().unwrap().answer(&method, uri.path(), &body))
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let server = runtime.block_on(Server::http(Router::new().fallback(answer)));

        let scratch = Scratch::new("kubeconfig");
        let kubeconfig = scratch.path().join("config");
        let text = json!({
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": server.url(""), "insecure-skip-tls-verify": true}}],
            "users": [{"name": "u", "user": {"token": "t"}}],
        });
        std::fs::write(&kubeconfig, text.to_string()).unwrap();
        Self {
            cluster,
            kubeconfig,
            _server: server,
            _runtime: runtime,
            _scratch: scratch,
        }
    }

    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap()
    }

    /// Runs the stage without a fault, and then from the same start with a fault at each of its
    /// requests.
    fn survives_each_fault(&self, stage: &Op) {
        let start = self.cluster().objects.clone();
        let run = |fault| {
            *self.cluster() = Cluster {
                objects: start.clone(),
                requests: Vec::new(),
                fault,
            };
            let mut outcome = perform(stage.clone(), Act::Apply, 60);
            if let Outcome::NotApplied {
                retry: RetryAdvice::Backoff,
                ..
            } = outcome
            {
                outcome = perform(stage.clone(), Act::Apply, 60);
            }

            outcome
        };

        let outcome = run(None);
        assert!(matches!(outcome, Outcome::Applied { .. }), "{outcome:?}");
        let expected = self.cluster().summary();
        let requests = self.cluster().requests.clone();

        let mut failures = Vec::new();
        for (number, request) in requests.iter().enumerate() {
            let is_change = request.starts_with("PATCH");
            let faults = if is_change {
                &[Fault::Unavailable, Fault::ReplyLost][..]
            } else {
                &[Fault::Unavailable]
            };
            for fault in faults {
                let outcome = run(Some((number, *fault)));
                let summary = self.cluster().summary();
                if !matches!(outcome, Outcome::Applied { .. }) || summary != expected {
                    failures.push(format!("{fault:?} at {request}: {outcome:?}, {summary}"));
                }
            }
        }

        assert!(
            failures.is_empty(),
            "expected {expected}, but:\n{}",
            failures.join("\n")
        );
    }
}

#[test]
fn named_workloads_are_raised_and_restored() {
    let objects = Cluster::with(
        &[("off", 0), ("plain", 1), ("web", 1)],
        &[("Deployment", "off"), ("Deployment", "web")],
    );
    let api = Api::start(objects);
    let named = [
        ("deployment/off", 6),
        ("deployment/plain", 3),
        ("deployment/web", 2),
        ("rollout/api", 2),
    ];
    api.survives_each_fault(&op(&api.kubeconfig, 100, &named));
    assert_eq!(
        api.cluster().objects["deployments/off"]["spec"]["replicas"],
        6
    );

    api.survives_each_fault(&op(&api.kubeconfig, 0, &named));
    assert_eq!(
        api.cluster().objects["deployments/off"]["spec"]["replicas"],
        0
    );
}

#[test]
fn the_workloads_of_autoscalers_are_raised_and_restored() {
    let api = Api::start(Cluster::with(
        &[("web", 1)],
        &[("Deployment", "web"), ("Deployment", "gone")],
    ));
    api.survives_each_fault(&op(&api.kubeconfig, 100, &[]));
    assert_eq!(
        api.cluster().objects["deployments/web"]["spec"]["replicas"],
        4
    );

    api.survives_each_fault(&op(&api.kubeconfig, 0, &[]));
    assert_eq!(
        api.cluster().objects["horizontalpodautoscalers/web"]["spec"]["minReplicas"],
        1
    );
}

#[test]
fn a_rollout_without_a_definition_is_left_out() {
    let api = Api::start(Cluster::with(&[], &[("Rollout", "api")]));
    api.survives_each_fault(&op(&api.kubeconfig, 100, &[]));
}
