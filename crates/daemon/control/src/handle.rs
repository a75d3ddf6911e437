//! How other tasks reach the control loop: by message only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Diagnostics, Now, Timestamp};
use pointsman_check::Finding;
use pointsman_config::Config;
use pointsman_decide::Revocations;
use pointsman_decide::anycast::Announcement;
use pointsman_decide::view::{ListenerFault, Unconfirmed};
use pointsman_decide::{
    ChannelTest, Compiled, Daemon, Event, Lookup, OrderRequest, Rehearsed, Reply, ServedKeys, Setup,
};
use pointsman_kube_services::{AcceptedObjects, DeclaredView};
use pointsman_probe::Inbox;
use pointsman_query::Counts;
use pointsman_serve::AnswerMeter;
use pointsman_sign::{ZoneKeys, ZoneKeysView};
use pointsman_store::Reader;
use pointsman_sys::Review;
use pointsman_wire::Name;
use pointsman_workflow::{By, Readiness};
use tokio::sync::{mpsc, oneshot, watch};

use super::beacon::Beacon;
use super::feed::{Feed, FeedState};
use super::pending_upgrade::UpgradeBlocker;

/// Control messages that may be queued; further senders wait.
pub(super) const MESSAGES_MAX: usize = 256;

/// Where the reply to an order goes.
pub(super) type ReplySender = oneshot::Sender<Reply>;

/// A closure that reads the daemon's state inside the control loop.
pub(super) type StateQuery = Box<dyn FnOnce(&Daemon, &Running) + Send>;

/// A message to the control loop.
pub(super) enum ControlMessage {
    /// Runs a closure on the state, which copies what its caller needs.
    Query(StateQuery),
    /// An operator's order.
    Order(OrderRequest, ReplySender),
    /// Swaps the geo databases. The first setup is the one that the second was made from: if
    /// another one runs by now, the message is ignored and answered `false`.
    Relocate(Arc<Setup>, Arc<Setup>, oneshot::Sender<bool>),
    /// Why newer geo databases cannot be loaded; `None` clears the error.
    GeoTrouble(Option<String>),
    ListenerFaults(Vec<ListenerFault>),
    /// Another configuration, read and validated, with its zones updated and signed, its summary,
    /// and who applies it. The reply lists what the operator must know.
    Reconfigure(
        Arc<Setup>,
        Compiled,
        (String, By),
        oneshot::Sender<Result<Vec<String>, String>>,
    ),
    /// A setup that differs only in the services of Kubernetes objects, with its zones updated and
    /// signed.
    Redeclare(Arc<Setup>, Compiled, oneshot::Sender<bool>),
    /// The newest readiness of those objects.
    Ledger(Arc<AcceptedObjects>),
    /// The state of their watches.
    Declared(DeclaredView),
    /// The reload that is rolled back unless it is confirmed.
    Unconfirmed(Option<Unconfirmed>),
    /// What a reload has applied is saved for the next start, or could not be saved.
    Saved,
    /// An operator has confirmed that reload.
    Confirmed(By),
    /// What this process serves differently from the last one.
    ChangedAtStart(String, By),
    /// State of the keys of signed zones, and the keys to sign with from now on (`None`: no
    /// change). Valid only for this setup.
    Keys(
        Arc<Setup>,
        Vec<ZoneKeysView>,
        ServedKeys,
        Option<Vec<Arc<ZoneKeys>>>,
    ),
    /// The results of resolving alias targets.
    Resolved(Vec<Lookup>),
    /// Result of testing whether workflows could be carried out now.
    Ready(Vec<Readiness>),
    /// The results of the rehearsals at all sites.
    Rehearsed(Arc<Rehearsed>),
    Channels(ChannelTest, ChannelResults),
    /// Result of a reload, of one zone (`Some`) or of everything (`None`).
    Reloaded(Option<Name>, Result<(), ReloadRefused>, Option<By>),
    /// Hands over to a new process that runs the program on disk, after waiting at most this long
    /// for running stages.
    Upgrade(Duration, oneshot::Sender<Result<String, String>>),
    /// Asks what the requested upgrade waits for.
    UpgradeBlocker(oneshot::Sender<Option<UpgradeBlocker>>),
    /// The predecessor of this process has ended and will not take the store back.
    Established,
    /// Stops the daemon.
    Stop,
}

