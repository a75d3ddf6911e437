//! Sites that share a configuration and agree through one store.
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
//! | `leader` | whoever leads, bound to a lease | [`Leader`] |
//! | `sites/SITE` | that site, bound to a lease | [`SiteReport`] |
//! | `applied/SITE` | that site, bound to a lease | the [`Head`] up to which it has taken over what the leader wrote |
//! | `orders/SITE/N` | that site, bound to a lease | an [`Order`] that the leader shall carry out |
//! | `answers/SITE/N` | the leader | its result |
//! | `state/…` | the leader | what operators and workflows have ordered, and what the sites have seen together |
//! | `journal/…`, `ended/…` | the leader | the records of the workflow engine (`journal`) |
//! | `head` | the leader, in each of its writes | [`Head`] |
//!
//! Only the leader writes what all share, so nothing has to be merged. A site that cannot reach the store goes on
//! answering, changes no role, and takes orders on traffic for itself. It hands them to the leader once it can.

mod evidence;
mod export;
mod follow;
mod journal;
mod lead;
mod show;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::evidence::Sighting;
pub use self::export::{Conversion, ConversionKind, SharedJournal, StoreMode, convert};
pub use self::journal::Changes;
use self::journal::{Journal, is_journal, replay};
use super::journal::Outbox;
use super::oversight::{LOSS_KEY, PROMOTION_KEY};
use super::zones::SharedVersion;
use super::{Order, Setup, What};
use crate::base::{Generation, Mono, Named, Now, RegionId, Timestamp, stable_hash};
use crate::config::{Config, Mode};
use crate::region::{Dial, Known, RegionState};
use crate::sign::SharedKeys;
use crate::wire::Name;
use crate::workflow::{Engine, Implausible, Mark, Receipt, Replayed};

/// Prefix of the local state keys that hold a copy of the store's content.
const COPY: &str = "shared/";
/// Local state key of the orders that the leader does not have yet.
const OWED: &str = "shared-owed";
const STATE: &str = "state/";
/// Prefix of the keys that say when a region was last released.
const RELEASE: &str = "state/release/";
/// Prefix of the keys that say how zones are signed.
const KEYS: &str = "state/keys/";
/// Prefix of the keys with the versions that secondary servers get of zones.
const VERSION: &str = "state/zone/";
const HEAD: &str = "head";
const LEADER: &str = "leader";
/// Why a site is alone until its first attempt to reach the store has ended.
const NOT_YET: &str = "it was not reached yet";
/// Marks the number of a write to the store that the sites share.
pub(super) const SHARED: u64 = 1 << 63;

/// Something that the connection to the store reports.
#[derive(Clone, PartialEq, Debug)]
pub enum SharedEvent {
    /// The store was reached. This is its whole content.
    Joined(BTreeMap<String, String>),
    /// Keys have changed since.
    Changed(Changes),
    /// This site leads from now on. Every change before that was reported.
    Elected {
        /// Higher than that of any leader before.
        epoch: u64,
        /// The leader before was an earlier process of this site, which is surely gone.
        resumed: bool,
    },
    /// This site leads no more, and the store takes nothing from it that only a leader may write.
    Deposed(String),
    /// The last write of the leader is durable.
    Written,
    /// Why the last write takes long; `None`: the trouble is over.
    Trouble(Option<String>),
    /// The store cannot be reached.
    Away(String),
}

/// What the connection to the store must do.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SharedWork {
    /// The leader's next write, all or nothing. It ends with [`SharedEvent::Written`] or [`SharedEvent::Deposed`].
    pub write: Option<Changes>,
    /// Keys of this site's own.
    pub own: Changes,
    /// Whether this site is fit to lead.
    pub stands: bool,
    /// Results of orders that were answered with [`OrderResult::Asked`](super::OrderResult::Asked).
    pub answers: Vec<(String, Result<String, String>)>,
}

/// The site that leads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leader {
    /// Its name.
    pub site: String,
    /// Identifies its state directory, which only one process uses at a time.
    pub instance: String,
}

/// How far the leader has written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Head {
    /// Epoch of the leader.
    pub epoch: u64,
    /// Number of the leader's write.
    pub write: u64,
    /// The index of the journal's next record.
    pub next: u64,
}

