//! The agent's side: reads commands from all partitions of a topic, and performs those that no
//! other agent has taken.
//!
//! Every agent reads every command. etcd decides which agent performs a command, and whether it may
//! still be performed. The agent also records its own calls in its ledger, which outlives the
//! process.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use pointsman_base::{Timestamp, rounded_span};
use pointsman_config::Bus;
use pointsman_io::{Clock, Net};
use pointsman_log::{debug, info, warn};
use pointsman_workflow::Outcome;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::command::Command;
use super::keys::{Keys, Lease};
use super::readiness;
use super::semaphore::{Asked, Concluded, Seen, Started, Turn};
use super::topic::{Found, From, Reader, Topic};
use crate::remote::RemoteCall;
use crate::worker::Worker;

/// The maximum age of the commands that an agent reads when it starts. Older commands have expired.
const OLDEST: Duration = Duration::from_secs(7 * 24 * 3600);
/// The time between two checks for new partitions.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_millis(500);

/// An agent that takes calls from a topic.
#[derive(Debug)]
pub struct Taker {
    worker: Arc<Worker>,
    bus: Bus,
    name: String,
    /// The connection that works at the moment.
    keys: Mutex<Option<Keys>>,
    /// Locked, so that no other process uses the same ledger.
    _identity: File,
}

impl Taker {
    /// Opens an agent that keeps its ledger and its name in this directory.
    ///
    /// # Errors
    /// The directory cannot be used, or another agent uses it.
    pub fn open(directory: &Path, bus: Bus) -> Result<Arc<Self>, String> {
        let wrong = |why: std::io::Error| format!("{} cannot be used: {why}", directory.display());
        let worker = Worker::open(directory, None).map_err(wrong)?;
        let place = directory.join("name");
        let mut identity = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(place)
            .map_err(wrong)?;
        identity.try_lock().map_err(|why| match why {
            TryLockError::WouldBlock => format!("another agent uses {}", directory.display()),
            TryLockError::Error(why) => wrong(why),
        })?;
        let mut name = String::new();
        identity.read_to_string(&mut name).map_err(wrong)?;
        if name.is_empty() {
            let host = rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned();
            name = format!("{host}-{:08x}", fastrand::u32(..));
            identity
                .write_all(name.as_bytes())
                .and_then(|()| identity.sync_all())
                .map_err(wrong)?;
        }

        Ok(Arc::new(Self {
            worker,
            bus,
            name,
            keys: Mutex::default(),
            _identity: identity,
        }))
    }

