//! The samples in `tests/released/fe94a44`, and the steps that made them.

use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pointsman_base::Timestamp;
use serde_json::Value;

use super::{Store, execution, pair, reserve, run};
use crate::common::daemon::{CommandOutput, Daemon, at_time, binary, tested};
use crate::common::etcd::Etcd;
use crate::common::postgres::Postgres;
use crate::common::replicated::{has_succeeded, insert, is_fenced, is_standby, obligations, question};
use crate::common::update::Update;
use crate::common::{PATIENCE, Scratch, until};
use crate::released::replay;
use crate::transfer::world::write_key;
use crate::updates::nsupdate;

fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/fe94a44")
}

#[test]
fn configurations_are_still_accepted() {
    let scratch = Scratch::new("released-configurations");
    let root = scratch.path();
    run(Command::new("cp").arg("-r").arg(samples().join("configurations/.")).arg(root));
    // The shipped files name these two directories of the repository.
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    std::os::unix::fs::symlink(tests, root.join("shipped/tests")).unwrap();
    std::os::unix::fs::symlink("config/zones", root.join("shipped/zones")).unwrap();
    for (file, site) in [
        ("shipped/config/pointsman.yaml", None),
        ("shipped/config/reference.yaml", None),
        ("shipped/config/shop.yaml", None),
        ("features/databases.yaml", None),
        ("features/sites.yaml", Some("fra1")),
    ] {
        let mut check = binary();
        check.envs(site.map(|site| ("POINTSMAN_SITE", site))).arg("check").arg(root.join(file));
        let output = CommandOutput::from(check.output().unwrap());
        assert!(output.succeeded(), "{file}: {output}");
    }
}

/// The address of the database servers. Stored plans contain it, so it cannot vary.
fn address(store: Store) -> &'static str {
    if store == Store::Etcd { "127.0.34.2" } else { "127.0.34.1" }
}

/// A daemon, and two clusters of a primary and a standby each.
struct Site {
    daemon: Daemon,
    etcd: Option<Etcd>,
    /// In `fra` and `ams`.
    shop: [Postgres; 2],
    /// In `lon` and `dub`.
    ledger: [Postgres; 2],
    /// Keeps other tests off the servers' address. It is the last field, so that it is dropped last.
    _reservation: UnixListener,
}

impl Site {
    /// Starts the database servers. `None`: a program is missing.
    fn prepare(store: Store) -> Option<Self> {
        let reservation = reserve(address(store));
        let (shop, ledger) = (pair(address(store), 11_001)?, pair(address(store), 11_003)?);
        let daemon = Daemon::prepare("released-databases");
        Some(Self { daemon, etcd: None, shop, ledger, _reservation: reservation })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.daemon.directory().join(name)
    }

    fn configure(&self, store: Store) {
        run(Command::new("cp").arg("-r").arg(samples().join("site/.")).arg(self.daemon.directory()));
        write_key(&self.daemon);
        let text = std::fs::read_to_string(self.daemon.config()).unwrap();
        let etcd = self.etcd.as_ref().map(|etcd| format!("  etcd: {{endpoints: {:?}}}\n", etcd.urls()));
        let text = text.replace(address(Store::Embedded), address(store)) + &etcd.unwrap_or_default();
        self.daemon.write("pointsman.yaml", &text);
    }

    fn execution(&self, workflow: &str) -> Value {
        execution(&self.daemon, workflow)
    }

    #[track_caller]
    fn approve(&self, workflow: &str) {
        let output =
            self.daemon.cli(&["workflow", "approve", workflow, "--reason", "gone", "--owner", "ops"]);
        assert!(output.succeeded(), "{output}");
        let mut execution = Value::Null;
        until("the execution to end or to need an operator", PATIENCE, || {
            execution = self.execution(workflow);
            execution["ended"].is_string() || execution["decisions"].is_array()
        });
        assert!(has_succeeded(&execution), "{execution:#}");
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store).unwrap();
        site.etcd = (store == Store::Etcd).then(|| Etcd::start(1).unwrap());
        site.configure(store);
        site.daemon.start();
        until("all regions to be healthy", PATIENCE, || {
            ["fra", "ams", "lon", "dub"].iter().all(|region| site.daemon.health(region) == "healthy")
        });
        for update in [
            "update add added.gtm.test 60 A 192.0.2.101",
            "update delete replaced.gtm.test A\nupdate add replaced.gtm.test 60 A 192.0.2.102",
            "update delete deleted.gtm.test",
        ] {
            assert_eq!(nsupdate(site.daemon.dns(), "gtm.test", true, update).unwrap(), "");
        }
        site.ledger[0].kill();
        until("a question", PATIENCE, || question(&site.execution("ledger")).is_some());
        site.approve("ledger");
        site.shop[0].kill();
        until("a question", PATIENCE, || question(&site.execution("shop")).is_some());
        site.daemon.write("question", question(&site.execution("shop")).unwrap());
        site.daemon.stop();

