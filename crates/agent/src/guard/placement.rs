//! Verifies that the server's process is one that the service manager would stop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::now;
use super::process::ServerProcess;
use super::server::{GuardedServer, Observation, Role};
use super::supervisor::{Reach, Supervisor};

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Where the server runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    /// Not known yet.
    Unknown,
    Stopped,
    /// The service manager stops this process with the guard.
    Inside(ServerProcess),
    /// The server could outlive the guard, for this reason.
    Unverified(Option<ServerProcess>, String),
}

impl Placement {
    pub fn process(&self) -> Option<ServerProcess> {
        match self {
            Self::Inside(process) => Some(*process),
            Self::Unverified(process, _) => *process,
            Self::Unknown | Self::Stopped => None,
        }
    }

    /// Keeps the placement current for as long as a receiver exists. A hanging disk blocks only its own thread.
    /// `beat`: how often the service manager is asked about an unchanged process.
    pub fn watch(
        server: GuardedServer,
        seen: watch::Receiver<Observation>,
        supervisor: Arc<dyn Supervisor>,
        beat: Duration,
    ) -> watch::Receiver<Self> {
        let (report, placement) = watch::channel(Self::Unknown);
        let mut search = Search { server, supervisor, beat, missing_since: None, asked: None };
        std::thread::spawn(move || {
            while !report.is_closed() {
                let seen = seen.borrow().clone();
                if let Some(new) = search.look(&seen).filter(|new| *new != *report.borrow()) {
                    report.send_replace(new);
                }
                std::thread::sleep(LOOK_EVERY);
            }
        });
        placement
    }
}

struct Search {
    server: GuardedServer,
    supervisor: Arc<dyn Supervisor>,
    beat: Duration,
    /// Since when no process has been found.
    missing_since: Option<Duration>,
    /// For which process the service manager was asked last, and when.
    asked: Option<(Option<ServerProcess>, Duration)>,
}

impl Search {
    /// `None` if nothing new is known.
    fn look(&mut self, seen: &Observation) -> Option<Placement> {
        let process = match self.find(seen)? {
            Ok(process) => process,
            Err(why) => {
                self.asked = None;
                return Some(Placement::Unverified(None, why));
            }
        };
        let is_known = self.asked.is_some_and(|(known, _)| known == process);
        if is_known && self.asked.is_some_and(|(_, at)| now() < at + self.beat) {
            return None;
        }
        self.asked = Some((process, now()));
        let why = match (self.supervisor.reach(), process) {
            (Reach::Nothing(why), _) => why,
            (Reach::Unknown, _) if is_known => return None,
            (_, None) => return Some(Placement::Stopped),
            (Reach::Unknown, _) => "systemd does not answer".to_owned(),
            (Reach::Units { names, groups }, Some(found)) => {
                let own = found.control_group()?;
                if groups.iter().any(|group| own.starts_with(group)) {
                    return Some(Placement::Inside(found));
                }
                // The unit of a server that has just ended has no control group any more.
                self.find(seen)?.ok().filter(|again| *again == process)?;
                format!(
                    "process {} runs outside {names}. Stop it, and run `systemctl start {names}`",
                    found.id()
                )
            }
        };
        Some(Placement::Unverified(process, why))
    }

    /// `None` if the server has not answered yet.
    fn find(&mut self, seen: &Observation) -> Option<Result<Option<ServerProcess>, String>> {
        let (file, answered) = match (&self.server, &seen.pid_file, &seen.role) {
            (GuardedServer::Postgres(data), ..) => return Some(ServerProcess::of_postgres(data)),
            (_, Some(known), _) => known,
            (_, None, Role::Unknown(_)) => return None,
            (_, None, _) => return Some(Ok(None)),
        };
        let found = ServerProcess::of_mysql(file);
        self.missing_since = (found == Ok(None)).then(|| self.missing_since.unwrap_or_else(now));
        Some(match self.missing_since {
            Some(since) if since < *answered => Err(format!(
                "the server answers, but {} names no process of it on this host. Run the guard beside the server",
                file.display()
            )),
            _ => found,
        })
    }
}
