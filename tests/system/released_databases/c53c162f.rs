//! The samples in `tests/released/c53c162f`, and the steps that made them.

use std::net::TcpListener;
use std::process::Command;

use pointsman_io::Clock;
use serde_json::Value;

use super::sample::{API_PORT, Release, Sample, Store, is_recording};
use super::{advance_log, execution, pair, run};
use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::postgres::Postgres;
use crate::common::replicated::{
    disconnect, has_succeeded, insert, is_standby, obligations, question,
};
use crate::common::{PATIENCE, until};
use crate::global_services::mock::Mock;
use crate::transfer::world::write_key;
use crate::updates::nsupdate;

const AGENT_PORT: u16 = 11_010;
/// An argument of `pg_rewind`, after which the agent's rejoin is held.
const REWIND: &str = "--source-server";
/// The address of `blog` before the trial reload, and during it.
const BLOG: [&str; 2] = ["192.0.2.31", "192.0.2.33"];
const DECLARED: [&str; 2] = ["192.0.2.41", "192.0.2.42"];

const RELEASE: Release = Release {
    name: "c53c162f",
    network: "127.0.35",
};

#[test]
fn configurations_are_still_accepted() {
    RELEASE.assert_shipped_files_are_accepted();
}

/// A daemon, a primary in `fra` with its agent, and a standby in `ams`.
struct Site {
    agent: DatabaseHost,
    fra: Postgres,
    ams: Postgres,
    /// The last field, so that it is dropped last.
    sample: Sample,
}

impl Site {
    /// Starts the database servers and writes the daemon's files.
    fn prepare(store: Store) -> Self {
        let sample = Sample::prepare(RELEASE, store);
        write_key(&sample.daemon);
        let [fra, ams] = pair(&sample.address, 11_001);
        fra.sql(GRANTS);
        fra.wait_for(&ams);
        let agent = DatabaseHost::start_at(
            &fra,
            format!("{}:{AGENT_PORT}", sample.address).parse().unwrap(),
        );
        Self {
            agent,
            fra,
            ams,
            sample,
        }
    }

    fn start_kubernetes(&self) -> [Mock; 2] {
        let clusters = DECLARED.map(Mock::start);
        for (cluster, name) in clusters.iter().zip(["eu.kubeconfig", "us.kubeconfig"]) {
            std::fs::copy(cluster.kubeconfig(), self.sample.file(name)).unwrap();
        }
        clusters
    }

    fn write_unreachable_kubeconfigs(&self) {
        let text = "current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n\
                    clusters: [{name: k, cluster: {server: 'http://127.0.0.1:9'}}]\n";
        ["eu.kubeconfig", "us.kubeconfig"]
            .into_iter()
            .for_each(|name| self.sample.daemon.write(name, text));
    }

    fn edit_for_the_trial(&self) {
        self.sample.daemon.write(
            "pointsman.yaml",
            &self.sample.read("pointsman.yaml").replace(BLOG[0], BLOG[1]),
        );
    }

    /// Reports more load than its target for `eu`, and little for `us`.
    fn push_loads(&self) {
        let token = format!(
            "authorization: Bearer {}",
            self.sample.read("load.token").trim()
        );
        for (region, load) in [("eu", 120), ("us", 10)] {
            let mut curl = Command::new("curl");
            curl.args(["-fsS", "-o", "/dev/null", "-H", &token, "--cacert"])
                .arg(self.sample.file("ca.pem"));
            curl.args(["--json", &format!("{{\"load\": {load}}}")]);
            run(curl.arg(format!(
                "https://{}:{API_PORT}/v1/load/{region}",
                self.sample.address
            )));
        }
    }

    /// The fraction of its clients that `eu` keeps.
    fn keep(&self) -> Value {
        self.sample.daemon.region("eu")["steering"]["keep"].clone()
    }

    /// The commit makes the rejoin rewind the server.
    fn lose_fra_with_a_commit(&mut self) {
        disconnect(&self.ams);
        insert(&self.fra, 1).unwrap();
        self.fra.kill();
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store);
        site.sample.start_etcd(None);
        let _clusters = site.start_kubernetes();
        site.sample.daemon.start();
        until(
            "all regions to be healthy, and the objects to be served",
            PATIENCE,
            || {
                ["fra", "ams", "eu", "us"]
                    .iter()
                    .all(|region| site.sample.daemon.health(region) == "healthy")
                    && site.sample.daemon.addresses("n1.apps.gtm.example.com") == [DECLARED[0]]
            },
        );
        for update in [
            "update add added.gtm.test 60 A 192.0.2.101",
            "update delete replaced.gtm.test A\nupdate add replaced.gtm.test 60 A 192.0.2.102",
            "update delete deleted.gtm.test",
        ] {
            assert_eq!(
                nsupdate(site.sample.daemon.dns(), "gtm.test", true, update),
                ""
            );
        }

        site.lose_fra_with_a_commit();
        until("a question", PATIENCE, || {
            question(&execution(&site.sample.daemon, "failover")).is_some()
        });
        site.sample.order(&["workflow", "approve", "failover"]);
        until("the failover to end", PATIENCE, || {
            execution(&site.sample.daemon, "failover")["ended"].is_string()
        });

