//! The agents that change something other than a database.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use serde_json::json;

use super::{Files, Proxy, System, at_every_point, at_some_points, block_on};
use crate::common::daemon::Daemon;
use crate::common::kubernetes::Kubernetes;
use crate::common::moto::Moto;
use crate::common::servers::Server;
use crate::common::shop::Shop;
use crate::common::{client, find, until};
use crate::primaries::Primary;
use crate::transfer::world::{SECRET, tool};

const RECORDS: &str = "records: {eu: [www A 192.0.2.10], us: [www A 192.0.2.11]}";

/// `exec`, `http`, `capacity` by a hook, `notify` and `wait`.
struct Hooks {
    /// The actions performed, with one entry for each repetition.
    done: Arc<Mutex<Vec<String>>>,
    shop: Shop,
    moves: usize,
    _server: Server,
}

impl System for Hooks {
    const CHANGES: &[&str] = &["HTTP/1.1"];
    const POINTS: usize = 6;

    fn start(proxy: &Proxy, _: &Daemon) -> (Self, Files) {
        let curl = find("curl", "curl", &[]).display().to_string();
        let done = Arc::<Mutex<Vec<String>>>::default();
        let written = Arc::clone(&done);
        let read = Arc::clone(&done);
        let route = post(async move |Path(what)| written.lock().unwrap().push(what)).get(
            async move |Path(what)| {
                if read.lock().unwrap().contains(&what) {
                    StatusCode::OK
                } else {
                    StatusCode::NOT_FOUND
                }
            },
        );
        let server = block_on(Server::http(Router::new().route("/{what}", route)));
        let shop = block_on(Shop::start());
        let [jobs, hooks] = [server.address, shop.address()]
            .map(|at| format!("http://{}", proxy.before(&at.to_string())));
        let stages = [
            format!(
                "exec, attempt_timeout: 4s, spec: {{command: [{curl}, -sfXPOST, '{jobs}/exec'], \
                 observe: [/bin/sh, -c, '{curl} -sf {jobs}/exec || exit 1']}}"
            ),
            format!("http, spec: {{url: '{jobs}/http', observe: {{url: '{jobs}/http'}}}}"),
            format!("capacity, spec: {{hook: {{url: '{hooks}/capacity'}}}}"),
            "notify, spec: {channel: people, message: moved}".to_owned(),
            format!("wait, spec: {{until: {{http: {{url: '{hooks}/healthz'}}}}}}"),
        ];
        let stages = stages.map(|keys| format!("agent: {keys}")).into();
        let top = format!("channels: {{people: {{webhook: {{url: '{hooks}/told'}}}}}}");
        (
            Self {
                done,
                shop,
                moves: 0,
                _server: server,
            },
            Files {
                top,
                stages,
                ..Files::default()
            },
        )
    }

    fn check(&mut self, _: usize, _: &Proxy) {
        self.moves += 1;
        assert_eq!(
            std::mem::take(&mut *self.done.lock().unwrap()),
            ["exec", "http"]
        );

        // Hooks and channels may get a request again, under the same key.
        assert_eq!(self.shop.times_room_was_made(), self.moves);
        let mut told = self.shop.told();
        told.dedup_by_key(|message| message["dedup_key"].clone());
        assert_eq!(told.len(), self.moves);
    }
}

/// `update` by RFC 2136.
struct DynamicUpdate {
    bind: Primary,
    moves: usize,
}

impl System for DynamicUpdate {
    const POINTS: usize = 3;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let bind = Primary::bind(crate::primaries::ZONE);
        daemon.write("secret", SECRET);
        let server = proxy.before(&bind.address.to_string());
        let top =
            "keys: {transfer-key: {algorithm: hmac-sha256, secret: {file: secret}}}".to_owned();
        let stages = vec![format!(
            "agent: update, spec: {{server: '{server}', key: transfer-key, zone: a.test, \
             {RECORDS}}}"
        )];
        (
            Self { bind, moves: 0 },
            Files {
                top,
                stages,
                ..Files::default()
            },
        )
    }

    fn check(&mut self, to: usize, _: &Proxy) {
        self.moves += 1;
        assert_eq!(
            client::addresses(self.bind.address, "www.a.test"),
            [format!("192.0.2.1{to}")]
        );
        let mut dig = tool("dig", "bind9-dnsutils");
        dig.args([
            "@127.0.0.1",
            "-p",
            &self.bind.address.port().to_string(),
            "+short",
            "a.test",
            "SOA",
        ]);
        let soa = String::from_utf8(dig.output().unwrap().stdout).unwrap();
        assert_eq!(
            soa.split(' ').nth(2),
            Some(&*(self.moves + 1).to_string()),
            "each update raises the serial"
        );
    }
}

