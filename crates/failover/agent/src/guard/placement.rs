//! Verifies that the server's process is one that the service manager would stop.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::HostPort;
use pointsman_guard::ServerPlacement;

use super::listeners::AddressWatch;
use super::now;
use super::process::ServerProcess;
use super::server::{GuardedServer, Observation};
use super::supervisor::{Reach, Supervisor};

/// Where the server runs: a [`ServerPlacement`], with the process that the guard may have to kill.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Location {
    /// Not known yet.
    Unknown,
    Stopped,
    /// The service manager stops this process with the guard.
    Inside(ServerProcess),
    /// The server could outlive the guard, for this reason.
    Unverified(Option<ServerProcess>, String),
}

impl Location {
    pub fn process(&self) -> Option<ServerProcess> {
        match self {
            Self::Inside(process) => Some(*process),
            Self::Unverified(process, _) => *process,
            Self::Unknown | Self::Stopped => None,
        }
    }

    pub fn into_placement(self) -> ServerPlacement {
        match self {
            Self::Unknown => ServerPlacement::Unknown,
            Self::Stopped => ServerPlacement::Stopped,
            Self::Inside(_) => ServerPlacement::Inside,
            Self::Unverified(process, why) => ServerPlacement::Unverified {
                has_process: process.is_some(),
                why,
            },
        }
    }
}

/// Finds the server's process, and asks the service manager whether it would stop that process.
pub(super) struct Search {
    server: GuardedServer,
    address: Option<AddressWatch>,
    supervisor: Arc<dyn Supervisor>,
    beat: Duration,
    /// Since when no process has been found.
    missing_since: Option<Mono>,
    /// For which process the service manager was asked last, and when.
    asked: Option<(Option<ServerProcess>, Mono)>,
    /// Its last answer that had the server inside.
    verified: Reach,
}

impl Search {
    /// `beat`: how often the service manager is asked about an unchanged process.
    pub fn new(
        server: GuardedServer,
        address: Option<HostPort>,
        supervisor: Arc<dyn Supervisor>,
        beat: Duration,
    ) -> Self {
        Self {
            server,
            address: address.map(AddressWatch::new),
            supervisor,
            beat,
            missing_since: None,
            asked: None,
            verified: Reach::Unknown,
        }
    }

    /// `None` if nothing new is known.
    pub fn look(&mut self, seen: &Observation) -> Option<Location> {
        if let (None, Some(why)) = (&seen.pid_file, &seen.failure) {
            self.asked = None;
            return Some(match self.supervisor.reach() {
                Reach::Units { names, groups } if groups.is_empty() => Location::Unverified(
                    None,
                    format!("{names} is stopped, but a server may be running: {why}"),
                ),
                _ => Location::Unknown,
            });
        }

        let process = match self.find(seen) {
            Ok(process) => process,
            Err(why) => {
                self.asked = None;
                return Some(Location::Unverified(None, why));
            }
        };

        // MySQL is asked at its address, so the process that was found is the one that serves there.
        if let (GuardedServer::Postgres(data), Some(address)) = (&self.server, &mut self.address)
            && let Some(why) = address.displacement(data, process)
        {
            self.asked = None;
            return Some(Location::Unverified(process, why));
        }

        let is_known = self.asked.is_some_and(|(known, _)| known == process);
        if is_known && self.asked.is_some_and(|(_, at)| now() < at + self.beat) {
            return None;
        }

        self.asked = Some((process, now()));
        let reach = match self.supervisor.reach() {
            Reach::Unknown if is_known => return None,
            Reach::Unknown => self.verified.clone(),
            reach => reach,
        };
        let why = match (reach, process) {
            (Reach::Nothing(why), _) => why,
            (_, None) => return Some(Location::Stopped),
            (Reach::Unknown, _) => "systemd does not answer".to_owned(),
            (Reach::Units { names, groups }, Some(found)) => {
                let own = found.control_group()?;
                if groups.iter().any(|group| own.starts_with(group)) {
                    self.verified = Reach::Units { names, groups };
                    return Some(Location::Inside(found));
                }

                // The unit of a server that has just ended has no control group any more.
                if !found.is_alive() {
                    return None;
                }

                format!(
                    "process {} runs outside {names}. Stop it, and run `systemctl start {names}`",
                    found.id()
                )
            }
        };

        Some(Location::Unverified(process, why))
    }

    fn find(&mut self, seen: &Observation) -> Result<Option<ServerProcess>, String> {
        // A process can outlive its PID file.
        let known = self
            .asked
            .and_then(|(process, _)| process)
            .filter(|it| it.is_alive());
        let (file, answered) = match (&self.server, &seen.pid_file) {
            (GuardedServer::Postgres(data), _) => {
                return Ok(ServerProcess::of_postgres(data)?.or(known));
            }
            (_, Some(named)) => named,
            (_, None) => return Ok(None),
        };

        let found = ServerProcess::of_mysql(file)?.or(known);
        self.missing_since = found
            .is_none()
            .then(|| self.missing_since.unwrap_or_else(now));
        match self.missing_since {
            Some(since) if since < *answered => Err(format!(
                "the server answers, but {} names no process of it on this host. Run the guard \
                 beside the server",
                file.display()
            )),
            _ => Ok(found),
        }
    }
}
