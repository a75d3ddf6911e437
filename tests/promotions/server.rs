//! The processes and files of one database server, whatever the product.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::net::Host;
use crate::common::postgres::give_away;
use crate::common::{Program, Scratch};
use crate::layout::Product;
use crate::sql::{Rows, Session};
use crate::story::sleep;
use crate::{mariadb, patroni, postgres, valkey};

/// Number of rows that one query reads.
const PAGE: usize = 500;

pub struct Server {
    pub product: Product,
    /// Index of its region.
    pub region: usize,
    pub host: Host,
    log: PathBuf,
    state: Mutex<State>,
    scratch: Scratch,
}

struct State {
    program: Option<Program>,
    /// The test wants the server to run.
    wanted: bool,
    /// Its guard allows it to run, or it has no guard.
    allowed: bool,
    /// How often it was killed.
    crashes: usize,
}

impl Server {
    /// A stopped server without data.
    pub fn new(product: Product, region: usize, host: Host, log: PathBuf) -> Self {
        let scratch = Scratch::new("server");
        give_away(scratch.path());
        let state = Mutex::new(State {
            program: None,
            wanted: false,
            allowed: true,
            crashes: 0,
        });
        Self {
            product,
            region,
            host,
            log,
            state,
            scratch,
        }
    }

    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    pub fn log(&self) -> &Path {
        &self.log
    }

