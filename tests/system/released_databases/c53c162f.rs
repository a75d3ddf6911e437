//! The samples in `tests/released/c53c162f`, and the steps that made them.

use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use serde_json::Value;

use super::{Store, execution, pair, reserve, run};
use crate::api::site::{issue, new_ca};
use crate::common::daemon::{CommandOutput, Daemon, at_time, binary, tested};
use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::etcd::Etcd;
use crate::common::postgres::Postgres;
use crate::common::replicated::{disconnect, has_succeeded, insert, is_standby, obligations, question};
use crate::common::{PATIENCE, Scratch, copy_directory, until};
use crate::global_services::mock::Mock;
use crate::released::replay;
use crate::transfer::world::write_key;
use crate::updates::nsupdate;

const AGENT_PORT: u16 = 11_010;
const API_PORT: u16 = 11_020;
const ETCD_PORT: u16 = 11_030;
/// An argument of `pg_rewind`, after which the agent's rejoin is held.
const REWIND: &str = "--source-server";
/// The address of `blog` before the trial reload, and during it.
const BLOG: [&str; 2] = ["192.0.2.31", "192.0.2.33"];
const DECLARED: [&str; 2] = ["192.0.2.41", "192.0.2.42"];

fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/c53c162f")
}

/// Stored plans and the saved configuration contain this address, so it cannot vary.
fn address(store: Store) -> &'static str {
    if store == Store::Etcd { "127.0.35.2" } else { "127.0.35.1" }
}

#[test]
fn configurations_are_still_accepted() {
    let scratch = Scratch::new("released-configurations");
    let root = scratch.path().join("shipped");
    copy_directory(&samples().join("configurations/shipped"), &root);
    // The shipped files name these two directories of the repository.
    std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"), root.join("tests"))
        .unwrap();
    std::os::unix::fs::symlink("config/zones", root.join("zones")).unwrap();
    for arguments in [
        "check config/pointsman.yaml",
        "check config/reference.yaml",
        "check config/shop.yaml",
        "test config/scenarios.yaml --config config/pointsman.yaml",
    ] {
        let output =
            CommandOutput::from(binary().current_dir(&root).args(arguments.split(' ')).output().unwrap());
        assert!(output.succeeded(), "{arguments}: {output}");
    }
}

/// A daemon, a primary in `fra` with its agent, and a standby in `ams`.
struct Site {
    daemon: Daemon,
    store: Store,
    etcd: Option<Etcd>,
    agent: DatabaseHost,
    fra: Postgres,
    ams: Postgres,
    /// The last field, so that it is dropped last.
    _reservation: UnixListener,
}

impl Site {
    /// Starts the database servers and writes the daemon's files. `None`: a program is missing.
    fn prepare(store: Store) -> Option<Self> {
        let (address, reservation) = (address(store), reserve(address(store)));
        let [fra, ams] = pair(address, 11_001)?;
        fra.sql(GRANTS);
        fra.wait_for(&ams);
        let agent =
            DatabaseHost::start_at(&fra, (address.parse::<std::net::IpAddr>().unwrap(), AGENT_PORT).into());
        // The saved configuration contains the path of the original.
        let daemon = Daemon::prepare_in(Scratch::at(format!("/tmp/pointsman-sample-{address}").into()));
        copy_directory(&samples().join("site/."), daemon.directory());
        write_key(&daemon);
        let ca = new_ca();
        daemon.write("ca.pem", &ca.pem());
        daemon.write("api.pem", &issue(&ca, &[address], 2090));
        let site = Self { daemon, store, etcd: None, agent, fra, ams, _reservation: reservation };
        let mut text = site.read("pointsman.yaml").replace(self::address(Store::Embedded), address);
        if store == Store::Etcd {
            text += &format!("  etcd: {{endpoints: [\"http://{address}:{ETCD_PORT}\"]}}\n");
        }
        site.daemon.write("pointsman.yaml", &text);
        Some(site)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.daemon.directory().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap()
    }

    fn start_etcd(&mut self, snapshot: Option<&Path>) -> Option<()> {
        if self.store == Store::Etcd {
            self.etcd = Some(Etcd::start_at(address(self.store), ETCD_PORT, snapshot)?);
        }
        Some(())
    }

    fn start_kubernetes(&self) -> [Mock; 2] {
        let clusters = DECLARED.map(Mock::start);
        for (cluster, name) in clusters.iter().zip(["eu.kubeconfig", "us.kubeconfig"]) {
            std::fs::copy(cluster.kubeconfig(), self.file(name)).unwrap();
        }
        clusters
    }

