//! Samples that a release has made while the primary was down and its incident was open, and the
//! steps that made them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::sample::{Release, Sample, Store, is_recording};
use super::{advance_log, pair};
use crate::common::daemon::tested;
use crate::common::deployment::runtime;
use crate::common::net::Host;
use crate::common::postgres::Postgres;
use crate::common::shop::Shop;
use crate::common::systemd::Systemd;
use crate::common::{PATIENCE, until};

/// The keys of the guards in `fra` begin with this.
const GUARDS: &str = "/pointsman/guards/db/fra/";
const CAUSE_OF_STOP: &str = "sample/promote";
const GUARD: &str = "pointsman-test-guard.service";
const SERVER: &str = "pointsman-test-server.service";

/// A daemon, its channel, and a database with a primary in `fra` and a standby in `ams`.
struct Site {
    servers: [Postgres; 2],
    channel: Shop,
    store: Store,
    /// The last field, so that it is dropped last.
    sample: Sample,
}

impl Site {
    /// Starts the servers and writes the daemon's files.
    fn prepare(release: Release, store: Store) -> Self {
        let sample = Sample::prepare(release, store);
        if store == Store::Etcd {
            sample
                .daemon
                .edit("etcd: {", "etcd: {secret: {file: etcd.secret}, ");
        }

        let _runtime = runtime().enter();
        let channel = Shop::start_on(&Host::here());
        sample.daemon.write("on-call.secret", &channel.url("/told"));

        Self {
            servers: pair(&sample.address, 11_001),
            channel,
            store,
            sample,
        }
    }

    fn has_alert(&self) -> bool {
        let status = self.sample.daemon.get("/v1/status");
        status["database_alerts"].to_string().contains("no_writer")
    }

    /// What the channel has received about the database without a writer.
    fn pages(&self) -> Vec<Value> {
        let mut pages = self.channel.told();
        pages.retain(|page| page["incident"].to_string().contains("no_writer"));
        pages
    }

    /// Starts a guard for `fra`, and the stopped server under it.
    fn start_guard(&self) -> Systemd {
        let daemon = &self.sample.daemon;
        daemon.run(&["guard", "db", "fra", "--forget"]);

        let primary = &self.servers[0];
        let guard = format!(
            "[Service]\nType=notify\nWatchdogSec=3s\nStandardError=append:{}\n\
             Restart=always\nRuntimeDirectory=guard\nRuntimeDirectoryPreserve=yes\n\
             Environment=POINTSMAN_EXIT_FILE=%t/guard.exit\n\
             ExecStopPost=-systemctl --user kill --signal=KILL {SERVER}\n\
             ExecStart={} guard db fra --name db1 --unit {SERVER} --config {} --data {}\n",
            self.sample.file("guard.log").display(),
            tested().display(),
            daemon.config().display(),
            primary.data().display()
        );
        let server = format!(
            "[Unit]\nWants={GUARD}\nAfter={GUARD}\n[Service]\nExecStart={}\n\
             ExecStartPre=systemctl --user is-active --quiet {GUARD}\nTimeoutStopSec=1s\n",
            primary.command_line()
        );

        let systemd = Systemd::start(&Host::here(), &[(GUARD, guard), (SERVER, server)]);
        let (is_done, output) = systemd.ctl(&["start", SERVER]);
        assert!(is_done, "{output}\n{}", self.sample.read("guard.log"));
        until("the guard to see its server", PATIENCE, || {
            primary.try_sql("SELECT 1").is_ok() && self.report().contains("serving")
        });
        systemd
    }

    fn report(&self) -> String {
        let key = format!("{GUARDS}state/db1");
        self.sample.etcdctl(&["get", "--print-value-only", &key])
    }

    /// Has the guard stop its server, and returns its report of that.
    fn bar_briefly(&self) -> String {
        let bar = format!("{GUARDS}barred");
        self.sample.etcdctl(&["put", &bar, CAUSE_OF_STOP]);

        let mut report = String::new();
        until("the report of the stop", PATIENCE, || {
            report = self.report();
            report.contains(CAUSE_OF_STOP)
        });
        self.sample.etcdctl(&["del", &bar]);
        report
    }