struct Route53(Moto);

impl System for Route53 {
    const POINTS: usize = 3;

    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files) {
        let moto = Moto::start();
        daemon.write("id", &moto.changes[0]);
        daemon.write("key", &moto.changes[1]);
        let zone = &moto.zone;
        let endpoint = proxy.before(moto.endpoint.trim_start_matches("http://"));
        let route53 = format!(
            "hosted_zone: {zone}, endpoint: 'http://{endpoint}', access_key_id: {{file: id}}, \
             secret_access_key: {{file: key}}"
        );
        let stages = vec![format!(
            "agent: update, spec: {{route53: {{{route53}}}, zone: example.org, {RECORDS}}}"
        )];
        (
            Self(moto),
            Files {
                stages,
                ..Files::default()
            },
        )
    }

    fn check(&mut self, to: usize, proxy: &Proxy) {
        assert_eq!(self.0.records("www"), [format!("A 192.0.2.1{to}")]);
        let changes = |request: &str| {
            request.contains("<ChangeBatch>") && !request.contains("a check that changes nothing")
        };
        assert_eq!(proxy.passed(changes), 1);
    }
}

/// `capacity` in Kubernetes.
struct Scale {
    kubernetes: Arc<Kubernetes>,
    generation: u64,
    /// The thread that runs the pods, until the sender is dropped.
    node: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Drop for Scale {
    /// If the thread still had the cluster when the test ends, the cluster's servers would keep
    /// running.
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.node.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/shop/deployments/web";
const AUTOSCALER: &str = "/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers/web";

impl System for Scale {
    /// TLS records that carry application data.
    const CHANGES: &[&str] = &["\x17\x03\x03"];
    const POINTS: usize = 5;

    fn start(proxy: &Proxy, _: &Daemon) -> (Self, Files) {
        let kubernetes = Arc::new(Kubernetes::start());
        kubernetes.ask(
            "POST",
            "/api/v1/namespaces",
            &json!({"metadata": {"name": "shop"}}),
        );
        kubernetes.workload("Deployment", "web", 1);
        kubernetes.autoscaler("Deployment", "web", 1, 2);
        let server = format!("127.0.0.1:{}", kubernetes.port);
        let file = kubernetes.directory().join("by-proxy");
        let direct = std::fs::read_to_string(kubernetes.admin()).unwrap();
        std::fs::write(
            &file,
            direct.replace(&server, &proxy.before(&server).to_string()),
        )
        .unwrap();
        let cluster = Arc::clone(&kubernetes);
        let (stop, stopped) = channel();
        let thread = std::thread::spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(300)) == Err(RecvTimeoutError::Timeout)
            {
                cluster.run_pods();
            }
        });
        let region = format!("kubernetes: {{kubeconfig: {{file: {}}}}},", file.display());
        let stages = vec!["agent: capacity".to_owned()];
        (
            Self {
                kubernetes,
                generation: 0,
                node: Some((stop, thread)),
            },
            Files {
                region,
                stages,
                ..Files::default()
            },
        )
    }

    fn prepare(&mut self, _: usize) {
        self.kubernetes
            .ask("PATCH", AUTOSCALER, &json!({"spec": {"minReplicas": 1}}));
        until("one pod to be left", super::PATIENCE, || {
            let deployment =
                self.kubernetes
                    .ask("PATCH", DEPLOYMENT, &json!({"spec": {"replicas": 1}}));
            self.generation = deployment["metadata"]["generation"].as_u64().unwrap();
            deployment["status"]["replicas"] == 1
        });
    }

    fn check(&mut self, _: usize, _: &Proxy) {
        let deployment = self.kubernetes.get(DEPLOYMENT);
        assert_eq!(deployment["status"]["availableReplicas"], 2);
        assert_eq!(deployment["metadata"]["generation"], self.generation + 1);
        assert_eq!(self.kubernetes.get(AUTOSCALER)["spec"]["minReplicas"], 2);
    }
}

#[test]
fn programs_and_hooks_at_some_points() {
    at_some_points::<Hooks>();
}

#[test]
fn a_dynamic_update_at_some_points() {
    at_some_points::<DynamicUpdate>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn programs_and_hooks_at_every_point() {
    at_every_point::<Hooks>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_dynamic_update_at_every_point() {
    at_every_point::<DynamicUpdate>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn route53_at_every_point() {
    at_every_point::<Route53>();
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn kubernetes_at_every_point() {
    at_every_point::<Scale>();
}
