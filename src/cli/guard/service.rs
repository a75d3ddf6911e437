//! The running guard's link to systemd.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{env, fs, io, thread};

use pointsman_agent::{Reach, Supervisor, UnitStatus};
use pointsman_install::guard_files::{MARKER, ORDER, START_CONDITION, START_REQUEST, STOP_TIMEOUT};
use pointsman_install::{InstallError, property, systemctl};
use pointsman_log::info;
use pointsman_sys::Systemd;

use super::unit_status;

/// How often systemd is asked whether the host is shutting down, until it answers.
const SHUTDOWN_QUESTIONS: usize = 4;

pub(super) struct Service {
    systemd: Systemd,
    watchdog: Duration,
    /// The guard's own unit.
    own: String,
    /// `None` if the server's unit has `BindsTo=` instead.
    installed: Option<Installed>,
    last_report: Mutex<(bool, String)>,
}

/// The units of `--install`.
struct Installed {
    server: String,
    marker: PathBuf,
    /// Where the server's drop-in records each exit; `None` with the units of an earlier release.
    exit_file: Option<PathBuf>,
}

impl Service {
    /// Makes sure that systemd stops the server when this process ends or hangs. `server`: the
    /// value of `--unit`.
    pub(super) fn find(server: Option<String>) -> Result<Self, String> {
        let systemd = Systemd::new();
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let own = groups
            .lines()
            .filter_map(|line| line.rsplit('/').next())
            .find(|unit| unit.ends_with(".service"));
        let (Some(own), Some(half)) = (own, systemd.watchdog()) else {
            return Err(
                "a guard has to be a systemd service with `Type=notify` and `WatchdogSec=3s`, or \
                 nothing would stop the server if it died or hung: add `--install`"
                    .to_owned(),
            );
        };

        let installed = match (server, env::var_os("RUNTIME_DIRECTORY")) {
            (None, _) => None,
            (Some(_), None) => {
                return Err("`--unit` needs the service that `--install` writes".to_owned());
            }
            (Some(server), Some(directory)) => Some(Installed {
                server,
                marker: PathBuf::from(directory).join(MARKER),
                exit_file: env::var_os("POINTSMAN_EXIT_FILE").map(PathBuf::from),
            }),
        };

        let service = Self {
            systemd,
            watchdog: half * 2,
            own: own.to_owned(),
            installed,
            last_report: Mutex::default(),
        };
        match service.ask_reach().map_err(|why| why.to_string())? {
            Reach::Nothing(why) if service.installed.is_none() => Err(why),
            _ => Ok(service),
        }
    }

    fn ask_reach(&self) -> Result<Reach, InstallError> {
        let own = &self.own;
        let names = match &self.installed {
            None => property(own, "BoundBy")?,
            Some(Installed { server, .. }) => {
                let is_linked = property(own, "ExecStopPost")?.contains(server)
                    && property(server, "ExecStartPre")?.contains(own);
                if is_linked {
                    server.clone()
                } else {
                    String::new()
                }
            }
        };

        if names.is_empty() {
            return Ok(Reach::Nothing(format!(
                "no service is bound to {own}, so that nothing would stop the server: run the \
                 guard's command with `--install`"
            )));
        }

        let groups: Result<Vec<_>, _> = names
            .split_whitespace()
            .map(|unit| property(unit, "ControlGroup"))
            .collect();
        let groups = groups?
            .into_iter()
            .filter(|group| !group.is_empty())
            .map(PathBuf::from)
            .collect();
        Ok(Reach::Units { names, groups })
    }
}

impl Supervisor for Service {
    fn watchdog(&self) -> Duration {
        self.watchdog
    }

    fn report(&self, runs: bool, status: &str, next_within: Duration) {
        self.systemd.alive_for(next_within);
        let mut last = self
            .last_report
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if (last.0, last.1.as_str()) != (runs, status) {
            info!(target: "pointsman::cli::guard", event = "guard.state", runs, "{status}");
            self.systemd.status(status);
            if runs {
                self.systemd.ready();
            }
            *last = (runs, status.to_owned());
        }
    }

    fn delay_stop(&self) {
        self.systemd.stopping_within(STOP_TIMEOUT);
    }

    fn reach(&self) -> Reach {
        self.ask_reach().unwrap_or(Reach::Unknown)
    }

    fn is_armed(&self) -> Option<bool> {
        self.installed.as_ref().map(|it| !it.marker.exists())
    }

    fn set_armed(&self, armed: bool) -> io::Result<()> {
        match &self.installed {
            Some(Installed { marker, .. }) if !armed && !marker.exists() => fs::write(marker, ""),
            Some(Installed { marker, .. }) if armed && marker.exists() => fs::remove_file(marker),
            _ => Ok(()),
        }
    }

    fn require_for_start(&self, file: Option<&Path>) -> io::Result<()> {
        let Some(directory) = self.runtime_directory() else {
            return Ok(());
        };

        let link = directory.join(START_CONDITION);
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        match file {
            Some(file) => std::os::unix::fs::symlink(std::path::absolute(file)?, link),
            None => Ok(()),
        }
    }

    fn unit_status(&self) -> Option<UnitStatus> {
        let installed = self.installed.as_ref()?;
        unit_status::read(&installed.server, installed.exit_file.as_ref()?)
    }

    fn server_command(&self) -> Option<String> {
        property(&self.installed.as_ref()?.server, "ExecStart").ok()
    }

    fn start_server(&self) -> io::Result<()> {
        let directory = self.runtime_directory().ok_or(io::ErrorKind::Unsupported)?;
        fs::write(directory.join(START_REQUEST), "")
    }

    fn is_shutting_down(&self) -> bool {
        // systemd signals every process of the unit, including one that the guard has started in
        // response to its own signal. So a failure says nothing yet.
        for _ in 0..SHUTDOWN_QUESTIONS {
            if let Ok(state) = systemctl(&["show", "--property=SystemState", "--value"]) {
                return state == "stopping";
            }
            thread::sleep(Duration::from_millis(100));
        }
        false
    }

    fn order_file(&self) -> Option<PathBuf> {
        Some(PathBuf::from(env::var_os("STATE_DIRECTORY")?).join(ORDER))
    }

    fn runtime_directory(&self) -> Option<PathBuf> {
        Some(self.installed.as_ref()?.marker.parent()?.to_owned())
    }
}
