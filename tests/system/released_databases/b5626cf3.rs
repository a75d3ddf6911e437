//! The samples in `tests/released/b5626cf3`, and the steps that made them. `guard::installed` tests
//! the units.

use std::time::Duration;

use pointsman_test_support::every;
use serde_json::Value;

use super::sample::{Release, Sample, Store, is_recording, succeed_in};
use super::{advance_log, approve, execution, pair};
use crate::common::daemon::tested;
use crate::common::net::Host;
use crate::common::postgres::Postgres;
use crate::common::replicated::{has_succeeded, insert, is_standby, obligations};
use crate::common::systemd::Systemd;
use crate::common::{PATIENCE, copy_directory, until};

const RELEASE: Release = Release {
    name: "b5626cf3",
    network: "127.0.37",
};
const GUARD: &str = "pointsman-test-guard.service";
const SERVER: &str = "pointsman-test-server.service";

#[test]
fn configurations_are_still_accepted() {
    RELEASE.assert_shipped_files_are_accepted();

    let scratch = RELEASE.configurations();
    for example in ["teams", "two-data-centres"] {
        succeed_in(
            &scratch.path().join("shipped/config").join(example),
            "check pointsman.yaml",
        );
    }
}

#[test]
fn the_files_of_init_are_still_accepted_and_pass_their_scenarios() {
    let scratch = RELEASE.configurations();
    let entries = std::fs::read_dir(scratch.path().join("init")).unwrap();
    let mut directories = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    directories.sort();
    assert_eq!(directories.len(), 8);

    let plays_scenarios = every(4, "init of b5626cf3");
    for (number, directory) in directories.iter().enumerate() {
        succeed_in(directory, "check pointsman.yaml");
        if plays_scenarios(number) {
            succeed_in(directory, "test scenarios.yaml --config pointsman.yaml");
        }
    }
}

/// A daemon and two databases, each with a primary in `fra` and a standby in `ams`.
struct Site {
    cloud: [Postgres; 2],
    books: [Postgres; 2],
    store: Store,
    /// The last field, so that it is dropped last.
    sample: Sample,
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

