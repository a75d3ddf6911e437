//! The leader's writes: queues what all sites share, and builds the transactions for the store.

use std::collections::BTreeMap;

use pointsman_base::{Now, ServiceId};
use pointsman_config::Config;
use pointsman_routing::{Setup, StoredDial, Traffic, names_of};
use pointsman_store_protocol::{
    Head, LeaderWrite, Limit, Outbox, STATE, StateKey, Values, Write, Written,
};
use pointsman_workflow::Entry;
use serde::Serialize;
use serde_json::Value;

use crate::Sites;
use crate::content::{change_size, head_change, to_json};

/// Dynamic updates fill a write up to this size. Etcd takes 128 operations and 1.5 MiB in one
/// request.
const TRANSACTION_MAX: Limit = Limit {
    values: 120,
    octets: 1300 << 10,
};

impl Sites {
    /// What the leader has to write.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Queues a value of the shared state, unless it is already stored or queued.
    pub fn share(&mut self, key: StateKey<'_>, value: Option<&impl Serialize>) {
        // Values are stored with their fields sorted. Converting to a `Value` sorts them, so that
        // the texts can be compared.
        let value = value.map(|value| serde_json::json!(value));
        let text = value.as_ref().map(to_json);
        if self.leader_state.text(key) == text.as_deref() {
            return;
        }

        self.outbox.set(key.shared(), value.as_ref());
        self.leader_state.apply(&[(key.shared(), text)]);
    }

    /// Queues a value that only the next leader reads.
    pub fn remember(&mut self, key: &str, value: Option<&impl Serialize>) {
        self.outbox.set(StateKey::Other(key).shared(), value);
    }

    /// Queues records of the workflow engine, with values that must be stored only if the records
    /// are.
    pub fn append(&mut self, entries: Vec<Entry>, values: Values) {
        self.outbox.engine(entries, values);
    }

    /// Queues the overrides, drains and dials that have changed.
    pub fn share_traffic(&mut self, setup: &Setup, traffic: &Traffic, now: Now) {
        let config = &setup.config;

        for region in config.regions.ids() {
            let key = StateKey::Override(config.regions.name(region));
            self.share(key, traffic.override_of(region));
        }

        // The stored drains are included so that those which have ended are removed.
        let drains = traffic.drains();
        let targets: Vec<_> = self.stored_drains().chain(drains.keys().cloned()).collect();
        for target in &targets {
            self.share(StateKey::Drain(target.as_str()), drains.get(target));
        }

        for service in config.services.ids() {
            self.share_dial(config, traffic, service, now);
        }
    }

    /// Queues the dial that is in force for a service, if it has changed.
    fn share_dial(&mut self, config: &Config, traffic: &Traffic, service: ServiceId, now: Now) {
        let (Some(dial), departures) = traffic.ordered(service) else {
            return;
        };
        let stored = self.dials.applying_to(config, service);
        let stored_dial = stored.and_then(|stored| stored.dial.as_ref());
        let stored_token = stored_dial.map(|dial| dial.token);

        // A site keeps its older dial if its configuration cannot follow the stored one. When that
        // site becomes the leader, it must not write the older dial over the newer one.
        if Some(dial.token) < stored_token {
            return;
        }

        // A dial keeps its time for as long as it keeps its token.
        let mut changed_at = match stored {
            Some(stored) if stored_token == Some(dial.token) => stored.at,
            _ => None,
        };
        if changed_at.is_none() && stored_dial != Some(dial) {
            changed_at = Some(now.wall);
        }

        let name = config.services.name(service);
        let current = StoredDial {
            dial: Some(dial.clone()),
            left: departures.clone(),
            at: changed_at,
            names: names_of(config, service),
        };
        if self.dials.get(name) != Some(&current) {
            self.share(StateKey::Dial(name), Some(&current));
            self.dials.set(name, Some(current));
            self.unfollowed_dials.remove(&**name);
        }
    }

    /// The leader's next write; `None` if none is due.
    ///
    /// `updates` returns the dynamic updates that fill up the write. Its arguments are the first
    /// round that the write does not complete, and the room that is left.
    pub fn next_write(
        &mut self,
        epoch: u64,
        has_updates: bool,
        updates: impl FnOnce(u64, Limit) -> Values,
        now: Now,
    ) -> Option<LeaderWrite> {
        let write = self.outbox.next(now.mono, has_updates)?;
        let mut changes = self.encode_write(epoch, write);

        for (key, value) in updates(self.outbox.writes_until(), room_left(&changes)) {
            let text = value.as_ref().map(Value::to_string);
            changes.insert(format!("{STATE}{key}"), text);
        }

        let head = self.next_head(epoch);
        self.pending_head = Some(head);
        let series = self.copy.record_series().unwrap_or(epoch);
        changes.extend([head_change(head, Some(series), now.wall)]);

        Some(LeaderWrite {
            term: self.term?,
            changes: changes.into_iter().collect(),
        })
    }

    /// Appends a write's records to the journal, and converts the write to changes of the store.
    fn encode_write(&mut self, epoch: u64, write: Write) -> BTreeMap<String, Option<String>> {
        let mut changes = BTreeMap::from_iter(self.journal.append(epoch, &write.entries));

        for mark in write.entries.iter().filter_map(|entry| entry.mark.as_ref()) {
            let key = StateKey::Other(&mark.key()).shared();
            changes.insert(key, Some(mark.generation.to_string()));
        }
        for (key, value) in write.state {
            changes.insert(key, value.as_ref().map(Value::to_string));
        }

        changes
    }

    /// The head of the next write. Each term numbers its writes from 1.
    fn next_head(&self, epoch: u64) -> Head {
        let writes_in_term = match self.head() {
            Some(head) if head.epoch == epoch => head.write,
            _ => 0,
        };
        Head {
            epoch,
            write: writes_in_term + 1,
            next: self.journal.next,
        }
    }

    /// Completes the leader's pending write, once that write has arrived in this site's copy.
    pub fn take_written(&mut self) -> Option<Written> {
        let pending = self.pending_head?;
        if !self.leads() || self.head() != Some(pending) {
            return None;
        }

        self.pending_head = None;
        self.outbox.trouble(None);
        self.outbox.stored()
    }
}

/// How much can be added to a transaction that has these changes.
fn room_left(changes: &BTreeMap<String, Option<String>>) -> Limit {
    let octets: usize = changes
        .iter()
        .map(|(key, text)| change_size(key, text.as_deref()))
        .sum();
    Limit {
        values: TRANSACTION_MAX.values.saturating_sub(changes.len()),
        octets: TRANSACTION_MAX.octets.saturating_sub(octets),
    }
}
