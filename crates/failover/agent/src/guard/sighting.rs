//! Watches the server's process and its unit on a thread of its own, because both can block.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_guard::{GuardTerms, ProcessPhase, ServerActivity, ServerSighting};
use tokio::sync::watch;

use super::now;
use super::placement::{Location, Search};
use super::process::{ServerProcess, ServerProgram, postgres_phase};
use super::server::{GuardedServer, Observation};
use super::settings::GuardSettings;
use super::shutdown::ShutdownProgress;
use super::supervisor::{Reach, Supervisor};

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Each question to systemd starts a process. A server that has not changed for this long, such as
/// one that is barred for months, is asked about less often.
const SETTLED_AFTER: Duration = Duration::from_secs(60);
/// A process that has been blocked at every look for this long is frozen. A working one also waits
/// for its disk now and then.
const FROZEN_AFTER: Duration = Duration::from_secs(1);

/// A [`ServerSighting`], with the process that the guard may have to kill.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Sight {
    pub location: Location,
    activity: Option<ServerActivity>,
    is_responsive: bool,
    progress: u32,
    is_data_unused: bool,
}

impl Sight {
    /// Keeps the sight current for as long as a receiver exists. `data`: MySQL's data directory, if
    /// an earlier process has known it.
    pub fn watch(
        settings: &GuardSettings,
        seen: watch::Receiver<Observation>,
        supervisor: Arc<dyn Supervisor>,
        terms: &GuardTerms,
        data: Option<PathBuf>,
    ) -> watch::Receiver<Self> {
        let (report, sight) = watch::channel(Self {
            location: Location::Unknown,
            activity: None,
            is_responsive: false,
            progress: 0,
            is_data_unused: false,
        });
        let server = settings.server.clone();
        let mut watcher = Watcher {
            search: Search::new(
                server.clone(),
                settings.address.clone(),
                Arc::clone(&supervisor),
                terms.idle_beat(),
            ),
            server,
            supervisor,
            terms: terms.clone(),
            data,
            began: now(),
            asked_at: Mono::default(),
            changed_at: now(),
            blocked_since: None,
            shutdown: ShutdownProgress::default(),
        };

        std::thread::spawn(move || {
            while !report.is_closed() {
                let seen = seen.borrow().clone();
                let before = report.borrow().clone();
                let new = watcher.look(&seen, &before);
                if new != before {
                    watcher.changed_at = now();
                    report.send_replace(new);
                }
                std::thread::sleep(LOOK_EVERY);
            }
        });
        sight
    }

    pub fn into_sighting(self) -> ServerSighting {
        ServerSighting {
            placement: self.location.into_placement(),
            activity: self.activity,
            is_responsive: self.is_responsive,
            progress: self.progress,
            is_data_unused: self.is_data_unused,
        }
    }
}

struct Watcher {
    search: Search,
    server: GuardedServer,
    supervisor: Arc<dyn Supervisor>,
    terms: GuardTerms,
    data: Option<PathBuf>,
    began: Mono,
    /// When systemd was last asked for the unit's state.
    asked_at: Mono,
    changed_at: Mono,
    /// Since when the server's process has been blocked at every look.
    blocked_since: Option<Mono>,
    shutdown: ShutdownProgress,
}

impl Watcher {
    fn look(&mut self, seen: &Observation, before: &Sight) -> Sight {
        let location = self
            .search
            .look(seen)
            .unwrap_or_else(|| before.location.clone());
        let is_same_place = location == before.location;

        // The lease of an earlier process has ended after this time, so there is nothing to confirm.
        let may_confirm =
            location == Location::Stopped && now().since(self.began) < self.terms.lease;
        let activity = self
            .activity(seen, &location, is_same_place, before)
            .or(before.activity);
        let written = match (activity, location.process()) {
            (Some(ServerActivity::Stopping), Some(process)) => process.bytes_written(),
            _ => None,
        };

        Sight {
            activity,
            progress: self.shutdown.observe(written, now()),
            is_responsive: self.is_responsive(seen, &location),
            is_data_unused: may_confirm && self.is_data_unused(),
            location,
        }
    }

    /// `None` if nothing new is known.
    fn activity(
        &mut self,
        seen: &Observation,
        location: &Location,
        is_same_place: bool,
        before: &Sight,
    ) -> Option<ServerActivity> {
        if self.terms.is_under_patroni || matches!(location, Location::Unverified(..)) {
            return None;
        }

        let process = self.process_phase(seen, location);
        let is_running =
            process == ProcessPhase::Ready && before.activity == Some(ServerActivity::Running);
        let is_settled = now().since(self.changed_at) > SETTLED_AFTER
            && now().since(self.asked_at) < self.terms.idle_beat()
            && matches!(before.activity, None | Some(ServerActivity::Down(_)));
        if is_same_place && (is_running || is_settled) {
            return None;
        }

        self.asked_at = now();
        ServerActivity::of(process, self.supervisor.unit_status()?)
    }

    /// PostgreSQL is not asked, because each question would start a process and could be logged.
    /// Its sessions continue during a smart shutdown.
    fn is_responsive(&mut self, seen: &Observation, location: &Location) -> bool {
        let is_blocked = location.process().is_some_and(ServerProcess::is_blocked);
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or_else(now));
        let is_frozen = self
            .blocked_since
            .is_some_and(|since| now().since(since) >= FROZEN_AFTER);

        let phase = self.process_phase(seen, location);
        matches!(phase, ProcessPhase::Ready | ProcessPhase::Stopping) && !is_frozen
    }

    fn process_phase(&self, seen: &Observation, location: &Location) -> ProcessPhase {
        let has_process = location.process().is_some();
        match &self.server {
            GuardedServer::Postgres(data) => postgres_phase(data, has_process),
            GuardedServer::Mysql(..) if !has_process => ProcessPhase::Absent {
                has_pid_file: seen
                    .pid_file
                    .as_ref()
                    .is_some_and(|(file, _)| file.exists()),
            },
            GuardedServer::Mysql(..) if seen.has_answered => ProcessPhase::Ready,
            GuardedServer::Mysql(..) => ProcessPhase::Unresponsive,
        }
    }

    /// The sessions of a killed PostgreSQL can outlive its main process, and a process that waits
    /// for a failed disk can outlive SIGKILL.
    fn is_data_unused(&self) -> bool {
        let is_used = match &self.server {
            GuardedServer::Postgres(data) => ServerProgram::Postgres.may_use(Some(data)),
            GuardedServer::Mysql(..) => ServerProgram::Mysql.may_use(self.data.as_deref()),
        };

        !is_used
            && matches!(self.supervisor.reach(), Reach::Units { groups, .. } if groups.is_empty())
    }
}