/// An operator's request for a test that begins after it was made.
#[derive(Debug)]
pub(super) struct TestRequest {
    /// The workflow to test; `None`: all.
    pub(super) workflow: Option<String>,
    /// Answered once the daemon has the result.
    pub(super) done: oneshot::Sender<()>,
}

/// Why a reload was refused.
#[derive(Clone, Debug)]
pub struct ReloadRefused {
    /// All errors in full, for the log and for the operator who asked.
    pub message: String,
    /// One line, for `pointsman status` and the like.
    pub brief: String,
    /// The errors in files, if those are the reason.
    pub diagnostics: Diagnostics,
    /// What the change would have done.
    pub review: Box<Review>,
}

impl ReloadRefused {
    pub(crate) fn in_files(message: String, diagnostics: Diagnostics) -> Self {
        Self {
            message,
            brief: diagnostics.brief(),
            diagnostics,
            review: Box::default(),
        }
    }

    pub(crate) fn with_review(self, review: Review) -> Self {
        Self {
            review: Box::new(review),
            ..self
        }
    }
}

impl From<String> for ReloadRefused {
    fn from(message: String) -> Self {
        Self {
            brief: message.clone(),
            message,
            diagnostics: Diagnostics::default(),
            review: Box::default(),
        }
    }
}

impl From<DaemonStopped> for ReloadRefused {
    fn from(gone: DaemonStopped) -> Self {
        gone.to_string().into()
    }
}

/// Runtime facts about the daemon that its decisions do not depend on.
#[derive(Clone, Debug)]
pub struct Running {
    /// Current time, by both clocks.
    pub now: Now,
    /// Whether DNS is being served.
    pub serving: bool,
    /// Whether the daemon is stopping, or an upgrade is under way.
    pub is_leaving: bool,
    /// Counters of DNS queries since the start.
    pub counts: Counts,
    /// Counters of answers by service and region. They must not be read inside the control loop.
    pub answers: AnswerMeter,
    /// NOTIFY messages to secondary servers, by outcome: see
    /// [`Notifier::counts`](pointsman_dns_notify::Notifier::counts).
    pub notified: [u64; 3],
    /// When the TLS certificate shown to clients expires; `None` without TLS.
    pub certificate_ends: Option<Timestamp>,
    /// Reads the journal; `None` if there is no store.
    pub journal: Option<Reader>,
}

/// The control loop has ended, so that it takes no more messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the daemon is stopping")]
pub struct DaemonStopped;

/// Something that the control loop reports to a listener; the demo has one.
#[derive(Clone, Debug)]
pub enum TraceEvent {
    /// A probe's result.
    Sample {
        /// Name of the check.
        check: String,
        /// What the probe found.
        finding: Finding,
    },
    /// All voters of a group were asked.
    Round {
        /// Name of the group.
        group: String,
        /// The kind of each voter's answer.
        voters: Vec<&'static str>,
    },
    /// An event, as logged and journalled.
    Event(Event),
    /// A call to an agent begins or has ended.
    Call {
        /// Id of the execution that the call belongs to.
        execution: String,
        /// Name of the stage.
        stage: String,
        /// Name of the agent.
        agent: &'static str,
        /// How the call ended; `None` when it begins.
        outcome: Option<String>,
    },
}

/// Reaches the control loop. All clones reach the same one.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(super) messages: mpsc::Sender<ControlMessage>,
    pub(super) inbox: Inbox,
    pub(super) serving: watch::Receiver<bool>,
    pub(super) tests: mpsc::Sender<TestRequest>,
    pub(super) config: watch::Sender<Arc<Config>>,
    pub(super) beacon: Beacon,
    pub(super) feed: Feed,
}

