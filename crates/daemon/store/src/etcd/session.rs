//! Connects a [`StoreSession`] to etcd over gRPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_io::Clock;
use pointsman_io::etcd::messages::{Granted, Keep, Watch, Watched};
use pointsman_io::etcd::{Client, EtcdError, status_error};
use pointsman_log::{debug, warn};
use pointsman_store_protocol::SharedEvent;
use pointsman_store_session::{SessionInput, SessionNote, SessionOutput, StoreSession};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::codec::Streaming;

/// The task of a [`super::SharedStore`].
pub(super) struct SessionTask {
    pub session: StoreSession,
    pub options: EtcdStore,
    pub events: mpsc::UnboundedSender<SharedEvent>,
    /// See [`super::SharedStore::leads`].
    pub leads_until: Arc<AtomicU64>,
    /// See [`super::SharedStore::joined_since`].
    pub joined_since: Arc<AtomicU64>,
}

/// The connection to one member. Dropping it ends everything that is under way.
#[derive(Default)]
struct Connection {
    client: Option<Client>,
    requests: JoinSet<Result<Completed, EtcdError>>,
    renewals: Option<(mpsc::Sender<Keep>, Streaming<Granted>)>,
    /// The watch continues for as long as its sender exists.
    watch: Option<(mpsc::Sender<Watch>, Streaming<Watched>)>,
}

enum Completed {
    Connected(Client),
    Renewals(mpsc::Sender<Keep>, Box<Streaming<Granted>>),
    Watch(mpsc::Sender<Watch>, Box<Streaming<Watched>>),
    Response(SessionInput),
}

impl SessionTask {
    /// Runs until the caller ends the session.
    pub async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<SessionInput>) {
        let mut connection = Connection::default();
        let mut has_caller = true;

        loop {
            let timeout = self.session.poll_timeout(Clock.mono());
            let input = tokio::select! {
                input = connection.next_input() => input,
                input = inbox.recv(), if has_caller => {
                    has_caller = input.is_some();
                    input.unwrap_or(SessionInput::End { leaves: true })
                }
                () = sleep_until(timeout) => SessionInput::Timeout,
            };
            self.session.handle(input, Clock.mono());

            // The control loop reads these when it handles the events.
            publish(&self.leads_until, self.session.leads_until());
            publish(&self.joined_since, self.session.joined_since());

            while let Some(output) = self.session.poll_output() {
                match output {
                    SessionOutput::Ended => return,
                    SessionOutput::Note(note) => log(&note),
                    // An error means that the caller has gone.
                    SessionOutput::Event(event) => drop(self.events.send(event)),
                    output => connection.perform(output, &self.options),
                }
            }
        }
    }
}

impl Connection {
    fn perform(&mut self, output: SessionOutput, options: &EtcdStore) {
        match (output, self.client.clone()) {
            (SessionOutput::Disconnect, _) => *self = Self::default(),
            (SessionOutput::Connect, _) => {
                let options = options.clone();
                self.requests.spawn(async move {
                    Client::connect(&options).await.map(Completed::Connected)
                });
            }
            (SessionOutput::Send(id, request), Some(client)) => {
                self.requests.spawn(async move {
                    Ok(Completed::Response(SessionInput::Response(
                        id,
                        client.send(request).await,
                    )))
                });
            }
            (SessionOutput::OpenRenewals(lease), Some(client)) => {
                self.requests.spawn(async move {
                    let (sender, answers) = client.renew(lease).await?;
                    Ok(Completed::Renewals(sender, Box::new(answers)))
                });
            }
            (SessionOutput::OpenWatch(revision), Some(client)) => {
                let prefix = options.prefix.clone();
                self.requests.spawn(async move {
                    let (sender, changes) = client.watch(&prefix, revision).await?;
                    Ok(Completed::Watch(sender, Box::new(changes)))
                });
            }
            (SessionOutput::Renew(id), _) => {
                // If this fails, the renewal gets no answer, and the session ends the connection.
                if let Some((sender, _)) = &self.renewals {
                    let _ = sender.try_send(Keep { id });
                }
            }
            _ => {}
        }
    }

    /// Waits for the next message from etcd. Cancel-safe.
    async fn next_input(&mut self) -> SessionInput {
        tokio::select! {
            Some(joined) = self.requests.join_next() => match joined {
                Ok(completed) => self.complete(completed),
                Err(panic) => SessionInput::StreamFailed(EtcdError::other(panic)),
            },
            answer = next_message(&mut self.renewals) => {
                answer.map_or_else(SessionInput::StreamFailed, |granted| SessionInput::Renewed(granted.seconds))
            }
            message = next_message(&mut self.watch) => message.map_or_else(SessionInput::StreamFailed, SessionInput::Watched),
        }
    }

    fn complete(&mut self, completed: Result<Completed, EtcdError>) -> SessionInput {
        match completed {
            Ok(Completed::Response(input)) => return input,
            Err(error) => return SessionInput::Opened(Err(error)),
            Ok(Completed::Connected(client)) => self.client = Some(client),
            Ok(Completed::Renewals(sender, answers)) => self.renewals = Some((sender, *answers)),
            Ok(Completed::Watch(sender, changes)) => self.watch = Some((sender, *changes)),
        }
        SessionInput::Opened(Ok(()))
    }
}

/// Waits for ever if the stream is not open.
async fn next_message<S, T>(stream: &mut Option<(S, Streaming<T>)>) -> Result<T, EtcdError> {
    let Some((_, stream)) = stream else {
        return std::future::pending().await;
    };
    let message = stream
        .message()
        .await
        .map_err(|status| status_error(&status))?;
    message.ok_or_else(|| EtcdError::other("etcd has closed the connection"))
}

async fn sleep_until(time: Option<Mono>) {
    match time {
        Some(time) => tokio::time::sleep(time.since(Clock.mono())).await,
        None => std::future::pending().await,
    }
}

/// Stores a time in milliseconds, or 0 for `None`.
fn publish(cell: &AtomicU64, time: Option<Mono>) {
    let millis = time.map_or(0, |time| time.0.as_millis().max(1));
    cell.store(u64::try_from(millis).unwrap_or(u64::MAX), Ordering::Release);
}

fn log(note: &SessionNote) {
    const UPKEEP: &str = "pointsman::store::etcd::upkeep";
    match note {
        SessionNote::Away(why) => {
            warn!(event = "store.away", %why, "the shared store cannot be reached");
        }
        SessionNote::ConnectionFailed(why) => {
            debug!(%why, "the connection to the store has failed");
        }
        SessionNote::RequestFailed(why) => debug!(%why, "a request to the store has failed"),
        SessionNote::CompactionFailed(why) => warn!(
            target: UPKEEP,
            event = "store.compaction_failed",
            %why,
            "etcd's history could not be compacted: {why}"
        ),
        SessionNote::NoStatus(why) => debug!(target: UPKEEP, %why, "etcd does not report its size"),
    }
}
