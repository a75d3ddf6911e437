//! Child processes of tests. A server that exits fails its test at the test's next wait, and a
//! failed test prints the end of each program's log.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

use super::until;

/// Number of lines that are shown from the end of a log.
const LOG_LINES: usize = 25;

static STARTED: Mutex<Vec<Weak<Process>>> = Mutex::new(Vec::new());

/// A child process that is killed on drop, even if it is frozen.
pub struct Program(Arc<Process>);

struct Process {
    name: String,
    pid: Pid,
    log: PathBuf,
    /// The test that started the process. `cargo test` runs several tests in one process.
    test: String,
    child: Mutex<Child>,
    allowed: Mutex<AllowedExit>,
}

/// The exits that do not fail the test.
#[derive(Clone, Copy)]
enum AllowedExit {
    None,
    Success,
    Any,
}

impl Program {
    /// Starts a server in a process group of its own, with its output in the file `log`. The server
    /// must run until the test ends it.
    pub fn start(command: &mut Command, name: &str, log: &Path) -> Self {
        Self::start_with_input(command.stdin(Stdio::null()), name, log)
    }

    /// The same with the standard input that the command already has.
    pub fn start_with_input(command: &mut Command, name: &str, log: &Path) -> Self {
        let file = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .unwrap();
        command
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .process_group(0);
        let child = command
            .spawn()
            .unwrap_or_else(|why| panic!("cannot start {name}: {why}"));
        let process = Arc::new(Process {
            name: name.to_owned(),
            pid: Pid::from_child(&child),
            log: log.to_owned(),
            test: current_test(),
            child: Mutex::new(child),
            allowed: Mutex::new(AllowedExit::None),
        });
        let mut started = lock(&STARTED);
        started.retain(|process| process.strong_count() > 0);
        started.push(Arc::downgrade(&process));
        Self(process)
    }

    /// Allows a successful exit, for a server that something other than the test may shut down.
    pub fn may_stop(self) -> Self {
        *lock(&self.0.allowed) = AllowedExit::Success;
        self
    }

    /// Allows any exit, for a client, or for a server whose exit the test handles.
    pub fn may_exit(self) -> Self {
        self.expect_exit();
        self
    }

    /// Allows any exit from now on.
    pub fn expect_exit(&self) {
        *lock(&self.0.allowed) = AllowedExit::Any;
    }

    pub fn pid(&self) -> u32 {
        self.0.pid.as_raw_pid().unsigned_abs()
    }

    pub fn signal(&self, signal: Signal) {
        let Process { name, pid, .. } = &*self.0;
        send(*pid, signal).unwrap_or_else(|why| panic!("{name}: {why}"));
        if signal == Signal::STOP {
            // One thread receives the signal and stops the others, which keep serving until that
            // thread is scheduled.
            let options = WaitIdOptions::STOPPED
                | WaitIdOptions::EXITED
                | WaitIdOptions::NOHANG
                | WaitIdOptions::NOWAIT;
            until("the program to stop", Duration::from_secs(30), || {
                waitid(WaitId::Pid(*pid), options).unwrap().is_some()
            });
        }
    }

    /// Sends a signal to the program and to the processes that it has started, unless all have
    /// exited.
    pub fn signal_group(&self, signal: Signal) {
        self.0.expect_effect_of(signal);
        let _ = kill_process_group(self.0.pid, signal);
    }

    /// Kills the program, like `kill -9`, and waits until it is gone.
    pub fn kill(&mut self) {
        self.expect_exit();
        let mut child = lock(&self.0.child);
        let _ = child.kill();
        let _ = child.wait();
    }

    pub fn has_ended(&self) -> bool {
        self.0.status().is_some()
    }

    pub fn succeeded(&self) -> bool {
        self.0.status().is_some_and(|status| status.success())
    }

    /// Fails the test if the program has exited with an error, whichever exits are allowed.
    #[track_caller]
    pub fn assert_has_not_failed(&self) {
        self.0.assert_exit_is(AllowedExit::Success);
    }

    /// Waits until the program exits.
    pub fn wait(&mut self) {
        self.expect_exit();
        until(
            &format!("{} to exit", self.0.name),
            Duration::from_secs(30),
            || self.has_ended(),
        );
    }
}

impl Drop for Program {
    /// A test that fails once in a hundred runs can only be diagnosed from its output.
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_log(&self.0.log);
        }
        self.kill();
    }
}

impl Process {
    fn status(&self) -> Option<ExitStatus> {
        lock(&self.child).try_wait().unwrap()
    }

    fn expect_effect_of(&self, signal: Signal) {
        if [Signal::TERM, Signal::INT, Signal::QUIT, Signal::KILL].contains(&signal) {
            *lock(&self.allowed) = AllowedExit::Any;
        }
    }

    #[track_caller]
    fn assert_exit_is(&self, allowed: AllowedExit) {
        let Some(status) = self.status() else { return };
        let is_allowed = match allowed {
            AllowedExit::None => false,
            AllowedExit::Success => status.success(),
            AllowedExit::Any => true,
        };
        assert!(
            is_allowed,
            "{} has exited ({status}); {}",
            self.name,
            end_of_log(&self.log)
        );
    }
}

/// Fails the test if one of its servers has exited. Every loop that waits for a server calls this.
#[track_caller]
pub fn assert_servers_run() {
    // Destructors wait too, and a second panic would abort the process before they have cleaned up.
    if std::thread::panicking() {
        return;
    }
    let test = current_test();
    for process in started().iter().filter(|process| process.test == test) {
        process.assert_exit_is(*lock(&process.allowed));
    }
}

/// Sends a signal to any process. If the signal ends a server, that exit does not fail the test.
pub fn send(pid: Pid, signal: Signal) -> rustix::io::Result<()> {
    started()
        .iter()
        .filter(|process| process.pid == pid)
        .for_each(|process| process.expect_effect_of(signal));
    kill_process(pid, signal)
}

/// Kills every process whose working directory is `directory`, whoever has started it, and waits
/// until none is left. A child inherits that directory, so it is found even before it has a command
/// line of its own.
pub fn kill_all_in(directory: &Path) {
    let Ok(directory) = directory.canonicalize() else {
        return;
    };

    let what = format!("the processes in {} to end", directory.display());
    until(&what, Duration::from_secs(30), || {
        let processes = processes_in(&directory);
        for pid in &processes {
            let _ = send(*pid, Signal::KILL);
        }
        processes.is_empty()
    });
}

fn processes_in(directory: &Path) -> Vec<Pid> {
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    entries
        .filter(|entry| {
            std::fs::read_link(entry.path().join("cwd")).is_ok_and(|it| it == directory)
        })
        .filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
        .collect()
}

fn started() -> Vec<Arc<Process>> {
    lock(&STARTED).iter().filter_map(Weak::upgrade).collect()
}

/// Names the test that this thread belongs to. The test harness names a thread after its test.
pub fn current_test() -> String {
    let thread = std::thread::current();
    thread
        .name()
        .map_or_else(|| format!("{:?}", thread.id()), str::to_owned)
}

/// Prints the end of a log, unless it is empty.
pub fn print_log(log: &Path) {
    if std::fs::metadata(log).is_ok_and(|metadata| metadata.len() > 0) {
        eprintln!("{}", end_of_log(log));
    }
}

fn end_of_log(log: &Path) -> String {
    let bytes = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);

    // Patroni logs "no action" in every round.
    let lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.contains("INFO: no action"))
        .collect();
    format!(
        "end of {}:\n{}",
        log.display(),
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    )
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