    /// The name that daemons know it by.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Takes calls until one of the agent's tasks fails.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = self.register() => {}
                () = self.answer_readiness() => {}
                () = Arc::clone(&self).read_partitions() => {}
            }
        })
    }

    /// Keeps this agent registered in etcd.
    async fn register(&self) {
        let mut failures = FailureLog::default();
        loop {
            let registered = async {
                let keys = Keys::connect(&self.bus.etcd).await?;
                let lease = keys.lease().await?;
                readiness::register(&keys, &self.bus.kafka.topic, &self.name, &lease).await?;
                Ok::<_, String>(lease)
            };
            match registered.await {
                Ok(mut lease) => {
                    failures.works("etcd");
                    lease.lost().await;
                }
                Err(why) => {
                    failures.fails("etcd", &why);
                    tokio::time::sleep(AGAIN).await;
                }
            }
        }
    }

    /// Answers the readiness questions of daemons.
    async fn answer_readiness(&self) {
        let mut keys = self.keys().await;
        loop {
            // `register` logs it if etcd fails.
            let _ = readiness::answer(&keys, &self.bus.kafka.topic, &self.name, &self.worker).await;
            self.reconnect(&mut keys).await;
        }
    }

    /// Reads each partition, also those that are added later.
    async fn read_partitions(self: Arc<Self>) {
        let mut failures = FailureLog::default();
        let mut known = BTreeSet::new();
        let mut readers = JoinSet::new();
        let from = Clock
            .now()
            .wall
            .saturating_sub(OLDEST)
            .unwrap_or(Timestamp::MIN);
        loop {
            let pause = match Topic::connect(&Net::new(), &self.bus.kafka).await {
                Ok(topic) => {
                    failures.works("the topic");
                    for number in topic.partitions {
                        if known.insert(number) {
                            readers.spawn(Arc::clone(&self).read(number, From::Time(from)));
                        }
                    }
                    POLL_INTERVAL
                }
                Err(why) => {
                    failures.fails("the topic", &why);
                    AGAIN
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                // A reader ends only if it has failed.
                Some(_) = readers.join_next() => return,
            }
        }
    }

    async fn read(self: Arc<Self>, number: i32, mut from: From) {
        let what = format!("partition {number}");
        let mut failures = FailureLog::default();
        let mut reader = None;
        loop {
            match self.next(number, from, &mut reader).await {
                Ok(found) => {
                    failures.works(&what);
                    for Found { offset, message } in found {
                        match message.and_then(|message| message.read()) {
                            Ok(command) => Arc::clone(&self).take(command).await,
                            Err(why) => warn!(
                                event = "agent.skipped",
                                partition = number,
                                offset,
                                "message {offset} of {what} is skipped: {why}"
                            ),
                        }
                    }
                }
                Err(why) => {
                    failures.fails(&what, &why);
                    reader = None;
                    tokio::time::sleep(AGAIN).await;
                }
            }
            from = reader
                .as_ref()
                .map_or(from, |reader| From::Offset(reader.next));
        }
    }

    async fn next(
        &self,
        number: i32,
        from: From,
        reader: &mut Option<Reader>,
    ) -> Result<Vec<Found>, String> {
        match reader {
            Some(reader) => reader.next().await,
            None => {
                let topic = Topic::connect(&Net::new(), &self.bus.kafka).await?;
                *reader = Some(topic.read(number, from).await?);
                Ok(Vec::new())
            }
        }
    }

    // ── commands ──

    /// Decides what to do with a command. Slow work runs in a separate task, so that the next
    /// command need not wait.
    async fn take(self: Arc<Self>, command: Command) {
        let mut keys = self.keys().await;
        loop {
            match self.decide(&keys, &command).await {
                Ok(true) => return,
                // Something has changed meanwhile.
                Ok(false) => {}
                Err(why) if Clock.now().wall >= command.expires => {
                    let call = command.call();
                    warn!(
                        event = "agent.missed",
                        %call,
                        "{call} has expired before etcd answered: {why}"
                    );
                    return;
                }
                Err(_) => self.reconnect(&mut keys).await,
            }
        }
    }

    /// Returns `false` if the keys have changed and the decision must be repeated.
    async fn decide(self: &Arc<Self>, keys: &Keys, command: &Command) -> Result<bool, String> {
        let call = command.call();
        let order = &command.order;
        let seen = keys.read(&call).await?;
        let now = Clock.now().wall;
        let asked = Asked {
            token: order.token,
            act: order.act,
            digest: &command.digest,
            overtakes: order.op.refuses_old_tokens(),
        };
        match seen.turn(asked, &self.name, now) {
            Turn::Leave(why) => debug!(%call, token = %order.token, "{call} is ignored: {why}"),
            Turn::Wait(until) => drop(tokio::spawn(
                Arc::clone(self).take_at(until, command.clone()),
            )),
            Turn::Late => {
                let late = rounded_span(now.duration_since(command.expires).unsigned_abs());
                warn!(
                    event = "agent.late",
                    %call,
                    "{call} is ignored: it is {late} late by the clock of this host"
                );
            }
            Turn::Check => drop(tokio::spawn(Arc::clone(self).check(
                keys.clone(),
                command.clone(),
                seen,
            ))),
            Turn::Act => {
                // The ledger may know more about an earlier call than etcd does.
                if let Some(outcome) = self.worker.foresee(order).await {
                    return keys
                        .answer(&call, &seen, &self.concluded(command, outcome))
                        .await;
                }

                let order = in_time(command, now);
                let until = now + order.clone().call().aborted_after();
                let started = Started {
                    agent: self.name.clone(),
                    token: order.token,
                    until,
                };
                let lease = keys.lease().await?;
                let Some(revision) = keys.start(&call, &seen, &started, &lease).await? else {
                    keys.release(lease).await;
                    return Ok(false);
                };

                info!(
                    event = "agent.call",
                    %call,
                    attempt = order.attempt,
                    "{call} is carried out"
                );
                let command = Command {
                    order,
                    ..command.clone()
                };
                tokio::spawn(Arc::clone(self).act(keys.clone(), command, seen, revision, lease));
            }
        }

        Ok(true)
    }

    /// Calls `take` at a later time.
    fn take_at(
        self: Arc<Self>,
        time: Timestamp,
        command: Command,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            tokio::time::sleep(
                time.duration_since(Clock.now().wall)
                    .try_into()
                    .unwrap_or_default(),
            )
            .await;
            self.take(command).await;
        })
    }

    async fn act(
        self: Arc<Self>,
        mut keys: Keys,
        command: Command,
        seen: Seen,
        revision: i64,
        lease: Lease,
    ) {
        let call = command.call();
        let outcome = self.worker.take(command.order.clone()).await;
        let (kind, description) = outcome.kind_and_text();
        info!(event = "agent.outcome", %call, outcome = kind, "{call}: {kind}: {description}");
        let result = self.concluded(&command, outcome);

        // Only this agent knows the outcome, so it retries until etcd has stored it.
        loop {
            match keys.conclude(&call, &seen, revision, &result).await {
                Ok(true) => break,
                Ok(false) => {
                    warn!(
                        event = "agent.superseded",
                        %call,
                        "{call} was restarted by another agent before this attempt ended"
                    );
                    break;
                }
                Err(_) => self.reconnect(&mut keys).await,
            }
        }

        keys.release(lease).await;
    }

    async fn check(self: Arc<Self>, mut keys: Keys, command: Command, seen: Seen) {
        let call = command.call();
        let other = seen
            .started
            .as_ref()
            .map(|kept| &kept.value)
            .filter(|started| started.agent != self.name);
        if let Some(other) = other
            && let Err(why) = self.worker.learn(&call, other.token).await
        {
            warn!(event = "agent.missed", %call, "the outcome of {call} cannot be checked: {why}");
            return;
        }

        let order = in_time(&command, Clock.now().wall);
        let result = self.concluded(&command, self.worker.take(order).await);
        while keys.answer(&call, &seen, &result).await.is_err()
            && Clock.now().wall < command.expires
        {
            self.reconnect(&mut keys).await;
        }
    }

    fn concluded(&self, command: &Command, outcome: Outcome) -> Concluded {
        Concluded {
            agent: self.name.clone(),
            token: command.order.token,
            outcome,
        }
    }

    // ── etcd ──

    async fn keys(&self) -> Keys {
        let mut shared = self.keys.lock().await;
        loop {
            if let Some(keys) = &*shared {
                return keys.clone();
            }
            match Keys::connect(&self.bus.etcd).await {
                Ok(keys) => *shared = Some(keys),
                Err(_) => tokio::time::sleep(AGAIN).await,
            }
        }
    }

    async fn reconnect(&self, keys: &mut Keys) {
        keys.reconnect().await;
        *self.keys.lock().await = Some(keys.clone());
    }
}

/// The order, with its timeout reduced to the remaining time.
fn in_time(command: &Command, now: Timestamp) -> RemoteCall {
    let left = command.expires.duration_since(now).as_secs_f64().max(0.0);
    let timeout_seconds = command.order.timeout_seconds.min(left);
    RemoteCall {
        timeout_seconds,
        ..command.order.clone()
    }
}

/// Logs a failure once, and logs the recovery.
#[derive(Default)]
struct FailureLog(bool);

impl FailureLog {
    fn fails(&mut self, what: &str, why: &str) {
        if !std::mem::replace(&mut self.0, true) {
            warn!(event = "agent.cut_off", "{what} cannot be read: {why}");
        }
    }

    fn works(&mut self, what: &str) {
        if std::mem::take(&mut self.0) {
            info!(event = "agent.connected", "{what} can be read again");
        }
    }
}