    pub fn data(&self) -> PathBuf {
        self.directory().join("data")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the server if it does not run, as soon as its guard allows that. Does not wait.
    pub fn start(&self) {
        let mut state = self.state();
        state.wanted = true;
        self.launch_if_due(&mut state);
    }

    /// Starts or kills the server on behalf of its guard.
    pub fn allow(&self, allowed: bool) {
        let mut state = self.state();
        state.allowed = allowed;
        if !allowed {
            end(&mut state, Signal::KILL);
        }
        self.launch_if_due(&mut state);
    }

    /// Whether its guard keeps the server from running.
    pub fn is_barred(&self) -> bool {
        !self.state().allowed
    }

    pub fn crashes(&self) -> usize {
        self.state().crashes
    }

    pub fn runs(&self) -> bool {
        self.state()
            .program
            .as_mut()
            .is_some_and(|program| !program.has_ended())
    }

    /// Fails the test, with the end of the log, if the server has exited with an error.
    pub fn assert_has_not_failed(&self) {
        self.state()
            .program
            .iter()
            .for_each(Program::assert_has_not_failed);
    }

    fn launch_if_due(&self, state: &mut State) {
        if !state.wanted
            || !state.allowed
            || state.program.as_mut().is_some_and(|old| !old.has_ended())
        {
            return;
        }

        // With namespaces of its own, a killed server leaves neither child processes nor shared
        // memory behind.
        let mut command = Command::new("unshare");
        command.args(["--ipc", "--fork", "--kill-child=KILL"]);

        // An agent has to find the server's processes by their numbers. `end` kills the children of
        // such a server.
        if !self.product.has_agents() {
            command.args(["--pid", "--mount-proc"]);
        }
        if self.product.is_postgres() {
            // The number in it may belong to another cluster's server by now.
            let _ = std::fs::remove_file(self.data().join("postmaster.pid"));
        }

        command.env("LC_ALL", "C").current_dir("/");
        command.args(match self.product {
            Product::Postgres => postgres::command_line(self),
            Product::Mariadb => mariadb::command_line(self),
            Product::Valkey => valkey::command_line(self),
            Product::RegionalPatroni | Product::SpanningPatroni => patroni::command_line(self),
        });
        state.program = Some(
            self.host
                .run(|| Program::start(&mut command, "a database server", &self.log).may_exit()),
        );
    }

    pub fn kill(&self) {
        self.end(Signal::KILL);
    }

    /// Shuts the server down cleanly.
    pub fn stop(&self) {
        self.signal(Signal::CONT);
        self.end(if self.product == Product::Postgres {
            Signal::INT
        } else {
            Signal::TERM
        });
    }

    fn end(&self, signal: Signal) {
        let mut state = self.state();
        state.wanted = false;
        end(&mut state, signal);
    }

    /// Sends a signal to every process of the server.
    pub fn signal(&self, signal: Signal) {
        if let Some(program) = &self.state().program {
            signal_descendants(program.pid(), signal);
        }
    }

    /// Kills the server and replaces its data with a copy of a directory.
    pub fn load(&self, copy: &Path) {
        self.erase();
        assert!(copy_directory(copy, &self.data()));
    }

    /// Kills the server and removes its data.
    pub fn erase(&self) {
        self.kill();
        let _ = std::fs::remove_dir_all(self.data());
    }

    /// Copies the data while the server is frozen, as a disk snapshot would.
    pub fn take_snapshot(&self) {
        let _ = std::fs::remove_dir_all(self.snapshot());
        self.signal(Signal::STOP);
        copy_directory(&self.data(), &self.snapshot());
        self.signal(Signal::CONT);
    }

    pub fn snapshot(&self) -> PathBuf {
        self.directory().join("snapshot")
    }

    /// Runs statements as the superuser and returns the rows of the last one. The session ends at
    /// once, because a lasting one would block planned moves.
    pub fn sql(&self, statements: &[&str]) -> Result<Rows, String> {
        let user = if self.product == Product::Mariadb {
            "root"
        } else {
            "postgres"
        };
        let mut session = Session::open(self.product, &self.host.address, user)?;
        statements
            .iter()
            .try_fold(Rows::new(), |_, statement| session.query(statement))
    }

    pub fn answers(&self) -> bool {
        self.sql(&[if self.product == Product::Valkey {
            "DBSIZE"
        } else {
            "SELECT 1"
        }])
        .is_ok()
    }

    pub fn has(&self, row: u64) -> bool {
        let question = match self.product {
            Product::Valkey => format!("SISMEMBER orders {row}"),
            _ => format!("SELECT 1 FROM shop.orders WHERE id = {row}"),
        };
        self.sql(&[&question]).is_ok_and(|rows| rows == [["1"]])
    }

    /// The numbers of the application's rows.
    pub fn rows(&self) -> Result<BTreeSet<u64>, String> {
        if self.product == Product::Valkey {
            return valkey::rows(self);
        }

        // The MySQL client limits the size of a result.
        let mut rows = BTreeSet::new();
        let prepared = if self.product.is_postgres() {
            postgres::prepared(self)?
        } else {
            Vec::new()
        };
        loop {
            let last = rows.last().copied().unwrap_or(0);
            let page = self.sql(&[&format!(
                "SELECT id FROM shop.orders WHERE id > {last} ORDER BY id LIMIT {PAGE}"
            )])?;
            rows.extend(page.iter().map(|row| row[0].parse::<u64>().unwrap()));
            if page.len() < PAGE {
                rows.extend(prepared);
                return Ok(rows);
            }
        }
    }

    /// Whether the server is connected to another one as its standby.
    pub fn streams_from(&self, writer: &Self) -> bool {
        match self.product {
            Product::Mariadb => mariadb::source(self),
            Product::Valkey => valkey::source(self),
            _ => postgres::source(self),
        }
        .is_some_and(|source| source == writer.host.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends a signal to the server's first process and waits for its end. Kills it after 6 s.
fn end(state: &mut State, signal: Signal) {
    let Some(mut program) = state.program.take() else {
        return;
    };
    for signal in [signal, Signal::KILL] {
        let first = children(program.pid());
        state.crashes += usize::from(signal == Signal::KILL);
        if signal == Signal::KILL {
            kill_descendants(program.pid());
        } else {
            first.iter().for_each(|pid| send(*pid, signal));
        }

        if first.is_empty() || has_ended_soon(&mut program) {
            break;
        }
    }
}

fn has_ended_soon(program: &mut Program) -> bool {
    (0..600).any(|_| {
        sleep(0.01);
        program.has_ended()
    })
}

/// Each process is stopped first, so that it starts no more children.
pub fn kill_descendants(parent: u32) {
    for child in children(parent) {
        send(child, Signal::STOP);
        kill_descendants(child);
        send(child, Signal::KILL);
    }
}

fn signal_descendants(parent: u32, signal: Signal) {
    for child in children(parent) {
        send(child, signal);
        signal_descendants(child, signal);
    }
}

fn send(pid: u32, signal: Signal) {
    // The process may have ended meanwhile.
    let _ = kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), signal);
}

fn children(parent: u32) -> Vec<u32> {
    let threads = std::fs::read_dir(format!("/proc/{parent}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let lists =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok());
    lists
        .collect::<Vec<_>>()
        .join(" ")
        .split_whitespace()
        .map(|pid| pid.parse().unwrap())
        .collect()
}

fn copy_directory(from: &Path, to: &Path) -> bool {
    Command::new("cp")
        .arg("-a")
        .arg(from)
        .arg(to)
        .status()
        .unwrap()
        .success()
}
