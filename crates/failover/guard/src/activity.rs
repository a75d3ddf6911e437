//! Determines what a server is doing, from its process and its unit.

/// What a server is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerActivity {
    /// It has finished its start.
    Running,
    /// It is starting, or its unit is about to start it.
    Starting,
    /// Somebody has asked it to stop.
    Stopping,
    /// It does not run, and its unit will not start it.
    Down(ServerEnding),
}

/// Why a server does not run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerEnding {
    /// Somebody has stopped it, or has never started it.
    Deliberate,
    /// Its process has died without a stop job, and could not remove its PID file.
    Crash,
    /// It has failed to start, or has shut itself down because of an error.
    Failure,
}

/// What the server's process shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessPhase {
    /// There is no process.
    Absent {
        /// The PID file still exists.
        has_pid_file: bool,
    },
    /// The server says that it is starting.
    Starting,
    /// The server says that it is ready.
    Ready,
    /// The server says that it is shutting down.
    Stopping,
    /// The process exists, and says nothing.
    Unresponsive,
}

/// What systemd knows about the server's unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnitStatus {
    /// The unit's state.
    pub phase: UnitPhase,
    /// The job that is waiting or running.
    pub job: Option<UnitJob>,
    /// How the unit last ended; `None` if it has not since its last start.
    pub last_exit: Option<UnitExit>,
}

/// systemd's `ActiveState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitPhase {
    /// The unit is starting, or waits for its own restart.
    Activating,
    /// The unit runs.
    Active,
    /// The unit is stopping.
    Deactivating,
    /// The unit is inactive or has failed.
    Inactive,
}

/// A job of systemd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitJob {
    /// A start, including the second half of a restart.
    Start,
    /// A stop, including the first half of a restart.
    Stop,
}

/// What the unit's drop-in has recorded when the server ended. Only then can systemd still tell
/// whether somebody had asked for a stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnitExit {
    /// The job that was running.
    pub job: Option<UnitJob>,
    /// A signal has ended the main process.
    pub was_killed: bool,
    /// The main process has exited with status 0.
    pub has_succeeded: bool,
}

impl ServerActivity {
    /// `None` while systemd has yet to deal with a process that has ended.
    pub fn of(process: ProcessPhase, unit: UnitStatus) -> Option<Self> {
        if process == ProcessPhase::Stopping || unit.job == Some(UnitJob::Stop) {
            return Some(Self::Stopping);
        }
        if process == ProcessPhase::Ready {
            return Some(Self::Running);
        }
        if process == ProcessPhase::Starting
            || unit.job == Some(UnitJob::Start)
            || unit.phase == UnitPhase::Activating
        {
            return Some(Self::Starting);
        }

        match (process, unit.phase) {
            (ProcessPhase::Absent { has_pid_file }, UnitPhase::Inactive) => {
                Some(Self::Down(ServerEnding::of(unit.last_exit, has_pid_file)))
            }
            (ProcessPhase::Absent { .. }, _) => None,
            // MySQL tells systemd when it has received the statement SHUTDOWN.
            (_, UnitPhase::Deactivating) => Some(Self::Stopping),
            _ => Some(Self::Running),
        }
    }
}

impl ServerEnding {
    fn of(exit: Option<UnitExit>, has_pid_file: bool) -> Self {
        let Some(exit) = exit else {
            return Self::Deliberate;
        };

        match exit.job {
            Some(UnitJob::Stop) => Self::Deliberate,
            Some(UnitJob::Start) => Self::Failure,
            None if exit.has_succeeded => Self::Deliberate,
            // Debian's unit removes the PID file of a killed PostgreSQL before a guard can see it.
            None if exit.was_killed || has_pid_file => Self::Crash,
            None => Self::Failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_exit(job: Option<UnitJob>, how: &str, has_pid_file: bool) -> Option<ServerActivity> {
        let unit = UnitStatus {
            phase: UnitPhase::Inactive,
            job: None,
            last_exit: Some(UnitExit {
                job,
                was_killed: how == "killed",
                has_succeeded: how == "status 0",
            }),
        };
        ServerActivity::of(ProcessPhase::Absent { has_pid_file }, unit)
    }

    #[test]
    fn only_a_death_without_a_job_is_a_crash() {
        use ServerEnding::{Crash, Deliberate, Failure};

        let table = [
            ("kill -9", None, "killed", false, Crash),
            ("MySQL's signal handler", None, "status 2", true, Crash),
            ("pg_ctl stop", None, "status 0", false, Deliberate),
            (
                "a stop that timed out",
                Some(UnitJob::Stop),
                "killed",
                true,
                Deliberate,
            ),
            ("a failed recovery", None, "status 1", false, Failure),
            (
                "a mistyped setting",
                Some(UnitJob::Start),
                "status 1",
                false,
                Failure,
            ),
        ];
        for (event, job, how, has_pid_file, ending) in table {
            let activity = after_exit(job, how, has_pid_file);
            assert_eq!(activity, Some(ServerActivity::Down(ending)), "{event}");
        }
    }

    #[test]
    fn a_unit_that_cleans_up_after_a_crash_shows_no_stop_on_purpose() {
        let activity = |phase| {
            let unit = UnitStatus {
                phase,
                job: None,
                last_exit: None,
            };
            ServerActivity::of(ProcessPhase::Absent { has_pid_file: true }, unit)
        };

        assert_eq!(activity(UnitPhase::Deactivating), None);
        assert_eq!(
            activity(UnitPhase::Activating),
            Some(ServerActivity::Starting)
        );
    }
}
