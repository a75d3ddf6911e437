//! Values that outlive the process and that all sites share, under one prefix of the state keys.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A state key and its new value; `None` removes the key.
pub(crate) type StateChange = (String, Option<Value>);

/// The values under one prefix, by the rest of their key. A value that cannot be read counts as
/// missing.
#[derive(Debug)]
pub(crate) struct Stored<T> {
    prefix: &'static str,
    values: BTreeMap<String, T>,
    changed: BTreeSet<String>,
}

impl<T: Serialize + DeserializeOwned> Stored<T> {
    pub(crate) fn read(prefix: &'static str, state: &BTreeMap<String, Value>) -> Self {
        let values = state.iter().filter_map(|(key, value)| {
            Some((
                key.strip_prefix(prefix)?.to_owned(),
                T::deserialize(value).ok()?,
            ))
        });
        Self {
            prefix,
            values: values.collect(),
            changed: BTreeSet::new(),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&T> {
        self.values.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.values
            .iter()
            .map(|(name, value)| (name.as_str(), value))
    }

    /// Sets or removes a value, and queues that for the store.
    pub(crate) fn set(&mut self, name: &str, value: Option<T>) {
        self.replace(name, value);
        self.changed.insert(name.to_owned());
    }

    /// Removes the values with other names, also from the store.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.changed
            .extend(self.values.keys().filter(|name| !keeps(name)).cloned());
        self.values.retain(|name, _| keeps(name));
    }

    /// Applies a change that the leader site has written, if its key has this prefix.
    pub(crate) fn follow(&mut self, key: &str, text: Option<&str>) {
        if let Some(name) = key.strip_prefix(self.prefix) {
            self.replace(name, text.and_then(|text| serde_json::from_str(text).ok()));
        }
    }

    /// The changes that the store has not been given yet.
    pub(crate) fn take_changes(&mut self) -> Vec<StateChange> {
        let json =
            |value| serde_json::to_value(value).expect("keys are strings and numbers are finite");
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|name| {
                (
                    format!("{}{name}", self.prefix),
                    self.values.get(&name).map(json),
                )
            })
            .collect()
    }

    fn replace(&mut self, name: &str, value: Option<T>) {
        match value {
            Some(value) => self.values.insert(name.to_owned(), value),
            None => self.values.remove(name),
        };
    }
}
