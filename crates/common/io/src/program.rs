//! Runs a program without a shell, in a process group that is killed as a whole at the deadline.
//!
//! The program gets a clean environment: the usual variables about the system and the user, and
//! those that the caller gives. Other variables of the daemon, which may hold credentials, are not
//! passed on.
//!
//! If the daemon itself is killed, systemd ends the program with it (`KillMode=control-group`).
//! Asking the kernel for that (PR_SET_PDEATHSIG) would need unsafe code after the fork.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pointsman_base::marked_lines;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use super::{Deadline, show};

/// Bytes kept of standard output and of standard error, from their ends.
const OUTPUT_BYTES_MAX: usize = 4 * 1024;
/// How long to wait for the outputs to close after the program has ended: a process that it left
/// running may still hold them.
const OUTPUT_LINGERS_MAX: Duration = Duration::from_millis(250);
/// How long to wait for a killed program to end.
const DEATH_TIME_MAX: Duration = Duration::from_secs(2);
/// Variables of the daemon's environment that are passed on, besides `LC_…`.
const PASSED_ON: [&str; 8] = [
    "PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG", "TZ", "TMPDIR",
];

/// How a program ended.
#[derive(Debug)]
pub struct Ended {
    /// Name of the program, as the caller gave it.
    pub name: String,
    /// Exit status; `None` if the program was killed at the deadline.
    pub status: Option<ExitStatus>,
    /// End of standard output, 4 KiB at most: programs report last what went wrong.
    pub stdout: String,
    /// End of standard error, likewise.
    pub stderr: String,
}

impl Ended {
    /// Describes the result, such as "`promote.sh` exited with 1; stderr: …". `after` is the
    /// program's time limit.
    pub fn describe(&self, after: Duration) -> String {
        let mut description = match self.status.map(|status| (status.code(), status.signal())) {
            None => format!(
                "`{}` timed out after {} and was killed",
                self.name,
                show(after)
            ),
            Some((Some(code), _)) => format!("`{}` exited with {code}", self.name),
            Some((None, Some(signal))) => format!("`{}` was killed by signal {signal}", self.name),
            Some((None, None)) => format!("`{}` ended", self.name),
        };

        for (name, output) in [("stderr", &self.stderr), ("stdout", &self.stdout)] {
            if !output.is_empty() {
                description.push_str(&format!("; {name}: {output}"));
            }
        }

        marked_lines(&description)
    }
}

/// Why a program could not be run.
#[derive(Debug)]
pub enum NotRun {
    /// The program did not start.
    Start(io::Error),
    /// The program started, but its exit status could not be read.
    Wait(io::Error),
}

/// Runs a program until it ends. At the deadline its whole process group is killed.
///
/// # Errors
/// There is no such program, or the system does not allow to run it.
pub async fn run(
    program: &str,
    arguments: &[String],
    environment: impl IntoIterator<Item = (String, String)>,
    deadline: Deadline,
) -> Result<Ended, NotRun> {
    run_for(OUTPUT_BYTES_MAX, program, arguments, environment, deadline).await
}

/// Like [`run`], for a program whose output is needed: keeps up to `output_max` bytes of it.
///
/// # Errors
/// As for [`run`].
pub async fn run_for(
    output_max: usize,
    program: &str,
    arguments: &[String],
    environment: impl IntoIterator<Item = (String, String)>,
    deadline: Deadline,
) -> Result<Ended, NotRun> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env_clear()
        .envs(passed_on())
        .envs(environment)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    let mut child = command.spawn().map_err(NotRun::Start)?;
    let group = Group::of(&child);
    let stdout = Tail::of(child.stdout.take(), output_max);
    let stderr = Tail::of(child.stderr.take(), OUTPUT_BYTES_MAX);

    let status = match deadline.bound(child.wait()).await {
        Ok(status) => {
            // Processes that the program left running may continue. The group's id may be reused
            // from here on, so it must not be killed.
            group.leave();
            Some(status.map_err(NotRun::Wait)?)
        }
        Err(_) => {
            // Killed before the child is reaped: until then the group's id cannot belong to another
            // group.
            drop(group);
            let _ = tokio::time::timeout(DEATH_TIME_MAX, child.wait()).await;
            None
        }
    };

    Ok(Ended {
        name: program.to_owned(),
        status,
        stdout: stdout.text().await,
        stderr: stderr.text().await,
    })
}

fn passed_on() -> impl Iterator<Item = (String, String)> {
    let is_usual = |name: &str| PASSED_ON.contains(&name) || name.starts_with("LC_");
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(move |(name, _)| is_usual(name))
}

/// The process group of a child, killed as a whole when dropped.
struct Group(Option<Pid>);

impl Group {
    /// The child leads its group, so the group has the child's id.
    fn of(child: &Child) -> Self {
        Self(child.id().and_then(|id| Pid::from_raw(id.cast_signed())))
    }

    fn leave(mut self) {
        self.0 = None;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // An error means that the group is already gone.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Keeps the last bytes of an output while it is read.
struct Tail {
    kept: Arc<Mutex<Vec<u8>>>,
    reading: JoinHandle<()>,
}

impl Tail {
    /// Reads on past the limit, so that a full pipe does not block the program.
    fn of(output: Option<impl AsyncRead + Unpin + Send + 'static>, bytes_max: usize) -> Self {
        let kept = Arc::new(Mutex::new(Vec::new()));
        let writing = Arc::clone(&kept);
        let reading = tokio::spawn(async move {
            let Some(mut output) = output else { return };
            let mut chunk = [0; 4096];
            while let Ok(read @ 1..) = output.read(&mut chunk).await {
                let mut kept = writing.lock().unwrap_or_else(PoisonError::into_inner);
                kept.extend_from_slice(&chunk[..read]);
                let surplus = kept.len().saturating_sub(bytes_max);
                kept.drain(..surplus);
            }
        });
        Self { kept, reading }
    }

    /// The bytes kept, once the output is closed or [`OUTPUT_LINGERS_MAX`] has passed.
    async fn text(mut self) -> String {
        if tokio::time::timeout(OUTPUT_LINGERS_MAX, &mut self.reading)
            .await
            .is_err()
        {
            self.reading.abort();
        }
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(&kept).trim().to_owned()
    }
}
