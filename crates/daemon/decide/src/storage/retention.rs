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

/// How long unused state is kept. This is long enough to notice and revert the removal of a
/// service.
const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
const SWEEP_EVERY: Duration = Duration::from_secs(3600);
/// Limits the stored list, and the work of one sweep. Further keys wait for their turn.
const KEYS_MAX: usize = 10_000;
const KEY: &str = "unused";

/// Tracks for how long keys have been unused.
#[derive(Debug)]
pub(crate) struct Retention {
    /// Keys of this site's state and of the shared store, and since when they have been unused.
    unused: BTreeMap<String, Timestamp>,
    last_sweep: Option<Mono>,
}

impl Retention {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let unused = state
            .get(KEY)
            .and_then(|value| BTreeMap::deserialize(value).ok())
            .unwrap_or_default();
        Self {
            unused,
            last_sweep: None,
        }
    }

    /// Once an hour, removes the keys that have been unused for [`KEPT_FOR`]. The first sweep comes
    /// an hour after the start, when Kubernetes objects and the other sites are known.
    pub(crate) fn sweep(
        &mut self,
        config: &Config,
        parked: &mut BTreeMap<String, Value>,
        storage: &mut Storage,
        now: Now,
    ) {
        let last_sweep = *self.last_sweep.get_or_insert(now.mono);
        if now.mono.since(last_sweep) < SWEEP_EVERY {
            return;
        }
        self.last_sweep = Some(now.mono);

        let found = find_unused(config, parked, storage, now.wall);
        let before = self.unused.clone();
        self.unused.retain(|key, _| found.contains(key));
        for key in found {
            if let Some(&unused_since) = self.unused.get(&key) {
                if now.wall >= unused_since + KEPT_FOR {
                    remove_key(key, parked, storage);
                }
            } else if self.unused.len() < KEYS_MAX {
                self.unused.insert(key, now.wall);
            }
        }

        if self.unused != before {
            storage.put_local(KEY, &self.unused);
        }
    }
}

/// The unused keys of this site's state and of the shared store. The shared ones begin with
/// [`STATE`].
fn find_unused(
    config: &Config,
    parked: &BTreeMap<String, Value>,
    storage: &Storage,
    now: Timestamp,
) -> BTreeSet<String> {
    let dials = local_dials(parked);
    let mut unused = BTreeSet::new();
    for key in parked.keys() {
        let is_unused = match StateKey::parse(key) {
            StateKey::Service(service) => dials.has_ended(service, now),
            StateKey::Place(_) => true,
            _ => false,
        };
        if is_unused {
            unused.insert(key.clone());
        }
    }

    if let Some(sites) = storage.sites() {
        unused.extend(sites.unused_keys(config, now));
    }
    unused
}

fn remove_key(key: String, parked: &mut BTreeMap<String, Value>, storage: &mut Storage) {
    if let Some(shared_key) = key.strip_prefix(STATE)
        && let Some(sites) = storage.sites_mut()
    {
        sites.forget(StateKey::parse(shared_key));
    } else {
        parked.remove(&key);
        storage.remove_local(key);
    }
}
