//! The guard process on a server's host: connects [`Guard`] to etcd, the sites, the server and the
//! service manager.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_etcd_protocol::{ConnectionChoice, EtcdAnswer};
use pointsman_guard::{Guard, GuardOutput, GuardRequestId};
use pointsman_io::etcd::{Connection, EtcdError};
use pointsman_io::{Clock, watched_ca_ends, watched_file_ends};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::member_certificates::MemberCertificates;
use super::note::Note;
use super::process::ServerProcess;
use super::server::GuardedServer;
use super::settings::GuardSettings;
use super::sighting::Sight;
use super::supervisor::Supervisor;
use super::{now, wal_end};
use crate::Patronictl;

/// How long systemd may take to say whether it is shutting down. Without an answer, the guard
/// withdraws.
const SHUTDOWN_SHOWS_WITHIN: Duration = Duration::from_millis(1500);
/// How often the guard's certificate is read, which may have been renewed.
const READ_CERTIFICATE_EVERY: Duration = Duration::from_secs(30);

/// A running guard, and the requests that it has under way.
struct Keeper {
    guard: Guard,
    settings: GuardSettings,
    supervisor: Arc<dyn Supervisor>,
    etcd: Arc<Connection>,
    /// The server's process, if it has been found.
    process: Option<ServerProcess>,
    requests: JoinSet<(GuardRequestId, Result<EtcdAnswer, EtcdError>)>,
    /// The questions to the sites, to Patroni and to systemd, and the positions on their way to etcd.
    questions: JoinSet<Input>,
    patroni: Option<Patronictl>,
    note: Note,
    /// When the guard's own certificate or its CA expires.
    login_ends: Option<Timestamp>,
    members: MemberCertificates,
}

impl GuardSettings {
    /// Keeps the lease until the server must stop, or this process gets SIGTERM and has withdrawn.
    ///
    /// # Errors
    /// The reason why the server must stop.
    pub async fn keep(self, supervisor: Arc<dyn Supervisor>) -> Result<(), String> {
        let mut terminate = signal(SignalKind::terminate()).map_err(|why| why.to_string())?;
        let is_armed = supervisor.is_armed();
        let patroni = supervisor
            .server_command()
            .and_then(|it| Patronictl::of_command(&it));
        let terms = self.terms(supervisor.watchdog(), is_armed.is_some(), patroni.is_some());
        let (note, mut predecessor) =
            Note::take(supervisor.runtime_directory(), is_armed != Some(false));
        predecessor.forced = supervisor
            .order_file()
            .and_then(|file| serde_json::from_slice(&std::fs::read(file).ok()?).ok());

        let seen = self.server.clone().watch().await;
        let mut sight = Sight::watch(
            &self,
            seen.clone(),
            Arc::clone(&supervisor),
            &terms,
            note.data(),
        );

        let wal = match &self.server {
            GuardedServer::Postgres(data) => Some(wal_end::watch(data.clone(), seen.clone())),
            GuardedServer::Mysql(..) => None,
        };
        let role = seen.borrow().role.clone();
        let mut keeper = Keeper {
            guard: Guard::new(terms, role, predecessor, now()),
            etcd: Arc::new(Connection::new(self.store.clone())),
            settings: self,
            supervisor,
            process: None,
            requests: JoinSet::new(),
            questions: JoinSet::new(),
            patroni,
            note,
            login_ends: None,
            members: MemberCertificates::default(),
        };
        keeper.read_certificate(Duration::ZERO);
        keeper.ask_members(Duration::ZERO);

        loop {
            if let Some(result) = keeper.perform_outputs() {
                return result;
            }

            let wait = keeper.guard.poll_timeout(now()).since(now());
            let input = tokio::select! {
                () = tokio::time::sleep(wait) => Input::Timeout,
                _ = terminate.recv() => Input::Terminate,
                Ok(()) = sight.changed() => Input::Sight(sight.borrow().clone()),
                Some(Ok((id, response))) = keeper.requests.join_next() => Input::Response(id, response),
                Some(Ok(answer)) = keeper.questions.join_next() => answer,
            };

            let observation = seen.borrow().clone();
            keeper.guard.set_role(observation.role);
            let log = match &wal {
                Some(wal) => wal.borrow().clone(),
                None => observation.log,
            };
            if let Some(log) = log {
                keeper.guard.set_log(log, Clock.now().wall, now());
            }

            keeper.handle(input);
            keeper
                .note
                .record_server(keeper.process.is_some(), observation.data);
        }
    }
}

