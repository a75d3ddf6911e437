//! The daemons of all sites, seen through their commands, their API, their logs and DNS.

use std::cell::Cell;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::common::client;
use crate::common::daemon::{CommandOutput, Daemon};
use crate::common::net::{Host, Net};
use crate::layout::{Layout, SERVICE_NAME};
use crate::story::{Story, now};

pub struct Sites<'a> {
    sites: Vec<Site>,
    /// The address that DNS answers for each region.
    answers: Vec<String>,
    /// The site that was found to lead, and when.
    leader: Cell<(usize, f64)>,
    story: &'a Story,
}

struct Site {
    daemon: Daemon,
    host: Host,
    /// The daemon's log, read up to its end.
    log: File,
}

pub fn binary() -> Command {
    let Some(path) = std::env::var_os("POINTSMAN_TEST_BINARY") else {
        return crate::common::daemon::binary();
    };
    let mut command = Command::new(path);
    command.env_clear();
    command
}

impl<'a> Sites<'a> {
    /// Writes the files of all sites. `store` is the URL of their etcd.
    pub fn prepare(
        net: &Net,
        layout: Layout,
        store: Option<&str>,
        agents: &[String],
        story: &'a Story,
    ) -> Self {
        let configuration = layout.configuration(|host| net.address(host), store, agents);
        story.note(format!("{configuration}{}", layout.workflow()));
        let prepare = |site| {
            let daemon = Daemon::prepare("site");
            let log = story.log(&format!("site{site}"));
            daemon.write("pointsman.yaml", &configuration);
            daemon.write("password", crate::valkey::PASSWORD);
            daemon.write("replica.password", crate::mariadb::REPLICA_PASSWORD);
            daemon.write("failover.yaml", &layout.workflow());
            daemon.write("rejoin.yaml", &layout.rejoin_workflow());
            File::create(&log).unwrap();
            std::os::unix::fs::symlink(&log, daemon.directory().join("daemon.log")).unwrap();
            Site {
                daemon,
                host: net.host(layout.site_host(site)),
                log: File::open(log).unwrap(),
            }
        };

        let answers = (0..layout.regions)
            .map(|region| net.address(region))
            .collect();
        Self {
            sites: (0..layout.sites).map(prepare).collect(),
            answers,
            leader: Cell::default(),
            story,
        }
    }

    pub fn configuration(&self) -> PathBuf {
        self.sites[0].daemon.config()
    }

    /// Starts the daemons that do not run. Does not wait for them.
    pub fn start(&mut self) {
        for (number, Site { daemon, host, .. }) in self.sites.iter_mut().enumerate() {
            if !daemon.runs() {
                let mut command = binary();
                command.env("POINTSMAN_SITE", format!("site{number}"));
                host.run(|| daemon.launch(command));
            }
        }
    }

    /// Kills the daemon that runs workflows.
    pub fn kill_leader(&mut self) {
        let leader = self.leader();
        if self.sites[leader].daemon.runs() {
            self.sites[leader].daemon.kill();
        }
    }

    /// The site that runs workflows; if none does, any site whose daemon runs.
    pub fn leader(&self) -> usize {
        let (known, since) = self.leader.get();
        if now() - since < 2.0 && self.sites[known].daemon.runs() {
            return known;
        }

        let running = || (0..self.sites.len()).filter(|site| self.sites[*site].daemon.runs());
        let leads = |site: &usize| {
            let status = self.get_from(*site, "/v1/status");
            list(&status["sites"])
                .iter()
                .any(|entry| entry["here"] == true && entry["leads"] == true)
        };
        let leader = if self.sites.len() > 1 {
            [known].into_iter().chain(running()).find(leads)
        } else {
            None
        };
        let leader = leader.or_else(|| running().next()).unwrap_or(0);
        self.leader.set((leader, now()));
        leader
    }

    /// The answer of the leading site's API; null if there is none.
    pub fn get(&self, path: &str) -> Value {
        self.get_from(self.leader(), path)
    }

