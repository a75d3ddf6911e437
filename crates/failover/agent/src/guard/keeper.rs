//! The guard process on a server's host: connects [`Guard`] to etcd, the sites, the server and the
//! service manager.

use std::sync::Arc;

use pointsman_base::Mono;
use pointsman_etcd_protocol::EtcdAnswer;
use pointsman_guard::{Guard, GuardOutput, GuardRequestId};
use pointsman_io::etcd::{Connection, EtcdError};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::now;
use super::placement::Location;
use super::process::ServerProcess;
use super::settings::GuardSettings;
use super::supervisor::Supervisor;

/// A running guard, and the requests that it has under way.
struct Keeper {
    guard: Guard,
    settings: GuardSettings,
    supervisor: Arc<dyn Supervisor>,
    etcd: Arc<Connection>,
    /// The server's process, if it has been found.
    process: Option<ServerProcess>,
    requests: JoinSet<(GuardRequestId, Result<EtcdAnswer, EtcdError>)>,
    /// Each question ends with its time if no site reaches etcd.
    questions: JoinSet<Option<Mono>>,
}

impl GuardSettings {
    /// Keeps the lease until the server must stop, or this process gets SIGTERM and has withdrawn.
    ///
    /// # Errors
    /// The reason why the server must stop.
    pub async fn keep(self, supervisor: Arc<dyn Supervisor>) -> Result<(), String> {
        let mut terminate = signal(SignalKind::terminate()).map_err(|why| why.to_string())?;
        let is_armed = supervisor.is_armed();
        let terms = self.terms(is_armed.is_some());

        let seen = self.server.clone().watch().await;
        let mut location = Location::watch(
            self.server.clone(),
            seen.clone(),
            Arc::clone(&supervisor),
            terms.idle_beat(),
        );

        let role = seen.borrow().role.clone();
        let mut keeper = Keeper {
            guard: Guard::new(terms, role, is_armed != Some(false), now()),
            etcd: Arc::new(Connection::new(self.store.clone())),
            settings: self,
            supervisor,
            process: None,
            requests: JoinSet::new(),
            questions: JoinSet::new(),
        };

        loop {
            if let Some(result) = keeper.perform_outputs() {
                return result;
            }

            let wait = keeper.guard.poll_timeout(now()).since(now());
            let input = tokio::select! {
                () = tokio::time::sleep(wait) => Input::Timeout,
                _ = terminate.recv() => Input::Stop,
                Ok(()) = location.changed() => Input::Location(location.borrow().clone()),
                Some(Ok((id, response))) = keeper.requests.join_next() => Input::Response(id, response),
                Some(Ok(asked_at)) = keeper.questions.join_next() => asked_at.map_or(Input::Timeout, Input::SitesAlone),
            };

            keeper.guard.set_role(seen.borrow().role.clone());
            keeper.handle(input);
        }
    }
}

enum Input {
    Timeout,
    Stop,
    Location(Location),
    Response(GuardRequestId, Result<EtcdAnswer, EtcdError>),
    SitesAlone(Mono),
}

impl Keeper {
    fn handle(&mut self, input: Input) {
        match input {
            Input::Timeout => self.guard.handle_timeout(now()),
            Input::Stop => self.guard.handle_stop(now()),
            Input::Location(location) => {
                self.process = location.process();
                self.guard
                    .handle_placement(location.into_placement(), now());
            }
            Input::Response(id, response) => self.guard.handle_response(id, response, now()),
            Input::SitesAlone(asked_at) => self.guard.handle_sites_alone(asked_at, now()),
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
                GuardOutput::CancelRequests => self.requests = JoinSet::new(),
                GuardOutput::AskSites(asked_at) => {
                    let settings = self.settings.clone();
                    self.questions.spawn(async move {
                        let answers = settings.sites_are_alone().await;
                        answers
                            .iter()
                            .all(|is_alone| *is_alone == Ok(true))
                            .then_some(asked_at)
                    });
                }
                GuardOutput::Report { may_run, status } => self.supervisor.report(may_run, &status),
                GuardOutput::DelayStop => self.supervisor.delay_stop(),
                GuardOutput::Arm(is_armed) => {
                    let result = self.supervisor.set_armed(is_armed);
                    let result = result
                        .map_err(|why| format!("cannot write to the runtime directory: {why}"));
                    self.guard.handle_armed(result, now());
                }
                GuardOutput::KillServer => self.process.into_iter().for_each(ServerProcess::kill),
                GuardOutput::RecordRemains(why) => pointsman_log::warn!(
                    target: "pointsman::agent::guard::renewal",
                    %why,
                    "etcd still knows of this guard: `pointsman guard --forget` removes it"
                ),
                GuardOutput::Exit(result) => return Some(result),
            }
        }
        None
    }
}
