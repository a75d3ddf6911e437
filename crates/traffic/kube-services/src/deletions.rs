//! Removes the objects that a cluster no longer has, unless too many have disappeared.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Timestamp, stable_hash};
use pointsman_config::ReloadGuard;

use super::cluster::ClusterObjects;
use super::ledger::{AcceptedObjects, Missing};
use super::object::ObjectKey;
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
    pub cluster: Option<&'a ClusterObjects>,
    pub limits: ReloadGuard,
    pub accepted: &'a [String],
    pub now: Timestamp,
}

impl Deletions<'_> {
    /// Removes or holds the missing copies. Returns whether some wait for their time. `warned`:
    /// gets the namespaces that lose too many objects, if the guard lets that pass.
    pub fn settle(&self, ledger: &mut AcceptedObjects, warned: &mut BTreeSet<String>) -> bool {
        if self
            .held(ledger)
            .is_some_and(|held| self.accepted.contains(&held.hash))
        {
            self.remove(ledger, true);
            ledger
                .removed
                .retain(|scope, _| region_of(scope) != self.region);
        }

        for times in ledger.removed.values_mut() {
            times.retain(|time| self.age(*time) < WINDOW);
        }

        let missing: Vec<Missing> = self.missing(ledger).map(|(_, missing)| missing).collect();
        let waiting = || missing.iter().filter(|missing| !missing.is_held);
        let ages = || waiting().map(|missing| self.age(missing.since));
        let (Some(cluster), Some(newest), Some(oldest)) =
            (self.cluster, ages().min(), ages().max())
        else {
            return false;
        };

        let recent = ledger.removed.get(self.region).map_or(0, Vec::len);
        let before = recent
            + ledger
                .entries
                .values()
                .filter(|it| it.copies.contains_key(self.region))
                .count();
        let is_mass = self.limits.is_exceeded(missing.len() + recent, before);
        let is_empty_handed =
            cluster.objects.is_empty() && waiting().any(|missing| !missing.was_reported);
        if is_mass || is_empty_handed {
            self.hold(ledger, |_| true);
            return false;
        }
        if newest < QUIET && oldest < WAIT_MAX {
            return true;
        }

        let shrunk = self.shrunk_namespaces(ledger);
        if self.limits.enforce && self.limits.strict {
            self.hold(ledger, |key| shrunk.contains(key.namespace()));
        } else {
            warned.extend(shrunk);
        }

        let removed = self.missing(ledger).filter(|(_, missing)| !missing.is_held);
        let scopes: Vec<_> = removed
            .flat_map(|(key, _)| [self.region.to_owned(), self.scope(key.namespace())])
            .collect();
        scopes
            .into_iter()
            .for_each(|scope| ledger.removed.entry(scope).or_default().push(self.now));
        self.remove(ledger, false);
        false
    }

    /// The namespaces that lose too large a share of their objects, or all of several.
    fn shrunk_namespaces(&self, ledger: &AcceptedObjects) -> BTreeSet<String> {
        let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (key, entry) in &ledger.entries {
            let Some(copy) = entry.copies.get(self.region) else {
                continue;
            };
            let (missing, all) = counts.entry(key.namespace()).or_default();
            *missing += usize::from(copy.missing.is_some());
            *all += 1;
        }

        counts.retain(|namespace, &mut (missing, all)| {
            let recent = ledger
                .removed
                .get(&self.scope(namespace))
                .map_or(0, Vec::len);
            let limits = self.limits.for_emptied(missing == all && all + recent > 1);
            missing > 0 && limits.is_exceeded(missing + recent, all + recent)
        });
        counts.into_keys().map(str::to_owned).collect()
    }

    /// The key of a namespace in [`AcceptedObjects::removed`].
    fn scope(&self, namespace: &str) -> String {
        format!("{}/{namespace}", self.region)
    }

    fn hold(&self, ledger: &mut AcceptedObjects, is_chosen: impl Fn(&ObjectKey) -> bool) {
        let entries = ledger.entries.iter_mut().filter(|(key, _)| is_chosen(key));
        let missing =
            entries.filter_map(|(_, entry)| entry.copies.get_mut(self.region)?.missing.as_mut());
        missing.for_each(|missing| missing.is_held = true);
    }

    /// The deletion that waits for an operator.
    pub fn held(&self, ledger: &AcceptedObjects) -> Option<HeldDeletion> {
        let held = self.missing(ledger).filter(|(_, missing)| missing.is_held);
        let keys: Vec<String> = held.map(|(key, _)| key.to_string()).collect();
        let identity = format!("{} {}", self.region, keys.join(" "));
        (!keys.is_empty()).then(|| HeldDeletion {
            objects: keys.len(),
            hash: format!("{:012x}", stable_hash(identity.as_bytes()) >> 16),
            examples: keys.into_iter().take(EXAMPLES).collect(),
        })
    }

    fn missing<'l>(
        &self,
        ledger: &'l AcceptedObjects,
    ) -> impl Iterator<Item = (&'l ObjectKey, Missing)> {
        ledger
            .entries
            .iter()
            .filter_map(|(key, entry)| Some((key, entry.copies.get(self.region)?.missing?)))
    }

    fn remove(&self, ledger: &mut AcceptedObjects, held: bool) {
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

/// The region of a key of [`AcceptedObjects::removed`].
pub(crate) fn region_of(scope: &str) -> &str {
    scope.split_once('/').map_or(scope, |(region, _)| region)
}