    /// Makes the sample of a store with the binary under test.
    fn record(release: Release, store: Store) {
        let mut site = Self::prepare(release, store);
        site.sample.start_etcd(None);
        site.sample.daemon.start();
        until("the workflow to be ready", PATIENCE, || {
            site.sample.daemon.cli(&["workflow", "ready"]).succeeded()
        });

        site.servers[0].kill();
        until("the page", PATIENCE * 2, || !site.pages().is_empty());
        site.sample
            .daemon
            .write("page.json", &site.pages()[0].to_string());
        site.sample.daemon.stop();

        if store == Store::Embedded {
            return site.sample.pack(&["page.json"]);
        }

        let _alone = Systemd::turn();
        let _guard = site.start_guard();
        site.sample.daemon.write("report.json", &site.bar_briefly());
        site.sample.pack(&["page.json", "report.json"]);
    }

    /// Puts files, servers and store into the sample's state.
    fn restore(release: Release, store: Store) -> Self {
        let mut site = Self::prepare(release, store);
        site.sample.unpack();
        if store == Store::Etcd {
            // The report in the snapshot ends with its lease, which no guard renews.
            let report = site.sample.read("report.json");
            let key = format!("{GUARDS}state/db1");
            site.sample.etcdctl(&["put", &key, report.trim()]);
        }

        let [primary, standby] = &mut site.servers;
        (0..4).for_each(|_| advance_log(primary, standby));
        primary.kill();
        site
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    fn start(&mut self, seconds: u64) {
        self.sample.start(seconds);
        until("the site to lead, and to see the outage", PATIENCE, || {
            let status = self.sample.daemon.status();
            status.sites.iter().all(|site| site.leads) && self.has_alert()
        });
    }

    /// The incident ends under the key with which the release has opened it.
    #[track_caller]
    fn resolves_the_incident(&mut self) {
        self.servers[0].start();
        until("the resolution", PATIENCE, || !self.pages().is_empty());

        let opened: Value = serde_json::from_str(&self.sample.read("page.json")).unwrap();
        let pages = self.pages();
        assert_eq!(pages.len(), 1, "{pages:#?}");
        assert_eq!(pages[0]["incident"], opened["incident"]);
        assert_eq!(pages[0]["status"], "resolved", "{pages:#?}");
    }

    /// No site has seen the guard's report before.
    #[track_caller]
    fn until_stop_is_notified(&self) {
        until("the guard's stop to be notified", PATIENCE, || {
            self.store == Store::Embedded
                || self.channel.messages().concat().contains(CAUSE_OF_STOP)
        });
    }
}

/// The values of these keys in etcd, once a guarded primary runs and all of them exist.
pub fn values_with_a_guard(release: Release, keys: &[&str]) -> BTreeMap<String, String> {
    let mut site = Site::prepare(release, Store::Etcd);
    site.sample.start_etcd(None);
    site.servers[0].shut_down();

    let _alone = Systemd::turn();
    let _guard = site.start_guard();
    site.sample.daemon.start();

    let mut values = BTreeMap::new();
    for key in keys {
        until(key, PATIENCE, || {
            let path = format!("/pointsman/{key}");
            let value = site.sample.etcdctl(&["get", "--print-value-only", &path]);
            values.insert((*key).to_owned(), value.trim().to_owned());
            !value.is_empty()
        });
    }

    values
}

pub fn opens_whole(release: Release, store: Store) {
    if is_recording() {
        Site::record(release, store);
    }

    let mut site = Site::restore(release, store);
    site.start(5);
    site.until_stop_is_notified();

    // The same from the store that this version has written.
    site.sample.daemon.stop();
    site.start(120);
    site.resolves_the_incident();
}

pub fn replay_transcript(release: Release) {
    let mut site = Site::restore(release, Store::Etcd);
    site.start(5);

    // Some fields, metrics and events exist only after these.
    site.until_stop_is_notified();
    until("the site to settle", PATIENCE, || {
        let daemon = &site.sample.daemon;
        let status = daemon.get("/v1/status");
        status["sites"][0]["anycast"] == "serving"
            && status["groups"][0]["standing"] == "no_quorum"
            && status["protection"][0]["protected"] == false
            && status["readiness"].is_array()
            && daemon.metric("pointsman_store_quota_bytes").is_some()
    });
    site.sample.replay();
}
