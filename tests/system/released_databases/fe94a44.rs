//! The samples in `tests/released/fe94a44`, and the steps that made them.

use serde_json::Value;

use super::sample::{Release, Sample, Store, is_recording};
use super::{advance_log, approve, execution, pair};
use crate::common::daemon::{CommandOutput, binary};
use crate::common::postgres::Postgres;
use crate::common::replicated::{
    has_succeeded, insert, is_fenced, is_standby, obligations, question,
};
use crate::common::update::Update;
use crate::common::{PATIENCE, until};
use crate::transfer::world::write_key;
use crate::updates::nsupdate;

const RELEASE: Release = Release {
    name: "fe94a44",
    network: "127.0.34",
};

#[test]
fn configurations_are_still_accepted() {
    let scratch = RELEASE.configurations();
    let root = scratch.path();
    for (file, site) in [
        ("shipped/config/pointsman.yaml", None),
        ("shipped/config/reference.yaml", None),
        ("shipped/config/shop.yaml", None),
        ("features/databases.yaml", None),
        ("features/sites.yaml", Some("fra1")),
    ] {
        let mut check = binary();
        check
            .envs(site.map(|site| ("POINTSMAN_SITE", site)))
            .arg("check")
            .arg(root.join(file));
        let output = CommandOutput::from(check.output().unwrap());
        assert!(output.succeeded(), "{file}: {output}");
    }
}

/// A daemon, and two clusters of a primary and a standby each.
struct Site {
    /// In `fra` and `ams`.
    shop: [Postgres; 2],
    /// In `lon` and `dub`.
    ledger: [Postgres; 2],
    /// The last field, so that it is dropped last.
    sample: Sample,
}

impl Site {
    /// Starts the database servers.
    fn prepare(store: Store) -> Self {
        let sample = Sample::prepare(RELEASE, store);
        write_key(&sample.daemon);
        Self {
            shop: pair(&sample.address, 11_001),
            ledger: pair(&sample.address, 11_003),
            sample,
        }
    }

    fn execution(&self, workflow: &str) -> Value {
        execution(&self.sample.daemon, workflow)
    }

    /// Makes the sample of a store with the binary under test.
    fn record(store: Store) {
        let mut site = Self::prepare(store);
        site.sample.start_etcd(None);
        site.sample.daemon.start();
        until("all regions to be healthy", PATIENCE, || {
            ["fra", "ams", "lon", "dub"]
                .iter()
                .all(|region| site.sample.daemon.health(region) == "healthy")
        });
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

        site.ledger[0].kill();
        until("a question", PATIENCE, || {
            question(&site.execution("ledger")).is_some()
        });
        approve(&site.sample.daemon, "ledger");
        site.shop[0].kill();
        until("a question", PATIENCE, || {
            question(&site.execution("shop")).is_some()
        });
        site.sample
            .daemon
            .write("question", question(&site.execution("shop")).unwrap());
        site.sample.daemon.stop();

        site.sample
            .daemon
            .write("dub.sql", &site.ledger[1].dump("pointsman"));
        site.sample.pack(&["question", "dub.sql"]);
    }

    /// Puts servers and store into the sample's state.
    fn restore(store: Store) -> Self {
        let mut site = Self::prepare(store);
        site.sample.unpack();
        for [primary, standby] in [&mut site.shop, &mut site.ledger] {
            advance_log(primary, standby);
            primary.kill();
        }

        assert_eq!(site.ledger[1].sql("SELECT pg_promote()"), "t");
        site.ledger[1].sql(&site.sample.read("dub.sql"));
        site
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.sample.start(seconds);
        until(
            "the site to lead, and to have checked regions and readiness",
            PATIENCE,
            || {
                let status = self.sample.daemon.status();
                status.sites.iter().all(|site| site.leads)
                    && !status.readiness.is_empty()
                    && ["fra", "ams", "lon", "dub"]
                        .iter()
                        .all(|region| self.sample.daemon.health(region) != "unknown")
            },
        );
    }

    /// Checks everything that the samples' README lists about the state.
    #[track_caller]
    fn is_whole(&self) {
        let pending = self.execution("shop");
        assert_eq!(
            question(&pending),
            Some(self.sample.read("question").as_str()),
            "{pending:#}"
        );
        assert!(is_standby(&self.shop[1]));
        assert!(has_succeeded(&self.execution("ledger")));
        assert_eq!(obligations(&self.sample.daemon), ["lon"]);
        assert_eq!(
            self.sample.daemon.addresses("ledger.gtm.test"),
            ["192.0.2.4"]
        );
        assert_eq!(
            self.sample.daemon.addresses("added.gtm.test"),
            ["192.0.2.101"]
        );
        assert_eq!(
            self.sample.daemon.addresses("replaced.gtm.test"),
            ["192.0.2.102"]
        );
        assert!(self.sample.daemon.addresses("deleted.gtm.test").is_empty());
    }
}

fn opens_whole(store: Store) {
    if is_recording() {
        Site::record(store);
    }

    let mut site = Site::restore(store);
    site.start(5);
    site.is_whole();

    // The next update moves the zone's sets to keys of their own.
    let mut updater = crate::update_cases::client(&site.sample.daemon);
    updater.skew = site.sample.time().as_second() - pointsman_io::Clock.now().wall.as_second();
    assert_eq!(
        updater.send(&Update::of("gtm.test").with("next 60 A 192.0.2.103")),
        pointsman_wire::Rcode::NOERROR
    );

    // The same from the store that this version has written.
    site.sample.daemon.stop();
    site.start(60);
    site.is_whole();

    site.ledger[0].start();
    approve(&site.sample.daemon, "shop");
    insert(&site.shop[1], 1).unwrap();
    assert_eq!(site.sample.daemon.addresses("shop.gtm.test"), ["192.0.2.2"]);
    until("the stored obligation to be met", PATIENCE, || {
        obligations(&site.sample.daemon) == ["fra"]
    });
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
    let mut site = Site::restore(Store::Etcd);
    std::fs::remove_dir_all(site.sample.file("state")).unwrap();
    site.start(5);
    site.is_whole();
}

#[test]
fn transcript() {
    let mut site = Site::restore(Store::Etcd);
    site.start(5);
    // Some metrics and events exist only after a call, and `next` only between two calls.
    until("an attempt at the obligation to end", PATIENCE, || {
        !site.sample.daemon.event("workflow.outcome").is_null()
            && site.sample.daemon.get("/v1/obligations")[0]["next"].is_string()
    });
    site.sample.replay();
}
