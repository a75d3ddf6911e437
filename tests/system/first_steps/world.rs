//! A company before it installs Pointsman: a parent zone, a resolver, and two regions with a web
//! server and PostgreSQL.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use super::{findings, json, run, shell};
use crate::common::daemon::CommandOutput;
use crate::common::etcd::Etcd;
use crate::common::net::{Host, Net};
use crate::common::postgres::Postgres;
use crate::common::web_server::WebServer;
use crate::common::{PATIENCE, Program, Scratch, copy_directory, find, until};

/// The hosts, whose addresses are 10.77.0.1 to 10.77.0.4. `fra1` is in `eu`, and `nyc1` in `us`.
const HOSTS: [&str; 4] = ["fra1", "nyc1", "lon1", "parent"];
pub const EU: &str = "10.77.0.1";
pub const US: &str = "10.77.0.2";
/// `lb.example.com` is no zone, so the parent is two labels up.
pub const ZONE: &str = "gtm.lb.example.com";

const NSD: &str = "server:\n ip-address: 10.77.0.4\n username: \"\"\n zonesdir: \".\"\n \
                   database: \"\"\n \
                   pidfile: \"\"\n \
                   zonelistfile: zone.list\n xfrdfile: xfrd\n xfrdir: \".\"\nremote-control:\n \
                   control-enable: no\n\
                   zone:\n name: example.com\n zonefile: zone\n";
const UNBOUND: &str = "server:\n interface: 10.77.0.4@5300\n access-control: 10.77.0.0/24 allow\n \
     username: \"\"\n \
     chroot: \"\"\n directory: \".\"\n pidfile: \"\"\n use-syslog: no\n do-ip6: no\n \
     module-config: iterator\n \
     infra-host-ttl: 1\nstub-zone:\n name: example.com\n stub-addr: 10.77.0.4\n";

pub struct World {
    daemons: BTreeMap<String, Program>,
    nsd: Option<Program>,
    _unbound: Program,
    pub etcd: Option<Etcd>,
    pub web: [WebServer; 2],
    pub writer: Postgres,
    pub standby: Postgres,
    pub net: Net,
    scratch: Scratch,
    /// How many commands the user has needed.
    pub commands: usize,
}

impl World {
    pub fn new() -> Self {
        for (program, package) in [
            ("nsd", "nsd"),
            ("unbound", "unbound"),
            ("dig", "bind9-dnsutils"),
        ] {
            find(program, package, &["/usr/sbin"]);
        }

        let net = Net::start(HOSTS.len());
        let scratch = Scratch::new("first-steps");
        let writer = Postgres::primary_on("eu", &net.host(0));
        writer.sql(
            "DROP OWNED BY pointsman; DROP ROLE pointsman; INSERT INTO orders (note) VALUES \
             ('before')",
        );
        writer.sql("ALTER SYSTEM SET wal_receiver_timeout = '10s'");
        let standby = writer.standby_on("us", &net.host(1));
        let web = |host| WebServer::start(&net.host(host), &[(80, "")], "");
        let web = [web(0), web(1)];
        let parent = scratch.path().join("parent");
        fs::create_dir(&parent).unwrap();
        fs::write(parent.join("nsd.conf"), NSD).unwrap();
        fs::write(parent.join("unbound.conf"), UNBOUND).unwrap();
        let _unbound = net.host(3).run(|| {
            Program::start(
                &mut shell(&parent, "exec unbound -d -c unbound.conf"),
                "unbound",
                &parent.join("unbound.log"),
            )
        });
        let mut world = Self {
            daemons: BTreeMap::new(),
            nsd: None,
            _unbound,
            etcd: None,
            web,
            writer,
            standby,
            net,
            scratch,
            commands: 0,
        };
        world.publish("");
        world
    }

    /// Starts etcd. Returns the options for a site in each region and a witness.
    pub fn two_data_centres(&mut self) -> String {
        let urls = self
            .etcd
            .insert(Etcd::start_on(&[0, 1, 2].map(|host| self.net.host(host))))
            .urls()
            .join(",");
        format!(
            "--name-server fra1={EU}@eu --name-server nyc1={US}@us --witness lon1 --etcd {urls}"
        )
    }

    /// Runs `init` at a site, and follows the printed steps up to `doctor`. Returns the command of
    /// the last step.
    pub fn install(&mut self, first: &str, sites: &str) -> String {
        fs::create_dir(self.directory(first)).unwrap();

        // The writer's region is named last, so that only detection can put it first.
        let init = format!(
            "pointsman init database --manual --no-rejoin -o json --name shop.{ZONE} --region us={US} \
             --region eu={EU} --check http://shop.example.com/ --database us={US}:{} --database \
             eu={EU}:{} --resolver 10.77.0.4:5300 {sites}",
            self.standby.port, self.writer.port
        );
        let printed = json(&self.type_in(first, &init));
        assert_eq!(printed["failing_checks"], serde_json::json!([]));
        let (last, steps) = printed["steps"].as_array().unwrap().split_last().unwrap();
        steps.iter().for_each(|step| self.follow(first, step));
        last["command"].as_str().unwrap().to_owned()
    }