    fn write_unreachable_kubeconfigs(&self) {
        let text = "current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n\
                    clusters: [{name: k, cluster: {server: 'http://127.0.0.1:9'}}]\n";
        ["eu.kubeconfig", "us.kubeconfig"].into_iter().for_each(|name| self.daemon.write(name, text));
    }

    fn edit_for_the_trial(&self) {
        self.daemon.write("pointsman.yaml", &self.read("pointsman.yaml").replace(BLOG[0], BLOG[1]));
    }

    #[track_caller]
    fn order(&self, arguments: &[&str]) {
        let output = self.daemon.cli(&[arguments, &["--reason", "sample", "--owner", "ops"]].concat());
        assert!(output.succeeded(), "{output}");
    }

    /// Reports more load than its target for `eu`, and little for `us`.
    fn push_loads(&self) {
        let token = format!("authorization: Bearer {}", self.read("load.token").trim());
        for (region, load) in [("eu", 120), ("us", 10)] {
            let mut curl = Command::new("curl");
            curl.args(["-fsS", "-o", "/dev/null", "-H", &token, "--cacert"]).arg(self.file("ca.pem"));
            curl.args(["--json", &format!("{{\"load\": {load}}}")]);
            run(curl.arg(format!("https://{}:{API_PORT}/v1/load/{region}", address(self.store))));
        }
    }

    /// The fraction of its clients that `eu` keeps.
    fn keep(&self) -> Value {
        self.daemon.region("eu")["steering"]["keep"].clone()
    }

    /// The commit makes the rejoin rewind the server.
    fn lose_fra_with_a_commit(&mut self) {
        disconnect(&self.ams);
        insert(&self.fra, 1).unwrap();
        self.fra.kill();
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store).unwrap();
        site.start_etcd(None).unwrap();
        let _clusters = site.start_kubernetes();
        site.daemon.start();
        until("all regions to be healthy, and the objects to be served", PATIENCE, || {
            ["fra", "ams", "eu", "us"].iter().all(|region| site.daemon.health(region) == "healthy")
                && site.daemon.addresses("n1.apps.gtm.example.com") == [DECLARED[0]]
        });
        for update in [
            "update add added.gtm.test 60 A 192.0.2.101",
            "update delete replaced.gtm.test A\nupdate add replaced.gtm.test 60 A 192.0.2.102",
            "update delete deleted.gtm.test",
        ] {
            assert_eq!(nsupdate(site.daemon.dns(), "gtm.test", true, update).unwrap(), "");
        }
        site.lose_fra_with_a_commit();
        until("a question", PATIENCE, || question(&execution(&site.daemon, "failover")).is_some());
        site.order(&["workflow", "approve", "failover"]);
        until("the failover to end", PATIENCE, || execution(&site.daemon, "failover")["ended"].is_string());

        site.daemon.write("before-trial", &Clock.now().wall.to_string());
        site.edit_for_the_trial();
        site.order(&["reload", "--confirm-within", "1h"]);
        site.push_loads();
        until("eu to spill", PATIENCE * 2, || site.keep().as_f64().is_some_and(|keep| keep < 1.0));
        site.agent.hold_after(Some(REWIND));
        site.order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
        site.agent.until_held(REWIND);
        site.daemon.write("keep", &site.keep().to_string());
        // A clean stop would wait for the call, and record its end.
        site.daemon.kill();