enum Input {
    Timeout,
    /// The signal has arrived, and its reason is not known yet.
    Terminate,
    Stop,
    Shutdown,
    Sight(Sight),
    /// Whether Patroni's cluster is a standby cluster.
    Patroni(bool),
    Response(GuardRequestId, Result<EtcdAnswer, EtcdError>),
    SitesAlone(Mono),
    CertificateEnds(CertificateEnds),
    MemberCertificates(MemberCertificates),
}

/// When the certificates expire with which the guard reaches etcd.
#[derive(Default)]
struct CertificateEnds {
    own: Option<Timestamp>,
    ca: Option<Timestamp>,
}

impl Keeper {
    fn handle(&mut self, input: Input) {
        match input {
            Input::Timeout => self.guard.handle_timeout(now()),
            Input::Terminate => self.ask_why_terminated(),
            Input::Stop => self.guard.handle_stop(now()),
            Input::Shutdown => self.guard.handle_shutdown(now()),
            Input::Sight(sight) => {
                self.process = sight.location.process();
                self.guard.handle_sighting(sight.into_sighting(), now());
            }
            Input::Patroni(is_standby_cluster) => {
                self.guard.handle_patroni(is_standby_cluster, now());
            }
            Input::Response(id, response) => self.guard.handle_response(id, response, now()),
            Input::SitesAlone(asked_at) => self.guard.handle_sites_alone(asked_at, now()),
            Input::CertificateEnds(ends) => {
                self.guard.set_certificate_end(ends.own);
                self.login_ends = ends.own.into_iter().chain(ends.ca).min();
                self.set_access_end();
                self.read_certificate(READ_CERTIFICATE_EVERY);
            }
            Input::MemberCertificates(members) => {
                self.members = members;
                self.set_access_end();
                self.ask_members(self.members.pause(Clock.now().wall));
            }
        }
    }

    fn set_access_end(&mut self) {
        let ends = [self.login_ends, self.members.quorum_ends()];
        let first = ends.into_iter().flatten().min();
        self.guard.set_access_end(first.map(on_guards_clock));
    }

    fn ask_members(&mut self, after: Duration) {
        let store = self.settings.store.clone();
        let members = self.members.clone();

        self.questions.spawn(async move {
            tokio::time::sleep(after).await;
            Input::MemberCertificates(members.read_again(&store).await)
        });
    }

    fn read_certificate(&mut self, after: Duration) {
        let access = &self.settings.store.access;
        let own = access.identity.as_ref().map(|(own, _)| own.clone());
        let ca = access.ca.clone();

        self.questions.spawn(async move {
            tokio::time::sleep(after).await;
            let ends = tokio::task::spawn_blocking(move || CertificateEnds {
                own: own.as_deref().and_then(watched_file_ends),
                ca: ca.and_then(|ca| watched_ca_ends(&ca, own.as_deref())),
            });
            Input::CertificateEnds(ends.await.unwrap_or_default())
        });
    }

    fn ask_why_terminated(&mut self) {
        self.supervisor.delay_stop();

        let supervisor = Arc::clone(&self.supervisor);
        let question = tokio::task::spawn_blocking(move || supervisor.is_shutting_down());
        self.questions.spawn(async move {
            match tokio::time::timeout(SHUTDOWN_SHOWS_WITHIN, question).await {
                Ok(Ok(true)) => Input::Shutdown,
                _ => Input::Stop,
            }
        });
    }

    fn ask_patroni(&mut self) {
        let (Some(patroni), GuardedServer::Postgres(data)) =
            (self.patroni.clone(), self.settings.server.clone())
        else {
            return;
        };

        self.questions.spawn(async move {
            let why = match patroni.is_standby_cluster().await {
                Ok(is_standby_cluster) => return Input::Patroni(is_standby_cluster),
                Err(why) => why,
            };
            pointsman_log::warn!(%why, "cannot read Patroni's configuration");

            // A standby that has rejoined must be able to start even if patronictl does not work.
            let was_standby = tokio::task::spawn_blocking(move || {
                data.join("standby.signal").exists() && Patronictl::remembers_standby_cluster(&data)
            });
            match was_standby.await {
                Ok(true) => Input::Patroni(true),
                _ => Input::Timeout,
            }
        });
    }

