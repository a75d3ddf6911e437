//! Hands snapshots to the serving listeners and revocations to the API, so that neither waits for
//! the control loop.

use std::sync::Arc;

use pointsman_decide::{Daemon, Revocations};
use pointsman_report::serving::ServingState;
use tokio::sync::watch;

/// What the serving listeners answer from.
#[derive(Clone, Debug, Default)]
pub struct FeedState {
    /// `None` until the daemon knows enough to answer DNS queries.
    pub snapshot: Option<Arc<ServingState>>,
    /// Another process accepts connections on the same sockets, and this one gets no more orders.
    pub is_replaced: bool,
}

/// The sending side. All clones share one state.
#[derive(Clone, Debug, Default)]
pub(super) struct Feed {
    state: watch::Sender<FeedState>,
    revocations: watch::Sender<Arc<Revocations>>,
}

impl Feed {
    pub(super) fn subscribe(&self) -> watch::Receiver<FeedState> {
        self.state.subscribe()
    }

    /// Publishes a new snapshot if the last one is outdated and a listener needs snapshots.
    pub(super) fn publish(&self, daemon: &Daemon) {
        let listen = &daemon.setup().config.listen;
        let has_listener = listen.serving.is_some() || listen.agent_check.is_some();
        if self.has_current_snapshot(daemon) || !has_listener {
            return;
        }

        let snapshot = Arc::new(ServingState::of(daemon));
        self.state
            .send_modify(|state| state.snapshot = Some(snapshot));
    }

    fn has_current_snapshot(&self, daemon: &Daemon) -> bool {
        match &self.state.borrow().snapshot {
            Some(snapshot) => snapshot.is_current(daemon),
            None => false,
        }
    }

    pub(super) fn revocations(&self) -> Arc<Revocations> {
        Arc::clone(&self.revocations.borrow())
    }

    pub(super) fn publish_revocations(&self, daemon: &Daemon) {
        self.revocations
            .send_replace(Arc::clone(daemon.storage().revocations()));
    }

    /// Notifies the listeners that another process has taken over.
    pub(super) fn report_replaced(&self) {
        self.state.send_modify(|state| state.is_replaced = true);
    }
}
