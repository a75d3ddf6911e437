//! Which places and scopes each check decides, so that a result costs as much as it can change.

use pointsman_base::{CheckId, RegionId, ScopeId, ServiceId};
use pointsman_config::{Config, Layers};

/// Both lists are sorted by the check. A check in the layers of a region concerns all scopes there,
/// which are not listed.
#[derive(Debug)]
pub(crate) struct Dependants {
    places: Vec<(CheckId, (ServiceId, RegionId))>,
    scopes: Vec<(CheckId, (RegionId, ScopeId))>,
}

impl Dependants {
    pub(crate) fn of(config: &Config) -> Self {
        let mut places = Vec::new();
        for (id, service) in config.services.iter() {
            for (&region, layers) in &service.layers {
                places.extend(checks_in(layers).map(|check| (check, (id, region))));
            }
        }

        let mut scopes = Vec::new();
        for scope in config.scopes.all.ids() {
            for region in config.regions.ids() {
                let own_layers = config.layer_sets(Some(scope), region).skip(1);
                let checks = own_layers.flat_map(checks_in);
                scopes.extend(checks.map(|check| (check, (region, scope))));
            }
        }

        places.sort_unstable();
        scopes.sort_unstable();
        Self { places, scopes }
    }

    /// The places whose own layers have a check.
    pub(crate) fn places(&self, check: CheckId) -> impl Iterator<Item = (ServiceId, RegionId)> {
        of_check(&self.places, check)
    }

    /// The scopes that add a check to the layers of a region.
    pub(crate) fn scopes(&self, check: CheckId) -> impl Iterator<Item = (RegionId, ScopeId)> {
        of_check(&self.scopes, check)
    }
}

fn checks_in(layers: &Layers) -> impl Iterator<Item = CheckId> {
    layers.values().flat_map(|layer| &layer.checks).copied()
}

fn of_check<T: Copy>(sorted: &[(CheckId, T)], check: CheckId) -> impl Iterator<Item = T> {
    let first = sorted.partition_point(|(other, _)| *other < check);
    sorted[first..]
        .iter()
        .map_while(move |(other, dependant)| (*other == check).then_some(*dependant))
}
