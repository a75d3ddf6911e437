//! Derives from the open obligations which regions must not serve, and for which services.

use std::collections::BTreeSet;

use pointsman_routing::{Outside, Setup};
use pointsman_workflow::Engine;

/// In a simulation, the quarantines whose obligations only the real daemon has. Otherwise it is
/// empty.
#[derive(Debug, Default)]
pub(crate) struct AssumedQuarantines {
    regions: BTreeSet<String>,
    confined: BTreeSet<(String, String)>,
}

impl AssumedQuarantines {
    pub(crate) fn new(regions: BTreeSet<String>, confined: BTreeSet<(String, String)>) -> Self {
        Self { regions, confined }
    }
}

pub(crate) fn update_quarantines(
    setup: &Setup,
    engine: &mut Engine,
    assumed: &AssumedQuarantines,
    outside: &mut Outside,
) {
    let Setup { config, fleet, .. } = setup;
    engine.confine_quarantines(fleet.confined());
    let owes = |name: &str| engine.owes(name) || assumed.regions.contains(name);
    outside.quarantined = config
        .regions
        .ids()
        .filter(|id| owes(config.regions.name(*id)))
        .collect();
    let confined = assumed
        .confined
        .iter()
        .map(|(cluster, region)| (&**cluster, &**region))
        .chain(engine.confined_quarantines());
    outside.unfenced = confined
        .filter_map(|(cluster, region)| config.clusters.id(cluster).zip(config.regions.id(region)))
        .collect();
    let users = outside
        .unfenced
        .iter()
        .flat_map(|&(cluster, region)| fleet.users(cluster).map(move |it| (it, region)));
    outside.quarantined_for = users.collect();
}
