//! Agreement between sites that share a configuration and one store (etcd).
//!
//! [`Sites`] is a state machine with private fields. It takes the store's events and this site's
//! facts, and returns writes and [`SitesChange`]s. It changes no other part of the daemon.
//!
//! ```text
//!   this site ── report, orders ──► store ──► every site
//!   leader ── state, journal ────►   │
//!   next leader ◄── all of it ───────┘
//! ```
//! Each site answers DNS queries from its own observations. Only the leader starts and runs
//! workflows.
//!
//! The store has these keys:
//!
//! | key | written by | value |
//! |---|---|---|
//! | `leader` | the leader, bound to a lease | [`Leader`](pointsman_store_protocol::Leader) |
//! | `names/SITE` | that site, bound to a lease | the instance of the process that uses the name |
//! | `sites/SITE` | that site, bound to a lease | [`SiteReport`] |
//! | `applied/SITE` | that site, bound to a lease | the newest [`Head`] that it has applied |
//! | `clocks/SITE` | that site, bound to a lease | a reading of its clock (`clocks`) |
//! | `offers/SITE` | that site, bound to a lease | the workflows that it can run (`election`) |
//! | `tests/SITE` | that site, bound to a lease | the results of its rehearsals, and its own faults (`readiness_results`) |
//! | `signing/SITE` | that site, bound to a lease | the DNSSEC keys that it serves (`signing`) |
//! | `outcomes/SITE/TOKEN` | that site, bound to a lease | the result of a hook that it ran as the leader (`hook_outcomes`) |
//! | `orders/SITE/N` | that site, bound to a lease | an order for the leader (`orders`) |
//! | `guards/…` | guards and promotions | which servers are guarded, their leases and their states (`databases`) |
//! | `writers/CLUSTER` | the leader and its promotions | the server that may start as a primary (`databases`) |
//! | `answers/SITE/N` | the leader | the reply to that order |
//! | `state/…` | the leader | what operators and workflows have ordered, and the health that the sites agree on |
//! | `journal/…`, `ended/…` | the leader | the records of the workflow engine (`journal`) |
//! | `head` | the leader, in each of its writes | [`Head`] |
//!
//! The keys in the last three rows are *durable*. Only the leader writes them, so nothing has to be
//! merged, and every site keeps a *copy* of them on its disk.
//!
//! A site that cannot reach the store continues to answer queries, changes no database role, and
//! applies orders on traffic locally until it can forward them to the leader. A site behaves the
//! same way while the store is behind its copy (`recovery`). A site without a copy answers only
//! from its files (`knowledge`).

mod announcement;
mod candidacy;
mod change;
mod clocks;
mod compatibility;
mod connection;
mod content;
mod copy_report;
mod databases;
mod describe;
mod election;
mod export;
mod follow;
mod hook_outcomes;
mod isolated_orders;
mod joining;
mod journal;
mod knowledge;
mod lead;
mod leader_term;
mod lineage;
mod order_replies;
mod orders;
mod readiness_results;
mod recovery;
mod region_votes;
mod report;
mod revocations;
mod scopes;
mod seed_store;
mod shared_state;
mod signing;
mod site_keys;
mod site_report;
mod spill;
mod updates;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use pointsman_base::{Generation, Named, RegionId, Timestamp, stable_hash};
use pointsman_health_tracker::ScopeStates;
use pointsman_order::AccessRecord;
use pointsman_region::RegionState;
use pointsman_routing::{DialBook, Setup};
use pointsman_store_protocol::{Changes, Head, Outbox, StateKey, StoreUsage};
use pointsman_wire::Name;
use pointsman_workflow::Replayed;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::clocks::Clocks;
use self::connection::Link;
use self::content::{Content, from_json};
use self::databases::GuardKeys;
use self::election::Offers;
use self::hook_outcomes::{OUTCOMES_KEY, Outcomes};
use self::journal::Journal;
use self::knowledge::KnowledgeTracker;
use self::orders::Orders;
use self::recovery::Recovery;
use self::report::SentReport;
use self::scopes::Ballots;
use self::updates::UpdateWrite;

