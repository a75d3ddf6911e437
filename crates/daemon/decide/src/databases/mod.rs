//! Keeps watching every database that a workflow moves, also after the execution has ended.
//!
//! ```text
//!  round of probes ─► KnownRoles ─► assess ─┬─► problems ─► alerts ─► status, metrics, log, channels
//!  journal ─► last promotion ─────┘         └─► obligations that restore a fence
//!  round of probes ─► Replication ─► protection, and the triggers that wait for a return
//!  agents' outcomes ─► losses ─► reports, channels
//! ```
//! Every site assesses what it sees, and what the others report (`elsewhere`).
//! Only the leader site notifies, opens obligations and writes the state.

pub(crate) mod alerts;
mod bars;
pub(crate) mod database;
pub(crate) mod describe;
mod differences;
mod elsewhere;
mod history;
mod losses;
mod protection;
mod replication;
mod returned;
mod rewinds;

mod streaming_standbys;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_cluster::RewindRecord;
use pointsman_sites::DatabaseRoles;
use pointsman_store_protocol::REWINDS;
use pointsman_workflow::{Engine, Promotion};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::alerts::AlertView;
pub(crate) use self::returned::add_rejoins;
pub use crate::events::database::{AlertKind, DatabaseEvent};
pub use losses::add_stored_losses;
pub use pointsman_promotion::oversight::{
    Assessment, KnownRoles, Problem, Route, Server, Successor, assess,
};
pub use protection::ProtectionView;
pub use replication::Unprotected;
pub(super) use returned::AfterPromotion;

use pointsman_base::Timestamp;

use self::database::Database;
use self::history::History;
use self::losses::Losses;
use self::protection::Protection;
use super::Setup;
use crate::storage::map::{StateChange, Stored};

/// Prefix of the state keys of alerts that the channels were notified of; `CLUSTER/KIND` follows.
const NOTIFIED: &str = "alert/";

/// What the triggers are about to do. An alert waits while the repair is on its way.
pub(crate) trait PendingMoves {
    /// Whether a trigger of the workflow waits for the end of its hold-down, and has not run for
    /// this outage yet.
    fn holds_down(&self, setup: &Setup, engine: &Engine, workflow: usize) -> bool;
    /// Whether a trigger takes care of the region's servers.
    fn will_rejoin(&self, cluster: &str, region: &str) -> bool;
}

/// The state of the watch over all databases.
#[derive(Debug)]
pub struct Oversight {
    databases: BTreeMap<String, Database>,
    /// Clusters with a round that has not been assessed.
    probed: BTreeSet<String>,
    /// Clusters to which a call has ended since the last conclusion.
    called: BTreeSet<String>,
    /// Counts the rounds that have shown a change of roles or replication.
    role_changes: u64,
    history: History,
    losses: Losses,
    notified: Stored<Notified>,
    rewinds: Stored<RewindRecord>,
    /// Rebuilds that are not in the record of rewinds yet.
    rebuilt: Vec<rewinds::Rebuilt>,
    protection: Protection,
    followers: Stored<streaming_standbys::Followers>,
    /// What this site tells the others.
    reported: DatabaseRoles,
    /// Clusters with a region that only other sites have reached for some time.
    partly_hidden: BTreeSet<String>,
}

/// An alert that the channels were notified of, and that has not been resolved there.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Notified {
    cluster: String,
    kind: AlertKind,
    since: Timestamp,
}

impl Oversight {
    pub(crate) fn database(&self, cluster: &str) -> Option<&Database> {
        self.databases.get(cluster)
    }

    /// Starts from the stored state: the one that the sites share, and this site's `own`.
    pub(super) fn new(
        setup: &Setup,
        state: &BTreeMap<String, Value>,
        own: &BTreeMap<String, Value>,
    ) -> Self {
        let mut oversight = Self {
            databases: Database::all(setup),
            protection: Protection::read(own),
            probed: BTreeSet::new(),
            called: BTreeSet::new(),
            role_changes: 0,
            followers: Stored::read(streaming_standbys::KEY, own),
            reported: DatabaseRoles::default(),
            partly_hidden: BTreeSet::new(),
            history: History::read(state),
            losses: Losses::read(state),
            notified: Stored::read(NOTIFIED, state),
            rewinds: Stored::read(REWINDS, state),
            rebuilt: Vec::new(),
        };
        oversight.forget_unwatched();
        oversight
    }

    /// Reads the shared state again, when this site begins to lead.
    pub(super) fn reread(&mut self, state: &BTreeMap<String, Value>) {
        self.history = History::read(state);
        self.losses = Losses::read(state);
        self.notified = Stored::read(NOTIFIED, state);
        self.rewinds = Stored::read(REWINDS, state);
    }

    /// Applies a change of the shared state that the leader site has written.
    pub(super) fn follow(&mut self, key: &str, text: Option<&str>) {
        self.history.follow(key, text);
        self.losses.follow(key, text);
        self.notified.follow(key, text);
        self.rewinds.follow(key, text);
    }

    pub(super) fn reconfigure(&mut self, setup: &Setup) {
        let mut before = std::mem::take(&mut self.databases);
        let resumed = Database::all(setup).into_iter().map(|(name, database)| {
            let database = database.resume(before.remove(&name));
            (name, database)
        });
        self.databases = resumed.collect();
        self.probed.clear();
        self.forget_unwatched();
    }

    fn forget_unwatched(&mut self) {
        let is_watched = |cluster: &str| self.databases.contains_key(cluster);
        self.protection.retain(is_watched);
        self.followers.retain(is_watched);
        self.partly_hidden.retain(|cluster| is_watched(cluster));
        Arc::make_mut(&mut self.reported).retain(|cluster, _| is_watched(cluster));
    }

    pub(crate) fn last_promotion<'a>(
        &'a self,
        engine: &'a Engine,
        cluster: &str,
    ) -> Option<&'a Promotion> {
        self.history.last(engine, cluster)
    }

    /// A number that changes whenever a server's role or replication does.
    pub(super) fn role_changes(&self) -> u64 {
        self.role_changes
    }

    fn take_changes(&mut self) -> Vec<StateChange> {
        [
            self.history.take_changes(),
            self.losses.take_changes(),
            self.notified.take_changes(),
            self.rewinds.take_changes(),
        ]
        .concat()
    }
}