/// What a site says about itself to all others.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SiteReport {
    /// The program's version.
    pub version: String,
    /// Digest of its configuration, workflows included.
    pub config: String,
    /// How much it may do.
    pub mode: Mode,
    /// The number of its table.
    pub table: Generation,
    /// Whether it serves DNS.
    pub serving: bool,
    /// Why it is blind; `None` if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// How it sees each region.
    pub regions: BTreeMap<String, Sighting>,
    /// The regions that it answers for its services, as text.
    #[serde(default)]
    pub answers: BTreeMap<String, String>,
    /// The state of its workflows' triggers, as a word and a text; only the leader says so.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub triggers: BTreeMap<String, (String, String)>,
    /// Why workflows are held; only the leader says so.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<String>,
}

/// What sites share about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct SharedDial {
    dial: Option<Dial>,
    #[serde(default)]
    left: BTreeMap<String, Timestamp>,
    /// When the dial was last set or released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
}

/// An order on its way to the leader.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Handed {
    order: Order,
    /// When it was given, if it was first carried out at its own site alone. What was ordered later counts more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alone_since: Option<Timestamp>,
}

/// The connection of this site to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Link {
    /// The store cannot be reached.
    Alone { why: String },
    /// Another site leads, or none yet.
    Follows,
    /// This site leads.
    Leads,
}

/// An order of another site that the leader has carried out.
#[derive(Debug)]
struct Answering {
    key: String,
    words: String,
    ticket: u64,
}

/// What this site knows of the others, and what it shares with them.
#[derive(Debug)]
pub(super) struct Sites {
    name: String,
    link: Link,
    /// The store's content, apart from reports.
    content: BTreeMap<String, String>,
    /// This site's own copy, if the store was found empty: its first leader fills it with that.
    seed: Option<BTreeMap<String, String>>,
    /// The journal of that copy is on its way to the store. Until it is there, nothing is added to it.
    seeding: bool,
    /// The store was found older than this site's copy, so it may not know all that the databases remember.
    went_back: bool,
    /// Digest of this site's configuration, workflows included.
    digest: String,
    /// Keys of the state about regions and services that came with the last reload.
    new_names: Vec<String>,
    journal: Journal,
    /// What the leader has to write.
    pub(super) outbox: Outbox,
    /// The state that was handed to the outbox or read from the store, by its key.
    sent: BTreeMap<String, String>,
    /// The regions' health as enough sites agree on it.
    regions: Named<RegionId, RegionState>,
    reports: BTreeMap<String, SiteReport>,
    /// The newest write of a leader that each site has taken over. Apart from the reports: those are larger, and every
    /// order changes this at every site.
    applied: BTreeMap<String, Head>,
    /// Sites without a report, and since when.
    away: BTreeMap<String, Timestamp>,
    /// The last report of this site, and when it was sent.
    told: Option<(SiteReport, Mono)>,
    /// Keys of this site's own that are to be written.
    own: Changes,
    /// Number of the last order that was handed to a leader.
    asked: u64,
    /// Orders that were handed to a leader, by their key.
    asking: BTreeMap<String, Handed>,
    /// Orders on traffic that were carried out here alone.
    owed: Vec<Handed>,
    /// Orders that this leader has carried out and that may not be written yet, with the number of their write.
    unwritten: Vec<(u64, Handed)>,
    answering: Vec<Answering>,
    receipts: BTreeMap<Receipt, String>,
    answers: Vec<(String, Result<String, String>)>,
    pub(super) serving: bool,
    /// When answers that wait for other sites are given anyhow.
    patience: BTreeMap<u64, Mono>,
}

