//! Two regions, each with a real API server, CloudNativePG and PostgreSQL, and a daemon on a third
//! host.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::net::Net;
use crate::common::postgres::query;
use crate::common::replicated::{Replicated, Setup};
use crate::common::{Program, Scratch, cache, find, find_conda, until};

pub const SLOW: Duration = Duration::from_secs(240);
pub const NAMES: [&str; 2] = ["fra", "ams"];
const CLUSTERS: &str = "/apis/postgresql.cnpg.io/v1/namespaces/default/clusters";

pub struct Region {
    _program: Program,
    scratch: Scratch,
    pub name: &'static str,
    address: String,
}

pub struct Topology {
    pub regions: [Region; 2],
    pub net: Net,
}

impl Topology {
    /// Starts a primary in `fra` and a replica cluster in `ams`. The calling thread moves to the
    /// daemon's host.
    pub fn start() -> Self {
        let api = find_conda("kube-apiserver");
        let operator = cache().join("cloudnative-pg");
        find(
            "manager",
            "CloudNativePG (run tests/install-tools-long.sh)",
            &[operator.to_str().unwrap()],
        );
        let net = Net::start(3);
        net.host(2).enter();
        let regions = [0, 1].map(|host| {
            let scratch = Scratch::new(NAMES[host]);
            let mut command = net.on(
                host,
                concat!(
                    env!("CARGO_MANIFEST_DIR"),
                    "/tests/cloudnative-pg/region.py"
                ),
            );
            command
                .current_dir(scratch.path())
                .arg(net.address(host))
                .arg(&api)
                .arg(&operator);
            let program = Program::start(
                &mut command,
                NAMES[host],
                &scratch.path().join("region.log"),
            );
            Region {
                _program: program,
                scratch,
                name: NAMES[host],
                address: net.address(host),
            }
        });
        let topology = Self { regions, net };
        let grants = [
            "CREATE ROLE pointsman LOGIN CREATEROLE",
            "GRANT pg_monitor, pg_signal_backend TO pointsman",
            "GRANT CREATE ON DATABASE postgres TO pointsman",
            "CREATE TABLE orders (id int)",
            "GRANT ALL ON orders TO PUBLIC",
        ];
        topology.create(0, "fra", &json!({"initdb": {"postInitSQL": grants}}));
        topology.create(1, "fra", &json!({"pg_basebackup": {"source": "fra"}}));
        topology.regions.iter().for_each(Region::permit);
        topology
    }

    pub fn create(&self, at: usize, primary: &str, bootstrap: &Value) {
        let region = &self.regions[at];
        let peer = |it: &Region| json!({"name": it.name, "connectionParameters": {"host": it.address, "user": "postgres", "sslmode": "disable"}});
        let cluster = json!({
            "apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster", "metadata": {"name": "shop"},
            "spec": {
                "instances": 1, "imageName": "example.com/postgresql:15", "storage": {"size": "1Gi"},
                "smartShutdownTimeout": 5, "bootstrap": bootstrap,
                "postgresql": {
                    "pg_hba": ["host all all all trust", "host replication all all trust"],
                    "parameters": {"wal_keep_size": "128MB"},
                },
                "replica": {"self": region.name, "primary": primary, "source": NAMES[1 - at]},
                "externalClusters": self.regions.each_ref().map(peer),
            },
        });
        until("the operator to accept a Cluster", SLOW, || {
            region.ask("POST", CLUSTERS, &cluster)["kind"] == "Cluster"
        });
        region.until_healthy();
    }

    /// Starts a daemon with the workflows `failover` and `rejoin`.
    pub fn daemon(&self, triggers: &[&str]) -> Replicated {
        let members = self
            .regions
            .each_ref()
            .map(|it| format!("host={} user=pointsman", it.address));
        let regions = self.regions.each_ref().map(|it| {
            let file = it.scratch.path().join("pointsman.kubeconfig");
            format!(
                "{}: {{kubernetes: {{kubeconfig: {{file: {file:?}}}}}, layers: {{quorum: [db]}}}}",
                it.name
            )
        });
        let setup = Setup {
            options: "cloudnative_pg: {fra: default/shop, ams: default/shop}, unreachable_writer: \
                      promote, maximum_lag_on_failover: 64MiB, maximum_lag_time_on_failover: 5m",
            triggers,
            other_workflow: Some((
                "rejoin",
                "",
                "rejoin: {agent: database, spec: {cluster: db, role: standby}}",
            )),
            more: &format!("regions: {{{}}}\n", regions.join(", ")),
            ..Setup::default()
        };
        let site = Replicated::with_members("postgres", &members, "", setup);
        site.daemon.write(
            "failover.yaml",
            &site.daemon.read("failover.yaml").replace("20s", "120s"),
        );
        site.reload(str::to_owned);
        site
    }
}

