//! What a site reports about its copy of the shared state during recovery.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_order::{describe_shares, moment};
use pointsman_policy::Override;
use pointsman_routing::StoredDial;
use pointsman_store_protocol::StateKey;
use pointsman_store_protocol::updates::ZoneHead;
use pointsman_transfer::Serial;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::content::{Content, from_json};
use crate::lineage::Version;

/// Maximum number of facts in the summary of a copy.
const FACTS_MAX: usize = 12;

/// What a recovering site reports about its copy.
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
    /// Which copy an operator at this site has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<Choice>,
}

impl CopyReport {
    pub(super) fn new(copy: &Content, choice: Option<Choice>, now: Now) -> Self {
        Self {
            version: copy.version(),
            summary: summarize(copy, now),
            counters: Counters::of(copy),
            is_unused: copy.is_unused(),
            choice,
        }
    }

    /// Whether the copy has every write of a version.
    pub(super) fn includes(&self, other: &Version) -> bool {
        self.version
            .as_ref()
            .is_some_and(|version| version.includes(other))
    }
}

/// An operator's decision on which copy is written back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Choice {
    /// The site whose copy is chosen.
    pub site: String,
    pub owner: String,
    pub reason: String,
}

/// The numbers in a copy that must never decrease, by their state key: the serials of zones, and
/// the numbers of flips.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counters(BTreeMap<String, u64>);

impl Counters {
    pub(super) fn of(content: &Content) -> Self {
        let mut counters = BTreeMap::new();
        for (key, text) in content.state_entries() {
            if let Some(field) = counter_field(key)
                && let Some(value) = from_json::<Value>(text)
                && let Some(counter) = value[field].as_u64()
            {
                counters.insert(key.to_string(), counter);
            }
        }
        Self(counters)
    }

    /// Raises the counters in `content` to at least these. A serial is raised above its counter
    /// here, because the same serial must not stand for different records.
    pub(super) fn raise(&self, content: &mut Content) {
        for (key, &minimum) in &self.0 {
            let key = StateKey::parse(key);
            let Some(field) = counter_field(key) else {
                continue;
            };
            let Some(mut value) = content.get::<Value>(key).or_else(|| empty_value(key)) else {
                continue;
            };

            let current = value[field].as_u64().unwrap_or(minimum);
            value[field] = match key {
                StateKey::Health(_) => current.max(minimum).into(),
                _ => serial(current).at_least_after(serial(minimum)).0.into(),
            };
            content.set(key, &value);
        }
    }
}

/// The field of a key's JSON value that holds a counter.
fn counter_field(key: StateKey<'_>) -> Option<&'static str> {
    match key {
        StateKey::Zone(_) | StateKey::Update(_) => Some("serial"),
        StateKey::Health(_) => Some("generation"),
        _ => None,
    }
}

/// A value that can carry a zone's serial in a copy that lacks the key.
fn empty_value(key: StateKey<'_>) -> Option<Value> {
    match key {
        StateKey::Update(_) => Some(json!(ZoneHead::default())),
        StateKey::Zone(_) => Some(json!({"digest": 0})),
        _ => None,
    }
}

fn serial(counter: u64) -> Serial {
    Serial(u32::try_from(counter).unwrap_or_default())
}

/// Describes a copy for an operator who compares it with others: its newest write, its executions,
/// and the orders in force.
pub(super) fn summarize(content: &Content, now: Now) -> String {
    let Some(head) = content.head() else {
        return "no shared state".to_owned();
    };

    let mut facts = Vec::new();
    if let Ok(engine) = content.restore_engine(u64::MAX, BTreeMap::new(), now) {
        facts.extend(engine.open().iter().map(|id| format!("{id} open")));
        if let Some(last_ended) = engine.settled().next_back() {
            facts.push(format!("{} {}", last_ended.id, last_ended.state.describe()));
        }
    }
    for (key, text) in content.state_entries() {
        facts.extend(describe_value(key, text));
    }

    if facts.len() > FACTS_MAX {
        let more = facts.len() - FACTS_MAX;
        facts.truncate(FACTS_MAX);
        facts.push(format!("{more} more"));
    }

    let time = match content.written_at() {
        Some(written_at) => format!(" at {}", moment(written_at)),
        None => String::new(),
    };
    let newest_write = format!("write {} of epoch {}{time}", head.write, head.epoch);
    facts.insert(0, newest_write);
    facts.join("; ")
}

/// Describes a value of the state; `None` unless it is the effect of an order or a dynamic update.
fn describe_value(key: StateKey<'_>, text: &str) -> Option<String> {
    match key {
        StateKey::Dial(service) => {
            let dial = from_json::<StoredDial>(text)?.dial?;
            if dial.shares.is_empty() {
                return None;
            }
            Some(format!(
                "{service} dialled to {}",
                describe_shares(&dial.shares)
            ))
        }
        StateKey::Override(target) | StateKey::Drain(target) => {
            let stored: Override = from_json(text)?;
            Some(format!("{} of {target}", stored.kind.as_str()))
        }
        StateKey::Automation => Some("automation off".to_owned()),
        StateKey::Update(zone) => {
            let head: ZoneHead = from_json(text)?;
            Some(format!("{zone} updated to serial {}", head.serial))
        }
        _ => None,
    }
}
