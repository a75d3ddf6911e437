//! All measurements of a site, and their place in its own store.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_workflow::{ExecutionId, ExecutionView};
use serde::Deserialize as _;
use serde_json::Value;

use super::measurement::{Drain, DrainCause};
use crate::storage::Storage;

/// Prefix of the state keys, which earlier releases ignore. The measurement's number follows.
const KEY: &str = "drain/";
/// Most measurements that are kept.
const DRAINS_MAX: usize = 200;
/// The shortest time between two writes of a measurement in which only the newest result has
/// changed.
const KEPT_EVERY: Duration = Duration::from_secs(30);

/// Running and recent measurements.
#[derive(Debug, Default)]
pub struct Drains {
    /// By number, so the oldest comes first.
    all: BTreeMap<u64, Entry>,
    /// The executions that have a dial in force. The value is the region that one leaves, until
    /// that is measured.
    pub(super) dialling: BTreeMap<ExecutionId, Option<String>>,
}

#[derive(Debug)]
struct Entry {
    drain: Drain,
    /// What was last handed to the store, and when.
    kept: Option<(Drain, Mono)>,
}

impl Drains {
    /// Resumes from the measurements that an earlier process has stored.
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let all = state.iter().filter_map(|(key, value)| {
            let number = key.strip_prefix(KEY)?.parse().ok()?;
            let drain = Drain::deserialize(value).ok()?;
            Some((
                number,
                Entry {
                    kept: Some((drain.clone(), Mono::default())),
                    drain,
                },
            ))
        });
        Self {
            all: all.collect(),
            dialling: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The measurements of a region whose cause lasts, the newest first.
    pub(super) fn current(&self, region: &str) -> impl Iterator<Item = &Drain> {
        self.newest_first()
            .filter(move |drain| drain.region == region && drain.cause_ended.is_none())
    }

    pub(super) fn current_mut(&mut self) -> impl Iterator<Item = &mut Drain> {
        self.all
            .values_mut()
            .map(|entry| &mut entry.drain)
            .filter(|drain| drain.cause_ended.is_none())
    }

    fn newest_first(&self) -> impl Iterator<Item = &Drain> + Clone {
        self.all.values().rev().map(|entry| &entry.drain)
    }

    /// The measurement that a region's status shows: that of its drain, its loss, or the newest
    /// dial.
    pub(crate) fn shown(&self, region: &str) -> Option<&Drain> {
        let by = |cause: DrainCause| self.current(region).find(|drain| drain.cause == cause);
        let running = || self.current(region).find(|drain| drain.ended.is_none());
        by(DrainCause::Drained)
            .or_else(|| by(DrainCause::Lost))
            .or_else(running)
    }

    /// The measurement of an execution's dial, or else that of the loss of the region which it
    /// leaves.
    pub(super) fn of(&self, execution: &ExecutionView) -> Option<&Drain> {
        let mut all = self
            .newest_first()
            .filter(|drain| drain.region == execution.deactivate);
        let is_own =
            |drain: &&Drain| matches!(&drain.cause, DrainCause::Dialled(id) if *id == execution.id);
        let is_loss = |drain: &&Drain| {
            drain.cause == DrainCause::Lost
                && execution.ended.is_none_or(|ended| drain.began <= ended)
                && drain
                    .cause_ended
                    .is_none_or(|ended| ended >= execution.started)
        };

        all.clone().find(is_own).or_else(|| all.find(is_loss))
    }

    /// Adds a measurement. At the limit, it replaces the oldest one that is over. If none is over,
    /// a dial is not measured; drains and losses are bounded by the number of regions.
    pub(super) fn add(&mut self, drain: Drain, storage: &mut Storage) {
        let is_dial = |drain: &Drain| matches!(drain.cause, DrainCause::Dialled(_));
        let number = self
            .all
            .last_key_value()
            .map_or(0, |(number, _)| number.saturating_add(1));
        if self.all.len() >= DRAINS_MAX {
            let is_over =
                |old: &Drain| old.cause_ended.is_some() || (is_dial(old) && old.ended.is_some());
            match self
                .all
                .iter()
                .find(|(_, entry)| is_over(&entry.drain))
                .map(|(number, _)| *number)
            {
                Some(oldest) => {
                    self.all.remove(&oldest);
                    storage.remove_local(format!("{KEY}{oldest}"));
                }
                None if is_dial(&drain) => return,
                None => {}
            }
        }

        self.all.insert(number, Entry { drain, kept: None });
    }

    /// Stores the measurements that have changed.
    pub(super) fn keep(&mut self, now: Mono, storage: &mut Storage) {
        let essence = |drain: &Drain| {
            (
                drain.baseline,
                drain.reached.len(),
                drain.ended,
                drain.cause_ended,
            )
        };
        for (number, Entry { drain, kept }) in &mut self.all {
            let is_due = kept.as_ref().is_none_or(|(kept, at)| {
                essence(kept) != essence(drain) || (now.since(*at) >= KEPT_EVERY && kept != drain)
            });
            if is_due {
                storage.put_local(format!("{KEY}{number}"), drain);
                *kept = Some((drain.clone(), now));
            }
        }
    }
}

/// The measurement for an execution, from the stored state of a daemon that does not run.
pub fn stored_drain(state: &BTreeMap<String, Value>, execution: &ExecutionView) -> Option<Drain> {
    Drains::restored(state).of(execution).cloned()
}
