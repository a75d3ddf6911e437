//! Finds the process of a database server on this host, through /proc.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use pointsman_guard::ProcessPhase;
use rustix::process::{Pid, Signal, getuid, kill_process};

use super::now;

/// The unit of the times in /proc, on every architecture that Pointsman supports.
const TICK_MILLIS: u64 = 10;

/// The programs of a database system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerProgram {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl ServerProgram {
    fn names(self) -> [&'static str; 2] {
        match self {
            Self::Postgres => ["postgres", "postmaster"],
            Self::Mysql => ["mysqld", "mariadbd"],
        }
    }

    /// The main processes of all such servers on this host.
    pub fn servers(self) -> impl Iterator<Item = ServerProcess> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes = entries.filter_map(move |entry| self.process(entry.file_name().to_str()?));
        processes.filter(move |it| {
            it.status("PPid")
                .is_some_and(|parent| self.process(&parent).is_none())
        })
    }

    /// Whether any process of this program may be using a data directory; without one, whether
    /// there is any such process. A process that cannot be inspected counts.
    pub(super) fn may_use(self, data: Option<&Path>) -> bool {
        let Ok(entries) = fs::read_dir("/proc") else {
            return true;
        };

        let mut processes = entries
            .flatten()
            .filter_map(|entry| self.named(entry.file_name().to_str()?));
        processes.any(|process| {
            // The first thread of a killed process can be gone while another waits for the disk.
            let is_gone = process.status("State").is_none_or(|state| state == "Z")
                && process.status("Threads").is_none_or(|count| count == "1");
            !is_gone && data.and_then(|data| process.works_in(data)) != Some(false)
        })
    }

    /// `None` if the process has ended, or its number belongs to another program.
    fn process(self, id: &str) -> Option<ServerProcess> {
        let process = self.named(id)?;
        // A dying process first gives up its memory, which can take seconds. Meanwhile it cannot be
        // inspected, and would look like another user's server.
        process.status("VmSize").and(Some(process))
    }

    /// Like [`Self::process`], but the process may be a zombie.
    fn named(self, id: &str) -> Option<ServerProcess> {
        let id = Pid::from_raw(id.trim().parse().ok().filter(|id| *id > 0)?)?;
        let process = ServerProcess { id, program: self };
        let name = process.status("Name")?;
        self.is_name(&name).then_some(process)
    }

    /// Builds of a server have suffixes, as in `mysqld-debug` and `postgres15`. Its tools have an
    /// underscore, as in `postgres_exporter` and `mysqld_safe`, or are exporters under another
    /// name. The kernel keeps only 15 characters.
    fn is_name(self, name: &str) -> bool {
        let mut suffixes = self
            .names()
            .into_iter()
            .flat_map(|it| name.strip_prefix(it));
        suffixes.any(|suffix| {
            let is_tool = suffix.starts_with(|it: char| it == '_' || it.is_ascii_alphabetic());
            !is_tool && !suffix.starts_with("-exp")
        })
    }
}

/// The main process of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerProcess {
    id: Pid,
    program: ServerProgram,
}

impl ServerProcess {
    /// The PostgreSQL that serves a data directory.
    ///
    /// # Errors
    /// Its PID file cannot be read.
    pub fn of_postgres(data: &Path) -> Result<Option<Self>, String> {
        // A negative number is a server in single-user mode, which has no clients. pg_rewind starts
        // one.
        let Some(id) = first_line(&data.join("postmaster.pid"))?.filter(|id| !id.starts_with('-'))
        else {
            return Ok(None);
        };

        let named = ServerProgram::Postgres
            .process(&id)
            .filter(|it| it.works_in(data) != Some(false));
        if named.is_some() {
            return Ok(named);
        }

        // The file is left from a crash, or has a number from the namespace of a container.
        let servers: Vec<_> = ServerProgram::Postgres.servers().collect();
        let found = servers.iter().find(|it| it.works_in(data) == Some(true));
        match servers
            .iter()
            .find(|it| it.directory().is_none() && it.is_of_own_user() && it.is_alive())
        {
            Some(hidden) if found.is_none() => Err(format!(
                "process {} cannot be inspected. Run the guard with the server's group",
                hidden.id()
            )),
            _ => Ok(found.copied()),
        }
    }

    pub(super) fn is_alive(self) -> bool {
        self.program.process(&self.id().to_string()).is_some()
    }

    pub(super) fn of_mysql(pid_file: &Path) -> Result<Option<Self>, String> {
        Ok(first_line(pid_file)?.and_then(|id| ServerProgram::Mysql.process(&id)))
    }

    /// The number of the process.
    pub fn id(self) -> i32 {
        self.id.as_raw_nonzero().get()
    }

    /// The number of its user.
    pub fn user(self) -> Option<String> {
        self.status("Uid")
    }

    pub(super) fn is_of_own_user(self) -> bool {
        self.user() == Some(getuid().as_raw().to_string())
    }

    pub(super) fn is_named_by_pid_file(self, data: &Path) -> bool {
        first_line(&data.join("postmaster.pid")) == Ok(Some(self.id().to_string()))
    }

    /// How long ago it has started; `None` if it has ended.
    pub(super) fn age(self) -> Option<Duration> {
        process_age(self.id())
    }

    /// Whether it cannot run now: it is stopped by a signal, a debugger or its control group, or it
    /// waits for a disk.
    pub(super) fn is_blocked(self) -> bool {
        let is_group_frozen = || {
            let group = self.control_group()?;
            let events = format!("/sys/fs/cgroup{}/cgroup.events", group.display());
            Some(fs::read_to_string(events).ok()?.contains("frozen 1"))
        };

        matches!(self.status("State").as_deref(), Some("T" | "t" | "D"))
            || is_group_frozen() == Some(true)
    }

