//! Logs when the load of a region becomes stale, and when it is fresh again.

use std::collections::BTreeSet;

use pointsman_base::Mono;
use pointsman_decide::Daemon;
use pointsman_decide::load::LoadState;
use pointsman_log::{info, warn};

/// The regions whose stale load was logged.
#[derive(Default, Debug)]
pub(super) struct StaleLoad(BTreeSet<String>);

impl StaleLoad {
    pub(super) fn log_changes(&mut self, daemon: &Daemon, now: Mono) {
        let regions = &daemon.setup().config.regions;
        let before = std::mem::take(&mut self.0);
        for (id, load) in regions
            .ids()
            .filter_map(|id| Some((id, daemon.situation().load_view(daemon.drains(), id, now)?)))
        {
            let region: &str = regions.name(id);
            let is_stale = load.state == LoadState::Stale;
            match (before.contains(region), is_stale) {
                (false, true) => warn!(
                    event = "load.stale",
                    region,
                    "the load of {region} is stale, so spill is frozen for this region: {}",
                    load.describe()
                ),
                (true, false) if load.state == LoadState::Fresh => {
                    info!(
                        event = "load.fresh",
                        region,
                        "the load of {region} is known again: {}",
                        load.describe()
                    );
                }
                _ => {}
            }

            self.0.extend(is_stale.then(|| region.to_owned()));
        }
    }
}
