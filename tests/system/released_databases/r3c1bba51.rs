//! The samples in `tests/released/3c1bba51`, and the steps that made them. `failovers::kept` tests
//! the kept copies.

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use pointsman_io::Clock;
use pointsman_test_support::every;
use pointsman_wire::RecordType;
use serde_json::{Value, json};

use super::sample::{API_PORT, Release, Sample, Store, is_recording, succeed_in};
use super::{advance_log, approve, execution, pair};
use crate::common::daemon::CommandOutput;
use crate::common::postgres::Postgres;
use crate::common::replicated::{insert, is_standby, obligations, question};
use crate::common::{PATIENCE, until};
use crate::dnssec::resolvers::resolve;

const RELEASE: Release = Release {
    name: "3c1bba51",
    network: "127.0.36",
};
const POOL_PORT: u16 = 11_010;

#[test]
fn configurations_are_still_accepted() {
    RELEASE.assert_shipped_files_are_accepted();
}

#[test]
fn the_files_of_init_are_still_accepted_and_pass_their_scenarios() {
    let scratch = RELEASE.configurations();
    let entries = std::fs::read_dir(scratch.path().join("init")).unwrap();
    let mut directories = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    directories.sort();
    assert_eq!(directories.len(), 17);

    // Scenarios take most of the time.
    let plays_scenarios = every(5, "released init");
    for (number, directory) in directories.iter().enumerate() {
        succeed_in(directory, "check pointsman.yaml");
        if plays_scenarios(number) {
            succeed_in(directory, "test scenarios.yaml --config pointsman.yaml");
        }
    }
}

/// A daemon, a primary in `fra`, a standby in `ams`, and the first two of the pool's three servers.
struct Site {
    fra: Postgres,
    ams: Postgres,
    _pool: [TcpListener; 2],
    /// The last field, so that it is dropped last.
    sample: Sample,
}

/// The addresses of the pool are the sample's address with one more digit.
fn pool_address(sample: &Sample, digit: u8) -> String {
    format!("{}{digit}", sample.address)
}

impl Site {
    /// Starts the servers and writes the daemon's files.
    fn prepare(store: Store) -> Self {
        let sample = Sample::prepare(RELEASE, store);
        if store == Store::Etcd {
            sample
                .daemon
                .edit("etcd: {", "etcd: {secret: {file: etcd.secret}, ");
        }

        let [fra, ams] = pair(&sample.address, 11_001);
        let pool = [1, 2]
            .map(|digit| TcpListener::bind((pool_address(&sample, digit), POOL_PORT)).unwrap());
        Self {
            fra,
            ams,
            _pool: pool,
            sample,
        }
    }

    fn failover(&self) -> Value {
        execution(&self.sample.daemon, "failover")
    }

    fn answer(&self, service: &str) -> Vec<String> {
        self.sample
            .daemon
            .addresses(&format!("{service}.gtm.example.com"))
    }

    fn published_keys(&self) -> String {
        let answer = resolve(
            self.sample.daemon.dns(),
            "gtm.example.com",
            RecordType::DNSKEY,
        );
        let keys = answer.sections[0]
            .iter()
            .filter(|record| record.rtype == RecordType::DNSKEY);
        let mut keys = Vec::from_iter(keys.map(ToString::to_string));
        keys.sort();
        keys.join("\n")
    }

    /// Calls the TLS API with a credential's token, and returns what curl prints.
    fn call(&self, credential: &str, route: &str, arguments: &[&str]) -> String {
        let mut curl = Command::new("curl");
        curl.current_dir(self.sample.daemon.directory())
            .args(arguments);
        curl.args([
            "-sS",
            "-m",
            "60",
            "--cacert",
            "ca.pem",
            "-H",
            &format!("@{credential}.header"),
        ]);
        curl.arg(format!(
            "https://{}:{API_PORT}/v1/{route}",
            self.sample.address
        ));
        CommandOutput::from(curl.output().unwrap()).to_string()
    }

    /// Gives two orders that each move `www` to `us`. They use the API, because a key on the
    /// control socket belongs to the ID of the user who runs the test.
    fn give_orders_with_keys(&self) -> [Value; 2] {
        let drain =
            json!({"drain_part": {"target": "www/eu", "expires": self.sample.read("expires")}});
        let dial = json!({"dial": {"service": "www", "shares": {"us": 100}}});
        [("change-1", drain), ("change-2", dial)].map(|(key, what)| {
            let order = json!({"reason": "sample", "what": what}).to_string();
            let reply = self.call(
                "laptop",
                "orders",
                &["-H", &format!("Idempotency-Key: {key}"), "--json", &order],
            );
            serde_json::from_str(&reply).unwrap_or_else(|why| panic!("{why}: {reply}"))
        })
    }

    fn lose_the_writer(&mut self) {
        until(
            "all regions to be healthy, and role changes to be armed",
            PATIENCE,
            || {
                let daemon = &self.sample.daemon;
                ["fra", "ams", "eu", "us"]
                    .iter()
                    .all(|region| daemon.health(region) == "healthy")
                    && daemon.get("/v1/status")["disarmed"].is_null()
                    && !daemon.status().readiness.is_empty()
            },
        );
        self.fra.wait_for(&self.ams);

        // The daemon records the writer's position once a second.
        std::thread::sleep(Duration::from_secs(3));
        self.fra.kill();
        until("a question", PATIENCE, || {
            question(&self.failover()).is_some()
        });
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store);
        site.sample.start_etcd(None);
        site.sample.daemon.start();

