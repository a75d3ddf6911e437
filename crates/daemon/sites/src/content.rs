//! The keys of the shared store, and the part of its content that sites keep a copy of.

use std::collections::BTreeMap;

use pointsman_base::{Now, Timestamp};
use pointsman_store_protocol::{
    Ahead, Changes, EVACUATIONS, Head, Key, LOSSES, PROMOTIONS, REWINDS, STATE, StateKey,
};
use pointsman_workflow::{Engine, Implausible, Mark, Replayed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::journal::{Journal, replay};
use super::lineage::Version;

/// The value of the key `head`.
#[derive(Serialize, Deserialize)]
struct StoredHead {
    #[serde(flatten)]
    head: Head,
    /// When it was written, for operators who compare copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
}

/// The change of `head` that belongs to each write of a leader.
pub(super) fn head_change(head: Head, at: Timestamp) -> (String, Option<String>) {
    (
        Key::HEAD.to_owned(),
        Some(text(&StoredHead { head, at: Some(at) })),
    )
}

/// What leaders have written: the head, the state and the journal.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Content(BTreeMap<String, String>);

impl Content {
    /// The durable ones of these keys.
    pub(super) fn of(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        Self(
            pairs
                .into_iter()
                .filter(|(key, _)| Key::parse(key).is_durable())
                .collect(),
        )
    }

    /// What the embedded store of a site that has never shared one becomes in a shared store. It
    /// has no head.
    pub(super) fn from_embedded(
        state: &BTreeMap<String, Value>,
        replayed: &[Replayed],
        head: Head,
    ) -> Self {
        let mut content = Self::default();
        for (key, value) in state {
            let key = match StateKey::parse(key) {
                StateKey::Region(region) => StateKey::Health(region),
                StateKey::Service(service) if value.get("dial").is_some() => {
                    StateKey::Dial(service)
                }
                key @ (StateKey::Override(_)
                | StateKey::Drain(_)
                | StateKey::Automation
                | StateKey::SiteDrain(_)
                | StateKey::Update(_)
                | StateKey::Records(_)) => key,
                StateKey::Other(key)
                    if [Mark::PREFIX, PROMOTIONS, LOSSES, REWINDS, EVACUATIONS]
                        .iter()
                        .any(|prefix| key.starts_with(prefix)) =>
                {
                    StateKey::Other(key)
                }
                _ => continue,
            };
            content.0.insert(key.shared(), value.to_string());
        }

        content.set(StateKey::Ahead, &Ahead::past(head.epoch));
        content.apply(&Journal::import(replayed, head.next));
        content
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// The keys that begin with a prefix, with their values.
    pub(super) fn below(&self, prefix: String) -> impl Iterator<Item = (&String, &String)> {
        self.0
            .range(prefix.clone()..)
            .take_while(move |(key, _)| key.starts_with(&prefix))
    }

    /// The keys of the state with their values, apart from updated record sets: there can be very
    /// many of those.
    pub(super) fn states(&self) -> impl Iterator<Item = (StateKey<'_>, &str)> {
        let sets = StateKey::Records("").shared();
        let after = format!("{sets}{}", char::MAX);
        let states = self
            .0
            .range(STATE.to_owned()..sets)
            .chain(self.0.range(after..));
        states.map_while(|(key, text)| {
            Some((StateKey::parse(key.strip_prefix(STATE)?), text.as_str()))
        })
    }

    /// The state, with its keys as in the embedded store.
    pub(super) fn state(&self) -> BTreeMap<String, Value> {
        self.states()
            .filter_map(|(key, text)| Some((key.to_string(), read(text)?)))
            .collect()
    }

    /// Whether no service was ever dialled, and no zone was updated.
    pub(super) fn is_unused(&self) -> bool {
        !self
            .states()
            .any(|(key, _)| matches!(key, StateKey::Dial(_) | StateKey::Update(_)))
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn text(&self, key: StateKey<'_>) -> Option<&str> {
        self.0.get(&key.shared()).map(String::as_str)
    }

    pub(super) fn get<T: DeserializeOwned>(&self, key: StateKey<'_>) -> Option<T> {
        read(self.text(key)?)
    }

    pub(super) fn set(&mut self, key: StateKey<'_>, value: &impl Serialize) {
        self.0.insert(key.shared(), text(value));
    }

    pub(super) fn apply(&mut self, changes: &[(String, Option<String>)]) {
        for (key, text) in changes {
            match text {
                Some(text) => drop(self.0.insert(key.clone(), text.clone())),
                None if key.ends_with('/') => {
                    let gone: Vec<String> = self
                        .below(key.clone())
                        .map(|(key, _)| key.clone())
                        .collect();
                    gone.iter().for_each(|key| drop(self.0.remove(key)));
                }
                None => drop(self.0.remove(key)),
            }
        }
    }

    /// The changes that turn this content into `other`.
    pub(super) fn changes_to(&self, other: &Self) -> Changes {
        let gone = self
            .0
            .keys()
            .filter(|key| !other.0.contains_key(*key))
            .map(|key| (key.clone(), None));
        let new = other
            .0
            .iter()
            .filter(|(key, text)| self.0.get(*key) != Some(text));
        gone.chain(new.map(|(key, text)| (key.clone(), Some(text.clone()))))
            .collect()
    }

    /// The newest write; `None` if no leader has written this.
    pub(super) fn head(&self) -> Option<Head> {
        read(self.0.get(Key::HEAD)?)
    }

    /// When the newest write was made; `None` if its leader did not record that.
    pub(super) fn written_at(&self) -> Option<Timestamp> {
        read::<StoredHead>(self.0.get(Key::HEAD)?)?.at
    }

    /// Identifies the content; `None` if it is empty or incomplete.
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

    /// The workflow engine that the journal describes.
    pub(super) fn engine(
        &self,
        epoch: u64,
        parsed: BTreeMap<u64, Replayed>,
        now: Now,
    ) -> Result<Engine, String> {
        let marks = self.states().filter_map(|(key, text)| match key {
            StateKey::Other(key) => Mark::read(key, text.parse().ok()?),
            _ => None,
        });
        Engine::restore(epoch, marks, replay(&self.0, parsed)?, now.mono)
            .map_err(|why: Implausible| why.to_string())
    }
}

/// Parses a value. Callers that would lose state with an unreadable one use [`StateKey::check`]
/// first.
pub(super) fn read<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

pub(super) fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("keys are strings and numbers are finite")
}
