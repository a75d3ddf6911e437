//! Sites that share a configuration and agree through one store.
//!
//! [`Sites`] is a state machine with private fields. It takes the store's events and this site's
//! facts, and returns writes and [`SitesChange`]s. It changes no other part of the daemon.
//!
//! ```text
//!   this site ── report, orders ──► store ──► every site      traffic: each site answers by what it sees itself
//!   leader ── state, journal ────►   │                        roles: only the leader starts and runs workflows
//!   next leader ◄── all of it ───────┘
//! ```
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
//! | `guards/…` | guards and promotions | which servers are guarded, and their leases (`databases`) |
//! | `answers/SITE/N` | the leader | its result |
//! | `state/…` | the leader | what operators and workflows have ordered, and what the sites have seen together |
//! | `journal/…`, `ended/…` | the leader | the records of the workflow engine (`journal`) |
//! | `head` | the leader, in each of its writes | [`Head`] |
//!
//! Only the leader writes the last three kinds, so nothing has to be merged. Every site keeps a
//! copy of them on its disk. A site that cannot reach the store continues to answer, changes no
//! role, and applies orders on traffic locally until it can hand them to the leader. It does the
//! same while the store is behind its copy (`recovery`). Without a copy it answers only what its
//! files say (`knowledge`).

mod announcement;
mod anycast;
mod candidacy;
mod change;
mod clocks;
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
mod signing;
mod site_report;
mod spill;
mod updates;
mod view;

use std::collections::{BTreeMap, VecDeque};

use pointsman_base::{Generation, Mono, Named, RegionId, ScopeId, Timestamp, stable_hash};
use pointsman_config::Config;
use pointsman_health_tracker::ScopeStates;
use pointsman_order::AccessRecord;
use pointsman_region::{Agreed, RegionState};
use pointsman_routing::{DialBook, Setup};
use pointsman_sign::SharedKeys;
use pointsman_store_protocol::{COPY, Changes, Head, Outbox, STATE, StateKey, StoreUsage};
use pointsman_wire::Name;
use pointsman_workflow::{LateOutcome, Replayed};
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::clocks::Clocks;
use self::content::{Content, read};
use self::databases::GuardKeys;
use self::election::Offers;
use self::journal::Journal;
use self::knowledge::Assessment;
use self::orders::Orders;
use self::recovery::Recovery;
use hook_outcomes::{Outcomes, UNRECORDED};

pub use self::announcement::{Advice, AdviceCause};
pub use self::change::{LocalWrite, SitesChange};
pub use self::election::trigger_name;
pub use self::export::{Conversion, ConversionKind, SharedJournal, StoreMode, convert};
pub use self::knowledge::{Gap, Knowledge};
pub use self::lead::Term;
pub use self::lineage::Lineage;
pub use self::orders::{Handed, LEADER_WAIT, Ticket, UNCONFIRMED, clock_of, expiry_mut};
pub use self::recovery::StoreReview;
pub use self::report::{LISTED_MAX, LocalFacts};
pub use self::site_report::{Sighting, SiteReport};
pub use self::spill::{PeerPools, PoolReport};
pub use self::view::SiteView;
pub use isolated_orders::{Defeat, OrderStamp, Precedence, subject};
pub use order_replies::tied_subject;
pub use readiness_results::PeerTests;
pub use region_votes::{Consensus, spare_sites};
pub use site_report::ScopeSightings;
pub use site_report::{DatabaseRoles, RegionRoles};

/// Checks that this release can read a value of the shared state. The types of many values belong
/// to the caller.
pub type ValueCheck = fn(StateKey<'_>, &str) -> Result<(), serde_json::Error>;

/// Local state key of the orders that the leader does not have yet.
const OWED: &str = "shared-owed";
/// Local state key of the offsets of the other sites' clocks.
const CLOCKS: &str = "shared-clocks";
/// Why a site is cut off until its first attempt to reach the store has ended.
const NOT_YET: &str = "the first connection is not established yet";

/// For each signed zone, a digest of the keys that a site serves.
pub type ServedKeys = BTreeMap<Name, u64>;

/// The connection of this site to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Link {
    /// The store cannot be reached.
    Alone { why: String },
    /// Another site leads, or none does.
    Follows,
    /// This site leads.
    Leads,
}

