//! Sentinels on loopback, which monitor nothing at first. All users have only the permissions that
//! the manual lists.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::redis_servers::{Client, PATIENCE};
use super::{Program, Scratch, ports, until};

/// The line of the manual that begins with these words, with the password `points`.
pub fn manual_line(start: &str) -> String {
    let manual = include_str!("../../docs/how-to/fail-over-redis.md");
    let (_, section) = manual.split_once("## With Sentinel").unwrap();
    section
        .lines()
        .find(|line| line.starts_with(start))
        .unwrap()
        .replace("PASSWORD", "points")
}

pub struct Sentinel {
    process: Option<Program>,
    program: PathBuf,
    pub port: u16,
    scratch: Scratch,
}

impl Sentinel {
    pub fn new(program: &Path) -> Self {
        let port = ports::free();
        let scratch = Scratch::new("sentinel");
        let directory = scratch.path().display();
        let user = manual_line("user pointsman ");
        let text =
            format!("bind 127.0.0.1\nport {port}\ndir {directory}\nrequirepass s3cret\n{user}\n");
        std::fs::write(scratch.path().join("sentinel.conf"), text).unwrap();
        let mut sentinel = Self {
            process: None,
            program: program.to_owned(),
            port,
            scratch,
        };
        sentinel.start();
        sentinel
    }

    pub fn start(&mut self) {
        let mut command = Command::new(&self.program);
        command
            .arg(self.scratch.path().join("sentinel.conf"))
            .arg("--sentinel");
        self.process = Some(Program::start(
            &mut command,
            "sentinel",
            &self.scratch.path().join("log"),
        ));
        until("the Sentinel to start", PATIENCE, || {
            Client::open(self.port).is_ok()
        });

        // It acts ten times as soon as usual, and does not suspend itself on a busy machine.
        self.run(
            "SENTINEL DEBUG info-period 500 publish-period 200 ping-period 200 tilt-trigger 600000",
        );
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Runs a command that must succeed. The elements of an array are returned as lines.
    #[track_caller]
    pub fn run(&self, command: &str) -> String {
        Client::open(self.port)
            .and_then(|mut client| client.ask(command))
            .unwrap()
    }

    /// What it knows of its master; empty if it monitors none.
    pub fn master(&self) -> BTreeMap<String, String> {
        let text = self.run("SENTINEL MASTERS");
        let lines: Vec<&str> = text.split('\n').collect();
        lines
            .as_chunks::<2>()
            .0
            .iter()
            .map(|pair| (pair[0].to_owned(), pair[1].to_owned()))
            .collect()
    }

    /// The port of the master that it monitors.
    pub fn monitors(&self) -> Option<u16> {
        self.master().get("port").map(|port| port.parse().unwrap())
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.scratch.path().join("log")).unwrap()
    }
}
