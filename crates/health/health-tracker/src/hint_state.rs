//! What the health tracker remembers in order to follow hints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono};
use pointsman_config::Config;

#[derive(Clone, Debug)]
pub(super) struct Hints {
    /// For each check in a layer that tolerates failures, all checks of that layer.
    pub(super) alternatives: BTreeMap<CheckId, Arc<[CheckId]>>,
    /// Checks that were probed for a hint: until when their recovery is looked for, and at which
    /// gap.
    pub(super) followed: BTreeMap<CheckId, (Mono, Duration)>,
    /// Checks that wait for their alternatives to pass: until when, and the time to spare in their
    /// detection bound.
    pub(super) waiting: BTreeMap<CheckId, (Mono, Duration)>,
    /// Members of each group that have closed their connections since its last round.
    pub(super) closed: BTreeMap<GroupId, i64>,
}

impl Hints {
    pub(super) fn new(config: &Config) -> Self {
        let of_regions = config.regions.values().map(|region| &region.layers);
        let of_services = config
            .services
            .values()
            .flat_map(|service| service.layers.values());
        let layers = of_regions
            .chain(of_services)
            .flat_map(|layers| layers.values());
        let mut alternatives = BTreeMap::new();
        for layer in layers.filter(|layer| !layer.needs_all()) {
            let checks: Arc<[CheckId]> = layer.deciding().collect();
            alternatives.extend(layer.deciding().map(|check| (check, Arc::clone(&checks))));
        }

        Self {
            alternatives,
            followed: BTreeMap::new(),
            waiting: BTreeMap::new(),
            closed: BTreeMap::new(),
        }
    }

    /// Records that a group has had a round.
    pub(super) fn round(&mut self, group: GroupId) {
        self.closed.remove(&group);
    }

    /// When to make a retry that is due at `at`. If a regular probe has failed while the check
    /// waits for its alternatives, the retry waits too, but no longer than the promised detection
    /// time allows.
    pub(super) fn retry(&mut self, check: CheckId, at: Mono) -> Mono {
        self.waiting
            .remove(&check)
            .map_or(at, |(until, spare)| until.clamp(at, at + spare))
    }

    /// When to probe a failed check again. A hint exposes restarts that regular probes would miss,
    /// so their end is looked for just as quickly.
    pub(super) fn recovery_probe(&mut self, check: CheckId, now: Mono) -> Option<Mono> {
        let (until, gap) = *self.followed.get(&check)?;
        if now >= until {
            self.followed.remove(&check);
        }
        Some(now + gap).filter(|at| *at < until)
    }
}
