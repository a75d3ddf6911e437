//! The duties and limits of a daemon that is the main process of a container.

use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{Pid, WaitOptions, getpid, waitpid};

const COLLECT_EVERY: Duration = Duration::from_secs(1);
/// The programs that `docker run --init` and common images use as process 1. They exit with their
/// first child.
const CONTAINER_INITS: [&str; 5] = [
    "catatonit",
    "docker-init",
    "dumb-init",
    "podman-init",
    "tini",
];

/// Whether the end of this process ends all others, and so also a successor.
pub fn ends_container() -> bool {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let has_container_init = CONTAINER_INITS.contains(&read("/proc/1/comm").trim());

    // Later children are orphans, such as a daemon that a shell has left running.
    let children = read("/proc/1/task/1/children");
    let is_first_child = children.split(' ').next() == Some(&getpid().to_string());

    getpid().is_init() || (has_container_init && is_first_child)
}

/// As process 1, the daemon inherits the children of every program that it kills. They would stay
/// as zombies until no process can start any more.
///
/// # Errors
/// The thread cannot be started.
pub fn collect_orphans() -> io::Result<()> {
    if !getpid().is_init() {
        return Ok(());
    }

    let collector = thread::Builder::new().name("orphans".to_owned());
    collector.spawn(|| {
        loop {
            thread::sleep(COLLECT_EVERY);
            for process in processes().filter(|it| !may_be_own_child(*it)) {
                // This does nothing if the process still runs, or has another parent.
                let _ = waitpid(Some(process), WaitOptions::NOHANG);
            }
        }
    })?;
    Ok(())
}

fn processes() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

/// A check needs the exit status of its own program. The daemon starts each program as the leader
/// of a new process group, and never in a new session.
fn may_be_own_child(process: Pid) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{process}/stat")) else {
        return true;
    };

    // After the name, which can have spaces: the state, the parent, the group and the session.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let fields = Vec::from_iter(fields.split_whitespace().take(4));
    let id = process.to_string();
    match fields[..] {
        ["Z", _, group, session] => group == id && session != id,
        _ => true,
    }
}