/// What this site knows of the others, and what it shares with them.
#[derive(Debug)]
pub struct Sites {
    name: String,
    link: Link,
    /// The store has responded, and its content is on the way.
    is_reading: bool,
    /// This process has failed to reach the store at some time.
    was_away: bool,
    assessment: Assessment,
    outcomes: Outcomes,
    served_keys: ServedKeys,
    /// This site's copy of the shared state. Before it has shared any, what its embedded store
    /// would become.
    copy: Content,
    /// Where the embedded journal has ended, for a site that fills an empty store.
    embedded: Head,
    /// Keys of the copy whose values cannot be read, each with the error.
    unreadable: BTreeMap<String, String>,
    /// The dials of the copy; at the leader, with those that are not written yet.
    dials: DialBook,
    /// See [`SiteReport::unable`].
    unable: BTreeMap<String, Vec<String>>,
    /// The regions' health as enough sites agree on it.
    regions: Named<RegionId, RegionState>,
    /// The same for scopes.
    scopes: ScopeStates,
    /// The votes from which the leader has derived those.
    ballots: Option<scopes::Ballots>,
    /// Set while the store's content is not this site's copy.
    recovery: Option<Recovery>,
    /// The revision at which this process took the key `leader`; `None` if it does not hold the
    /// key.
    term: Option<u64>,
    /// The site that holds the key `leader`.
    leader: Option<String>,
    journal: Journal,
    /// What the leader has to write.
    outbox: Outbox,
    /// At the leader: the state that it compares new values with, including what is not written
    /// yet.
    sent: Content,
    /// The head of the leader's write that is under way.
    writing: Option<Head>,
    orders: Orders,
    /// At the leader: the writes with updates that a connected site does not serve yet.
    spread: VecDeque<Spreading>,
    /// The number of commits that all connected sites have served.
    spread_done: u64,
    clocks: Clocks,
    peers: Peers,
    guards: GuardKeys,
    /// What this site can run.
    offers: Offers,
    /// The value of this site's `tests/SITE`.
    tests: Option<std::sync::Arc<str>>,
    /// Digest of this site's configuration, workflows included.
    digest: String,
    /// The configuration has changed since the shared state was applied.
    reloaded: bool,
    /// The last report of this site, and when it was sent.
    last_report: Option<(SiteReport, Mono)>,
    /// Keys of this site's own that are to be written.
    own: Changes,
    usage: Option<StoreUsage>,
    /// The revocations and reinstatements that this site knows and the store lacks; `None`: they
    /// must be compared again.
    unshared_access: Option<BTreeMap<String, AccessRecord>>,
    check_value: ValueCheck,
}

/// What the sites have published about themselves.
#[derive(Debug, Default)]
struct Peers {
    reports: BTreeMap<String, SiteReport>,
    /// Separate from the reports, which are large, because every order changes this at every site.
    applied: BTreeMap<String, Head>,
    offers: BTreeMap<String, Offers>,
    tests: BTreeMap<String, std::sync::Arc<str>>,
    served_keys: BTreeMap<String, ServedKeys>,
    /// The table of each site's last report. Unlike the reports, it is kept while the store cannot
    /// be reached.
    tables: BTreeMap<String, Generation>,
    /// Sites without a report, and since when.
    away: BTreeMap<String, Timestamp>,
}

impl Sites {
    /// Starts from this site's copy. `replayed`, `head`, `epoch`: the embedded journal, which is
    /// used if there is no copy.
    pub fn new(
        setup: &Setup,
        state: &BTreeMap<String, Value>,
        replayed: &[Replayed],
        head: u64,
        epoch: u64,
        check_value: ValueCheck,
    ) -> Self {
        let copy = state.iter().filter_map(|(key, value)| {
            Some((
                key.strip_prefix(COPY)?.to_owned(),
                value.as_str()?.to_owned(),
            ))
        });
        let mut copy = Content::of(copy);
        let embedded = Head {
            epoch,
            write: 0,
            next: head + 1,
        };
        if copy.head().is_none() {
            copy = Content::from_embedded(state, replayed, embedded);
        }

        let local = |key: &str| state.get(key).map(Value::to_string).unwrap_or_default();
        let mut sites = Self {
            name: setup.config.site.name.clone(),
            link: Link::Alone {
                why: NOT_YET.to_owned(),
            },
            is_reading: false,
            was_away: false,
            assessment: Assessment::restored(state),
            outcomes: Outcomes::restored(read(&local(UNRECORDED)).unwrap_or_default()),
            served_keys: ServedKeys::new(),
            copy: Content::default(),
            embedded,
            unreadable: BTreeMap::new(),
            dials: DialBook::default(),
            unable: BTreeMap::new(),
            regions: Named::default(),
            scopes: ScopeStates::default(),
            ballots: None,
            recovery: None,
            term: None,
            leader: None,
            journal: Journal::default(),
            outbox: Outbox::default(),
            sent: Content::default(),
            writing: None,
            orders: Orders::new(read(&local(OWED)).unwrap_or_default()),
            spread: VecDeque::new(),
            spread_done: 0,
            clocks: Clocks::new(read(&local(CLOCKS)).unwrap_or_default()),
            peers: Peers::default(),
            guards: GuardKeys::default(),
            offers: Offers::default(),
            tests: None,
            digest: String::new(),
            reloaded: false,
            last_report: None,
            own: Changes::new(),
            usage: None,
            unshared_access: None,
            check_value,
        };
        sites.keep(&Content::default().changes_to(&copy));
        sites.reconfigured(setup);
        sites
    }