impl Sites {
    /// Goes on from this site's own copy. `replayed`, `head`, `epoch`: the embedded journal, from which a first leader
    /// goes on if there is no copy.
    pub(super) fn new(
        setup: &Setup,
        state: &BTreeMap<String, Value>,
        replayed: &[Replayed],
        head: u64,
        epoch: u64,
    ) -> Self {
        let copy = state.iter().filter_map(|(key, value)| {
            Some((key.strip_prefix(COPY)?.to_owned(), value.as_str()?.to_owned()))
        });
        let mut content: BTreeMap<String, String> = copy.collect();
        if !content.contains_key(HEAD) {
            content = embedded(state, replayed, head, epoch);
        }
        let owed = state.get(OWED).and_then(|owed| serde_json::from_value(owed.clone()).ok());
        let mut sites = Self {
            name: setup.config.site.name.clone(),
            link: Link::Alone { why: NOT_YET.to_owned() },
            content,
            seed: None,
            seeding: false,
            went_back: false,
            digest: String::new(),
            new_names: Vec::new(),
            journal: Journal::default(),
            outbox: Outbox::default(),
            sent: BTreeMap::new(),
            regions: Named::default(),
            reports: BTreeMap::new(),
            applied: BTreeMap::new(),
            away: BTreeMap::new(),
            told: None,
            own: Changes::new(),
            asked: 0,
            asking: BTreeMap::new(),
            owed: owed.unwrap_or_default(),
            unwritten: Vec::new(),
            answering: Vec::new(),
            receipts: BTreeMap::new(),
            answers: Vec::new(),
            serving: false,
            patience: BTreeMap::new(),
        };
        sites.reconfigured(setup, None);
        sites
    }

    /// Whether this site may run workflows now.
    pub(super) fn runs_workflows(&self) -> bool {
        self.leads() && !self.seeding
    }

    /// Whether this site leads.
    pub(super) fn leads(&self) -> bool {
        self.link == Link::Leads
    }

    /// The site that leads; `None` if none does, or if the store cannot be reached.
    pub(super) fn leader(&self) -> Option<String> {
        if let Link::Alone { .. } = self.link {
            return None;
        }
        let leader: Leader = serde_json::from_str(self.content.get(LEADER)?).ok()?;
        Some(leader.site)
    }

    /// Why this site runs no workflows; `None` if it does.
    pub(super) fn passive(&self) -> Option<String> {
        match (&self.link, self.leader()) {
            (Link::Leads, _) => None,
            (Link::Alone { why }, _) => {
                Some(format!("the store that the sites share cannot be reached: {why}"))
            }
            (Link::Follows, Some(leader)) => Some(format!("{leader} leads")),
            (Link::Follows, None) => Some("no site leads yet".to_owned()),
        }
    }

    /// Whether the store cannot be reached.
    pub(super) fn alone(&self) -> Option<&str> {
        match &self.link {
            Link::Alone { why } => Some(why),
            Link::Follows | Link::Leads => None,
        }
    }

    /// Why nothing can be written to the store, for operators.
    pub(super) fn trouble(&self) -> Option<&str> {
        self.alone().filter(|why| *why != NOT_YET).or(self.outbox.failing())
    }

    /// A region's health as enough sites agree on it.
    pub(super) fn seen_together(&self, region: RegionId) -> &RegionState {
        &self.regions[region]
    }

    fn head(&self) -> Head {
        self.content.get(HEAD).and_then(|head| serde_json::from_str(head).ok()).unwrap_or_default()
    }

    /// What the store says of a region's health.
    fn region(&self, name: &str) -> RegionState {
        let known = self.content.get(&format!("{STATE}health/{name}"));
        let known = known.and_then(|known| serde_json::from_str::<Known>(known).ok());
        known.map_or_else(RegionState::default, RegionState::restored)
    }

    /// The versions that secondary servers get of zones, by their state key.
    pub(super) fn versions(&self) -> impl Iterator<Item = (String, Option<SharedVersion>)> {
        let versions = self.content.iter().filter(|(key, _)| key.starts_with(VERSION));
        versions.map(|(key, text)| (key[STATE.len()..].to_owned(), follow::read(text)))
    }

    /// The keys with which the sites sign a zone, encrypted.
    pub(super) fn keys_of(&self, zone: &Name) -> Option<SharedKeys> {
        follow::read(self.content.get(&format!("{KEYS}{zone}"))?)
    }

    /// Hands the keys of a zone to all sites.
    ///
    /// # Errors
    /// They were changed at another site meanwhile.
    pub(super) fn share_keys(
        &mut self,
        zone: &str,
        before: Option<&str>,
        keys: &SharedKeys,
    ) -> Result<(), String> {
        let key = format!("{KEYS}{zone}");
        let known: Option<SharedKeys> = self.sent.get(&key).and_then(|text| follow::read(text));
        if known.as_ref().map(|known| known.mark.digest.as_str()) != before {
            return Err(format!("the keys of {zone} were changed at another site meanwhile"));
        }
        let text = serde_json::to_string(keys).expect("keys are texts");
        self.outbox.put_text(key.clone(), text.clone());
        self.sent.insert(key, text);
        Ok(())
    }