        site.sample
            .daemon
            .write("before-trial", &Clock.now().wall.to_string());
        site.edit_for_the_trial();
        site.sample.order(&["reload", "--confirm-within", "1h"]);
        site.push_loads();
        until("eu to spill", PATIENCE * 2, || {
            site.keep().as_f64().is_some_and(|keep| keep < 1.0)
        });
        site.agent.hold_after(Some(REWIND));
        site.sample
            .order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
        site.agent.until_held(REWIND);
        site.sample.daemon.write("keep", &site.keep().to_string());

        // A clean stop would wait for the call, and record its end.
        site.sample.daemon.kill();

        site.sample
            .daemon
            .write("ams.sql", &site.ams.dump("pointsman"));
        site.sample.pack(&["before-trial", "keep", "ams.sql"]);
    }

    /// Puts files, servers and store into the sample's state.
    fn restore(store: Store) -> Self {
        let mut site = Self::prepare(store);
        site.sample.unpack();
        site.edit_for_the_trial();
        site.write_unreachable_kubeconfigs();
        advance_log(&site.fra, &site.ams);
        site.lose_fra_with_a_commit();
        assert_eq!(site.ams.sql("SELECT pg_promote()"), "t");
        site.ams.sql(&site.sample.read("ams.sql"));
        site
    }

    /// Replaces the agent with a listener that never answers. The rejoin then keeps running, and
    /// the old writer stays down, so that the obligation stays open.
    fn silence_agent(&mut self) -> TcpListener {
        self.agent.stop_agent();
        TcpListener::bind((self.sample.address.as_str(), AGENT_PORT)).unwrap()
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.sample.start(seconds);
        until(
            "the site to lead, and to have checked the regions",
            PATIENCE,
            || {
                self.sample
                    .daemon
                    .status()
                    .sites
                    .iter()
                    .all(|site| site.leads)
                    && ["fra", "ams", "eu", "us"]
                        .iter()
                        .all(|region| self.sample.daemon.health(region) != "unknown")
            },
        );
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        assert!(has_succeeded(&execution(&self.sample.daemon, "failover")));
        assert_eq!(execution(&self.sample.daemon, "rejoin")["state"], "running");
        assert_eq!(obligations(&self.sample.daemon), ["fra"]);
        assert_eq!(self.keep().to_string(), self.sample.read("keep"));
        for (name, addresses) in [
            ("shop.gtm.test", &["192.0.2.2"][..]),
            ("blog.gtm.test", &[BLOG[1]]),
            ("n1.apps.gtm.example.com", &[DECLARED[0]]),
            ("added.gtm.test", &["192.0.2.101"]),
            ("replaced.gtm.test", &["192.0.2.102"]),
            ("deleted.gtm.test", &[]),
        ] {
            assert_eq!(self.sample.daemon.addresses(name), addresses, "{name}");
        }

        let earlier = self.sample.daemon.get(&format!(
            "/v1/history/answer?name=blog.gtm.test&at={}",
            self.sample.read("before-trial")
        ));
        assert!(
            earlier["answer"]["outcomes"].to_string().contains(BLOG[0]),
            "{earlier:#}"
        );
    }
}

fn opens_whole(store: Store) {
    if is_recording() {
        Site::record(store);
    }

    let mut site = Site::restore(store);
    let silent_agent = site.silence_agent();
    site.start(5);
    site.is_whole();

    // The same from the store that this version has written.
    site.sample.daemon.kill();
    site.start(120);
    site.is_whole();

    drop(silent_agent);
    site.agent.start_agent();
    until("the rejoin to end", PATIENCE * 2, || {
        execution(&site.sample.daemon, "rejoin")["ended"].is_string()
    });
    let rejoin = execution(&site.sample.daemon, "rejoin");
    assert!(
        has_succeeded(&rejoin) && is_standby(&site.fra),
        "{rejoin:#}"
    );
    insert(&site.ams, 1).unwrap();
    site.ams.wait_for(&site.fra);

    // Nobody has confirmed the trial, so the site returns to the configuration that the release has
    // saved.
    site.sample.daemon.stop();
    site.start(2 * 3600);
    assert_eq!(site.sample.daemon.addresses("blog.gtm.test"), [BLOG[0]]);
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
    let mut site = Site::restore(Store::Etcd);
    let _clusters = site.start_kubernetes();
    let _silent_agent = site.silence_agent();
    site.start(5);
    site.push_loads();

    // Some fields, metrics and events exist only after these.
    until("the site to settle", PATIENCE, || {
        let status = site.sample.daemon.get("/v1/status");
        let clusters = status["global_services"]["clusters"].as_array().unwrap();
        clusters
            .iter()
            .all(|cluster| cluster["objects"].is_number())
            && status["sites"][0]["anycast"] == "serving"
            && status["readiness"]
                .as_array()
                .is_some_and(|workflows| workflows.len() == 2)
            && site.sample.daemon.get("/v1/obligations")[0]["next"].is_string()
            && site
                .sample
                .daemon
                .metric("pointsman_store_quota_bytes")
                .is_some()
    });
    site.sample.replay();
}