    /// Does what a step of `init` says.
    pub fn follow(&mut self, first: &str, step: &Value) {
        let site = step["site"].as_str().unwrap_or(first);
        self.commands += 1;
        match (step["command"].as_str(), step["content"].as_str()) {
            (Some(line), _) if line.ends_with(" serve") => {
                self.start(site, shell(&self.directory(site), &format!("exec {line}")));

                // A user sees the daemon's log before typing the next command.
                let socket = self.directory(site).join("control.sock");
                until(&format!("the control socket of {site}"), PATIENCE, || {
                    UnixStream::connect(&socket).is_ok()
                });
            }
            (Some(line), _) if line.ends_with(" doctor") => {
                drop(self.until_output(site, line, CommandOutput::succeeded));
            }
            (Some(line), _) => drop(self.succeed(site, line)),
            (None, Some(records)) => self.publish(records),
            (None, None) => {
                ["nyc1", "lon1"].iter().for_each(|other| {
                    copy_directory(&self.directory(first), &self.directory(other));
                });
                // One command for each copy.
                self.commands += 1;
            }
        }
    }

    /// Replaces the daemon of a site.
    pub fn start(&mut self, site: &str, mut command: Command) {
        self.stop(site);
        let log = self.scratch.path().join(format!("{site}.log"));
        let daemon = self
            .host(site)
            .run(|| Program::start(&mut command, site, &log));
        self.daemons.insert(site.to_owned(), daemon);
    }

    pub fn stop(&mut self, site: &str) {
        if let Some(mut daemon) = self.daemons.remove(site) {
            daemon.signal(rustix::process::Signal::TERM);
            daemon.wait();
        }
    }

    /// Makes the parent zone serve these records.
    pub fn publish(&mut self, records: &str) {
        let parent = self.directory("parent");
        let serial = pointsman_base::stable_hash(records.as_bytes()) as u32 >> 1;
        fs::write(
            parent.join("zone"),
            format!(
                "$TTL 60\n@ SOA ns host {serial} 60 60 60 1\n@ NS ns\nns A 10.77.0.4\n{records}\n"
            ),
        )
        .unwrap();
        let host = self.host("parent");
        match &self.nsd {
            Some(nsd) => nsd.signal(rustix::process::Signal::HUP),
            None => {
                self.nsd = Some(host.run(|| {
                    Program::start(
                        &mut shell(&parent, "exec nsd -d -c nsd.conf"),
                        "nsd",
                        &parent.join("nsd.log"),
                    )
                }));
            }
        }

        self.until_output(
            "parent",
            "dig +short +time=1 @10.77.0.4 example.com SOA",
            |it| it.out.contains(&serial.to_string()),
        );
    }

    pub fn directory(&self, site: &str) -> PathBuf {
        self.scratch.path().join(site)
    }

    fn host(&self, site: &str) -> Host {
        self.net
            .host(HOSTS.iter().position(|it| *it == site).unwrap())
    }

    pub fn run(&self, site: &str, line: &str) -> CommandOutput {
        let directory = self.directory(site);
        self.host(site).run(|| run(&directory, line))
    }

    #[track_caller]
    pub fn succeed(&self, site: &str, line: &str) -> CommandOutput {
        let output = self.run(site, line);
        assert!(output.succeeded(), "{line}\n{output}");
        output
    }

    /// Runs a command that counts as one of the user's.
    #[track_caller]
    pub fn type_in(&mut self, site: &str, line: &str) -> CommandOutput {
        self.commands += 1;
        self.succeed(site, line)
    }

    /// Repeats a command until its output fits.
    #[track_caller]
    pub fn until_output(
        &self,
        site: &str,
        line: &str,
        fits: impl Fn(&CommandOutput) -> bool,
    ) -> CommandOutput {
        let start = crate::common::now();
        let mut output = None;
        until(line, 4 * PATIENCE, || {
            fits(output.insert(self.run(site, line))) || crate::common::now() - start > 2 * PATIENCE
        });
        let output = output.unwrap();
        assert!(fits(&output), "{line}\n{output}");
        output
    }

    /// Waits until the errors and warnings of `doctor` are exactly of these kinds.
    #[track_caller]
    pub fn until_only(&self, site: &str, kinds: &[&str]) {
        self.until_output(
            site,
            "pointsman -c pointsman.yaml doctor -o json",
            |output| {
                findings(output)
                    .iter()
                    .filter(|it| it["severity"] != "note")
                    .map(|it| &it["kind"])
                    .eq(kinds)
            },
        );
    }

    #[track_caller]
    pub fn until_resolved(&self, address: &str) {
        self.until_output(
            "parent",
            &format!("dig +short +time=2 @10.77.0.4 -p 5300 shop.{ZONE}"),
            |it| it.out.trim() == address,
        );
    }
}

impl Drop for World {
    /// NSD has child processes.
    fn drop(&mut self) {
        self.nsd
            .iter()
            .for_each(|nsd| nsd.signal_group(rustix::process::Signal::KILL));
    }
}
