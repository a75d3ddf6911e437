//! A real Kubernetes API with its controllers, without nodes: nothing runs in its pods, and the
//! tests say which of them are ready.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Program, Scratch, cache, find, find_conda, lacks, ports, until};

const TOKEN: &str = "a-token-of-the-tests";
const PATIENCE: Duration = Duration::from_secs(120);

pub struct Kubernetes {
    programs: Vec<Program>,
    scratch: Scratch,
    pub port: u16,
}

impl Kubernetes {
    /// Starts the API server with an etcd of its own, and the controllers of workloads, endpoints
    /// and autoscalers.
    pub fn start() -> Self {
        let server = find_conda("kube-apiserver");
        let controllers = find_conda("kube-controller-manager");
        let etcd = find("etcd", "etcd-server", &[]);
        find("curl", "curl", &[]);
        let scratch = Scratch::new("kubernetes");
        let home = scratch.path().to_owned();
        let [port, client, peer] = [ports::free(), ports::free(), ports::free()];
        let store = format!("http://127.0.0.1:{client}");
        let mut running = Vec::new();
        let mut start = |name: &str, command: &mut Command| {
            running.push(Program::start(
                command.current_dir(&home),
                name,
                &home.join(format!("{name}.log")),
            ));
        };

        start(
            "etcd",
            Command::new(etcd)
                .args(["--data-dir", "etcd", "--listen-client-urls", &store])
                .args([
                    "--advertise-client-urls",
                    &store,
                    "--listen-peer-urls",
                    &format!("http://127.0.0.1:{peer}"),
                    "--initial-advertise-peer-urls",
                    &format!("http://127.0.0.1:{peer}"),
                    "--initial-cluster",
                    &format!("default=http://127.0.0.1:{peer}"),
                ]),
        );
        let key = Command::new("openssl")
            .args(["genrsa", "-out"])
            .arg(home.join("accounts.pem"))
            .output();
        assert!(key.unwrap().status.success());
        std::fs::write(
            home.join("tokens.csv"),
            format!("{TOKEN},admin,admin,system:masters\nguest,guest,guest\n"),
        )
        .unwrap();
        start(
            "apiserver",
            Command::new(server).args([
                "--etcd-servers",
                &store,
                "--secure-port",
                &port.to_string(),
                "--bind-address=127.0.0.1",
                "--cert-dir=certificates",
                "--service-account-issuer=https://127.0.0.1",
                "--service-account-key-file=accounts.pem",
                "--service-account-signing-key-file=accounts.pem",
                "--token-auth-file=tokens.csv",
                "--authorization-mode=RBAC",
                "--service-cluster-ip-range=10.254.0.0/24",
                "--disable-admission-plugins=ServiceAccount",
            ]),
        );
        let mut kubernetes = Self {
            programs: Vec::new(),
            scratch,
            port,
        };

        // A server that is not ready lists its checks, most of them with "ok".
        until("the Kubernetes API", PATIENCE, || {
            kubernetes.curl("GET", "/readyz", "") == "ok"
        });
        let config = kubernetes.kubeconfig(TOKEN);
        let log = home.join("controllers.log");
        let mut command = Command::new(controllers);
        command.current_dir(&home).arg("--kubeconfig").arg(config).args([
            "--service-account-private-key-file=accounts.pem",
            "--leader-elect=false",
            "--secure-port=0",
            "--horizontal-pod-autoscaler-sync-period=1s",
            "--controllers=deployment,replicaset,statefulset,endpointslice,horizontalpodautoscaling,namespace,garbagecollector",
        ]);
        running.push(Program::start(&mut command, "controllers", &log));
        kubernetes.programs = running;
        kubernetes
    }

    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// A kubeconfig file for the holder of a token: `guest` may do nothing.
    pub fn kubeconfig(&self, token: &str) -> PathBuf {
        let path = self.scratch.path().join(format!("{token}.kubeconfig"));
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: it\n\
             clusters: [{{name: c, cluster: {{server: \"https://127.0.0.1:{}\", \
             certificate-authority: certificates/apiserver.crt}}}}]\n\
             users: [{{name: u, user: {{token: {token}}}}}]\n\
             contexts: [{{name: it, context: {{cluster: c, user: u, namespace: shop}}}}]\n",
            self.port
        );
        std::fs::write(&path, text).unwrap();
        path
    }

    /// The kubeconfig file of an administrator.
    pub fn admin(&self) -> PathBuf {
        self.kubeconfig(TOKEN)
    }

    /// Sends a request, and returns the response, whatever its status.
    pub fn curl(&self, method: &str, path: &str, body: &str) -> String {
        String::from_utf8_lossy(&self.request(method, path, body).output().unwrap().stdout)
            .into_owned()
    }

    /// What `kubectl get` would show.
    pub fn table(&self, path: &str) -> Value {
        let accept = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io";
        serde_json::from_slice(
            &self
                .request("GET", path, "")
                .args(["-H", accept])
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap()
    }

    /// Creates many objects over one connection.
    pub fn create_all(&self, path: &str, objects: impl Iterator<Item = Value>) {
        let common = format!(
            "url = https://127.0.0.1:{}{path}\ncacert = certificates/apiserver.crt\nfail\n\
             header = \"Authorization: Bearer {TOKEN}\"\n\
             header = \"Content-Type: application/json\"\n",
            self.port
        );
        let each: Vec<_> = objects
            .map(|object| format!("{common}data = {object}\n"))
            .collect();
        std::fs::write(self.directory().join("requests"), each.join("next\n")).unwrap();
        let output = Command::new("curl")
            .current_dir(self.directory())
            .args(["-sS", "-K", "requests"])
            .output();
        assert_eq!(String::from_utf8_lossy(&output.unwrap().stderr), "");
    }

    fn request(&self, method: &str, path: &str, body: &str) -> Command {
        let kind = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let mut curl = Command::new("curl");
        curl.args(["-s", "--cacert"])
            .arg(self.scratch.path().join("certificates/apiserver.crt"));
        curl.args([
            "-H",
            &format!("Authorization: Bearer {TOKEN}"),
            "-H",
            &format!("Content-Type: {kind}"),
        ]);
        curl.args([
            "-X",
            method,
            &format!("https://127.0.0.1:{}{path}", self.port),
        ]);
        if !body.is_empty() {
            curl.args(["-d", body]);
        }

        curl
    }

    /// Sends a request, which must succeed, and returns the object.
    pub fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let output = self.curl(method, path, &body);
        let object: Value =
            serde_json::from_str(&output).unwrap_or_else(|why| panic!("{path}: {why}: {output}"));
        assert_ne!(object["status"], "Failure", "{method} {path}: {output}");
        object
    }

    pub fn get(&self, path: &str) -> Value {
        self.ask("GET", path, &Value::Null)
    }

    /// Installs a definition that `tests/install-tools-long.sh` has fetched.
    pub fn install_definition(&self, file: &str) {
        let Ok(text) = std::fs::read_to_string(cache().join("definitions").join(file)) else {
            lacks(&format!("{file} (run tests/install-tools-long.sh)"));
        };

        // It can be too large for a command line.
        let definition = serde_yaml::from_str::<Value>(&text).unwrap();
        let body = self.directory().join("body");
        std::fs::write(&body, definition.to_string()).unwrap();
        let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let created: Value =
            serde_json::from_str(&self.curl("POST", path, &format!("@{}", body.display())))
                .unwrap();
        assert_ne!(created["status"], "Failure", "{created}");
        let [group, version, plural] = ["/group", "/versions/0/name", "/names/plural"]
            .map(|field| definition["spec"].pointer(field).unwrap().as_str().unwrap());
        until(file, PATIENCE, || {
            self.curl("GET", &format!("/apis/{group}/{version}/{plural}"), "")
                .contains("\"items\"")
        });
    }

    /// Creates a deployment or stateful set with this number of pods.
    pub fn workload(&self, kind: &str, name: &str, pods: u32) {
        let labels = json!({"app": name});
        let mut body = json!({
            "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name},
            "spec": {
                "replicas": pods,
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "it", "image": "none"}]},
                },
            },
        });
        if kind == "StatefulSet" {
            body["spec"]["serviceName"] = json!(name);
            body["spec"]["podManagementPolicy"] = json!("Parallel");
        }

        self.ask(
            "POST",
            &format!("/apis/apps/v1/namespaces/shop/{}s", kind.to_lowercase()),
            &body,
        );
    }