impl Handle {
    /// Runs `look` on the state inside the control loop and returns its result, which must own all
    /// its data.
    pub async fn query<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Daemon, &Running) -> T + Send + 'static,
    ) -> Result<T, DaemonStopped> {
        let (reply, seen) = oneshot::channel();
        let look =
            move |daemon: &Daemon, running: &Running| drop(reply.send(look(daemon, running)));
        self.messages
            .send(ControlMessage::Query(Box::new(look)))
            .await
            .map_err(|_| DaemonStopped)?;
        seen.await.map_err(|_| DaemonStopped)
    }

    /// The configuration in force. It is read without a message, so that failed logins cannot keep
    /// the loop busy.
    pub fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config.borrow())
    }

    /// The revocations in force. They are read without a message, like the configuration.
    pub fn revocations(&self) -> Arc<Revocations> {
        self.feed.revocations()
    }

    /// The advice for a BGP speaker. It is read without a message, so that a busy loop cannot
    /// withdraw the site.
    pub fn announcement(&self) -> Announcement {
        self.beacon.announcement()
    }

    /// Which regions serve the published services, now and after each change.
    pub fn feed(&self) -> watch::Receiver<FeedState> {
        self.feed.subscribe()
    }

    /// Whether DNS is served.
    pub fn is_serving(&self) -> bool {
        *self.serving.borrow()
    }

    /// Whether the daemon has reported that it stops.
    pub fn is_stopping(&self) -> bool {
        self.beacon.is_stopping()
    }

    /// Reports at once that the daemon is not ready and should be withdrawn. It works as before
    /// until [`Self::stop`].
    pub fn report_stopping(&self) {
        self.beacon.report_stopping();
    }

    /// Inbox for the reports that targets push.
    pub fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    /// Gives an operator's order. Returns its result once the order is written to the store.
    pub async fn order(&self, order: impl Into<OrderRequest>) -> Result<Reply, DaemonStopped> {
        let (reply, message) = oneshot::channel();
        self.messages
            .send(ControlMessage::Order(order.into(), reply))
            .await
            .map_err(|_| DaemonStopped)?;
        message.await.map_err(|_| DaemonStopped)
    }

    /// Applies a new configuration, with its zones updated and signed. [`Self::saved`] has to
    /// follow.
    pub(super) async fn reconfigure(
        &self,
        setup: Arc<Setup>,
        compiled: Compiled,
        change: (String, By),
    ) -> Result<Result<Vec<String>, String>, DaemonStopped> {
        let (reply, message) = oneshot::channel();
        let config = Arc::clone(&setup.config);
        self.messages
            .send(ControlMessage::Reconfigure(setup, compiled, change, reply))
            .await
            .map_err(|_| DaemonStopped)?;
        let message = message.await.map_err(|_| DaemonStopped)?;
        if message.is_ok() {
            self.config.send_replace(config);
        }

        Ok(message)
    }

    /// Applies other services of Kubernetes objects. Returns `false` if the caller must try again
    /// later.
    pub(super) async fn redeclare(
        &self,
        setup: Arc<Setup>,
        compiled: Compiled,
    ) -> Result<bool, DaemonStopped> {
        let (reply, message) = oneshot::channel();
        let config = Arc::clone(&setup.config);
        self.messages
            .send(ControlMessage::Redeclare(setup, compiled, reply))
            .await
            .map_err(|_| DaemonStopped)?;
        let is_applied = message.await.map_err(|_| DaemonStopped)?;
        if is_applied {
            self.config.send_replace(config);
        }

        Ok(is_applied)
    }

    /// Applies the readiness of Kubernetes objects.
    pub(super) async fn set_ledger(
        &self,
        ledger: Arc<AcceptedObjects>,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Ledger(ledger))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Shows the state of the watches of Kubernetes clusters.
    pub(super) async fn show_declared(&self, view: DeclaredView) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Declared(view))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Shows the reload that is rolled back unless it is confirmed.
    pub(super) async fn unconfirmed(
        &self,
        reload: Option<Unconfirmed>,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Unconfirmed(reload))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Lets an upgrade continue after [`Self::reconfigure`].
    pub(super) async fn saved(&self) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Saved)
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Journals the confirmation of a reload.
    pub(super) async fn confirmed(&self, by: By) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Confirmed(by))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Journals what this process serves differently from the last one.
    pub(super) async fn changed_at_start(
        &self,
        change: String,
        by: By,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::ChangedAtStart(change, by))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Reports the state of the zones' keys; `keys` are the new keys to sign with, `None` if they
    /// have not changed.
    pub(super) async fn keys(
        &self,
        setup: Arc<Setup>,
        zones: Vec<ZoneKeysView>,
        served: ServedKeys,
        keys: Option<Vec<Arc<ZoneKeys>>>,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Keys(setup, zones, served, keys))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Reports the results of resolving alias targets.
    pub(super) async fn resolved(&self, lookups: Vec<Lookup>) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Resolved(lookups))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Tests now whether a workflow, or with `None` every workflow, could be carried out. Returns
    /// once the status has the result.
    pub async fn test_readiness(&self, workflow: Option<String>) -> Result<(), DaemonStopped> {
        let (done, tested) = oneshot::channel();
        self.tests
            .send(TestRequest { workflow, done })
            .await
            .map_err(|_| DaemonStopped)?;
        tested.await.map_err(|_| DaemonStopped)
    }

    /// Reports whether workflows could be carried out now.
    pub(super) async fn ready(&self, readiness: Vec<Readiness>) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Ready(readiness))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Swaps the geo databases of the running configuration. Returns `false` if another
    /// configuration runs by now than the one (`base`) that they were read for.
    pub(super) async fn relocate(
        &self,
        base: Arc<Setup>,
        setup: Arc<Setup>,
    ) -> Result<bool, DaemonStopped> {
        let (reply, message) = oneshot::channel();
        self.messages
            .send(ControlMessage::Relocate(base, setup, reply))
            .await
            .map_err(|_| DaemonStopped)?;
        message.await.map_err(|_| DaemonStopped)
    }

    /// Records why newer geo databases cannot be loaded; `None` clears the error.
    pub(super) async fn geo_trouble(&self, why: Option<String>) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::GeoTrouble(why))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Records the result of a reload, of one zone or (`zone` is `None`) of everything.
    pub(super) async fn reloaded(
        &self,
        zone: Option<Name>,
        taken: Result<(), ReloadRefused>,
        by: Option<By>,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Reloaded(zone, taken, by))
            .await
            .map_err(|_| DaemonStopped)
    }

    /// Hands over to a new process. Returns when that process serves, or when the upgrade has
    /// failed.
    pub(super) async fn upgrade(
        &self,
        wait: Duration,
    ) -> Result<Result<String, String>, DaemonStopped> {
        let (reply, message) = oneshot::channel();
        self.messages
            .send(ControlMessage::Upgrade(wait, reply))
            .await
            .map_err(|_| DaemonStopped)?;
        message.await.map_err(|_| DaemonStopped)
    }

    /// What the requested upgrade waits for; `None` if no upgrade waits.
    pub async fn upgrade_blocker(&self) -> Result<Option<UpgradeBlocker>, DaemonStopped> {
        let (reply, blocker) = oneshot::channel();
        self.messages
            .send(ControlMessage::UpgradeBlocker(reply))
            .await
            .map_err(|_| DaemonStopped)?;
        blocker.await.map_err(|_| DaemonStopped)
    }

    /// Waits until DNS is served.
    pub async fn serving(&mut self) -> Result<(), DaemonStopped> {
        self.serving
            .wait_for(|serving| *serving)
            .await
            .map(drop)
            .map_err(|_| DaemonStopped)
    }

    /// Says that the predecessor of this process has ended and will not take the store back.
    pub async fn established(&self) {
        // If the control loop has ended too, there is nothing to write.
        let _ = self.messages.send(ControlMessage::Established).await;
    }

    /// Stops the daemon; agent calls in flight get up to [`STOP_WAIT`](super::STOP_WAIT) to end.
    pub async fn stop(&self) {
        self.report_stopping();
        // An error means that the daemon has stopped already.
        let _ = self.messages.send(ControlMessage::Stop).await;
    }
}

