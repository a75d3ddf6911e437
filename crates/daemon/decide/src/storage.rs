//! One interface to the local store and to the state that sites share.

mod knowledge;
mod lead;
mod local;
pub(crate) mod map;
mod orders;
pub(crate) mod parked;
pub(crate) mod retention;
mod revocations;
pub(crate) mod update_log;

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Now, Timestamp, Token};
use pointsman_config::Config;
use pointsman_health_tracker::HealthTracker;
use pointsman_order::Revocations;
use pointsman_sign::SharedKeys;
use pointsman_sites::Sites;
use pointsman_store_protocol::{Outbox, StateKey, Values, Written};
use pointsman_wire::Name;
use pointsman_workflow::{Engine, Entry, Mark};
use serde::Serialize;
use serde_json::Value;

pub(crate) use self::orders::Pending;
use self::update_log::UpdateLog;
use crate::{Event, Remark};

/// What waits to be written, and who may write it.
#[derive(Debug)]
pub struct Storage {
    /// What this site writes to its own store.
    outbox: Outbox,
    /// The other sites; `None` if this one decides alone.
    sites: Option<Sites>,
    /// Why there is no store to write to; `None` if there is one.
    storeless: Option<String>,
    /// The epoch of new fencing tokens.
    epoch: u64,
    /// The index of the newest journal record.
    head: u64,
    /// The revocations that this site knows.
    revocations: Arc<Revocations>,
}

impl Storage {
    /// `epoch`, `head`: those of the embedded store.
    pub(crate) fn new(
        sites: Option<Sites>,
        storeless: Option<String>,
        state: &BTreeMap<String, Value>,
        epoch: u64,
        head: u64,
    ) -> Self {
        let revocations = Arc::new(revocations::stored_revocations(state));
        let mut storage = Self {
            outbox: Outbox::default(),
            sites,
            storeless,
            epoch,
            head,
            revocations,
        };

        // Orders that are given before the store is reached need tokens above those of the stored
        // dials.
        storage.follow_head();
        storage
    }

    pub(crate) fn sites(&self) -> Option<&Sites> {
        self.sites.as_ref()
    }

    pub(crate) fn sites_mut(&mut self) -> Option<&mut Sites> {
        self.sites.as_mut()
    }

    /// The sites, if this one leads them.
    pub(crate) fn leader_mut(&mut self) -> Option<&mut Sites> {
        self.sites_mut().filter(|sites| sites.leads())
    }