        let [cloud, books] = [11_001, 11_003].map(|port| pair(&sample.address, port));
        Self {
            cloud,
            books,
            store,
            sample,
        }
    }

    fn answer(&self, service: &str) -> String {
        self.sample
            .daemon
            .addresses(&format!("{service}.gtm.example.com"))
            .concat()
    }

    fn evacuation(&self) -> Value {
        self.sample.daemon.cli_json(&["evacuation", "show"])
    }

    fn has_diverged_standby(&self) -> bool {
        self.sample.daemon.get("/v1/status")["database_alerts"]
            .to_string()
            .contains("diverged_standbys")
    }

    /// The regions that the provider was asked to promote.
    fn requests(&self) -> String {
        std::fs::read_to_string(self.sample.file("requests")).unwrap_or_default()
    }

    fn reports_guard_without_lease(&self) -> bool {
        self.sample
            .daemon
            .cli(&["workflow", "ready", "ledger"])
            .out
            .contains("fra has no lease")
    }

    /// Restores the writer of `books` from a copy that lacks 100 orders of its standby.
    fn rewind_books(&mut self) {
        let [fra, ams] = &mut self.books;
        let snapshot = fra.directory().join("snapshot");
        fra.shut_down();
        copy_directory(fra.data(), &snapshot);
        fra.start();
        insert(fra, 100).unwrap();
        fra.wait_for(ams);

        // The daemon records the writer's position once a second.
        std::thread::sleep(Duration::from_secs(5));

        fra.kill();
        std::fs::remove_dir_all(fra.data()).unwrap();
        std::fs::rename(snapshot, fra.data()).unwrap();
        fra.start();
        until("the rewind to be found", PATIENCE, || {
            self.has_diverged_standby()
        });
    }

    /// Lets a guard register the writer of `books`, and kills the guard.
    fn register_guard(&self) {
        let daemon = &self.sample.daemon;
        daemon.run(&["guard", "books", "fra", "--forget"]);

        // The guard gets a server of its own, so that its end does not stop the real one.
        let data = self.sample.file("guarded");
        std::fs::create_dir(&data).unwrap();
        std::fs::write(data.join("PG_VERSION"), "15\n").unwrap();
        let guard = format!(
            "[Service]\nType=notify\nWatchdogSec=3s\n\
             ExecStart={} guard books fra --config {} --data {}\n",
            tested().display(),
            daemon.config().display(),
            data.display()
        );
        let server = format!(
            "[Unit]\nBindsTo={GUARD}\nAfter={GUARD}\n[Service]\nExecStart=/bin/sleep 600\n\
             TimeoutStopSec=1s\n"
        );

        let _alone = Systemd::turn();
        let systemd = Systemd::start(&Host::here(), &[(GUARD, guard), (SERVER, server)]);
        for command in [&["start", SERVER][..], &["kill", "--signal=KILL", GUARD]] {
            let (is_done, output) = systemd.ctl(command);
            assert!(is_done, "{output}");
        }

        until("its lease to end", PATIENCE, || {
            self.reports_guard_without_lease()
        });
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store);
        site.sample.start_etcd(None);
        site.sample.daemon.start();
        until("the workflows to be ready", PATIENCE, || {
            site.sample
                .daemon
                .cli(&["workflow", "ready", "shop"])
                .succeeded()
        });

        if store == Store::Etcd {
            site.register_guard();
        }

        site.rewind_books();

        // The command fails when only a question is left.
        site.sample.daemon.cli(&[
            "region",
            "drain",
            "eu",
            "--move",
            "--expires",
            "1h",
            "--reason",
            "sample",
        ]);
        site.cloud[0].kill();
        until("the request to the provider", PATIENCE, || {
            !site.requests().is_empty()
        });
        std::thread::sleep(Duration::from_secs(3));

        site.sample.daemon.write(
            "execution.json",
            &execution(&site.sample.daemon, "shop").to_string(),
        );
        site.sample.daemon.stop();
        site.sample.pack(&["execution.json", "requests"]);
    }

    /// Puts files, servers and store into the sample's state. Only the store shows the rewind.
    fn restore(store: Store) -> Self {
        let mut site = Self::prepare(store);
        site.sample.unpack();
        for [primary, standby] in [&site.cloud, &site.books] {
            (0..4).for_each(|_| advance_log(primary, standby));
        }
        site.cloud[0].kill();
        site
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.sample.start(seconds);
        let daemon = &self.sample.daemon;
        until(
            "the site to lead, and to have checked regions and readiness",
            PATIENCE,
            || {
                let status = daemon.status();
                status.sites.iter().all(|site| site.leads)
                    && !status.readiness.is_empty()
                    && ["fra", "ams", "eu", "us"]
                        .iter()
                        .all(|region| daemon.health(region) == "healthy")
            },
        );
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        let answers = ["shop", "www", "blog", "wiki"].map(|service| self.answer(service));
        assert_eq!(
            answers,
            ["192.0.2.1", "192.0.2.22", "192.0.2.31", "192.0.2.41"]
        );
        assert!(
            self.evacuation()
                .to_string()
                .contains(r#""state":"waiting""#),
            "{:#}",
            self.evacuation()
        );
        until("the rewind to be reported", PATIENCE, || {
            self.has_diverged_standby()
        });

        let stored: Value = serde_json::from_str(&self.sample.read("execution.json")).unwrap();
        let running = execution(&self.sample.daemon, "shop");
        assert_eq!(
            (&running["id"], &running["state"]),
            (&stored["id"], &stored["state"]),
            "{running:#}"
        );
        assert!(is_standby(&self.cloud[1]));
    }

    /// The promotion, the evacuation and the rewind all end as they would have with the release.
    #[track_caller]
    fn completes_everything(&self) {
        let daemon = &self.sample.daemon;
        assert_eq!(self.cloud[1].sql("SELECT pg_promote()"), "t");
        until("the promotion to be noticed", PATIENCE, || {
            has_succeeded(&execution(daemon, "shop"))
        });
        assert_eq!(
            (self.answer("shop").as_str(), self.requests().as_str()),
            ("192.0.2.2", "ams\n")
        );
        assert_eq!(obligations(daemon), ["fra"]);

        approve(daemon, "blog");
        until("the evacuation to drain its region", PATIENCE, || {
            daemon.region("eu").to_string().contains("drain")
        });
        assert_eq!(self.answer("wiki"), "192.0.2.42");
        assert_eq!(daemon.executions().len(), 4);

        self.sample.order(&[
            "database",
            "confirm",
            "books",
            &self.books[1].target().address.to_string(),
        ]);
        until("the alert to end", PATIENCE, || {
            !self.has_diverged_standby()
        });
        assert_eq!(
            self.reports_guard_without_lease(),
            self.store == Store::Etcd
        );
    }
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
    site.completes_everything();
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
    site.start(5);

    // Some fields, metrics and events exist only after these.
    until("the site to settle", PATIENCE, || {
        insert(&site.books[0], 1).unwrap();
        let status = site.sample.daemon.get("/v1/status");
        let servers = &status["groups"][1]["evidence"]["told"];
        status["sites"][0]["anycast"] == "serving"
            && [0, 1]
                .iter()
                .all(|server| servers[server]["grew_ago"].is_number())
            && status["workflows"][2]["rehearsal"].is_object()
            && site.reports_guard_without_lease()
            && site.has_diverged_standby()
            && site.sample.daemon.log().contains(r#""event":"trigger""#)
            && site
                .sample
                .daemon
                .metric("pointsman_store_quota_bytes")
                .is_some()
    });
    site.sample.replay();
}