pub use self::announcement::{Advice, AdviceCause};
pub use self::change::{ChosenBy, LocalWrite, SitesChange};
pub use self::connection::SplitChanges;
pub use self::election::trigger_name;
pub use self::export::{Conversion, ConversionKind, SharedJournal, StoreMode, convert};
pub use self::isolated_orders::{Defeat, OrderStamp, Precedence, subject};
pub use self::knowledge::{Gap, Knowledge};
pub use self::leader_term::Term;
pub use self::lineage::Lineage;
pub use self::order_replies::tied_subject;
pub use self::orders::{ForwardedOrder, LEADER_WAIT, Ticket, UNCONFIRMED, clock_of, expiry_mut};
pub use self::readiness_results::PeerTests;
pub use self::recovery::{RECOVERY_INCIDENT, StoreReview};
pub use self::region_votes::{Consensus, spare_sites};
pub use self::report::{LISTED_MAX, LocalFacts};
pub use self::site_report::{
    DatabaseRoles, LastWrites, RegionRoles, ScopeSightings, Sighting, SiteReport,
};
pub use self::spill::{PeerPools, PoolReport};
pub use self::view::SiteView;
pub use databases::{GuardCounts, HeardReport};

/// Checks that this release can read a value of the shared state. The caller supplies the check,
/// because it defines the types of many values.
pub type ValueCheck = fn(StateKey<'_>, &str) -> Result<(), serde_json::Error>;

/// Local state key of the orders that the leader does not have yet.
const OWED_KEY: &str = "shared-owed";
/// Local state key of the offsets of the other sites' clocks.
const CLOCKS_KEY: &str = "shared-clocks";

/// For each signed zone, a digest of the keys that a site serves.
pub type ServedKeys = BTreeMap<Name, u64>;

/// What this site knows of the others, and what it shares with them.
#[derive(Debug)]
pub struct Sites {
    /// The name of this site.
    name: String,
    /// Digest of this site's configuration, workflows included.
    config_digest: String,
    /// The configuration has changed since the shared state was applied.
    is_reloaded: bool,
    check_value: ValueCheck,

    // The connection to the store.
    link: Link,
    /// The store has responded, and its content is being read.
    is_reading: bool,
    /// The connection that is about to begin follows the last one closely.
    is_resuming: bool,
    /// When the present connection began, apart from brief interruptions; `None` before the first one.
    joined_at: Option<Timestamp>,
    /// This process has failed to reach the store at least once.
    was_disconnected: bool,
    usage: Option<StoreUsage>,
    is_store_full: bool,
    /// The site that holds the key `leader`.
    leader: Option<String>,
    /// The revision at which this process took the key `leader`; `None` if it does not hold the
    /// key.
    term: Option<u64>,

    // The shared state, and what is derived from it.
    /// This site's copy of the durable keys. If the site has never shared a store, this is its
    /// embedded store, converted to the shared format.
    copy: Content,
    /// Where the embedded journal ends. A site that seeds an empty store continues from there.
    embedded_head: Head,
    /// Keys of the copy whose values cannot be read, each with the error message.
    unreadable: BTreeMap<String, String>,
    knowledge_tracker: KnowledgeTracker,
    /// Set while the store's content is not this site's copy.
    recovery: Option<Recovery>,
    /// The dials of the copy. At the leader, this includes dials that are not written yet.
    dials: DialBook,
    /// The health of each region, as enough sites agree on it.
    agreed_regions: Named<RegionId, RegionState>,
    /// The health of each scope, as enough sites agree on it.
    agreed_scopes: ScopeStates,

    // Used only while this site leads.
    /// The shared state, including the values that are queued and not written yet.
    leader_state: Content,
    journal: Journal,
    /// What the leader has to write.
    outbox: Outbox,
    /// The head of the write that is under way.
    pending_head: Option<Head>,
    /// The votes from which `agreed_scopes` was derived.
    ballots: Option<Ballots>,
    /// The writes with dynamic updates that a connected site may not serve yet, oldest first.
    update_writes: VecDeque<UpdateWrite>,
    /// The number of commits of dynamic updates that all connected sites have served.
    served_commits: u64,

    // What this site publishes.
    /// Changes of this site's own keys that wait to be written.
    site_writes: Changes,
    last_report: Option<SentReport>,
    /// The workflows that this site can run.
    offers: Offers,
    served_keys: ServedKeys,
    /// The value of this site's key `tests/SITE`.
    test_results: Option<Arc<str>>,
    /// See [`SiteReport::unfollowed_dials`].
    unfollowed_dials: BTreeMap<String, Vec<String>>,
    /// The revocations and reinstatements that this site knows and the store lacks; `None` if they
    /// must be computed again.
    unshared_access: Option<BTreeMap<String, AccessRecord>>,

    // What this site exchanges with other sites and with guards.
    peers: Peers,
    orders: Orders,
    outcomes: Outcomes,
    clocks: Clocks,
    guards: GuardKeys,
}

/// What the sites have published about themselves, by site name. This site may be included.
#[derive(Debug, Default)]
struct Peers {
    /// A site counts as connected for as long as it has a report.
    reports: BTreeMap<String, SiteReport>,
    /// The newest write that each site has applied. Every order changes this value at every site,
    /// so it is not part of the large report.
    applied: BTreeMap<String, Head>,
    offers: BTreeMap<String, Offers>,
    test_results: BTreeMap<String, Arc<str>>,
    served_keys: BTreeMap<String, ServedKeys>,
    /// The table generation in each site's last report. Unlike the reports, these are kept while
    /// the store cannot be reached.
    tables: BTreeMap<String, Generation>,
    /// Since when each site without a report has been disconnected.
    disconnected_since: BTreeMap<String, Timestamp>,
}

impl Sites {
    /// Starts from the copy in `state`, the content of this site's embedded store. If there is no
    /// copy, starts from the embedded state and its journal: the `replayed` records, the index
    /// `head` of the newest one, and the store's `epoch`.
    pub fn new(
        setup: &Setup,
        state: &BTreeMap<String, Value>,
        replayed: &[Replayed],
        head: u64,
        epoch: u64,
        check_value: ValueCheck,
    ) -> Self {
        let embedded_head = Head {
            epoch,
            write: 0,
            next: head + 1,
        };
        let mut copy = Content::from_stored_copy(state);
        if copy.head().is_none() {
            copy = Content::from_embedded(state, replayed, embedded_head);
        }

        let mut sites = Self {
            name: setup.config.site.name.clone(),
            config_digest: String::new(),
            is_reloaded: false,
            check_value,

            link: Link::Connecting,
            is_reading: false,
            is_resuming: false,
            joined_at: None,
            was_disconnected: false,
            usage: None,
            is_store_full: false,
            leader: None,
            term: None,

            copy: Content::default(),
            embedded_head,
            unreadable: BTreeMap::new(),
            knowledge_tracker: KnowledgeTracker::restored(state),
            recovery: None,
            dials: DialBook::default(),
            agreed_regions: Named::default(),
            agreed_scopes: ScopeStates::default(),

            leader_state: Content::default(),
            journal: Journal::default(),
            outbox: Outbox::default(),
            pending_head: None,
            ballots: None,
            update_writes: VecDeque::new(),
            served_commits: 0,

            site_writes: Changes::new(),
            last_report: None,
            offers: Offers::default(),
            served_keys: ServedKeys::new(),
            test_results: None,
            unfollowed_dials: BTreeMap::new(),
            unshared_access: None,

            peers: Peers::default(),
            orders: Orders::new(local_value(state, OWED_KEY)),
            outcomes: Outcomes::restored(local_value(state, OUTCOMES_KEY)),
            clocks: Clocks::new(local_value(state, CLOCKS_KEY)),
            guards: GuardKeys::default(),
        };

        // Load the copy as a series of changes, which checks its values and fills `dials`.
        sites.apply_to_copy(&Content::default().changes_to(&copy));
        sites.reconfigured(setup);
        sites
    }

    /// Applies a new configuration.
    pub fn reconfigured(&mut self, setup: &Setup) {
        let config = &setup.config;
        self.config_digest = config_digest(setup);
        self.offers = Offers::of(setup);

        let state = self.current_state();
        self.agreed_regions = config
            .regions
            .map(|region, _| state.agreed_health(config.regions.name(region)));
        self.reread_scopes(config);

        // Forget the sites that were removed from the configuration.
        let peers = &mut self.peers;
        peers
            .disconnected_since
            .retain(|site, _| config.sites.contains(site));
        peers.reports.retain(|site, _| config.sites.contains(site));
        self.clocks.retain(&config.sites);

        self.unfollowed_dials.clear();
        self.is_reloaded = true;
        self.last_report = None;
    }

    /// Notes that only the services have changed. New services may have dials in the shared state.
    pub fn redeclared(&mut self) {
        self.unfollowed_dials.clear();
        self.is_reloaded = true;
    }
}

/// A value of the embedded store; the default if it is missing or cannot be read.
fn local_value<T: DeserializeOwned + Default>(state: &BTreeMap<String, Value>, key: &str) -> T {
    state
        .get(key)
        .and_then(|value| from_json(&value.to_string()))
        .unwrap_or_default()
}

/// A short digest of the configuration and the workflow files, which the sites compare.
fn config_digest(setup: &Setup) -> String {
    let hashes: String = setup
        .workflows
        .iter()
        .map(|workflow| workflow.hash.as_str())
        .collect();
    let digest = stable_hash(format!("{:016x}{hashes}", setup.config.digest).as_bytes());
    format!("{:08x}", digest >> 32)
}