impl Region {
    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let kind = if method == "PATCH" {
            "merge-patch+json"
        } else {
            "json"
        };
        let mut curl = Command::new("curl");
        curl.current_dir(self.scratch.path()).args([
            "-s",
            "-m",
            "30",
            "--cacert",
            "ca.crt",
            "--oauth2-bearer",
            "admin",
        ]);
        curl.args([
            "-X",
            method,
            "-H",
            &format!("Content-Type: application/{kind}"),
            "-d",
            &body.to_string(),
        ]);
        serde_json::from_slice(
            &curl
                .arg(format!("https://{}:6443{path}", self.address))
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap_or_default()
    }

    /// Grants what the chart grants.
    fn permit(&self) {
        let rule = json!({"apiGroups": ["postgresql.cnpg.io"], "resources": ["clusters"], "resourceNames": ["shop"], "verbs": ["get", "patch"]});
        let binding = json!({"subjects": [{"kind": "User", "name": "pointsman"}], "roleRef": {"kind": "Role", "name": "pointsman"}});
        for (kind, mut object) in [
            ("roles", json!({"rules": [rule]})),
            ("rolebindings", binding),
        ] {
            object["metadata"] = json!({"name": "pointsman"});
            self.ask(
                "POST",
                &format!("/apis/rbac.authorization.k8s.io/v1/namespaces/default/{kind}"),
                &object,
            );
        }
    }

    pub fn cluster(&self) -> Value {
        self.ask("GET", &format!("{CLUSTERS}/shop"), &json!({}))
    }

    pub fn is_declared_primary(&self) -> bool {
        self.cluster()["spec"]["replica"]["primary"] == self.name
    }

    #[track_caller]
    pub fn apply(&self, manager: &str, spec: &Value) {
        let reply = self.ask(
            "PATCH",
            &format!("{CLUSTERS}/shop?fieldManager={manager}"),
            &json!({"spec": spec}),
        );
        assert_eq!(reply["kind"], "Cluster", "{reply}");
    }

    /// Deletes the Cluster, and what the garbage collector would delete with it. The volume stays.
    pub fn delete(&self) {
        let owned = [
            "pods",
            "persistentvolumeclaims",
            "secrets",
            "services",
            "serviceaccounts",
        ]
        .map(|kind| format!("/api/v1/namespaces/default/{kind}"));
        let others = [
            CLUSTERS,
            "/apis/batch/v1/namespaces/default/jobs",
            "/apis/coordination.k8s.io/v1/namespaces/default/leases",
        ];
        for path in others.map(str::to_owned).into_iter().chain(owned) {
            self.ask("DELETE", &path, &json!({"propagationPolicy": "Background"}));
        }
    }

    pub fn until_healthy(&self) {
        until("the Cluster to be healthy", SLOW, || {
            std::thread::sleep(Duration::from_millis(500));
            self.cluster()["status"]["phase"] == "Cluster in healthy state"
                && self.sql("SELECT 1").is_ok()
        });
    }

    /// Kills the pod, as a power cut would.
    pub fn halt(&self) {
        std::fs::write(self.scratch.path().join("halted"), "").unwrap();
        until("the pod to stop", SLOW, || self.sql("SELECT 1").is_err());
    }

    pub fn resume(&self) {
        std::fs::remove_file(self.scratch.path().join("halted")).unwrap();
    }

    pub fn sql(&self, sql: &str) -> Result<String, String> {
        query(&format!("host={} user=postgres", self.address), sql)
    }

    pub fn holds(&self, condition: &str) -> bool {
        self.sql(&format!("SELECT {condition}"))
            .is_ok_and(|it| it == "t")
    }

    /// Commits an order as the application.
    pub fn insert(&self, id: u32) -> Result<String, String> {
        query(
            &format!("host={} user=app dbname=postgres", self.address),
            &format!("INSERT INTO orders VALUES ({id})"),
        )
    }
}