    /// Whether this site leads.
    pub fn leads(&self) -> bool {
        self.link == Link::Leads
    }

    /// The leader site; `None` if none does, or if this site cannot use the store.
    pub fn leader(&self) -> Option<String> {
        if self.cut_off().is_none() {
            self.leader.clone()
        } else {
            None
        }
    }

    /// Why this site runs no workflows; `None` if it does.
    pub fn passive(&self) -> Option<String> {
        match (&self.link, self.cut_off(), &self.leader) {
            (Link::Leads, ..) => None,
            (Link::Alone { why }, ..) => Some(format!("the shared store cannot be reached: {why}")),
            (Link::Follows, Some(why), _) => Some(why.to_owned()),
            (Link::Follows, None, Some(leader)) => Some(format!("{leader} is the leader")),
            (Link::Follows, None, None) => Some("no site is the leader yet".to_owned()),
        }
    }

    /// Why the store cannot be reached; `None` if it can.
    pub fn alone(&self) -> Option<&str> {
        match &self.link {
            Link::Alone { why } => Some(why),
            Link::Follows | Link::Leads => None,
        }
    }

    /// Why this site cannot use the store: it cannot be reached, has lost content, or has a value
    /// that cannot be read.
    pub fn cut_off(&self) -> Option<&str> {
        let unreadable = || self.unreadable.values().next().map(String::as_str);
        self.alone()
            .or_else(|| self.recovery.as_ref()?.alarm())
            .or_else(unreadable)
    }

    /// Why nothing can be written to the store, for operators.
    pub fn trouble(&self) -> Option<&str> {
        self.cut_off()
            .filter(|why| *why != NOT_YET)
            .or(self.outbox.failing())
    }

    /// Whether this site ends orders that have expired. A leader first waits for the other sites'
    /// clocks: its own may be wrong after a reboot.
    pub fn may_expire(&self, now: Mono) -> bool {
        let is_measuring = self.clocks.is_measuring(now) && self.peers.reports.len() > 1;
        self.cut_off().is_some() || (self.leads() && !is_measuring)
    }

