//! What a site reports about its copy of the shared state during recovery.

use std::collections::BTreeMap;

use pointsman_store_protocol::StateKey;
use pointsman_store_protocol::updates::ZoneHead;
use pointsman_transfer::Serial;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::content::{Content, read};
use super::lineage::Version;

/// What a recovering site says about its copy.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct CopyReport {
    /// `None` if the site has never shared a store.
    pub version: Option<Version>,
    /// What is in the copy, for the operator who has to choose.
    pub summary: String,
    pub counters: Counters,
    /// See [`Content::is_unused`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unused: bool,
    /// What an operator at this site has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<Choice>,
}

/// An operator's decision on which copy is written back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Choice {
    pub site: String,
    pub owner: String,
    pub reason: String,
}

/// The numbers in a copy that must never decrease, by their state key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counters(BTreeMap<String, u64>);

impl Counters {
    /// The field of a value that is such a number.
    pub(super) fn field(key: StateKey<'_>) -> Option<&'static str> {
        match key {
            StateKey::Zone(_) | StateKey::Update(_) => Some("serial"),
            StateKey::Health(_) => Some("generation"),
            _ => None,
        }
    }

    pub(super) fn of(content: &Content) -> Self {
        let numbers = content.states().filter_map(|(key, text)| {
            let field = Self::field(key)?;
            Some((key.to_string(), read::<Value>(text)?[field].as_u64()?))
        });
        Self(numbers.collect())
    }

    /// Raises the numbers in `content` to these. A serial goes above them, because its content may
    /// differ.
    pub(super) fn raise(&self, content: &mut Content) {
        for (key, floor) in &self.0 {
            let key = StateKey::parse(key);
            let empty = || match key {
                StateKey::Update(_) => Some(json!(ZoneHead::default())),
                StateKey::Zone(_) => Some(json!({"digest": 0})),
                _ => None,
            };
            let Some((field, mut value)) =
                Self::field(key).zip(content.get::<Value>(key).or_else(empty))
            else {
                continue;
            };

            let own = value[field].as_u64().unwrap_or(*floor);
            let serial = |number: u64| Serial(u32::try_from(number).unwrap_or_default());
            value[field] = match key {
                StateKey::Health(_) => own.max(*floor).into(),
                _ => serial(own).at_least_after(serial(*floor)).0.into(),
            };
            content.set(key, &value);
        }
    }
}