    /// Creates an autoscaler for a workload.
    pub fn autoscaler(&self, kind: &str, name: &str, least: u32, most: u32) {
        let body = json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
            "spec": {
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": kind, "name": name},
                "minReplicas": least, "maxReplicas": most,
                "metrics": [{"type": "Resource", "resource": {"name": "cpu",
                    "target": {"type": "Utilization", "averageUtilization": 50}}}],
            },
        });
        self.ask(
            "POST",
            "/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers",
            &body,
        );
    }

    /// Sets the address of an object's load balancer, as its controller would.
    pub fn expose(&self, path: &str, status: &Value) {
        self.ask(
            "PATCH",
            &format!("{path}/status"),
            &json!({"status": status}),
        );
    }

    /// Kills the API server.
    pub fn silence(&mut self) {
        self.programs[1].kill();
    }

    /// The desired number of pods of a workload.
    pub fn pods(&self, path: &str) -> u64 {
        self.get(&format!("/apis/apps/v1/namespaces/shop/{path}"))["spec"]["replicas"]
            .as_u64()
            .unwrap()
    }

    /// Marks all pods as running, as if there were a node for them.
    pub fn run_pods(&self) {
        let list = self.get("/api/v1/namespaces/shop/pods");
        for pod in list["items"].as_array().unwrap() {
            let mut path = "/api/v1/namespaces/shop/pods/".to_owned();
            write!(path, "{}", pod["metadata"]["name"].as_str().unwrap()).unwrap();
            if pod["status"]["phase"] == "Running" {
                continue;
            }

            let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod["metadata"]["name"]},
                "target": {"apiVersion": "v1", "kind": "Node", "name": "n1"}});
            self.curl("POST", &format!("{path}/binding"), &binding.to_string());
            let status = json!({"status": {"phase": "Running", "podIP": "10.253.0.1", "podIPs": [{"ip": "10.253.0.1"}],
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}});
            self.curl("PATCH", &format!("{path}/status"), &status.to_string());
        }
    }
}
