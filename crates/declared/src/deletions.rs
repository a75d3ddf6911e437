//! Removes the objects that a cluster no longer has, unless too many have disappeared.

use std::time::Duration;

use pointsman_base::{Timestamp, stable_hash};
use pointsman_config::ReloadGuard;

use super::cluster::Cluster;
use super::ledger::{Ledger, Missing};
use super::object::Key;
use super::view::HeldDeletion;

/// Objects are deleted one by one, so removals wait until none has followed for this long.
const QUIET: Duration = Duration::from_secs(5);
/// The longest wait for that, in a cluster where deletions never pause.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Removals within this time count together.
const WINDOW: Duration = Duration::from_secs(600);
const EXAMPLES: usize = 3;

/// The deletions of one region.
pub(crate) struct Deletions<'a> {
    pub region: &'a str,
    /// `None` while the cluster is not being watched.
    pub cluster: Option<&'a Cluster>,
    pub limits: ReloadGuard,
    pub accepted: &'a [String],
    pub now: Timestamp,
}

impl Deletions<'_> {
    /// Removes or holds the missing copies. Returns whether some wait for their time.
    pub fn settle(&self, ledger: &mut Ledger) -> bool {
        if self.held(ledger).is_some_and(|held| self.accepted.contains(&held.hash)) {
            self.remove(ledger, true);
            ledger.removed.remove(self.region);
        }
        if let Some(times) = ledger.removed.get_mut(self.region) {
            times.retain(|time| self.age(*time) < WINDOW);
        }
        let missing: Vec<Missing> = self.missing(ledger).map(|(_, missing)| missing).collect();
        let waiting = || missing.iter().filter(|missing| !missing.is_held);
        let ages = || waiting().map(|missing| self.age(missing.since));
        let (Some(cluster), Some(newest), Some(oldest)) = (self.cluster, ages().min(), ages().max()) else {
            return false;
        };
        let recent = ledger.removed.get(self.region).map_or(0, Vec::len);
        let before =
            recent + ledger.entries.values().filter(|it| it.copies.contains_key(self.region)).count();
        let is_mass = before >= self.limits.min_names
            && (missing.len() + recent) * 100 > before * self.limits.max_removed_percent;
        let is_empty_handed = cluster.objects.is_empty() && waiting().any(|missing| !missing.was_reported);
        if is_mass || is_empty_handed {
            let copies = ledger.entries.values_mut().filter_map(|entry| entry.copies.get_mut(self.region));
            copies.filter_map(|copy| copy.missing.as_mut()).for_each(|missing| missing.is_held = true);
            return false;
        }
        if newest < QUIET && oldest < WAIT_MAX {
            return true;
        }
        self.remove(ledger, false);
        ledger.removed.entry(self.region.to_owned()).or_default().extend(waiting().map(|_| self.now));
        false
    }

    /// The deletion that waits for an operator.
    pub fn held(&self, ledger: &Ledger) -> Option<HeldDeletion> {
        let held = self.missing(ledger).filter(|(_, missing)| missing.is_held);
        let keys: Vec<String> = held.map(|(key, _)| key.to_string()).collect();
        let identity = format!("{} {}", self.region, keys.join(" "));
        (!keys.is_empty()).then(|| HeldDeletion {
            objects: keys.len(),
            hash: format!("{:012x}", stable_hash(identity.as_bytes()) >> 16),
            examples: keys.into_iter().take(EXAMPLES).collect(),
        })
    }

    fn missing<'l>(&self, ledger: &'l Ledger) -> impl Iterator<Item = (&'l Key, Missing)> {
        ledger.entries.iter().filter_map(|(key, entry)| Some((key, entry.copies.get(self.region)?.missing?)))
    }

    fn remove(&self, ledger: &mut Ledger, held: bool) {
        for entry in ledger.entries.values_mut() {
            entry.copies.retain(|region, copy| {
                region != self.region || copy.missing.is_none_or(|missing| missing.is_held != held)
            });
        }
    }

    /// A clock that was set back must not prolong a wait.
    fn age(&self, time: Timestamp) -> Duration {
        self.now.duration_since(time).unsigned_abs()
    }
}
