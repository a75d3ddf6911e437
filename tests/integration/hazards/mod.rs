//! What the reload guard finds in accidents, and that it leaves ordinary edits alone.
#![allow(clippy::unwrap_used, reason = "tests")]

mod accidents;
mod damage;
mod ordinary;

use std::path::PathBuf;
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_diff::HazardKind;
use pointsman_sys::{Comparison, ConfigFile};
use pointsman_test_support::repository;

const MAIN: &str = "main.yaml";
const ZONE: &str = "x.zone";
const TEAM: &str = "conf.d/team.yaml";
const MANY: &str = "conf.d/many.yaml";
const CONFIG: &str = "\
version: 1
mode: act
site: {name: a}
listen: {dns: ['127.0.0.1:0']}
geo: {networks: [networks.txt]}
include: [conf.d]
defaults: {check: {interval: 5s}}
zones:
  - {name: x.test, file: x.zone, views: {office: office.zone}}
  - {name: y.test, file: y.zone, dnssec: {parent: {servers: []}}}
regions:
  eu:
    capacity: 100
    layers:
      reach: [{tcp: '127.0.0.1:1'}, {tcp: '127.0.0.1:2'}]
      quorum: [{tcp: '127.0.0.1:3'}]
  us: {layers: {reach: [{tcp: '127.0.0.1:4'}]}}
  spare: {layers: {reach: [{tcp: '127.0.0.1:5'}]}}
services:
  www:
    names: [www.x.test, '*.www.x.test', web.x.test]
    policy: {failover: [eu, us]}
    answers: {eu: 192.0.2.101, us: 192.0.2.102}
    layers: {eu: {service: [{tcp: '127.0.0.1:6'}]}}
    ttl: 30s
  cart:
    names: [cart.x.test]
    policy: {failover: [us, eu]}
    answers: {eu: 192.0.2.103, us: 192.0.2.104}
    switched_by: workflow
workflows:
  - {file: flow.yaml, when: {region: us, turns: [unreachable], for: 10s}}
reload_guard: {enforce: true, strict: true}
";
const APEX: &str =
    "$TTL 60\n@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1.dns.test.\n@ NS ns2.dns.test.\n";

fn service(name: &str) -> String {
    format!(
        "  {name}: {{names: [{name}.x.test], policy: eu, answers: {{eu: [192.0.2.200, \
         '2001:db8::1']}}}}\n"
    )
}

/// A line for each number, with `#` replaced by it.
fn numbered(count: usize, line: &str) -> String {
    (0..count)
        .map(|nth| line.replace('#', &nth.to_string()))
        .collect()
}

/// A directory of files, and the setup that they had before they were edited.
struct Checkout {
    directory: PathBuf,
    main: &'static str,
    old: Option<Arc<Setup>>,
}

impl Checkout {
    fn empty(main: &'static str) -> Self {
        let name = format!(
            "pointsman-hazards-{}-{:?}",
            std::process::id(),
            std::thread::current().id()
        );
        Self {
            directory: std::env::temp_dir().join(name),
            main,
            old: None,
        }
    }

    /// Two zones, a view, and 26 services in four files.
    fn company() -> Self {
        let hosts = numbered(40, "host# A 10.0.0.#\nhost# TXT owner\n");
        let links = numbered(12, "link# CNAME link#.cdn.test.\n");
        Self::empty(MAIN)
            .write(MAIN, CONFIG)
            .write(
                ZONE,
                &format!(
                    "{APEX}@ MX 10 mail.test.\n*.apps A 192.0.2.7\n\
                     {hosts}{links}$INCLUDE part.zone\n"
                ),
            )
            .write("part.zone", "part A 192.0.2.8\n")
            .write(
                "office.zone",
                "$TTL 60\nwiki A 10.1.0.1\nprinter A 10.1.0.2\n",
            )
            .write("y.zone", &format!("{APEX}* A 192.0.2.9\n"))
            .write("networks.txt", "10.0.0.0/8 office\n172.16.0.0/12 office\n")
            .write(
                "flow.yaml",
                "version: 1\nname: flow\nstages:\n  dial:\n    agent: dial\n    timeout: 17s\n    \
                 spec: {service: cart}\n",
            )
            .write(
                TEAM,
                &format!("services:\n{}", numbered(3, &service("team#"))),
            )
            .write(
                MANY,
                &format!("services:\n{}", numbered(20, &service("s#"))),
            )
            .write(
                "conf.d/solo.yaml",
                &format!("services:\n{}", service("solo")),
            )
            .served()
    }

    fn shipped(main: &'static str) -> Self {
        let checkout = Self::empty(main);
        let copy = std::process::Command::new("cp")
            .arg("-r")
            .args([&repository().join("config"), &checkout.directory])
            .status();
        assert!(copy.unwrap().success());
        let text = checkout
            .read(main)
            .replace("../tests/", &format!("{}/tests/", repository().display()));
        checkout.write(main, &text).served()
    }

    /// Makes the present files the old version.
    #[track_caller]
    fn served(mut self) -> Self {
        self.old = Some(
            self.file()
                .analyse(None)
                .unwrap_or_else(|errors| panic!("{errors}")),
        );
        self
    }

    fn file(&self) -> ConfigFile {
        ConfigFile::read(&self.directory.join(self.main)).unwrap()
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.directory.join(file)).unwrap()
    }

    fn write(self, file: &str, text: &str) -> Self {
        let path = self.directory.join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        self
    }

    /// Replaces a text everywhere in a file. An empty `old` appends.
    #[track_caller]
    fn edit(self, file: &str, old: &str, new: &str) -> Self {
        let text = self.read(file);
        assert!(text.contains(old), "{file} lacks {old}");
        self.write(
            file,
            &if old.is_empty() {
                text + new
            } else {
                text.replace(old, new)
            },
        )
    }

    fn delete(self, file: &str) -> Self {
        std::fs::remove_file(self.directory.join(file)).unwrap();
        self
    }

    fn compare(&self) -> Result<Comparison, Diagnostics> {
        self.file().compare(
            None,
            self.old.as_ref().unwrap(),
            &TrafficConditions::default(),
        )
    }

    /// The hazards that would refuse a reload.
    #[track_caller]
    fn hazards(self) -> Vec<HazardKind> {
        let hazards = self
            .compare()
            .unwrap_or_else(|errors| panic!("{errors}"))
            .hazards;
        hazards
            .iter()
            .filter(|hazard| !hazard.is_advisory)
            .map(|hazard| hazard.kind)
            .collect()
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
