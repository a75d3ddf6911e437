//! A real clustered system spread over regions: each region is a host in a network namespace with
//! one member on it, and the daemon is on a host that reaches them all.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::daemon::{BINARY, Daemon, complete};
use super::net::Net;
use super::{Program, Scratch, now, until};

/// Time for a member to restart and for the system to notice a failure, on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The clustered system that a scene starts and watches.
pub trait System {
    /// Starts a member, or restarts it with its old data. A member may consist of several programs.
    fn start(&mut self, net: &Net, host: usize, directory: &std::path::Path) -> Vec<Program>;
    /// The cluster's configuration without its name, regions and members.
    fn options(&self, directory: &std::path::Path) -> String;
    /// The members on a host, as the configuration names them.
    fn members(&self, net: &Net, host: usize) -> Vec<String>;
}

/// The hosts with their members, the daemon, and the network between them.
pub struct Scene<S: System> {
    pub system: S,
    programs: Vec<Vec<Program>>,
    pub daemon: Daemon,
    pub scratch: Scratch,
    pub net: Net,
}

impl<S: System> Scene<S> {
    /// Starts a member on each of `hosts` hosts; one more host is for the daemon.
    pub fn prepare(name: &str, hosts: usize, system: S) -> Self {
        let net = Net::start(hosts + 1);
        let programs = (0..hosts).map(|_| Vec::new()).collect();
        let scratch = Scratch::new(name);
        Self {
            system,
            programs,
            daemon: Daemon::prepare(name),
            scratch,
            net,
        }
    }

    pub fn hosts(&self) -> usize {
        self.programs.len()
    }

    pub fn start_member(&mut self, host: usize) {
        self.programs[host] = self.system.start(&self.net, host, self.scratch.path());
    }

    /// Starts the daemon, and waits until it reports `quorum`.
    pub fn watch(&mut self) {
        let mut across = String::new();
        let mut regions = String::new();
        let mut answers = String::new();
        for host in 0..self.hosts() {
            let members = self.system.members(&self.net, host);
            across += &format!(
                "        r{host}: {}\n",
                serde_json::to_string(&members).unwrap()
            );
            regions += &format!("  r{host}:\n    layers: {{quorum: [store]}}\n");
            answers += &format!("      r{host}: {{a: [192.0.2.{}]}}\n", host + 1);
        }

        let names: Vec<_> = (0..self.hosts()).map(|host| format!("r{host}")).collect();
        let text = complete(&format!(
            "\
mode: act
defaults: {{check: {{interval: 1s, timeout: 900ms, fall: 1, rise: 1}}}}
clusters:
{options}
regions:
{regions}services:
  store:
    names: [store.gtm.example.com]
    policy: {{all: [{names}]}}
    answers:
{answers}    ttl: {{min: 1s, max: 5s}}
    all_down: serve_all
    failback: {{auto: {{after: 1s}}}}
",
            options = self
                .system
                .options(self.scratch.path())
                .replace("MEMBERS\n", &across),
            names = names.join(", "),
        ));
        self.daemon.write("pointsman.yaml", &text);
        let site = self.hosts();
        self.daemon.start_by(self.net.on(site, BINARY));
        self.until("quorum");
    }

    /// The daemon's verdict on the group, in one word.
    pub fn verdict(&self) -> String {
        let metrics = self.daemon.metrics();
        let line = metrics.lines().find(|line| {
            line.starts_with("pointsman_cluster_standing{group=\"store\"") && line.ends_with(" 1")
        });
        let word = line.and_then(|line| line.split("state=\"").nth(1)?.split('"').next());
        word.unwrap_or("none").to_owned()
    }

    /// Waits for a verdict; returns how long that took.
    #[track_caller]
    pub fn until(&self, verdict: &str) -> Duration {
        let start = now();
        let mut seen: Vec<String> = Vec::new();
        let came = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            until(verdict, PATIENCE, || {
                let word = self.verdict();
                if seen.last() != Some(&word) {
                    seen.push(word.clone());
                }
                std::thread::sleep(Duration::from_millis(80));
                word == verdict
            });
        }));
        let took = now() - start;
        eprintln!(
            "{verdict} after {:.1} s, by way of {seen:?}",
            took.as_secs_f32()
        );
        assert!(
            came.is_ok(),
            "no {verdict}, but {seen:?}; {}",
            self.description()
        );
        took
    }

    /// Waits until a region has this health.
    #[track_caller]
    pub fn until_region(&self, host: usize, health: &str) {
        let start = now();
        until(&format!("r{host} to be {health}"), PATIENCE, || {
            std::thread::sleep(Duration::from_millis(80));
            self.daemon.health(&format!("r{host}")) == health
        });
        eprintln!(
            "r{host} is {health} after {:.1} s",
            (now() - start).as_secs_f32()
        );
    }

    /// The health and reason that the daemon reports for every region, for messages.
    pub fn description(&self) -> String {
        let regions = (0..self.hosts()).map(|host| {
            let region = self.daemon.region(&format!("r{host}"));
            format!("r{host}: {} {}", region["health"], region["why"])
        });
        regions.collect::<Vec<_>>().join("; ")
    }

    pub fn kill(&mut self, host: usize) {
        self.programs[host].clear();
    }

    /// Kills the last program of a member and leaves its others running.
    pub fn kill_last(&mut self, host: usize) {
        self.programs[host].pop();
    }

    /// Freezes all programs of a member.
    pub fn pause(&self, host: usize) {
        self.net.signal(host, Signal::STOP);
    }

    pub fn resume(&self, host: usize) {
        self.net.signal(host, Signal::CONT);
    }

    /// Cuts a host off from all other members; the daemon still reaches it.
    pub fn cut_off(&self, host: usize) {
        self.net.part(&[host]);
    }

    /// Cuts the connection between the daemon and a host; the members still reach the host.
    pub fn hide(&self, host: usize) {
        self.net.cut(self.hosts(), host);
    }

    /// Undoes every cut.
    pub fn heal(&self) {
        self.net.heal_all();
    }

    /// Runs a program and returns its output; the test fails if the program does.
    #[track_caller]
    pub fn run(&self, command: &mut Command) -> String {
        let output = command.output().unwrap();
        assert!(
            output.status.success(),
            "{command:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}