    /// A region's health as enough sites agree on it.
    pub fn agreed(&self, scope: Option<ScopeId>, region: RegionId) -> Agreed<'_> {
        Agreed::by_vote(scope.map_or(&self.regions[region], |scope| {
            self.scopes.get(scope, region)
        }))
    }

    /// The newest write in this site's copy; `None` if the site has never shared a store.
    pub fn head(&self) -> Option<Head> {
        self.copy.head()
    }

    /// The versions that secondary servers get of zones, by their state key.
    pub fn versions<T: DeserializeOwned>(&self) -> impl Iterator<Item = (String, Option<T>)> {
        let versions = self
            .copy
            .states()
            .filter(|(key, _)| matches!(key, StateKey::Zone(_)));
        versions.map(|(key, text)| (key.to_string(), read(text)))
    }

    /// The keys with which the sites sign a zone, encrypted.
    pub fn keys_of(&self, zone: &Name) -> Option<SharedKeys> {
        self.copy.get(StateKey::Keys(&zone.to_string()))
    }

    /// Hands the keys of a zone to all sites.
    ///
    /// # Errors
    /// They were changed at another site meanwhile.
    pub fn share_keys(
        &mut self,
        zone: &str,
        before: Option<&str>,
        keys: &SharedKeys,
    ) -> Result<(), String> {
        let known: Option<SharedKeys> = self.sent.get(StateKey::Keys(zone));
        if known.as_ref().map(|known| known.mark.digest.as_str()) != before {
            return Err(format!(
                "the keys of {zone} were changed at another site meanwhile"
            ));
        }
        self.share(StateKey::Keys(zone), Some(keys));
        Ok(())
    }

    /// The keys in the store that only record ended dials of removed services, or ended drains
    /// within a region.
    pub fn unused_keys(&self, config: &Config, now: Timestamp) -> Vec<String> {
        let is_unused = |key: StateKey<'_>| match key {
            StateKey::Dial(service) => {
                config.services.id(service).is_none() && self.dials.has_ended(service, now)
            }
            StateKey::Drain(_) => self.current().text(key).is_none(),
            _ => false,
        };

        let keys = self.current().states().map(|(key, _)| key);
        keys.filter(|key| {
            is_unused(if let StateKey::Ordered(of) = key {
                StateKey::parse(of)
            } else {
                *key
            })
        })
        .map(StateKey::shared)
        .collect()
    }

    /// At the leader, removes such a key. A site that is away may have an older order that must be
    /// compared with it.
    pub fn forget(&mut self, key: StateKey<'_>) {
        if self.leads() && self.peers.away.is_empty() {
            self.share(key, None::<&()>);
            if let StateKey::Dial(service) = key {
                self.dials.set(service, None);
            }
        }
    }

    /// Keeps the outcome of a call until it is in the journal.
    pub fn keep_outcome(&mut self, outcome: LateOutcome) {
        self.outcomes.keep(outcome);
    }

    /// The shared state with its keys as in the embedded store.
    pub fn state(&self) -> BTreeMap<String, Value> {
        self.copy.state()
    }

    /// A value of the shared state. At the leader it may not be written yet.
    pub fn value<T: DeserializeOwned>(&self, key: StateKey<'_>) -> Option<T> {
        self.current().get(key)
    }

    /// The text of [`Self::value`].
    pub fn value_text(&self, key: StateKey<'_>) -> Option<&str> {
        self.current().text(key)
    }

    /// A value that the store is known to have.
    pub fn written_value<T: DeserializeOwned>(&self, key: StateKey<'_>) -> Option<T> {
        self.copy.get(key)
    }

    /// The text of [`Self::written_value`].
    pub fn written_text(&self, key: StateKey<'_>) -> Option<&str> {
        self.copy.text(key)
    }

    /// All values that the store is known to have, by their state key.
    pub fn written_texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.copy
            .iter()
            .filter_map(|(key, text)| Some((key.strip_prefix(STATE)?, text.as_str())))
    }

    /// The values whose state keys begin with a prefix.
    pub fn values_below<T: DeserializeOwned>(&self, prefix: &str) -> BTreeMap<String, T> {
        let stored = self.current().below(StateKey::Other(prefix).shared());
        stored
            .filter_map(|(key, text)| Some((key.strip_prefix(STATE)?.to_owned(), read(text)?)))
            .collect()
    }

    /// What the leader has to write.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Applies a new configuration.
    pub fn reconfigured(&mut self, setup: &Setup) {
        let config = &setup.config;
        let hashes: String = setup
            .workflows
            .iter()
            .map(|workflow| workflow.hash.as_str())
            .collect();
        let digest = stable_hash(format!("{:016x}{hashes}", config.digest).as_bytes());
        self.digest = format!("{:08x}", digest >> 32);
        let state = if self.leads() { &self.sent } else { &self.copy };
        self.regions = config
            .regions
            .map(|id, _| region_in(state, config.regions.name(id)));
        self.reread_scopes(config);
        self.peers
            .away
            .retain(|site, _| config.sites.contains(site));
        self.peers
            .reports
            .retain(|site, _| config.sites.contains(site));
        self.clocks.retain(&config.sites);
        self.unable.clear();
        self.offers = Offers::of(setup);
        self.reloaded = true;
        self.last_report = None;
    }

    /// Notes that only the services have changed. New services may have dials in the shared state.
    pub fn redeclared(&mut self) {
        self.unable.clear();
        self.reloaded = true;
    }
}

/// What the shared state says of a region's health.
fn region_in(state: &Content, region: &str) -> RegionState {
    state
        .get(StateKey::Health(region))
        .map_or_else(RegionState::default, RegionState::restored)
}

/// A write of the leader that has stored updates.
#[derive(Clone, Copy, Debug)]
struct Spreading {
    /// The number of commits that are stored with it.
    commits: u64,
    head: Head,
    at: Mono,
}
