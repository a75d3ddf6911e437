//! The connection to the etcd cluster in which sites agree.
//!
//! ```text
//!   control ── write, own keys, stands ──► task ◄──► one member of the cluster; another one if it fails
//!      ▲                                    │
//!      └── joined, changed, elected, … ◄────┘
//! ```
//! The decisions are in [`StoreSession`].

mod identity;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::EtcdRequest;
use pointsman_io::Clock;
use pointsman_io::etcd::Client;
use pointsman_store_protocol::{Changes, LeaderWrite, SharedEvent};
use pointsman_store_session::{PagedRead, ProcessIdentity, SessionInput, StoreSession};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::session::SessionTask;

pub use self::identity::identify_process;

/// Reads the values of all keys below a prefix, once.
///
/// # Errors
/// No member of the cluster answers.
pub async fn read_shared(
    options: &EtcdStore,
    prefix: &str,
) -> Result<BTreeMap<String, String>, String> {
    let prefix = format!("{}{prefix}", options.prefix);
    let client = Client::connect(options).await?;

    let mut read = PagedRead::new(&prefix, None);
    let found = loop {
        let sent = Clock.mono();
        let page = client
            .send(EtcdRequest::Page(read.next_page()))
            .await?
            .found()?;
        if let Some((_, found)) = read.add(&page, Clock.mono().since(sent)) {
            break found;
        }
    };

    Ok(found
        .into_iter()
        .filter_map(|change| Some((change.key, change.text?)))
        .collect())
}

/// A running connection.
#[derive(Debug)]
pub struct SharedStore {
    requests: mpsc::UnboundedSender<SessionInput>,
    events: mpsc::UnboundedReceiver<SharedEvent>,
    task: JoinHandle<()>,
    stands: bool,
    /// Until when this site is certain to be the leader, in milliseconds of the monotonic clock; 0
    /// if it is not the leader.
    leads_until: Arc<AtomicU64>,
    joined_since: Arc<AtomicU64>,
}

impl SharedStore {
    /// Begins to connect.
    pub fn connect(options: EtcdStore, identity: ProcessIdentity) -> Self {
        let (requests, inbox) = mpsc::unbounded_channel();
        let (notify, events) = mpsc::unbounded_channel();
        let leads_until = Arc::default();
        let joined_since = Arc::default();
        let session = SessionTask {
            session: StoreSession::new(options.clone(), identity),
            options,
            events: notify,
            leads_until: Arc::clone(&leads_until),
            joined_since: Arc::clone(&joined_since),
        };
        let task = tokio::spawn(session.run(inbox));
        Self {
            requests,
            events,
            task,
            stands: false,
            leads_until,
            joined_since,
        }
    }

    /// Whether no other site can lead at this moment.
    pub fn leads(&self) -> bool {
        Clock.mono().0.as_millis() < u128::from(self.leads_until.load(Ordering::Acquire))
    }

    /// Since when this site has been connected without a break, in milliseconds of the monotonic
    /// clock; 0: it is not.
    pub fn joined_since(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.joined_since)
    }

    /// Waits for the next event. Cancel-safe.
    pub async fn event(&mut self) -> Option<SharedEvent> {
        self.events.recv().await
    }

    /// The next event, if it has arrived.
    pub fn ready_event(&mut self) -> Option<SharedEvent> {
        self.events.try_recv().ok()
    }

    /// Hands over the leader's next write. There is one at a time.
    pub fn write(&self, write: LeaderWrite) {
        self.ask(SessionInput::Write(write));
    }

    /// Sets keys of this site's own; a later value replaces an earlier one that was not written
    /// yet.
    pub fn own(&self, changes: Changes) {
        if !changes.is_empty() {
            self.ask(SessionInput::Own(changes));
        }
    }

    /// Says whether this site is fit to lead.
    pub fn stands(&mut self, stands: bool) {
        if std::mem::replace(&mut self.stands, stands) != stands {
            self.ask(SessionInput::Stands(stands));
        }
    }

    /// Closes the connection. `leaves`: another site should become the leader at once; otherwise
    /// this site will reconnect shortly.
    pub async fn end(self, leaves: bool) {
        self.ask(SessionInput::End { leaves });
        // The task ends soon, because each request has a time limit.
        let _ = self.task.await;
    }

    fn ask(&self, request: SessionInput) {
        // An error means that the task has ended, which the caller notices from the closed event
        // channel.
        let _ = self.requests.send(request);
    }
}