        site.daemon.write("time", &Clock.now().wall.to_string());
        site.daemon.write("ams.sql", &site.ams.dump("pointsman"));
        let mut files = vec!["state", "before-trial", "keep", "time", "ams.sql"];
        if let Some(etcd) = &site.etcd {
            std::fs::copy(etcd.snapshot(), site.file("etcd.db")).unwrap();
            files.push("etcd.db");
        }
        run(Command::new("tar")
            .arg("czf")
            .arg(store.archive(&samples()))
            .args(files)
            .current_dir(site.file("")));
    }

    /// Puts files, servers and store into the sample's state.
    fn restore(store: Store) -> Option<Self> {
        let mut site = Self::prepare(store)?;
        run(Command::new("tar").arg("xzf").arg(store.archive(&samples())).current_dir(site.file("")));
        site.start_etcd(Some(&site.file("etcd.db")))?;
        site.edit_for_the_trial();
        site.write_unreachable_kubeconfigs();
        // The standby must have all of the log that the sample has seen, whatever the version of PostgreSQL.
        site.fra.sql("SELECT pg_switch_wal()");
        insert(&site.fra, 1).unwrap();
        site.fra.wait_for(&site.ams);
        site.lose_fra_with_a_commit();
        assert_eq!(site.ams.sql("SELECT pg_promote()"), "t");
        site.ams.sql(&site.read("ams.sql"));
        at_time(&tested(), site.time()).map(|_| site)
    }

    /// Replaces the agent with a listener that never answers. The rejoin then keeps running, and the old writer stays
    /// down, so that the obligation stays open.
    fn silence_agent(&mut self) -> TcpListener {
        self.agent.stop_agent();
        TcpListener::bind((address(self.store), AGENT_PORT)).unwrap()
    }

    /// The time at which the sample's daemon was killed.
    fn time(&self) -> Timestamp {
        self.read("time").parse().unwrap()
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.daemon.start_by(at_time(&tested(), self.time() + Duration::from_secs(seconds)).unwrap());
        until("the site to lead, and to have checked the regions", PATIENCE, || {
            self.daemon.status().sites.iter().all(|site| site.leads)
                && ["fra", "ams", "eu", "us"].iter().all(|region| self.daemon.health(region) != "unknown")
        });
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        assert!(has_succeeded(&execution(&self.daemon, "failover")));
        assert_eq!(execution(&self.daemon, "rejoin")["state"], "running");
        assert_eq!(obligations(&self.daemon), ["fra"]);
        assert_eq!(self.keep().to_string(), self.read("keep"));
        for (name, addresses) in [
            ("shop.gtm.test", &["192.0.2.2"][..]),
            ("blog.gtm.test", &[BLOG[1]]),
            ("n1.apps.gtm.example.com", &[DECLARED[0]]),
            ("added.gtm.test", &["192.0.2.101"]),
            ("replaced.gtm.test", &["192.0.2.102"]),
            ("deleted.gtm.test", &[]),
        ] {
            assert_eq!(self.daemon.addresses(name), addresses, "{name}");
        }
        let earlier = self
            .daemon
            .get(&format!("/v1/history/answer?name=blog.gtm.test&at={}", self.read("before-trial")));
        assert!(earlier["answer"]["outcomes"].to_string().contains(BLOG[0]), "{earlier:#}");
    }
}

fn opens_whole(store: Store) {
    if std::env::var_os("POINTSMAN_BLESS").is_some() {
        Site::record(store);
    }
    let Some(mut site) = Site::restore(store) else { return };
    let silent_agent = site.silence_agent();
    site.start(5);
    site.is_whole();
    // The same from the store that this version has written.
    site.daemon.kill();
    site.start(120);
    site.is_whole();

    drop(silent_agent);
    site.agent.start_agent();
    until("the rejoin to end", PATIENCE * 2, || execution(&site.daemon, "rejoin")["ended"].is_string());
    let rejoin = execution(&site.daemon, "rejoin");
    assert!(has_succeeded(&rejoin) && is_standby(&site.fra), "{rejoin:#}");
    insert(&site.ams, 1).unwrap();
    site.ams.wait_for(&site.fra);

    // Nobody has confirmed the trial, so the site returns to the configuration that the release has saved.
    site.daemon.stop();
    site.start(2 * 3600);
    assert_eq!(site.daemon.addresses("blog.gtm.test"), [BLOG[0]]);
}

#[test]
fn the_embedded_store_loads_completely() {
    opens_whole(Store::Embedded);
}

#[test]
fn the_etcd_store_loads_completely() {
    opens_whole(Store::Etcd);
}

#[test]
fn transcript() {
    let Some(mut site) = Site::restore(Store::Etcd) else { return };
    let _clusters = site.start_kubernetes();
    let _silent_agent = site.silence_agent();
    site.start(5);
    site.push_loads();
    // Some fields, metrics and events exist only after these.
    until("the site to settle", PATIENCE, || {
        let status = site.daemon.get("/v1/status");
        let clusters = status["global_services"]["clusters"].as_array().unwrap();
        clusters.iter().all(|cluster| cluster["objects"].is_number())
            && status["sites"][0]["anycast"] == "serving"
            && status["readiness"].as_array().is_some_and(|workflows| workflows.len() == 2)
            && site.daemon.get("/v1/obligations")[0]["next"].is_string()
    });
    let time = site.time() + Duration::from_secs(10);
    replay(&mut site.daemon, &samples(), time);
}