    fn refuse_primary(&self, refuses: bool) {
        let GuardedServer::Postgres(data) = &self.settings.server else {
            return;
        };

        let signal = data.join("standby.signal");
        if let Err(why) = self
            .supervisor
            .require_for_start(refuses.then_some(&signal))
        {
            pointsman_log::error!(%why, "cannot tell systemd whether the server may start as a primary");
        }
    }

    fn end_forced_order(&self, why: &str) {
        pointsman_log::warn!(
            event = "guard.forced_order_ended",
            why,
            "the order of `--force-primary` has ended: {why}"
        );

        if let Some(file) = self.supervisor.order_file()
            && let Err(why) = delete_durably(&file)
        {
            let file = file.display();
            pointsman_log::error!(%why, "delete {file}, or the guard's next start repeats the order");
        }
    }

    fn restart_server(&self) {
        match self.supervisor.start_server() {
            Ok(()) => pointsman_log::warn!(
                event = "guard.restarts",
                "the server has crashed, and is restarted"
            ),
            Err(why) => {
                pointsman_log::error!(%why, "the server has crashed, and cannot be restarted");
            }
        }
    }

    /// Returns the result of the process once it must end.
    fn perform_outputs(&mut self) -> Option<Result<(), String>> {
        while let Some(output) = self.guard.poll_output() {
            match output {
                GuardOutput::Send {
                    id,
                    connection,
                    request,
                } => {
                    let etcd = Arc::clone(&self.etcd);
                    self.requests
                        .spawn(async move { (id, etcd.send(connection, request).await) });
                }
                GuardOutput::Publish(request) => {
                    let etcd = Arc::clone(&self.etcd);
                    self.questions.spawn(async move {
                        // The next renewal reads the key, and repeats a change that is missing.
                        let _ = etcd.send(ConnectionChoice::KeptForWrite, request).await;
                        Input::Timeout
                    });
                }
                GuardOutput::RefusePrimary(refuses) => self.refuse_primary(refuses),
                GuardOutput::CancelRequests => self.requests = JoinSet::new(),
                GuardOutput::AskSites(asked_at) => {
                    let settings = self.settings.clone();
                    self.questions.spawn(async move {
                        let answers = settings.sites_are_alone().await;
                        if answers.iter().all(|is_alone| *is_alone == Ok(true)) {
                            Input::SitesAlone(asked_at)
                        } else {
                            Input::Timeout
                        }
                    });
                }
                GuardOutput::AskPatroni => self.ask_patroni(),
                GuardOutput::Report {
                    may_run,
                    status,
                    watchdog_at,
                } => {
                    self.supervisor
                        .report(may_run, &status, watchdog_at.since(now()));
                }
                GuardOutput::DelayStop => self.supervisor.delay_stop(),
                GuardOutput::Arm(is_armed) => {
                    let result = self.supervisor.set_armed(is_armed);
                    let result = result
                        .map_err(|why| format!("cannot write to the runtime directory: {why}"));
                    self.guard.handle_armed(result, now());
                }
                GuardOutput::KillServer => self.process.into_iter().for_each(ServerProcess::kill),
                GuardOutput::StartServer => self.restart_server(),
                GuardOutput::ServerStaysDown(why) => pointsman_log::warn!(
                    event = "guard.server_stays_down",
                    why,
                    "the server has died, and is not restarted: `systemctl start` starts it as \
                     soon as this guard allows that, and `systemctl status` of the guard says when"
                ),
                GuardOutput::PassOnPermission(until) => self.note.record_permission(until),
                GuardOutput::PassOnStandDown(since) => self.note.record_stand_down(since),
                GuardOutput::PassOnRecord(record) => self.note.record_writer(record),
                GuardOutput::EndForcedOrder(why) => self.end_forced_order(why),
                GuardOutput::RecordRemains(why) => pointsman_log::warn!(
                    target: "pointsman::agent::guard::renewal",
                    %why,
                    "etcd still knows of this guard: `pointsman guard --forget` removes it"
                ),
                GuardOutput::Exit(result) => {
                    if let Err(cause) = &result {
                        self.note.record_stop(cause);
                    }
                    return Some(result);
                }
            }
        }
        None
    }
}

/// A power cut must not bring the file back.
fn delete_durably(file: &Path) -> std::io::Result<()> {
    std::fs::remove_file(file)?;
    std::fs::File::open(file.with_file_name(""))?.sync_all()
}

/// A time on the wall clock, or the present if it has passed.
fn on_guards_clock(time: Timestamp) -> Mono {
    let left = time.duration_since(Clock.now().wall);
    now() + Duration::try_from(left).unwrap_or_default()
}
