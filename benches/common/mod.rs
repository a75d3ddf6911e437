//! Helpers for the benches: pinning processes to a core, measuring their CPU time and memory, and
//! statistics.
#![allow(dead_code, reason = "each bench takes what it needs")]

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Core that servers run on.
pub const SERVER_CORE: &str = "0";
/// Core that clients run on.
pub const CLIENT_CORE: &str = "1";

/// Pins all threads of this process to the client's core.
pub fn pin_to_client_core() {
    let this = std::process::id().to_string();
    let pinned = Command::new("taskset")
        .args(["-a", "-p", "-c", CLIENT_CORE, &this])
        .stdout(Stdio::null())
        .status();
    assert!(
        pinned.is_ok_and(|status| status.success()),
        "needs taskset(1) and two cores"
    );
}

/// CPU time of these processes in nanoseconds, including time in the kernel, as the scheduler
/// counted it for each of their threads.
pub fn cpu_ns(processes: &[u32]) -> u64 {
    let tasks = |pid: &u32| {
        fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten()
    };
    let spent = processes.iter().flat_map(tasks).filter_map(|task| {
        let text = fs::read_to_string(task.ok()?.path().join("schedstat")).ok()?;
        text.split(' ').next()?.parse::<u64>().ok()
    });
    spent.sum()
}

/// Memory of these processes in bytes; what they share counts once (PSS).
pub fn pss(processes: &[u32]) -> u64 {
    memory(processes, "Pss:")
}

/// Memory of these processes in bytes that no file backs, so that the kernel cannot drop it.
pub fn anonymous(processes: &[u32]) -> u64 {
    memory(processes, "Anonymous:")
}

fn memory(processes: &[u32], field: &str) -> u64 {
    let of = |pid: &u32| {
        let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
        let line = text.lines().find_map(|line| line.strip_prefix(field))?;
        line.trim().trim_end_matches(" kB").parse::<u64>().ok()
    };
    processes.iter().filter_map(of).sum::<u64>() * 1024
}

/// Keeps the servers' core busy at the lowest priority (SCHED_IDLE, sched(7)) as long as it lives.
/// On a virtual machine the host gives an idle core to other guests, and getting it back takes
/// longer than any server's work. The busy process ends with this one, however that ends.
pub struct Awake(std::process::Child);

impl Awake {
    pub fn keep() -> Self {
        let mut command = Command::new("chrt");
        let spin = format!(
            "while kill -0 {} 2>/dev/null; do :; done",
            std::process::id()
        );
        command.args(["-i", "0", "taskset", "-c", SERVER_CORE, "sh", "-c", &spin]);
        Self(command.spawn().expect("needs chrt(1)"))
    }
}

impl Drop for Awake {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Time for which the host gave this virtual machine's cores to other guests, in hundredths of a
/// second ("steal" in proc_stat(5)).
pub fn stolen() -> u64 {
    let text = fs::read_to_string("/proc/stat").expect("Linux has it");
    let line = text.lines().next().unwrap_or_default();
    line.split_whitespace()
        .nth(8)
        .and_then(|ticks| ticks.parse().ok())
        .unwrap_or_default()
}

/// Mean, and half the width of its 95 % confidence interval.
pub fn spread(values: impl IntoIterator<Item = f64>) -> (f64, f64) {
    let values: Vec<_> = values.into_iter().collect();
    let n = values.len() as f64;
    let mean = values.iter().sum::<f64>() / n;
    let variance = values
        .iter()
        .map(|value| (value - mean).powi(2))
        .sum::<f64>()
        / (n - 1.0).max(1.0);

    // Student's t for two to ten values. It is smaller for more, so that the interval is then too
    // wide rather than too narrow.
    const T: [f64; 9] = [12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26];
    (
        mean,
        T[values.len().clamp(2, 10) - 2] * (variance / n).sqrt(),
    )
}

/// Median and its 95 % confidence interval, from the order of the values alone, so that a few
/// outliers from when the machine was busy change neither.
pub fn median(
    values: impl IntoIterator<Item = f64>,
) -> Option<(f64, std::ops::RangeInclusive<f64>)> {
    let mut values: Vec<_> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let last = values.len().checked_sub(1)?;
    let n = values.len() as f64;
    let outside = (n / 2.0 - 0.98 * n.sqrt()).max(0.0) as usize;
    let middle = (values[last / 2] + values[values.len() / 2]) / 2.0;
    Some((middle, values[outside]..=values[last - outside]))
}

/// A control group that limits the CPU time of processes. Requires root and a writable cgroup file
/// system, version 1 or 2.
pub struct Group(PathBuf);

impl Group {
    /// Creates an empty group that may use `percent` of one core.
    pub fn new(percent: u32) -> Self {
        const PERIOD_US: u32 = 10_000;
        let quota = PERIOD_US * percent / 100;
        let v1 = PathBuf::from("/sys/fs/cgroup/cpu");
        let is_v1 = v1.join("cpu.cfs_quota_us").exists() || v1.join("tasks").exists();
        let root = if is_v1 {
            v1
        } else {
            PathBuf::from("/sys/fs/cgroup")
        };
        let group = Self(root.join(format!("pointsman-bench-{}", std::process::id())));
        fs::create_dir(&group.0)
            .expect("--quota takes root and a cgroup file system that is writable");
        if is_v1 {
            group.write("cpu.cfs_period_us", &PERIOD_US.to_string());
            group.write("cpu.cfs_quota_us", &quota.to_string());
        } else {
            group.write("cpu.max", &format!("{quota} {PERIOD_US}"));
        }

        group
    }

    /// Moves processes into the group.
    pub fn hold(&self, processes: &[u32]) {
        for pid in processes {
            self.write("cgroup.procs", &pid.to_string());
        }
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.join(file), text).expect("the group takes its limits and members");
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // Move the processes to the parent group, because only an empty group can be removed.
        if let (Ok(members), Some(above)) = (
            fs::read_to_string(self.0.join("cgroup.procs")),
            self.0.parent(),
        ) {
            for member in members.lines() {
                let _ = fs::write(above.join("cgroup.procs"), member);
            }
        }
        let _ = fs::remove_dir(&self.0);
    }
}