    /// Whether it has the socket with this inode open.
    pub fn has_socket(self, inode: u64) -> bool {
        let socket = PathBuf::from(format!("socket:[{inode}]"));
        let mut files = fs::read_dir(self.file("fd"))
            .into_iter()
            .flatten()
            .flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == socket))
    }

    /// Its working directory, which is the data directory.
    pub fn directory(self) -> Option<PathBuf> {
        fs::read_link(self.file("cwd")).ok()
    }

    /// The path of its program, even if an upgrade has replaced the file.
    pub fn executable(self) -> Option<PathBuf> {
        Some(
            fs::read_link(self.file("exe"))
                .ok()?
                .to_str()?
                .trim_end_matches(" (deleted)")
                .into(),
        )
    }

    /// Its control group in systemd's hierarchy; `None` if it has ended.
    pub fn control_group(self) -> Option<PathBuf> {
        let text = fs::read_to_string(self.file("cgroup")).ok()?;
        let after = |prefix: &str| {
            text.lines()
                .find_map(|line| Some(line.split_once(prefix)?.1))
        };

        // With cgroup v1, the unified hierarchy may exist without being used.
        after("0::")
            .filter(|group| *group != "/")
            .or_else(|| after(":name=systemd:"))
            .or(Some("/"))
            .map(PathBuf::from)
    }

    /// Ends the server without waiting for its clients or its disk.
    pub(super) fn kill(self) {
        // The sessions of a killed postmaster would continue.
        let signal = if self.program == ServerProgram::Postgres {
            Signal::QUIT
        } else {
            Signal::KILL
        };
        let _ = kill_process(self.id, signal);
    }

    /// How many bytes the server's processes have written, including those that have ended.
    pub(super) fn bytes_written(self) -> Option<u64> {
        let of = |process: Self| {
            let text = fs::read_to_string(process.file("io")).ok()?;
            let value = text.lines().find_map(|line| line.strip_prefix("wchar:"))?;
            value.trim().parse::<u64>().ok()
        };

        // Not every kernel lists the children of a process.
        let id = self.id().to_string();
        let entries = fs::read_dir("/proc").ok()?.flatten();
        let processes = entries.filter_map(|entry| self.program.named(entry.file_name().to_str()?));
        let children = processes.filter(|it| it.status("PPid").as_ref() == Some(&id));
        Some(of(self)? + children.filter_map(of).sum::<u64>())
    }

    pub(super) fn works_in(self, directory: &Path) -> Option<bool> {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        Some(identity(&self.file("cwd"))? == identity(directory)?)
    }

    fn status(self, field: &str) -> Option<String> {
        let text = fs::read_to_string(self.file("status")).ok()?;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
        value.split_whitespace().next().map(str::to_owned)
    }

    fn file(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.id()).into()
    }
}

/// How long ago a process has started; `None` if it has ended.
pub(crate) fn process_age(id: i32) -> Option<Duration> {
    // The start is the 22nd field. The second one is the name, which may contain anything.
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    let (_, after_name) = text.rsplit_once(')')?;
    let ticks: u64 = after_name.split_whitespace().nth(19)?.parse().ok()?;

    let started = Duration::from_millis(ticks * TICK_MILLIS);
    Some(now().0.saturating_sub(started))
}

/// What PostgreSQL says about itself, in the eighth line of its PID file.
pub(crate) fn postgres_phase(data: &Path, has_process: bool) -> ProcessPhase {
    let text = fs::read_to_string(data.join("postmaster.pid"));

    // The sessions of a killed server outlive it, and then look like main processes. Debian's unit
    // has removed the PID file by then.
    let is_removed = text
        .as_ref()
        .is_err_and(|why| why.kind() == io::ErrorKind::NotFound);
    if !has_process || is_removed {
        return ProcessPhase::Absent {
            has_pid_file: text.is_ok(),
        };
    }

    match text.unwrap_or_default().lines().nth(7).map(str::trim) {
        Some("ready" | "standby") => ProcessPhase::Ready,
        Some("starting") => ProcessPhase::Starting,
        Some("stopping") => ProcessPhase::Stopping,
        _ => ProcessPhase::Unresponsive,
    }
}

fn first_line(file: &Path) -> Result<Option<String>, String> {
    match fs::read(file) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes)
            .lines()
            .next()
            .map(str::to_owned)),
        Err(why) if why.kind() == io::ErrorKind::PermissionDenied => Err(format!(
            "cannot read {}: {why}. Run the guard as the server's user",
            file.display()
        )),
        // The file is missing, or its disk has failed. Then no new server can start.
        Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tool_with_a_similar_name_is_no_server() {
        for name in ["postgres", "postmaster", "postgres15"] {
            assert!(ServerProgram::Postgres.is_name(name), "{name}");
        }
        for name in ["postgres_export", "postgres-export", "postgrest"] {
            assert!(!ServerProgram::Postgres.is_name(name), "{name}");
        }
        for name in ["mysqld", "mysqld-debug", "mariadbd"] {
            assert!(ServerProgram::Mysql.is_name(name), "{name}");
        }
        for name in ["mysqld_exporter", "mysqld_safe", "mysqldump"] {
            assert!(!ServerProgram::Mysql.is_name(name), "{name}");
        }
    }

    #[test]
    fn a_session_that_outlives_its_server_is_no_server() {
        let without_pid_file = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert_eq!(
            postgres_phase(without_pid_file, true),
            ProcessPhase::Absent {
                has_pid_file: false
            }
        );
    }
}
