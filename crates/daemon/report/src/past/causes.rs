//! Finds the entries of the history that led to an earlier answer.

use std::collections::BTreeMap;

use pointsman_base::{Health, Timestamp};

use super::view::{PastAnswer, PastRegion};
use crate::history::{Entry, Topic};

/// Keeps the newest entry behind each unusual fact of an answer.
#[derive(Debug)]
pub struct Causes<'a> {
    answer: &'a PastAnswer,
    at: Timestamp,
    /// By topic and region.
    newest: BTreeMap<(Topic, Option<&'a str>), Entry>,
}

impl<'a> Causes<'a> {
    /// For the answer at this time.
    pub fn new(answer: &'a PastAnswer, at: Timestamp) -> Self {
        Self {
            answer,
            at,
            newest: BTreeMap::new(),
        }
    }

    /// Takes the next entry, in the order of the journal.
    pub fn offer(&mut self, entry: Entry) {
        let answer = self.answer;
        let is_own = entry.services.contains(&answer.service);
        let region = answer
            .regions
            .iter()
            .find(|it| entry.regions.contains(&it.region));
        let key = match (entry.topic, region) {
            _ if entry.at.as_millisecond() > self.at.as_millisecond() => None,
            (Topic::Dial, _) => (is_own && answer.dial.is_some()).then_some((Topic::Dial, None)),
            (_, Some(region)) => {
                explains(&entry, region, is_own).map(|it| (it, Some(region.region.as_str())))
            }
            _ => None,
        };

        if let Some(key) = key {
            self.newest.insert(key, entry);
        }
    }

    /// The entries, the oldest first.
    pub fn finish(self) -> Vec<Entry> {
        let mut entries: Vec<Entry> = self.newest.into_values().collect();
        entries.sort_by_key(|entry| entry.at);
        entries
    }
}

/// Which fact about a region an entry can explain.
fn explains(entry: &Entry, region: &PastRegion, is_own: bool) -> Option<Topic> {
    let is_unhealthy = region
        .condition
        .as_ref()
        .is_some_and(|it| it.health != Health::Healthy);
    let has_cause = is_unhealthy || region.own_checks.is_some() || region.order.is_some();
    match entry.topic {
        Topic::RegionFlip if is_unhealthy => Some(Topic::RegionFlip),
        Topic::ServiceFlip if is_own && region.own_checks.is_some() => Some(Topic::ServiceFlip),
        Topic::Override if region.order.is_some() => Some(Topic::Override),
        // The region waited for failback, since the last of these.
        Topic::RegionFlip | Topic::Release if region.withdrawn && !has_cause => {
            Some(Topic::Release)
        }
        Topic::ServiceFlip if is_own && region.withdrawn && !has_cause => Some(Topic::Release),
        _ => None,
    }
}
