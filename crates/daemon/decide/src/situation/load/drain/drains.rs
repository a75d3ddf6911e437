//! All measurements of a site, which it keeps in its local store.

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
/// The maximum number of measurements that a site keeps.
const DRAINS_MAX: usize = 200;
/// The shortest time between two writes of a measurement in which only the newest result has
/// changed.
const STORE_INTERVAL: Duration = Duration::from_secs(30);

/// Running and recent measurements.
#[derive(Debug, Default)]
pub struct Drains {
    /// By number, so the oldest comes first.
    all: BTreeMap<u64, Entry>,
    /// The executions that have a dial in force. The value is the execution's source region until
    /// its measurement begins, and `None` if there is nothing left to begin.
    pub(super) dialling: BTreeMap<ExecutionId, Option<String>>,
}

#[derive(Debug)]
struct Entry {
    drain: Drain,
    stored: Option<LastStored>,
}

/// The version of a measurement that was last handed to the store.
#[derive(Debug)]
struct LastStored {
    drain: Drain,
    at: Mono,
}

impl Entry {
    /// Whether the measurement must be stored now. Its baseline, its milestones and its end are
    /// stored at once, and other changes after [`STORE_INTERVAL`].
    fn needs_storing(&self, now: Mono) -> bool {
        let Some(stored) = &self.stored else {
            return true;
        };

        let old = &stored.drain;
        let new = &self.drain;
        let is_urgent = old.baseline != new.baseline
            || old.reached.len() != new.reached.len()
            || old.ended != new.ended
            || old.cause_ended != new.cause_ended;
        is_urgent || (now.since(stored.at) >= STORE_INTERVAL && old != new)
    }
}

impl Drains {
    /// Resumes from the measurements that an earlier process has stored.
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let mut drains = Self::default();
        for (key, value) in state {
            if let Some(number) = key.strip_prefix(KEY)
                && let Ok(number) = number.parse()
                && let Ok(drain) = Drain::deserialize(value)
            {
                let stored = Some(LastStored {
                    drain: drain.clone(),
                    at: Mono::default(),
                });
                drains.all.insert(number, Entry { drain, stored });
            }
        }

        drains
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The measurements of a region whose cause lasts, the newest first.
    pub(super) fn current(&self, region: &str) -> impl Iterator<Item = &Drain> {
        self.newest_first()
            .filter(move |drain| drain.region == region && drain.cause_ended.is_none())
    }

    /// The measurements of all regions whose cause lasts.
    pub(super) fn current_mut(&mut self) -> impl Iterator<Item = &mut Drain> {
        self.all
            .values_mut()
            .map(|entry| &mut entry.drain)
            .filter(|drain| drain.cause_ended.is_none())
    }

    fn newest_first(&self) -> impl Iterator<Item = &Drain> + Clone {
        self.all.values().rev().map(|entry| &entry.drain)
    }

    /// The measurement that a region's status shows: that of its drain, else that of its loss, else
    /// the newest running one of a dial.
    pub(crate) fn for_status(&self, region: &str) -> Option<&Drain> {
        let caused_by = |cause: DrainCause| self.current(region).find(|drain| drain.cause == cause);
        caused_by(DrainCause::Drained)
            .or_else(|| caused_by(DrainCause::Lost))
            .or_else(|| self.current(region).find(|drain| drain.ended.is_none()))
    }

    /// The measurement of an execution's dial, or else that of a loss of its source region during
    /// the execution.
    pub(super) fn for_execution(&self, execution: &ExecutionView) -> Option<&Drain> {
        let mut of_source = self
            .newest_first()
            .filter(|drain| drain.region == execution.deactivate);

        let of_dial = of_source
            .clone()
            .find(|drain| matches!(&drain.cause, DrainCause::Dialled(id) if *id == execution.id));
        if of_dial.is_some() {
            return of_dial;
        }

        of_source.find(|drain| {
            let began_in_time = execution.ended.is_none_or(|ended| drain.began <= ended);
            let lasted = drain
                .cause_ended
                .is_none_or(|ended| ended >= execution.started);
            drain.cause == DrainCause::Lost && began_in_time && lasted
        })
    }

    /// Adds a measurement. At [`DRAINS_MAX`], it replaces the oldest one that is over. If none is
    /// over, a dial is not measured. Drains and losses still are, because the number of regions
    /// limits them.
    pub(super) fn add(&mut self, drain: Drain, storage: &mut Storage) {
        let number = self
            .all
            .last_key_value()
            .map_or(0, |(number, _)| number.saturating_add(1));

        if self.all.len() >= DRAINS_MAX {
            if let Some(oldest) = self.oldest_finished() {
                self.all.remove(&oldest);
                storage.remove_local(format!("{KEY}{oldest}"));
            } else if is_dial(&drain) {
                return;
            }
        }

        self.all.insert(
            number,
            Entry {
                drain,
                stored: None,
            },
        );
    }

    /// The number of the oldest measurement whose cause has ended, or that has measured a dial to
    /// the end.
    fn oldest_finished(&self) -> Option<u64> {
        let (number, _) = self.all.iter().find(|(_, Entry { drain, .. })| {
            drain.cause_ended.is_some() || (is_dial(drain) && drain.ended.is_some())
        })?;
        Some(*number)
    }

    /// Stores the measurements that have changed.
    pub(super) fn store_changes(&mut self, now: Mono, storage: &mut Storage) {
        for (number, entry) in &mut self.all {
            if entry.needs_storing(now) {
                storage.put_local(format!("{KEY}{number}"), &entry.drain);
                entry.stored = Some(LastStored {
                    drain: entry.drain.clone(),
                    at: now,
                });
            }
        }
    }
}

fn is_dial(drain: &Drain) -> bool {
    matches!(drain.cause, DrainCause::Dialled(_))
}

/// The measurement for an execution, from the stored state of a daemon that does not run.
pub fn stored_drain(state: &BTreeMap<String, Value>, execution: &ExecutionView) -> Option<Drain> {
    Drains::restored(state).for_execution(execution).cloned()
}
