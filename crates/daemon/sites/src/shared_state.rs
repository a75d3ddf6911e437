//! Reads values of the shared state, and removes those that are no longer needed.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use pointsman_config::Config;
use pointsman_policy::DrainTarget;
use pointsman_store_protocol::{Head, STATE, StateKey};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Sites;
use crate::content::{Content, from_json};

impl Sites {
    /// The shared state as this site should apply it. The leader is ahead of its own copy.
    pub(super) fn current_state(&self) -> &Content {
        if self.leads() {
            &self.leader_state
        } else {
            &self.copy
        }
    }

    /// The newest write in this site's copy; `None` if the site has never shared a store.
    pub fn head(&self) -> Option<Head> {
        self.copy.head()
    }

    /// The epoch of the leader that made the newest write in the copy; 0 if there is none.
    pub(super) fn newest_epoch(&self) -> u64 {
        self.head().map_or(0, |head| head.epoch)
    }

    /// The shared state in the copy, with its keys as in the embedded store.
    pub fn state(&self) -> BTreeMap<String, Value> {
        self.copy.parsed_state()
    }

    /// A value of the shared state. At the leader it may not be written yet.
    pub fn value<T: DeserializeOwned>(&self, key: StateKey<'_>) -> Option<T> {
        self.current_state().get(key)
    }

    /// The text of [`Self::value`].
    pub fn value_text(&self, key: StateKey<'_>) -> Option<&str> {
        self.current_state().text(key)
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

    /// The readable values whose state keys begin with a prefix.
    pub fn values_below<T: DeserializeOwned>(&self, prefix: &str) -> BTreeMap<String, T> {
        let shared_prefix = StateKey::Other(prefix).shared();

        let mut values = BTreeMap::new();
        for (key, text) in self.current_state().with_prefix(shared_prefix) {
            if let Some(state_key) = key.strip_prefix(STATE)
                && let Some(value) = from_json(text)
            {
                values.insert(state_key.to_owned(), value);
            }
        }
        values
    }

    /// The version of each zone that secondary servers get, by its state key.
    pub fn versions<T: DeserializeOwned>(&self) -> impl Iterator<Item = (String, Option<T>)> {
        self.copy
            .state_entries()
            .filter(|(key, _)| matches!(key, StateKey::Zone(_)))
            .map(|(key, text)| (key.to_string(), from_json(text)))
    }

    /// The addresses and services that the shared state drains.
    pub fn stored_drains(&self) -> impl Iterator<Item = DrainTarget> {
        let prefix = StateKey::Drain("").shared();
        self.current_state()
            .with_prefix(prefix.clone())
            .filter_map(move |(key, _)| DrainTarget::parse(key.strip_prefix(&prefix)?))
    }

    /// The keys in the store that only record ended dials of removed services, or ended drains
    /// within a region.
    pub fn unused_keys(&self, config: &Config, now: Timestamp) -> Vec<String> {
        self.current_state()
            .state_entries()
            .filter(|(key, _)| self.is_unused_key(config, *key, now))
            .map(|(key, _)| key.shared())
            .collect()
    }

    fn is_unused_key(&self, config: &Config, key: StateKey<'_>, now: Timestamp) -> bool {
        // The stamp of an order is needed for as long as the order's subject is.
        let subject = match key {
            StateKey::Ordered(subject) => StateKey::parse(subject),
            _ => key,
        };

        match subject {
            StateKey::Dial(service) => {
                config.services.id(service).is_none() && self.dials.has_ended(service, now)
            }
            StateKey::Drain(_) => self.value_text(subject).is_none(),
            _ => false,
        }
    }

    /// At the leader: removes one of the [`Self::unused_keys`].
    ///
    /// Nothing is removed while a site is disconnected. That site may have applied an older order
    /// alone, which the leader must compare with this key when the site returns.
    pub fn forget(&mut self, key: StateKey<'_>) {
        if !self.leads() || !self.peers.disconnected_since.is_empty() {
            return;
        }

        self.share(key, None::<&()>);
        if let StateKey::Dial(service) = key {
            self.dials.set(service, None);
        }
    }
}
