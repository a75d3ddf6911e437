//! Places: the regions in which a service has layers of checks of its own.

use std::collections::BTreeMap;

use pointsman_base::{RegionId, ServiceId};
use pointsman_config::Config;
use pointsman_region::RegionState;

/// One state for each service that has layers of its own in a region.
pub(crate) fn place_states(
    config: &Config,
    mut initial_state: impl FnMut(ServiceId, RegionId) -> RegionState,
) -> BTreeMap<(ServiceId, RegionId), RegionState> {
    let mut states = BTreeMap::new();
    for (id, service) in config.services.iter() {
        for &region in service.layers.keys() {
            states.insert((id, region), initial_state(id, region));
        }
    }

    states
}

/// The name under which a service's place in a region is stored.
pub fn place_name(config: &Config, service: ServiceId, region: RegionId) -> String {
    format!(
        "{}/{}",
        config.services.name(service),
        config.regions.name(region)
    )
}