        site.daemon.write("time", &pointsman_io::Clock.now().wall.to_string());
        site.daemon.write("dub.sql", &site.ledger[1].dump("pointsman"));
        let mut files = vec!["state", "question", "time", "dub.sql"];
        if let Some(etcd) = &site.etcd {
            assert!(etcd.ctl(0, &["snapshot", "save", site.file("etcd.db").to_str().unwrap()]).0);
            files.push("etcd.db");
        }
        run(Command::new("tar")
            .arg("czf")
            .arg(store.archive(&samples()))
            .args(files)
            .current_dir(site.file("")));
    }

    /// Puts servers and store into the sample's state.
    fn restore(store: Store) -> Option<Self> {
        let mut site = Self::prepare(store)?;
        run(Command::new("tar").arg("xzf").arg(store.archive(&samples())).current_dir(site.file("")));
        if store == Store::Etcd {
            site.etcd = Some(Etcd::restore(&site.file("etcd.db"))?);
        }
        site.configure(store);
        for [primary, standby] in [&mut site.shop, &mut site.ledger] {
            // The standby must have all of the log that the sample has seen, whatever the version of PostgreSQL.
            primary.sql("SELECT pg_switch_wal()");
            insert(primary, 1).unwrap();
            primary.wait_for(standby);
            primary.kill();
        }
        assert_eq!(site.ledger[1].sql("SELECT pg_promote()"), "t");
        site.ledger[1].sql(&site.read("dub.sql"));
        at_time(&tested(), site.time()).map(|_| site)
    }

    /// The time at which the sample's daemon stopped.
    fn time(&self) -> Timestamp {
        self.read("time").parse().unwrap()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap()
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.daemon.start_by(at_time(&tested(), self.time() + Duration::from_secs(seconds)).unwrap());
        until("the site to lead, and to have checked regions and readiness", PATIENCE, || {
            let status = self.daemon.status();
            status.sites.iter().all(|site| site.leads)
                && !status.readiness.is_empty()
                && ["fra", "ams", "lon", "dub"].iter().all(|region| self.daemon.health(region) != "unknown")
        });
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        let pending = self.execution("shop");
        assert_eq!(question(&pending), Some(self.read("question").as_str()), "{pending:#}");
        assert!(is_standby(&self.shop[1]));
        assert!(has_succeeded(&self.execution("ledger")));
        assert_eq!(obligations(&self.daemon), ["lon"]);
        assert_eq!(self.daemon.addresses("ledger.gtm.test"), ["192.0.2.4"]);
        assert_eq!(self.daemon.addresses("added.gtm.test"), ["192.0.2.101"]);
        assert_eq!(self.daemon.addresses("replaced.gtm.test"), ["192.0.2.102"]);
        assert!(self.daemon.addresses("deleted.gtm.test").is_empty());
    }
}

fn opens_whole(store: Store) {
    if std::env::var_os("POINTSMAN_BLESS").is_some() {
        Site::record(store);
    }
    let Some(mut site) = Site::restore(store) else { return };
    site.start(5);
    site.is_whole();
    // The next update moves the zone's sets to keys of their own.
    let mut updater = crate::update_cases::client(&site.daemon);
    updater.skew = site.time().as_second() - pointsman_io::Clock.now().wall.as_second();
    assert_eq!(
        updater.send(&Update::of("gtm.test").with("next 60 A 192.0.2.103")),
        pointsman_wire::Rcode::NOERROR
    );
    // The same from the store that this version has written.
    site.daemon.stop();
    site.start(60);
    site.is_whole();

    site.ledger[0].start();
    site.approve("shop");
    insert(&site.shop[1], 1).unwrap();
    assert_eq!(site.daemon.addresses("shop.gtm.test"), ["192.0.2.2"]);
    until("the stored obligation to be met", PATIENCE, || obligations(&site.daemon) == ["fra"]);
    assert!(is_fenced(&site.ledger[0]));
    insert(&site.ledger[1], 1).unwrap();
}

#[test]
fn the_embedded_store_loads_completely() {
    opens_whole(Store::Embedded);
}

#[test]
fn the_etcd_store_loads_completely() {
    opens_whole(Store::Etcd);
}

/// A site that was installed again has only what etcd holds.
#[test]
fn the_etcd_store_loads_completely_without_the_directory_of_the_site() {
    let Some(mut site) = Site::restore(Store::Etcd) else { return };
    std::fs::remove_dir_all(site.file("state")).unwrap();
    site.start(5);
    site.is_whole();
}

#[test]
fn transcript() {
    let Some(mut site) = Site::restore(Store::Etcd) else { return };
    site.start(5);
    // Some metrics and events exist only after a call, and `next` only between two calls.
    until("an attempt at the obligation to end", PATIENCE, || {
        !site.daemon.event("workflow.outcome").is_null()
            && site.daemon.get("/v1/obligations")[0]["next"].is_string()
    });
    let time = site.time() + Duration::from_secs(10);
    replay(&mut site.daemon, &samples(), time);
}
