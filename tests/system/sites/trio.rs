//! Three sites with an etcd, for tests that break the store or give the sites different
//! configurations.
//!
//! Each site has its own configuration file and its own link to etcd. The service `www` follows
//! health, and `shop` follows dials. The workflow `move` runs a program and then dials `shop`.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use pointsman_wire::RecordType;
use serde_json::Value;

use super::link::Link;
use super::world::PATIENCE;
use crate::common::daemon::{CommandOutput, Daemon, binary, complete};
use crate::common::etcd::Etcd;
use crate::common::shop::Shop;
use crate::common::{Scratch, now, until};
use crate::dnssec::resolvers::resolve;
use crate::released::release;
use crate::transfer::world::{tool, write_key};
use crate::updates::nsupdate;

pub const NAMES: [&str; 3] = ["ams1", "fra1", "nyc1"];
pub const ZONE: &str = "gtm.example.com";
/// The addresses of both services in each region, and the address that dynamic updates add.
pub const EU: &str = "192.0.2.1";
pub const US: &str = "192.0.2.2";
pub const ADDED: &str = "192.0.2.9";
/// The lines of the configuration that list the sites, and that start `move` when `eu` is lost.
pub const SITE_LIST: &str = "sites: [ams1, fra1, nyc1]\n";
pub const TRIGGER: &str = "workflows: [{file: move.yaml, when: {region: eu, turns: [unreachable], \
                           for: 500ms, cooldown: 0s}}]\n";
/// Long enough for a lost region to be detected and for its workflow to start.
pub const REACTION: Duration = Duration::from_secs(3);

pub struct Trio {
    pub sites: [Daemon; 3],
    pub links: [Link; 3],
    pub etcd: Etcd,
    pub eu: Shop,
    pub us: Shop,
    scratch: Scratch,
}

impl Trio {
    /// Starts the sites with the default configuration.
    pub fn running() -> Self {
        let mut trio = Self::prepare();
        trio.start_all();
        trio
    }

    /// Starts etcd and writes the sites' files, so that a test can edit them first.
    pub fn prepare() -> Self {
        Self::prepare_with(Etcd::start)
    }

    /// Like [`Self::prepare`], and each site uses another member of etcd.
    pub fn with_three_members() -> Self {
        Self::prepare_with(|_| Etcd::start(3))
    }

    pub fn prepare_with(start_etcd: fn(usize) -> Etcd) -> Self {
        Self::prepare_on(start_etcd(1))
    }

    pub fn prepare_on(etcd: Etcd) -> Self {
        tool("nsupdate", "bind9-dnsutils");
        let here = crate::common::net::Host::here();
        let trio = Self {
            sites: NAMES.map(|name| Daemon::prepare(&format!("trio-{name}"))),
            links: [0, 1, 2].map(|site| Link::to(&etcd.url(site % etcd.urls().len()))),
            etcd,
            eu: Shop::start_on(&here),
            us: Shop::start_on(&here),
            scratch: Scratch::new("trio"),
        };
        (0..3).for_each(|site| trio.write_files(site, &trio.sites[site]));
        trio
    }