/// A weak handle: it does not keep the control loop's channel open.
pub(super) struct WeakHandle {
    messages: mpsc::WeakSender<ControlMessage>,
    inbox: Inbox,
    serving: watch::Receiver<bool>,
    tests: mpsc::Sender<TestRequest>,
    config: watch::Sender<Arc<Config>>,
    beacon: Beacon,
    feed: Feed,
}

impl WeakHandle {
    /// Keeps only a weak sender, so that the channel closes when the last real handle is dropped.
    pub(super) fn of(handle: Handle) -> Self {
        let Handle {
            messages,
            inbox,
            serving,
            tests,
            config,
            beacon,
            feed,
        } = handle;
        Self {
            messages: messages.downgrade(),
            inbox,
            serving,
            tests,
            config,
            beacon,
            feed,
        }
    }

    pub(super) fn upgrade(&self) -> Option<Handle> {
        let inbox = self.inbox.clone();
        let serving = self.serving.clone();
        let tests = self.tests.clone();
        let config = self.config.clone();
        Some(Handle {
            messages: self.messages.upgrade()?,
            inbox,
            serving,
            tests,
            config,
            beacon: self.beacon.clone(),
            feed: self.feed.clone(),
        })
    }
}

/// Whether each channel has passed a test, or why not.
pub(super) type ChannelResults = BTreeMap<String, Result<(), String>>;
