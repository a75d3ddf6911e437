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
    /// The checks that were recently probed because of a hint.
    pub(super) recovery_watches: BTreeMap<CheckId, RecoveryWatch>,
    /// The checks whose early probe waits until their failed alternatives have had time to pass.
    pub(super) postponed: BTreeMap<CheckId, Postponement>,
    /// How many members of each group have closed their connections since its last round.
    pub(super) closed_connections: BTreeMap<GroupId, i64>,
}

/// A period after a hint in which a check is probed quickly if it fails.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecoveryWatch {
    pub(super) until: Mono,
    /// The time between two probes.
    pub(super) gap: Duration,
}

/// The delay of a check's early probes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Postponement {
    pub(super) until: Mono,
    /// The longest delay of a retry that still meets the check's detection bound.
    pub(super) retry_delay_max: Duration,
}

impl Hints {
    pub(super) fn new(config: &Config) -> Self {
        let of_regions = config.regions.values().map(|region| &region.layers);
        let of_services = config
            .services
            .values()
            .flat_map(|service| service.layers.values());
        let tolerant_layers = of_regions
            .chain(of_services)
            .flat_map(|layers| layers.values())
            .filter(|layer| !layer.needs_all());

        let mut alternatives = BTreeMap::new();
        for layer in tolerant_layers {
            let checks: Arc<[CheckId]> = layer.deciding().collect();
            for check in layer.deciding() {
                alternatives.insert(check, Arc::clone(&checks));
            }
        }

        Self {
            alternatives,
            recovery_watches: BTreeMap::new(),
            postponed: BTreeMap::new(),
            closed_connections: BTreeMap::new(),
        }
    }

    /// Restarts the count of closed connections, because a round has probed all members.
    pub(super) fn forget_closed_connections(&mut self, group: GroupId) {
        self.closed_connections.remove(&group);
    }

    /// When to make a retry that is `due` at this time.
    ///
    /// A regular probe may fail while the check waits for its alternatives to pass. The retry then
    /// waits too, but no longer than the check's detection bound allows.
    pub(super) fn retry_time(&mut self, check: CheckId, due: Mono) -> Mono {
        match self.postponed.remove(&check) {
            Some(postponement) => postponement
                .until
                .clamp(due, due + postponement.retry_delay_max),
            None => due,
        }
    }

    /// When to probe a failed check again; `None` if its regular interval applies.
    ///
    /// A hint reveals short restarts that regular probes would miss, so the end of such a restart
    /// must be noticed just as quickly.
    pub(super) fn next_recovery_probe(&mut self, check: CheckId, now: Mono) -> Option<Mono> {
        let watch = *self.recovery_watches.get(&check)?;
        if now >= watch.until {
            self.recovery_watches.remove(&check);
            return None;
        }

        let next = now + watch.gap;
        (next < watch.until).then_some(next)
    }
}