    fn get_from(&self, site: usize, path: &str) -> Value {
        let answer = self.sites[site]
            .daemon
            .control_request("GET", path, "")
            .filter(|(code, _)| *code == 200);
        answer
            .and_then(|(_, body)| serde_json::from_str(&body).ok())
            .unwrap_or_default()
    }

    /// All executions, oldest first.
    pub fn executions(&self) -> Vec<Value> {
        let mut executions = list(&self.get("/v1/executions")).to_vec();
        executions
            .sort_by(|one, other| seconds(&one["started"]).total_cmp(&seconds(&other["started"])));
        executions
    }

    /// The executions that move the writer, oldest first.
    pub fn moves(&self) -> Vec<Value> {
        let mut executions = self.executions();
        executions.retain(|execution| execution["workflow"] != crate::rejoin::WORKFLOW);
        executions
    }

    pub fn has_moved_since(&self, time: f64) -> bool {
        self.moves()
            .iter()
            .any(|execution| seconds(&execution["started"]) > time)
    }

    /// The region that all running sites send clients to.
    pub fn region_in_dns(&self) -> Option<usize> {
        let mut answers = self
            .sites
            .iter()
            .filter(|site| site.daemon.runs())
            .map(|site| {
                site.host
                    .run(|| client::addresses(SocketAddr::from(([127, 0, 0, 1], 53)), SERVICE_NAME))
            });
        let first = answers
            .next()
            .filter(|first| answers.all(|other| other == *first))?;
        self.answers
            .iter()
            .position(|address| first == [address.as_str()])
    }

    /// Runs a command at the leading site, and notes it in the story with its output.
    pub fn run(&self, arguments: &str) -> CommandOutput {
        self.run_at(self.leader(), arguments)
    }

    /// Reverses the list of the database's servers at all sites.
    pub fn reverse_servers(&self) {
        for (number, Site { daemon, .. }) in self.sites.iter().enumerate() {
            let text = daemon.read("pointsman.yaml");
            let listed = text
                .split_once("across: {")
                .unwrap()
                .1
                .split_once('}')
                .unwrap()
                .0;
            daemon.write(
                "pointsman.yaml",
                &text.replace(listed, &Vec::from_iter(listed.rsplit(", ")).join(", ")),
            );
            self.run_at(number, "reload");
        }
    }

    fn run_at(&self, site: usize, arguments: &str) -> CommandOutput {
        let mut command = binary();
        command.env("POINTSMAN_CONFIG", self.sites[site].daemon.config());
        command.env("POINTSMAN_SITE", format!("site{site}"));
        let output =
            CommandOutput::from(command.args(arguments.split_whitespace()).output().unwrap());
        self.story
            .note(format!("$ pointsman {arguments}\n{output}"));
        output
    }

    /// Whether a daemon has logged this event since the last call.
    pub fn has_logged(&mut self, event: &str) -> bool {
        let mut lines = Vec::new();
        for site in &mut self.sites {
            site.log.read_to_end(&mut lines).unwrap();
        }
        String::from_utf8_lossy(&lines).contains(&format!("\"event\":\"{event}\""))
    }

    /// Notes in the story what an operator would check first.
    pub fn record_state(&self) {
        for command in ["status", "workflow list", "workflow ready"] {
            self.run(command);
        }
        for execution in self.executions().iter().rev().take(3) {
            self.run(&format!("workflow report {}", text(&execution["id"])));
        }
    }
}

/// The elements of a JSON array; none if the value is missing.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A JSON string; empty if the value is missing.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A timestamp in seconds since the epoch; infinite if the value is missing.
pub fn seconds(value: &Value) -> f64 {
    text(value)
        .parse::<jiff::Timestamp>()
        .map_or(f64::INFINITY, |time| time.as_duration().as_secs_f64())
}

/// Whether an execution makes progress without an operator.
pub fn is_busy(execution: &Value) -> bool {
    is_open(execution) && execution["state"] != "paused" && list(&execution["decisions"]).is_empty()
}

pub fn is_open(execution: &Value) -> bool {
    execution["ended"].is_null()
}
