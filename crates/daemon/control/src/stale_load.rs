//! Logs when the load of a region becomes stale, and when it is fresh again.

use std::collections::BTreeSet;

use pointsman_base::Mono;
use pointsman_decide::Daemon;
use pointsman_decide::load::LoadState;
use pointsman_log::{info, warn};

/// Remembers which regions have a stale load, so that each change is logged once.
#[derive(Default, Debug)]
pub(super) struct StaleLoad {
    stale_regions: BTreeSet<String>,
}

impl StaleLoad {
    /// Logs the regions whose load has become stale, or fresh again, since the last call.
    pub(super) fn log_changes(&mut self, daemon: &Daemon, now: Mono) {
        let regions = &daemon.setup().config.regions;
        let stale_before = std::mem::take(&mut self.stale_regions);

        for id in regions.ids() {
            let Some(load) = daemon.situation().load_view(daemon.drains(), id, now) else {
                continue;
            };
            let region: &str = regions.name(id);
            let was_stale = stale_before.contains(region);

            match load.state {
                LoadState::Stale if !was_stale => warn!(
                    event = "load.stale",
                    region,
                    "the load of {region} is stale, so spill is frozen for this region: {}",
                    load.describe()
                ),
                LoadState::Fresh if was_stale => info!(
                    event = "load.fresh",
                    region,
                    "the load of {region} is known again: {}",
                    load.describe()
                ),
                _ => {}
            }

            if load.state == LoadState::Stale {
                self.stale_regions.insert(region.to_owned());
            }
        }
    }
}