    /// The shared state with its keys as in the embedded store.
    pub(super) fn state(&self) -> BTreeMap<String, Value> {
        let state = self.content.iter().filter_map(|(key, text)| {
            Some((key.strip_prefix(STATE)?.to_owned(), serde_json::from_str(text).ok()?))
        });
        state.collect()
    }

    /// The workflow engine, as the journal tells.
    fn engine(&self, epoch: u64, now: Now) -> Result<Engine, String> {
        let marks = self
            .content
            .iter()
            .filter_map(|(key, text)| Mark::read(key.strip_prefix(STATE)?, text.parse().ok()?));
        let records = replay(&self.content)?;
        Engine::restore(epoch, marks, records, now.mono).map_err(|why: Implausible| why.to_string())
    }

    /// Goes on under a new configuration.
    pub(super) fn reconfigured(&mut self, setup: &Setup, before: Option<&Config>) {
        let config = &setup.config;
        if let Some(before) = before {
            let regions = config.regions.names().filter(|name| before.regions.id(name).is_none());
            let services = config.services.names().filter(|name| before.services.id(name).is_none());
            self.new_names.extend(regions.map(|name| format!("override/{name}")));
            self.new_names.extend(services.map(|name| format!("dial/{name}")));
        }
        let hashes: String = setup.workflows.iter().map(|workflow| workflow.hash.as_str()).collect();
        let digest = stable_hash(format!("{:016x}{hashes}", config.digest).as_bytes());
        self.digest = format!("{:08x}", digest >> 32);
        self.regions = config.regions.map(|id, _| self.region(config.regions.name(id)));
        self.away.retain(|site, _| config.sites.contains(site));
        self.reports.retain(|site, _| config.sites.contains(site));
    }
}

/// What the embedded store of a site that was alone so far becomes in a shared one.
fn embedded(
    state: &BTreeMap<String, Value>,
    replayed: &[Replayed],
    head: u64,
    epoch: u64,
) -> BTreeMap<String, String> {
    let mut content = BTreeMap::new();
    for (key, value) in state {
        let key = match key.split_once('/') {
            Some(("region", region)) => format!("{STATE}health/{region}"),
            _ if [Mark::PREFIX, super::updates::KEY, PROMOTION_KEY, LOSS_KEY]
                .iter()
                .any(|it| key.starts_with(it)) =>
            {
                format!("{STATE}{key}")
            }
            _ => continue,
        };
        content.insert(key, value.to_string());
    }
    // Tokens go on above those that targets have seen.
    let ahead = serde_json::json!({ "by": epoch, "adopted": epoch });
    content.insert(format!("{STATE}{}", super::arming::AHEAD), ahead.to_string());
    let records = Journal::import(replayed, head + 1).into_iter();
    content.extend(records.filter_map(|(key, text)| Some((key, text?))));
    content
}

/// Whether an order is about traffic, so that a site may carry it out alone.
fn is_about_traffic(what: &What) -> bool {
    match what {
        What::Override { .. }
        | What::Release { .. }
        | What::Dial { .. }
        | What::ReleaseDial { .. }
        | What::AutomationOff { .. } => true,
        What::AutomationOn
        | What::Run { .. }
        | What::Drill { .. }
        | What::EndDrill { .. }
        | What::Adopt
        | What::ShareKeys { .. }
        | What::Update { .. }
        | What::ResetUpdates { .. }
        | What::Steer { .. } => false,
    }
}

/// The key of the shared state that an order changes.
fn subject(what: &What) -> Option<String> {
    match what {
        What::Override { region, .. } | What::Release { region } => Some(format!("{STATE}override/{region}")),
        What::Dial { service, .. } | What::ReleaseDial { service } => Some(format!("{STATE}dial/{service}")),
        What::AutomationOff { .. } | What::AutomationOn => Some(format!("{STATE}automation")),
        What::Run { .. }
        | What::Drill { .. }
        | What::EndDrill { .. }
        | What::Adopt
        | What::ShareKeys { .. }
        | What::Update { .. }
        | What::ResetUpdates { .. }
        | What::Steer { .. } => None,
    }
}

/// The names in a key of the form `kind/SITE/N`.
fn addressee<'k>(key: &'k str, kind: &str) -> Option<&'k str> {
    Some(key.strip_prefix(kind)?.split_once('/')?.0)
}
