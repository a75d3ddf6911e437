//! One interface to the local store and to the state that sites share. `sites` has the methods for several sites.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Timestamp, Token};
use pointsman_config::Config;
use pointsman_order::Revocations;
use pointsman_routing::HealthTracker;
use pointsman_sign::SharedKeys;
use pointsman_stored::StateKey;
use pointsman_wire::Name;
use serde::Serialize;
use serde_json::Value;

use crate::journal::Outbox;
use crate::sites::Sites;
use crate::updates::Ledger;

/// What waits to be written, and who may write it.
#[derive(Debug)]
pub struct Storage {
    /// What this site writes to its own store.
    pub(crate) outbox: Outbox,
    /// The other sites; `None` if this one decides alone.
    pub(crate) sites: Option<Sites>,
    /// Why there is no store to write to; `None` if there is one.
    pub(crate) storeless: Option<String>,
    /// The epoch of new fencing tokens.
    pub(crate) epoch: u64,
    /// The index of the newest journal record.
    pub(crate) head: u64,
    /// The revocations that this site knows.
    pub(crate) revocations: Arc<Revocations>,
}

impl Storage {
    /// Stores the verdicts on a pool's addresses, for the next start.
    pub(crate) fn keep_pool(&mut self, config: &Config, senses: &HealthTracker, pool: &str) {
        self.outbox
            .set(StateKey::Pool(pool), config.pools.get(pool).map(|it| senses.pool_verdicts(it)).as_ref());
    }

    /// Whether the sites share a store.
    pub fn is_shared(&self) -> bool {
        self.sites.is_some()
    }

    /// The connected sites whose release cannot read the newest format of dynamic updates.
    pub fn outdated_sites(&self) -> Vec<&str> {
        self.sites.as_ref().map(Sites::outdated_sites).unwrap_or_default()
    }

    /// Whether there is a shared store, and this site can use it.
    pub fn is_connected(&self) -> bool {
        self.sites.as_ref().is_some_and(|sites| sites.cut_off().is_none())
    }

    /// The token of an operator's dial: higher than those of all calls in the journal, and lower than those of all
    /// calls still to come.
    pub(super) fn order_token(&self) -> Token {
        Token { epoch: self.epoch, index: self.head + 1 }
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
        self.storeless.is_some() || self.outbox.failing().is_some() || self.outbox.has_written(ticket)
    }

    pub(crate) fn is_settled(&self, updates: &Ledger) -> bool {
        let shared = self.sites.as_ref().is_none_or(|sites| !sites.leads() || sites.outbox.is_settled());
        shared && self.is_settled_here() && updates.served.commits == updates.accepted()
    }

    fn is_settled_here(&self) -> bool {
        self.storeless.is_some() || self.outbox.is_settled()
    }

    pub(crate) fn decides(&self) -> bool {
        self.sites.as_ref().is_none_or(Sites::leads)
    }

    /// Stores a value where the next process that runs workflows finds it.
    pub(crate) fn remember(&mut self, key: impl ToString, value: Option<&impl Serialize>) {
        match &mut self.sites {
            Some(sites) if sites.leads() => {
                sites.outbox.set(StateKey::Other(&key.to_string()).shared(), value)
            }
            _ => self.outbox.set(key, value),
        }
    }
}
