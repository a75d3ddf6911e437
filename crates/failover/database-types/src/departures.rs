//! When a service or a writer has left each region, for the cooldowns of triggers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::Trigger;
use serde::{Deserialize, Serialize};

/// The regions that a service or a writer has left, and has not returned to.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Departures {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    left: BTreeMap<String, Timestamp>,
    /// The regions that were left in a [routine move](crate::Occasion::Routine). An earlier release
    /// ignores this, and applies its cooldown to them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    left_routinely: BTreeSet<String>,
}

impl Departures {
    /// Records that a region is left now.
    pub fn leave(&mut self, region: &str, now: Timestamp) {
        self.left.insert(region.to_owned(), now);
        self.left_routinely.remove(region);
    }

    /// Marks the departures that happened at `time` as routine. Returns whether that changed
    /// anything.
    pub fn mark_routine(&mut self, time: Timestamp) -> bool {
        let mut has_changed = false;
        for (region, left_at) in &self.left {
            if *left_at == time {
                has_changed |= self.left_routinely.insert(region.clone());
            }
        }
        has_changed
    }

    /// Forgets the departures from some regions. Returns whether there were any.
    pub fn forget(&mut self, is_forgotten: impl Fn(&str) -> bool) -> bool {
        let before = self.left.len();
        self.left.retain(|region, _| !is_forgotten(region));
        self.left_routinely.retain(|region| !is_forgotten(region));
        self.left.len() < before
    }

    /// The regions that were left, and when.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Timestamp)> {
        self.left
            .iter()
            .map(|(region, left_at)| (region.as_str(), *left_at))
    }

    /// When a region was left.
    pub fn left(&self, region: &str) -> Option<Timestamp> {
        self.left.get(region).copied()
    }

    /// When a region was left, unless that move was routine.
    pub fn fled(&self, region: &str) -> Option<Timestamp> {
        if self.left_routinely.contains(region) {
            return None;
        }
        self.left(region)
    }

    /// When a region was left, if that still keeps this trigger from moving back.
    pub fn cooldown_since(
        &self,
        region: &str,
        trigger: &Trigger,
        now: Timestamp,
    ) -> Option<Timestamp> {
        // A routine move begins no default cooldown, only one that the trigger sets itself.
        if self.left_routinely.contains(region) && !trigger.has_own_cooldown {
            return None;
        }

        self.left_within(region, trigger.cooldown, now)
    }

    /// When a region was left, if that is less than `span` away from now. Either direction counts,
    /// so that a clock that was set back cannot extend the span for long.
    pub fn left_within(&self, region: &str, span: Duration, now: Timestamp) -> Option<Timestamp> {
        self.left(region)
            .filter(|left_at| now.duration_since(*left_at).unsigned_abs() < span)
    }
}
