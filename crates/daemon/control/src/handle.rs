//! How other tasks reach the control loop: by message only.

mod messages;

use std::sync::Arc;
use std::time::Duration;

use pointsman_config::Config;
use pointsman_decide::anycast::Announcement;
use pointsman_decide::view::Unconfirmed;
use pointsman_decide::{
    Compiled, Daemon, Lookup, OrderRequest, Reply, Revocations, ServedKeys, Setup,
};
use pointsman_kube_services::{AcceptedObjects, DeclaredView};
use pointsman_probe::Inbox;
use pointsman_sign::{ZoneKeys, ZoneKeysView};
use pointsman_wire::Name;
use pointsman_workflow::{By, Readiness};
use tokio::sync::{mpsc, oneshot, watch};

use super::beacon::Beacon;
use super::feed::{Feed, FeedState};
use super::pending_upgrade::UpgradeBlocker;

pub(super) use self::messages::{ChannelResults, ControlMessage, ReplySender, TestRequest};
pub use self::messages::{DaemonStopped, ReloadRefused, Running, TraceEvent};

/// Control messages that may be queued; further senders wait.
pub(super) const MESSAGES_MAX: usize = 256;

/// Sends messages to the control loop, and reads the state that the loop publishes. All clones
/// reach the same loop.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(super) messages: mpsc::Sender<ControlMessage>,
    pub(super) inbox: Inbox,
    /// Whether DNS is served.
    pub(super) serving: watch::Receiver<bool>,
    /// Requests for readiness tests. They go to the task in `ready`, not to the control loop.
    pub(super) tests: mpsc::Sender<TestRequest>,
    pub(super) config: watch::Sender<Arc<Config>>,
    pub(super) beacon: Beacon,
    pub(super) feed: Feed,
}

impl Handle {
    /// Sends a message to the control loop. Waits while the queue is full.
    pub(super) async fn send(&self, message: ControlMessage) -> Result<(), DaemonStopped> {
        self.messages.send(message).await.map_err(|_| DaemonStopped)
    }

    /// Sends a message that carries a channel for its reply, and waits for the reply.
    async fn request<T>(
        &self,
        build_message: impl FnOnce(oneshot::Sender<T>) -> ControlMessage,
    ) -> Result<T, DaemonStopped> {
        let (sender, reply) = oneshot::channel();
        self.send(build_message(sender)).await?;
        reply.await.map_err(|_| DaemonStopped)
    }