    /// Writes the default files of a site to a daemon's directory.
    pub fn write_files(&self, site: usize, daemon: &Daemon) {
        let name = NAMES[site];
        let store = self.store_line(site);
        let eu = self.eu.url("/healthz");
        let us = self.us.url("/healthz");
        let regions = format!(
            "policy: {{failover: [eu, us]}}, answers: {{eu: {{a: [{EU}]}}, us: {{a: [{US}]}}}}"
        );
        let text = format!(
            "\
mode: act
site: {{name: {name}}}
{SITE_LIST}{store}{TRIGGER}\
dns: {{udp_threads: 1, open_after: 2s}}
keys: {{transfer-key: {{algorithm: hmac-sha256, secret: {{file: transfer.key}}}}}}
zones:
  - {{name: {ZONE}, file: {ZONE}.zone, updates: {{allow: [{{key: transfer-key}}]}}}}
defaults: {{check: {{interval: 500ms, timeout: 450ms, fall: 3, rise: 2}}}}
regions:
  eu: {{layers: {{service: [{{http: {{url: \"{eu}\"}}}}]}}}}
  us: {{layers: {{service: [{{http: {{url: \"{us}\"}}}}]}}}}
services:
  www: {{names: [www.{ZONE}], failback: {{auto: {{after: 1s}}}}, {regions}}}
  shop: {{names: [shop.{ZONE}], switched_by: workflow, {regions}}}
"
        );
        daemon.write("pointsman.yaml", &complete(&text));
        let runs = self.scratch.path().join("runs");
        let program = format!(
            "{{agent: exec, spec: {{command: [/bin/sh, -c, \"echo >> {}\"]}}}}",
            runs.display()
        );
        let dial = "{agent: dial, spec: {service: shop}}";
        daemon.write(
            "move.yaml",
            &format!("stages:\n  program: {program}\n  dial: {dial}\n"),
        );
        write_key(daemon);
    }

    /// The line of a site's configuration that names etcd.
    pub fn store_line(&self, site: usize) -> String {
        let url = self.links[site].url();
        format!(
            "store: {{embedded: {{path: state}}, etcd: {{endpoints: [\"{url}\"], lease: 2s}}}}\n"
        )
    }

    /// Replaces text in a site's configuration file.
    #[track_caller]
    pub fn edit(&self, site: usize, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.sites[site].config()).unwrap();
        assert!(text.contains(from), "no `{from}` in {text}");
        self.sites[site].write("pointsman.yaml", &text.replace(from, to));
    }

    #[track_caller]
    pub fn edit_all(&self, from: &str, to: &str) {
        (0..3).for_each(|site| self.edit(site, from, to));
    }

    /// Starts the sites so that the first one leads, unless it yields.
    pub fn start_all(&mut self) {
        self.start_all_by(binary);
    }

    pub fn start_all_by(&mut self, command: impl Fn() -> Command) {
        self.sites[0].start_by(command());
        until("the first site to lead", PATIENCE, || {
            self.leader() == Some(0)
        });
        self.sites[1..]
            .iter_mut()
            .for_each(|site| site.start_by(command()));
        self.until_connected();
        self.until_health("eu", "healthy");
        self.until_health("us", "healthy");
    }

    // ── observing ──

    pub fn live(&self) -> impl Iterator<Item = &Daemon> {
        self.sites.iter().filter(|site| site.runs())
    }

    /// The leader, if all running sites name the same one.
    pub fn leader(&self) -> Option<usize> {
        let mut named = self.live().map(leader_at);
        let first = named.next()??;
        named.all(|leader| leader == Some(first)).then_some(first)
    }

    /// Whether all running sites answer a name of the zone with exactly this address.
    pub fn all_answer(&self, name: &str, address: &str) -> bool {
        self.live().all(|site| answer(site, name) == address)
    }

    #[track_caller]
    pub fn assert_answers(&self, expected: &[(&str, &str)]) {
        for (site, name) in self.sites.iter().zip(NAMES).filter(|(site, _)| site.runs()) {
            let answers: Vec<_> = expected
                .iter()
                .map(|(name, _)| (*name, answer(site, name)))
                .collect();
            let answers: Vec<_> = answers
                .iter()
                .map(|(name, address)| (*name, address.as_str()))
                .collect();
            assert_eq!(answers, expected, "at {name}");
        }
    }

    /// How often the program of `move` has run, at all sites together.
    pub fn program_runs(&self) -> usize {
        std::fs::read_to_string(self.scratch.path().join("runs"))
            .unwrap_or_default()
            .lines()
            .count()
    }

    pub fn until_answer(&self, name: &str, address: &str) {
        until(
            &format!("all sites to answer {name} with {address}"),
            PATIENCE,
            || self.all_answer(name, address),
        );
    }

    pub fn until_health(&self, region: &str, health: &str) {
        until(&format!("{region} to be {health}"), PATIENCE, || {
            self.live().all(|site| site.health(region) == health)
        });
    }

    /// Waits until every running site lists this many executions, all of them succeeded.
    pub fn until_succeeded(&self, count: usize) {
        until(&format!("{count} executions to succeed"), PATIENCE, || {
            self.live()
                .all(|site| execution_states(site) == vec!["succeeded"; count])
        });
    }

    /// Waits until the running sites have a leader and a healthy store, and list exactly each other
    /// as connected.
    pub fn until_connected(&self) {
        let running = self.sites.each_ref().map(Daemon::runs);
        until(
            "the sites to have a leader and a healthy store",
            PATIENCE,
            || {
                let knows_others = |site: &Daemon| site_flags(site, "connected") == running;
                self.live()
                    .all(|site| is_store_healthy(site) && knows_others(site))
                    && self.leader().is_some()
            },
        );
    }

    pub fn until_alone(&self) {
        until("the sites to notice that etcd is gone", PATIENCE, || {
            self.live()
                .all(|site| !is_store_healthy(site) && leader_at(site).is_none())
        });
    }

    /// Waits until a new write reaches all running sites. They have then applied everything that
    /// the store holds.
    pub fn until_in_step(&self) {
        self.until_connected();
        let name = format!("probe-{}", fastrand::u32(..));
        until("the store to accept a write", PATIENCE, || {
            try_add(self.live().last().unwrap(), &name).is_empty()
        });
        self.until_answer(&name, ADDED);
    }

    // ── acting ──

    /// Gives an order with a reason, which must succeed.
    #[track_caller]
    pub fn order(&self, site: usize, command: &str) -> CommandOutput {
        let arguments: Vec<&str> = command.split(' ').chain(["--reason", "test"]).collect();
        let output = self.sites[site].cli(&arguments);
        assert!(
            output.succeeded(),
            "`{command}` at {}: {output}",
            NAMES[site]
        );
        output
    }

    /// Adds a name by a dynamic update, and waits until all running sites answer it.
    #[track_caller]
    pub fn add(&self, site: usize, name: &str) {
        assert_eq!(
            try_add(&self.sites[site], name),
            "",
            "update at {}",
            NAMES[site]
        );
        self.until_answer(name, ADDED);
    }

    /// Runs `etcdctl`, which must succeed.
    #[track_caller]
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        let (succeeded, output) = self.etcd.ctl(0, arguments);
        assert!(succeeded, "etcdctl {arguments:?}: {output}");
        output
    }
}

/// The addresses that a site answers for a name of the zone.
pub fn answer(site: &Daemon, name: &str) -> String {
    site.addresses(&format!("{name}.{ZONE}")).join(",")
}

pub fn serial(site: &Daemon) -> u32 {
    let message = resolve(site.dns(), ZONE, RecordType::SOA);
    let numbers = message.sections[0][0].rdata.last_chunk::<20>().unwrap();
    u32::from_be_bytes(*numbers.first_chunk().unwrap())
}

/// Sends a dynamic update that adds a name. Returns the error, which is empty on success.
pub fn try_add(site: &Daemon, name: &str) -> String {
    nsupdate(
        site.dns(),
        ZONE,
        true,
        &format!("update add {name}.{ZONE} 60 A {ADDED}"),
    )
}

pub fn is_store_healthy(site: &Daemon) -> bool {
    site.metric("pointsman_store_healthy").unwrap() == 1.0
}

/// The leader as one site knows it.
pub fn leader_at(site: &Daemon) -> Option<usize> {
    site_flags(site, "leads").iter().position(|leads| *leads)
}

// These two read plain JSON, because some tests run an earlier release.

fn site_flags(site: &Daemon, flag: &str) -> Vec<bool> {
    site.get("/v1/status")["sites"]
        .as_array()
        .unwrap()
        .iter()
        .map(|site| site[flag] == true)
        .collect()
}

/// The states of a site's executions, sorted.
pub fn execution_states(site: &Daemon) -> Vec<String> {
    let state = |execution: &Value| execution["state"].as_str().unwrap().to_owned();
    let mut states: Vec<_> = site
        .get("/v1/executions")
        .as_array()
        .unwrap()
        .iter()
        .map(state)
        .collect();
    states.sort();
    states
}

/// Fails the test if a condition does not hold at some time during this span.
#[track_caller]
pub fn throughout(what: &str, span: Duration, mut holds: impl FnMut() -> bool) {
    let start = now();
    while now() - start < span {
        assert!(
            holds(),
            "expected {what}; that ended after {:?}",
            now() - start
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The binary of the first release.
pub fn first_release() -> PathBuf {
    release("fe94a44")
}