        // After an earlier outage, the stored counters of the region differ from those of a new
        // site.
        site.lose_the_writer();
        site.fra.start();
        until("the execution to be cancelled", PATIENCE, || {
            site.failover()["state"] == "cancelled"
        });

        site.sample.daemon.write(
            "expires",
            &(Clock.now().wall + Duration::from_secs(3600)).to_string(),
        );
        assert!(
            site.give_orders_with_keys()
                .iter()
                .all(|reply| reply["kind"] == "stored")
        );
        for line in [
            "region release eu --service www",
            "dial www --release",
            &format!(
                "address drain {} --expires 1h",
                pool_address(&site.sample, 1)
            ),
            "region drain eu --service blog --expires 1h",
            "api revoke --credential stolen",
            "api revoke --person bob",
            "api revoke --person carol",
            "api reinstate --person carol",
        ] {
            site.sample.order(&Vec::from_iter(line.split(' ')));
        }

        site.lose_the_writer();
        site.sample
            .daemon
            .write("execution.json", &site.failover().to_string());
        assert_ne!(site.published_keys(), "");
        site.sample.daemon.write("dnskeys", &site.published_keys());
        if store == Store::Embedded {
            site.sample.daemon.run(&["backup", &backup()]);
        }

        site.sample.daemon.stop();
        site.sample.pack(&["execution.json", "dnskeys", "expires"]);
    }

    /// Puts files, servers and store into the sample's state.
    fn restore(store: Store) -> Self {
        let mut site = Self::prepare(store);
        site.sample.unpack();
        // The recorded writer was restarted, so its log is longer than in the earlier samples.
        (0..4).for_each(|_| advance_log(&site.fra, &site.ams));
        site.fra.kill();
        site
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.sample.start(seconds);
        let daemon = &self.sample.daemon;
        until(
            "the site to lead, and to have checked regions, pool and readiness",
            PATIENCE,
            || {
                let status = daemon.status();
                let pool = daemon.get("/v1/status")["pools"][0].to_string();
                status.sites.iter().all(|site| site.leads)
                    && !status.readiness.is_empty()
                    && pool.contains("\"failed\"")
                    && !pool.contains("\"unknown\"")
                    && ["fra", "ams", "eu", "us"]
                        .iter()
                        .all(|region| daemon.health(region) != "unknown")
            },
        );
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        for reply in self.give_orders_with_keys() {
            assert_eq!(reply["repeated"], true, "{reply}");
        }

        until(
            "www to get the pool's only usable address",
            PATIENCE,
            || self.answer("www") == [pool_address(&self.sample, 2)],
        );
        assert_eq!(self.answer("blog"), ["192.0.2.32"]);
        assert_eq!(self.published_keys(), self.sample.read("dnskeys"));
        for (credential, expected) in [
            ("laptop", "200"),
            ("stolen", "401"),
            ("bob", "401"),
            ("carol", "200"),
        ] {
            let status = self.call(
                credential,
                "whoami",
                &["-o", "/dev/null", "-w", "%{http_code}"],
            );
            assert_eq!(status, expected, "{credential}");
        }

        let stored: Value = serde_json::from_str(&self.sample.read("execution.json")).unwrap();
        let waiting = self.failover();
        for field in [
            "/id",
            "/state",
            "/decisions/0/question",
            "/decisions/0/what",
        ] {
            assert_eq!(
                waiting.pointer(field),
                Some(stored.pointer(field).unwrap()),
                "{waiting:#}"
            );
        }

        assert!(is_standby(&self.ams));
    }

    /// One approval completes the stored execution, and the same outage has started no other.
    #[track_caller]
    fn completes_the_failover(&self) {
        approve(&self.sample.daemon, "failover");
        insert(&self.ams, 1).unwrap();
        until("the clients to move", PATIENCE, || {
            self.answer("shop") == ["192.0.2.2"]
        });
        assert_eq!(obligations(&self.sample.daemon), ["fra"]);
        assert_eq!(self.sample.daemon.executions().len(), 2);
    }
}

fn backup() -> String {
    RELEASE.folder().join("backup.tar.gz").display().to_string()
}

fn opens_whole(store: Store) {
    if is_recording() {
        Site::record(store);
    }

    let mut site = Site::restore(store);
    site.start(5);
    site.is_whole();

    // The same from the store that this version has written.
    site.sample.daemon.stop();
    site.start(120);
    site.is_whole();
    site.completes_the_failover();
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
fn a_site_without_its_directory_loads_everything_from_etcd() {
    let mut site = Site::restore(Store::Etcd);
    std::fs::remove_dir_all(site.sample.file("state")).unwrap();
    site.start(5);
    site.is_whole();
    site.completes_the_failover();
}

#[test]
fn a_site_without_its_directory_loads_everything_from_the_backup() {
    let mut site = Site::restore(Store::Embedded);
    std::fs::remove_dir_all(site.sample.file("state")).unwrap();
    site.sample.daemon.run(&["restore", &backup()]);
    site.start(5);
    site.is_whole();
    site.completes_the_failover();
}

#[test]
fn transcript() {
    let mut site = Site::restore(Store::Etcd);
    site.start(5);

    // Some fields, metrics and events exist only after these.
    until("the site to settle", PATIENCE, || {
        let status = site.sample.daemon.get("/v1/status");
        status["sites"][0]["anycast"] == "serving"
            && status["stranded"].is_array()
            && status["protection"][0]["reason"] == "no_writer"
            && site
                .sample
                .daemon
                .metric("pointsman_store_quota_bytes")
                .is_some()
    });
    site.sample.replay();
}
