//! Forgets the state of removed services and of ended drains, which would otherwise only grow.
//!
//! A dial that is in force is never forgotten: if its service returned, clients could be sent to a
//! former writer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_config::Config;
use pointsman_store_protocol::{STATE, StateKey};
use serde::Deserialize as _;
use serde_json::Value;

use crate::Storage;
use crate::storage::parked::local_dials;

/// Long enough to notice and revert the removal of a service.
const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
const SWEEP_EVERY: Duration = Duration::from_secs(3600);
/// Limits the stored list, and the work of one sweep. Further keys wait for their turn.
const KEYS_MAX: usize = 10_000;
const KEY: &str = "unused";

#[derive(Debug)]
pub(crate) struct Retention {
    /// Keys of this site's state and of the shared store, and since when they have been unused.
    unused: BTreeMap<String, Timestamp>,
    swept: Option<Mono>,
}

impl Retention {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        Self {
            unused: state
                .get(KEY)
                .and_then(|it| BTreeMap::deserialize(it).ok())
                .unwrap_or_default(),
            swept: None,
        }
    }

    /// The first sweep comes an hour after the start, when Kubernetes objects and the other sites
    /// are known.
    pub(crate) fn sweep(
        &mut self,
        config: &Config,
        parked: &mut BTreeMap<String, Value>,
        storage: &mut Storage,
        now: Now,
    ) {
        if now.mono.since(*self.swept.get_or_insert(now.mono)) < SWEEP_EVERY {
            return;
        }

        self.swept = Some(now.mono);
        let dials = local_dials(parked);
        let local = parked.keys().filter(|key| match StateKey::parse(key) {
            StateKey::Service(service) => dials.has_ended(service, now.wall),
            key => matches!(key, StateKey::Place(_)),
        });
        let shared = storage
            .sites()
            .into_iter()
            .flat_map(|sites| sites.unused_keys(config, now.wall));
        let found: BTreeSet<String> = local.cloned().chain(shared).collect();
        let before = self.unused.clone();
        self.unused.retain(|key, _| found.contains(key));
        for key in found {
            match (
                self.unused.get(&key),
                key.strip_prefix(STATE).zip(storage.sites_mut()),
            ) {
                (None, _) if self.unused.len() < KEYS_MAX => {
                    self.unused.insert(key, now.wall);
                }
                (since, _) if since.is_none_or(|since| now.wall < *since + KEPT_FOR) => {}
                (_, Some((shared, sites))) => sites.forget(StateKey::parse(shared)),
                (_, None) => {
                    parked.remove(&key);
                    storage.remove_local(key);
                }
            }
        }

        if self.unused != before {
            storage.put_local(KEY, &self.unused);
        }
    }
}
