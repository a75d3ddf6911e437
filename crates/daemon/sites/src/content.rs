//! The durable keys of the shared store, of which every site keeps a copy.

use std::collections::BTreeMap;

use pointsman_base::{Now, Timestamp};
use pointsman_region::RegionState;
use pointsman_store_protocol::guards::RecordSeries;
use pointsman_store_protocol::{
    ALERTS, Ahead, COPY, Changes, EVACUATIONS, Head, INCIDENTS, Key, LOSSES, PROMOTIONS, REWINDS,
    STATE, StateKey, UNGUARDED, UNREADY,
};
use pointsman_workflow::{Engine, JournalContradiction, Mark, Replayed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::journal::{Journal, replay};
use crate::lineage::Version;

/// The value of the key `head`.
#[derive(Serialize, Deserialize)]
struct StoredHead {
    #[serde(flatten)]
    head: Head,
    /// When it was written, for operators who compare copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
    #[serde(flatten)]
    series: RecordSeries,
}

/// The change of the key `head` that belongs to each write of a leader. Without a `series`, it makes
/// the records of all writers void.
pub(super) fn head_change(
    head: Head,
    series: Option<u64>,
    at: Timestamp,
) -> (String, Option<String>) {
    let stored = StoredHead {
        head,
        at: Some(at),
        series: RecordSeries { number: series },
    };
    (Key::HEAD.to_owned(), Some(to_json(&stored)))
}

/// The octets that one change adds to a request to the store.
pub(super) fn change_size(key: &str, text: Option<&str>) -> usize {
    key.len() + text.map_or(0, str::len)
}

/// What leaders have written: the head, the state and the journal. The values are JSON texts.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Content(BTreeMap<String, String>);

impl Content {
    /// Collects the durable keys among these, and ignores the others.
    pub(super) fn of(entries: impl IntoIterator<Item = (String, String)>) -> Self {
        let durable = entries
            .into_iter()
            .filter(|(key, _)| Key::parse(key).is_durable());
        Self(durable.collect())
    }

    /// Loads the copy that a site keeps in its embedded store.
    pub(super) fn from_stored_copy(state: &BTreeMap<String, Value>) -> Self {
        Self::of(state.iter().filter_map(|(local_key, value)| {
            let key = local_key.strip_prefix(COPY)?;
            let text = value.as_str()?;
            Some((key.to_owned(), text.to_owned()))
        }))
    }

    /// Converts the embedded store of a site that has never shared one to the shared format. The
    /// result has no head.
    pub(super) fn from_embedded(
        state: &BTreeMap<String, Value>,
        replayed: &[Replayed],
        head: Head,
    ) -> Self {
        let mut content = Self::default();
        for (key, value) in state {
            if let Some(key) = key_to_share(StateKey::parse(key), value) {
                content.0.insert(key.shared(), value.to_string());
            }
        }

        content.set(StateKey::Ahead, &Ahead::past(head.epoch));
        content.apply(&Journal::import(replayed, head.next));
        content
    }

    /// The series of the writers' records that the last leader has maintained.
    pub(super) fn record_series(&self) -> Option<u64> {
        RecordSeries::of_head(self.0.get(Key::HEAD)?)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// The keys that begin with a prefix, with their values.
    pub(super) fn with_prefix(&self, prefix: String) -> impl Iterator<Item = (&String, &String)> {
        self.0
            .range(prefix.clone()..)
            .take_while(move |(key, _)| key.starts_with(&prefix))
    }

    /// The keys of the state with their values. Updated record sets are skipped, because there can
    /// be very many of them.
    pub(super) fn state_entries(&self) -> impl Iterator<Item = (StateKey<'_>, &str)> {
        let sets_start = StateKey::Records("").shared();
        let sets_end = format!("{sets_start}{}", char::MAX);
        let before_sets = self.0.range(STATE.to_owned()..sets_start);
        let after_sets = self.0.range(sets_end..);

        before_sets.chain(after_sets).map_while(|(key, text)| {
            let key = StateKey::parse(key.strip_prefix(STATE)?);
            Some((key, text.as_str()))
        })
    }

    /// The readable [`Self::state_entries`], with their keys as in the embedded store.
    pub(super) fn parsed_state(&self) -> BTreeMap<String, Value> {
        self.state_entries()
            .filter_map(|(key, text)| Some((key.to_string(), from_json(text)?)))
            .collect()
    }

    /// Whether no service was ever dialled, and no zone was updated.
    pub(super) fn is_unused(&self) -> bool {
        !self
            .state_entries()
            .any(|(key, _)| matches!(key, StateKey::Dial(_) | StateKey::Update(_)))
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn text(&self, key: StateKey<'_>) -> Option<&str> {
        self.0.get(&key.shared()).map(String::as_str)
    }

    /// A value of the state; `None` if it is missing or cannot be read.
    pub(super) fn get<T: DeserializeOwned>(&self, key: StateKey<'_>) -> Option<T> {
        from_json(self.text(key)?)
    }

    pub(super) fn set(&mut self, key: StateKey<'_>, value: &impl Serialize) {
        self.0.insert(key.shared(), to_json(value));
    }

    /// The stored health of a region or a scope, by its health key.
    pub(super) fn agreed_health(&self, name: &str) -> RegionState {
        self.get(StateKey::Health(name))
            .map_or_else(RegionState::default, RegionState::restored)
    }

    /// Applies changes as the store does: removing a key that ends with a slash removes all keys
    /// with that prefix.
    pub(super) fn apply(&mut self, changes: &[(String, Option<String>)]) {
        for (key, text) in changes {
            if let Some(text) = text {
                self.0.insert(key.clone(), text.clone());
            } else if key.ends_with('/') {
                self.remove_prefix(key);
            } else {
                self.0.remove(key);
            }
        }
    }

    fn remove_prefix(&mut self, prefix: &str) {
        let keys: Vec<String> = self
            .with_prefix(prefix.to_owned())
            .map(|(key, _)| key.clone())
            .collect();
        for key in &keys {
            self.0.remove(key);
        }
    }

    /// The changes that turn this content into `target`, removals first.
    pub(super) fn changes_to(&self, target: &Self) -> Changes {
        let mut changes = Changes::new();
        for key in self.0.keys() {
            if !target.contains(key) {
                changes.push((key.clone(), None));
            }
        }

        for (key, text) in &target.0 {
            if self.0.get(key) != Some(text) {
                changes.push((key.clone(), Some(text.clone())));
            }
        }
        changes
    }

    /// The newest write; `None` if no leader has written this content.
    pub(super) fn head(&self) -> Option<Head> {
        from_json(self.0.get(Key::HEAD)?)
    }

    /// When the newest write was made; `None` if its leader did not record that.
    pub(super) fn written_at(&self) -> Option<Timestamp> {
        let stored: StoredHead = from_json(self.0.get(Key::HEAD)?)?;
        stored.at
    }

    /// Identifies the content; `None` if it is empty, or a site is still writing its copy into it.
    pub(super) fn version(&self) -> Option<Version> {
        let head = self.head()?;
        if self.text(StateKey::Filling).is_some() {
            return None;
        }

        Some(Version {
            head,
            lineage: self.get(StateKey::Lineage),
        })
    }

    /// An engine that only shows the executions in the journal, and can follow later records.
    pub(super) fn followed_engine(
        &self,
        parsed: BTreeMap<u64, Replayed>,
        now: Now,
    ) -> Result<Engine, String> {
        let mut engine = self.restore_engine(u64::MAX, parsed, now)?;
        if let Some(head) = self.head() {
            engine.follow_from(head.next);
        }
        Ok(engine)
    }

    /// Replays the journal into a workflow engine. `parsed` has records that need not be parsed
    /// again, by index.
    pub(super) fn restore_engine(
        &self,
        epoch: u64,
        parsed: BTreeMap<u64, Replayed>,
        now: Now,
    ) -> Result<Engine, String> {
        let marks = self.state_entries().filter_map(|(key, text)| match key {
            StateKey::Other(key) => Mark::read(key, text.parse().ok()?),
            _ => None,
        });
        let records = replay(&self.0, parsed)?;

        Engine::restore(epoch, marks, records, now.mono)
            .map_err(|why: JournalContradiction| why.to_string())
    }
}

/// The key under which a value of the embedded store is shared; `None` if the value stays local.
fn key_to_share<'a>(key: StateKey<'a>, value: &Value) -> Option<StateKey<'a>> {
    const SHARED_PREFIXES: [&str; 9] = [
        Mark::PREFIX,
        PROMOTIONS,
        LOSSES,
        REWINDS,
        UNGUARDED,
        EVACUATIONS,
        INCIDENTS,
        ALERTS,
        UNREADY,
    ];

    match key {
        StateKey::Region(region) => Some(StateKey::Health(region)),
        StateKey::Service(service) if value.get("dial").is_some() => Some(StateKey::Dial(service)),
        StateKey::Override(_)
        | StateKey::Drain(_)
        | StateKey::Automation
        | StateKey::SiteDrain(_)
        | StateKey::Update(_)
        | StateKey::Records(_) => Some(key),
        StateKey::Other(name) => {
            let is_shared = SHARED_PREFIXES
                .iter()
                .any(|prefix| name.starts_with(prefix));
            is_shared.then_some(key)
        }
        _ => None,
    }
}

/// Parses a value; `None` if it cannot be read. Where that would lose state, the value is first
/// tested with the [`ValueCheck`](crate::ValueCheck).
pub(super) fn from_json<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

pub(super) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("keys are strings and numbers are finite")
}