    /// Runs `read` on the state inside the control loop and returns its result, which must own all
    /// its data.
    pub async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Daemon, &Running) -> T + Send + 'static,
    ) -> Result<T, DaemonStopped> {
        let (sender, result) = oneshot::channel();
        let query = move |daemon: &Daemon, running: &Running| {
            // The caller may have stopped waiting.
            let _ = sender.send(read(daemon, running));
        };

        self.send(ControlMessage::Query(Box::new(query))).await?;
        result.await.map_err(|_| DaemonStopped)
    }

    /// Waits until the control loop has handled all messages that were sent before this call.
    pub(super) async fn ping(&self) -> Result<(), DaemonStopped> {
        self.query(|_, _| ()).await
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

    /// Whether the daemon has reported that it is stopping.
    pub fn is_stopping(&self) -> bool {
        self.beacon.is_stopping()
    }

    /// Reports at once that the daemon is not ready and should be withdrawn. The daemon keeps
    /// working until [`Self::stop`].
    pub fn report_stopping(&self) {
        self.beacon.report_stopping();
    }

    /// Inbox for the reports that targets push.
    pub fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    /// Submits an operator's order. Returns its result once the order is written to the store.
    pub async fn order(&self, order: impl Into<OrderRequest>) -> Result<Reply, DaemonStopped> {
        self.request(|reply| ControlMessage::Order(order.into(), reply))
            .await
    }

    /// Applies a new configuration, with its zones updated and signed. Returns the warnings for the
    /// operator, or why the configuration was refused. After a success the caller must call
    /// [`Self::saved`], because an upgrade waits for that.
    pub(super) async fn reconfigure(
        &self,
        setup: Arc<Setup>,
        compiled: Compiled,
        change: (String, By),
    ) -> Result<Result<Vec<String>, String>, DaemonStopped> {
        let config = Arc::clone(&setup.config);
        let result = self
            .request(|reply| ControlMessage::Reconfigure(setup, compiled, change, reply))
            .await?;
        if result.is_ok() {
            self.config.send_replace(config);
        }

        Ok(result)
    }

    /// Applies a setup in which only the services of Kubernetes objects have changed. Returns
    /// `false` if the caller must try again later.
    pub(super) async fn redeclare(
        &self,
        setup: Arc<Setup>,
        compiled: Compiled,
    ) -> Result<bool, DaemonStopped> {
        let config = Arc::clone(&setup.config);
        let is_applied = self
            .request(|reply| ControlMessage::Redeclare(setup, compiled, reply))
            .await?;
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
        self.send(ControlMessage::Ledger(ledger)).await
    }

    /// Reports the state of the watches of Kubernetes clusters, for the status.
    pub(super) async fn show_declared(&self, view: DeclaredView) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Declared(view)).await
    }

    /// Reports the reload that will be rolled back unless it is confirmed, for the status.
    pub(super) async fn unconfirmed(
        &self,
        reload: Option<Unconfirmed>,
    ) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Unconfirmed(reload)).await
    }

    /// Reports that the attempt to save a reload for the next start has ended. An upgrade waits for
    /// this after [`Self::reconfigure`].
    pub(super) async fn saved(&self) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Saved).await
    }

    /// Journals the confirmation of a reload.
    pub(super) async fn confirmed(&self, by: By) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Confirmed(by)).await
    }

    /// Journals what this process serves differently from the last one.
    pub(super) async fn changed_at_start(
        &self,
        change: String,
        by: By,
    ) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::ChangedAtStart(change, by)).await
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
        self.send(ControlMessage::Keys(setup, zones, served, keys))
            .await
    }

    /// Reports the results of resolving alias targets.
    pub(super) async fn resolved(&self, lookups: Vec<Lookup>) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Resolved(lookups)).await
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
    pub(super) async fn report_readiness(
        &self,
        readiness: Vec<Readiness>,
    ) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Ready(readiness)).await
    }

    /// Swaps the geo databases of the running configuration. `base` is the setup that they were
    /// read for. Returns `false`, and changes nothing, if `base` has been replaced meanwhile.
    pub(super) async fn swap_geo_databases(
        &self,
        base: Arc<Setup>,
        setup: Arc<Setup>,
    ) -> Result<bool, DaemonStopped> {
        self.request(|reply| ControlMessage::Relocate(base, setup, reply))
            .await
    }

    /// Records why newer geo databases cannot be loaded; `None` clears the error.
    pub(super) async fn report_geo_error(&self, why: Option<String>) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::GeoTrouble(why)).await
    }

    /// Records the result of a reload, of one zone or (`zone` is `None`) of everything.
    pub(super) async fn reloaded(
        &self,
        zone: Option<Name>,
        result: Result<(), ReloadRefused>,
        by: Option<By>,
    ) -> Result<(), DaemonStopped> {
        self.send(ControlMessage::Reloaded(zone, result, by)).await
    }

    /// Hands over to a new process. Returns when that process serves, or when the upgrade has
    /// failed.
    pub(super) async fn upgrade(
        &self,
        wait: Duration,
    ) -> Result<Result<String, String>, DaemonStopped> {
        self.request(|reply| ControlMessage::Upgrade(wait, reply))
            .await
    }

    /// What the requested upgrade waits for; `None` if no upgrade waits.
    pub async fn upgrade_blocker(&self) -> Result<Option<UpgradeBlocker>, DaemonStopped> {
        self.request(ControlMessage::UpgradeBlocker).await
    }

    /// Waits until DNS is served.
    pub async fn serving(&mut self) -> Result<(), DaemonStopped> {
        self.serving
            .wait_for(|serving| *serving)
            .await
            .map(drop)
            .map_err(|_| DaemonStopped)
    }

    /// Reports that the predecessor of this process has ended and will not take the store back.
    pub async fn established(&self) {
        // If the control loop has ended too, there is nothing to write.
        let _ = self.send(ControlMessage::Established).await;
    }

    /// Stops the daemon; agent calls in flight get up to [`STOP_WAIT`](super::STOP_WAIT) to end.
    pub async fn stop(&self) {
        self.report_stopping();

        // An error means that the daemon has stopped already.
        let _ = self.send(ControlMessage::Stop).await;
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

    /// A full handle; `None` if all full handles have been dropped.
    pub(super) fn upgrade(&self) -> Option<Handle> {
        Some(Handle {
            messages: self.messages.upgrade()?,
            inbox: self.inbox.clone(),
            serving: self.serving.clone(),
            tests: self.tests.clone(),
            config: self.config.clone(),
            beacon: self.beacon.clone(),
            feed: self.feed.clone(),
        })
    }
}
