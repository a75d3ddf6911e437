//! Values that outlive the process and that all sites share, under one prefix of the state keys.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A state key and its new value; `None` removes the key.
pub type StateChange = (String, Option<Value>);

/// The values under one prefix, by the rest of their key. A value that cannot be read counts as
/// missing.
#[derive(Debug)]
pub struct Stored<T> {
    prefix: &'static str,
    values: BTreeMap<String, T>,
    /// The names whose changes the store has not been given yet.
    changed: BTreeSet<String>,
}

impl<T: Serialize + DeserializeOwned> Stored<T> {
    /// Reads the values under a prefix from the stored state.
    pub fn read(prefix: &'static str, state: &BTreeMap<String, Value>) -> Self {
        let mut values = BTreeMap::new();
        for (key, value) in state {
            if let Some(name) = key.strip_prefix(prefix)
                && let Ok(value) = T::deserialize(value)
            {
                values.insert(name.to_owned(), value);
            }
        }

        Self {
            prefix,
            values,
            changed: BTreeSet::new(),
        }
    }

    /// The value with this name.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.values.get(name)
    }

    /// All values, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.values
            .iter()
            .map(|(name, value)| (name.as_str(), value))
    }

    /// Sets or removes a value, and queues that for the store.
    pub fn set(&mut self, name: &str, value: Option<T>) {
        self.replace(name, value);
        self.changed.insert(name.to_owned());
    }

    /// Removes the values whose names do not pass `is_kept`, also from the store.
    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        let removed = self.values.keys().filter(|name| !is_kept(name));
        self.changed.extend(removed.cloned());
        self.values.retain(|name, _| is_kept(name));
    }

    /// Applies a change that the leader site has written, if its key has this prefix.
    pub fn follow(&mut self, key: &str, text: Option<&str>) {
        if let Some(name) = key.strip_prefix(self.prefix) {
            self.replace(name, text.and_then(|text| serde_json::from_str(text).ok()));
        }
    }

    /// The changes that the store has not been given yet.
    ///
    /// # Panics
    /// A value cannot be written as JSON.
    pub fn take_changes(&mut self) -> Vec<StateChange> {
        let mut changes = Vec::new();
        for name in std::mem::take(&mut self.changed) {
            let value = self.values.get(&name).map(|value| {
                serde_json::to_value(value).expect("keys are strings and numbers are finite")
            });
            changes.push((format!("{}{name}", self.prefix), value));
        }
        changes
    }

    fn replace(&mut self, name: &str, value: Option<T>) {
        match value {
            Some(value) => self.values.insert(name.to_owned(), value),
            None => self.values.remove(name),
        };
    }
}
