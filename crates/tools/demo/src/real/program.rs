//! A program started by the demo. It has a process group of its own, so that Ctrl-C reaches only
//! the demo, and it ends with the demo.

use std::fs::{File, OpenOptions};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::time::{sleep, timeout};

use crate::directory::Directory;

/// How often to check whether a program has started.
const START_POLL_EVERY: Duration = Duration::from_millis(50);
/// How long a program may take to start, even on a busy machine.
pub const START_MAX: Duration = Duration::from_secs(30);
/// How long a program may take to end after it was asked to. After that it is killed.
const END_MAX: Duration = Duration::from_secs(5);
const EXIT_POLL_EVERY: Duration = Duration::from_millis(10);
/// Last lines of a log that are quoted in an error.
const LOG_LINES_MAX: usize = 8;

/// A running program, which is ended on drop.
#[derive(Debug)]
pub struct Program {
    name: String,
    child: Child,
    log: PathBuf,
    running: PathBuf,
}

/// A command without the environment of this process, which may name other servers. `run_as`: user
/// and group to run it as.
pub fn command(program: &Path, run_as: Option<(u32, u32)>) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("LC_ALL", "C")
        .env("PATH", "/usr/local/bin:/usr/bin:/bin")
        .current_dir("/");
    if let Some((user, group)) = run_as {
        command.uid(user).gid(group);
    }

    command
}

impl Program {
    /// Starts the program.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(command: &mut Command, name: &str, directory: &Directory) -> Result<Self, String> {
        let log = directory.log(name);
        let mut start = || {
            let file = OpenOptions::new().create(true).append(true).open(&log)?;
            command
                .stdin(Stdio::null())
                .stdout(file.try_clone()?)
                .stderr(file)
                .process_group(0);
            command.spawn()
        };

        let child = start().map_err(|why| format!("cannot start {name}: {why}"))?;
        let running = directory.running(child.id());
        let program = Self {
            name: name.to_owned(),
            child,
            log,
            running,
        };
        File::create(&program.running)
            .map_err(|why| format!("{}: {why}", program.running.display()))?;
        Ok(program)
    }

    /// Runs a program to completion.
    ///
    /// # Errors
    /// The program cannot be started, does not end in time, or fails.
    pub async fn run(
        command: &mut Command,
        name: &str,
        directory: &Directory,
    ) -> Result<(), String> {
        let mut program = Self::start(command, name, directory)?;
        match program.wait(START_MAX).await {
            Some(status) if status.success() => Ok(()),
            Some(_) => Err(program.error_with_log("has failed")),
            None => Err(program.error_with_log("did not finish in time")),
        }
    }

    /// Kills the program with SIGKILL, and waits until it is gone.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }

    /// Sends a signal to the program's process group.
    pub fn signal(&mut self, signal: Signal) {
        // Once the program was waited for, its id may belong to another process.
        if self.ended().is_none() {
            let _ = kill_process_group(Pid::from_child(&self.child), signal);
        }
    }

    /// Exit status; `None` while the program runs.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits until the program exits; `None` if it does not end in time.
    pub async fn wait(&mut self, within: Duration) -> Option<ExitStatus> {
        let ended = async {
            loop {
                if let Some(status) = self.ended() {
                    return status;
                }
                sleep(EXIT_POLL_EVERY).await;
            }
        };
        timeout(within, ended).await.ok()
    }

    /// Waits until `ready` says that the program is ready.
    ///
    /// # Errors
    /// The program ends before that, or does not get ready in time.
    pub async fn until_ready(
        &mut self,
        mut ready: impl AsyncFnMut() -> bool,
    ) -> Result<(), String> {
        let wait = async {
            while !ready().await {
                if self.ended().is_some() {
                    return false;
                }
                sleep(START_POLL_EVERY).await;
            }
            true
        };
        match timeout(START_MAX, wait).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.error_with_log("exited unexpectedly")),
            Err(_) => Err(self.error_with_log("did not become ready in time")),
        }
    }

    /// An error message with the last lines of the program's log.
    fn error_with_log(&self, what: &str) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n  ");
        format!("{} {what}; the end of its log:\n  {last}", self.name)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // SIGQUIT makes PostgreSQL end at once with its children; etcd just ends.
        self.signal(Signal::QUIT);
        let tries = END_MAX.as_millis() / EXIT_POLL_EVERY.as_millis();
        for _ in 0..tries {
            if self.ended().is_some() {
                break;
            }
            std::thread::sleep(EXIT_POLL_EVERY);
        }

        self.kill();
        let _ = std::fs::remove_file(&self.running);
    }
}