    pub(crate) fn storeless(&self) -> Option<&str> {
        self.storeless.as_deref()
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn head(&self) -> u64 {
        self.head
    }

    /// Issues fencing tokens above this epoch from now on.
    pub(crate) fn adopt_epoch(&mut self, highest: u64) {
        self.epoch = self.epoch.max(highest + 1);
    }

    /// Continues the tokens from the newest write in this site's copy.
    pub(crate) fn follow_head(&mut self) {
        if let Some(head) = self.shared_head() {
            self.epoch = head.epoch;
            self.head = head.next.saturating_sub(1);
        }
    }

    /// Shows the executions that another site runs.
    #[must_use]
    pub(crate) fn follow_engine(&self, engine: &mut Engine, now: Now) -> Option<Event> {
        replace_engine(engine, self.sites()?.followed_engine(now))
    }

    /// The owner and the reason of an order's end that this site knows only from the shared store.
    pub(crate) fn ended_by(
        &self,
        subject: StateKey<'_>,
        token: Option<Token>,
    ) -> (Option<String>, String) {
        self.sites()
            .map(|sites| sites.ended_by(subject, token))
            .unwrap_or_default()
    }

    pub(crate) fn watch_clock(&mut self, now: Now) {
        self.outbox.extend(
            self.sites
                .iter_mut()
                .flat_map(|sites| sites.watch_clock(now)),
        );
    }

    /// Takes the write to this site's own store that has become durable. Its first record has the
    /// index `first`.
    pub(crate) fn stored(&mut self, first: u64) -> Option<Written> {
        let written = self.outbox.stored()?;
        if !self.is_shared() {
            self.head = self.head.max((first + written.entries).saturating_sub(1));
        }
        Some(written)
    }

    /// Queues records of the workflow engine, with values that must be stored only if the records
    /// are.
    pub(crate) fn append(&mut self, entries: Vec<Entry>, values: Values) {
        match &mut self.sites {
            Some(sites) => sites.append(entries, values),
            None => self.outbox.engine(entries, values),
        }
    }

    /// The round in which a dynamic update is queued now.
    pub(crate) fn update_round(&self) -> u64 {
        self.sites().map_or(&self.outbox, Sites::outbox).ticket()
    }

    /// Queues an event for this site's journal.
    pub(crate) fn fact(&mut self, at: Timestamp, event: Event) {
        self.outbox.fact(entry(at, event.kind(), &event));
    }

    /// Queues a record that only the history reads.
    pub(crate) fn remark(&mut self, at: Timestamp, remark: Remark) {
        self.outbox.fact(entry(at, remark.kind(), &remark));
    }

    /// Stores the verdicts on a pool's addresses, for the next start.
    pub(crate) fn keep_pool(
        &mut self,
        config: &Config,
        health_tracker: &HealthTracker,
        pool: &str,
    ) {
        self.outbox.set(
            StateKey::Pool(pool),
            config
                .pools
                .get(pool)
                .map(|it| health_tracker.pool_verdicts(it))
                .as_ref(),
        );
    }

    /// Whether the sites share a store.
    pub fn is_shared(&self) -> bool {
        self.sites.is_some()
    }

    /// The connected sites whose release cannot read the newest format of dynamic updates.
    pub fn outdated_sites(&self) -> Vec<&str> {
        self.sites
            .as_ref()
            .map(Sites::outdated_sites)
            .unwrap_or_default()
    }

    /// Whether there is a shared store, and this site can use it.
    pub fn is_connected(&self) -> bool {
        self.sites
            .as_ref()
            .is_some_and(|sites| sites.cut_off().is_none())
    }

    /// The token of an operator's dial: higher than those of all calls in the journal, and lower
    /// than those of all calls still to come.
    pub(super) fn order_token(&self) -> Token {
        Token {
            epoch: self.epoch,
            index: self.head + 1,
        }
    }

    /// The keys with which all sites sign a zone, encrypted; `None` if they share none.
    pub fn shared_keys(&self, zone: &Name) -> Option<SharedKeys> {
        self.sites.as_ref()?.keys_of(zone)
    }

    /// The time of the oldest frame that is not stored yet; `None` if all are.
    pub fn unrecorded_since(&self) -> Option<Timestamp> {
        self.outbox.oldest_frame()
    }

    /// Why nothing can be written to the store; `None` if it works.
    pub fn store_trouble(&self) -> Option<&str> {
        if let Some(sites) = &self.sites {
            return sites.trouble();
        }
        self.disk_trouble()
    }

    /// Why this site cannot write to its state directory.
    pub fn disk_trouble(&self) -> Option<&str> {
        self.storeless.as_deref().or(self.outbox.failing())
    }

    /// State that still has to be written, while no store could be opened.
    pub fn owed_state(&self) -> &BTreeMap<String, Option<Value>> {
        self.outbox.state()
    }

    /// How many facts never reached the journal because the store failed for too long.
    pub fn facts_given_up(&self) -> u64 {
        self.outbox.given_up()
    }

    /// Stands for everything that has happened so far; see [`Self::has_journaled`].
    pub fn journal_ticket(&self) -> u64 {
        self.outbox.ticket()
    }

    /// Whether everything before a ticket is in this site's store, or cannot be written now.
    pub fn has_journaled(&self, ticket: u64) -> bool {
        self.storeless.is_some()
            || self.outbox.failing().is_some()
            || self.outbox.has_written(ticket)
    }

    pub(crate) fn is_settled(&self, updates: &UpdateLog) -> bool {
        let shared = self
            .sites
            .as_ref()
            .is_none_or(|sites| !sites.leads() || sites.outbox().is_settled());
        shared && self.is_settled_here() && updates.served.commits == updates.accepted()
    }

    fn is_settled_here(&self) -> bool {
        self.storeless.is_some() || self.outbox.is_settled()
    }

    pub(crate) fn decides(&self) -> bool {
        self.sites.as_ref().is_none_or(Sites::leads)
    }

    /// Records that a workflow must not start for this occasion.
    pub(crate) fn set_mark(&mut self, engine: &mut Engine, mark: Mark) {
        self.remember(mark.key(), Some(&mark.generation));
        engine.has_run(mark);
    }

    /// Stores a value where the next process that runs workflows finds it.
    pub(crate) fn remember(&mut self, key: impl ToString, value: Option<&impl Serialize>) {
        match &mut self.sites {
            Some(sites) if sites.leads() => sites.remember(&key.to_string(), value),
            _ => self.outbox.set(key, value),
        }
    }
}

fn entry(at: Timestamp, kind: &'static str, body: &impl Serialize) -> Entry {
    let body = serde_json::to_string(body).expect("keys are strings and numbers are finite");
    Entry {
        at,
        kind,
        body,
        threads: Vec::new(),
        mark: None,
    }
}

/// Returns an event if the journal could not be replayed.
fn replace_engine(engine: &mut Engine, replayed: Result<Engine, String>) -> Option<Event> {
    replayed
        .map(|replayed| *engine = replayed)
        .err()
        .map(|reason| Event::Store {
            healthy: false,
            reason,
        })
}
