//! Derives from the open obligations which regions must not serve, and for which services.

use std::collections::BTreeSet;

use pointsman_routing::{Outside, Setup};
use pointsman_workflow::Engine;

/// The quarantines that a simulation copies from the real daemon, whose obligations it lacks.
/// Outside a simulation there are none.
#[derive(Debug, Default)]
pub(crate) struct AssumedQuarantines {
    /// The regions that are quarantined for all services.
    regions: BTreeSet<String>,
    /// Pairs of a database and a region that is quarantined only for the users of that database.
    confined: BTreeSet<(String, String)>,
}

impl AssumedQuarantines {
    pub(crate) fn new(regions: BTreeSet<String>, confined: BTreeSet<(String, String)>) -> Self {
        Self { regions, confined }
    }
}

/// Recomputes the quarantines in `outside`: those of whole regions, and those that apply only to
/// the users of a database whose server in the region is not fenced yet.
pub(crate) fn update_quarantines(
    setup: &Setup,
    engine: &mut Engine,
    assumed: &AssumedQuarantines,
    outside: &mut Outside,
) {
    let Setup { config, fleet, .. } = setup;
    engine.confine_quarantines(fleet.confined());

    let is_quarantined = |name: &str| engine.owes(name) || assumed.regions.contains(name);
    outside.quarantined = config
        .regions
        .ids()
        .filter(|id| is_quarantined(config.regions.name(*id)))
        .collect();

    outside.unfenced = assumed
        .confined
        .iter()
        .map(|(cluster, region)| (cluster.as_str(), region.as_str()))
        .chain(engine.confined_quarantines())
        .filter_map(|(cluster, region)| config.clusters.id(cluster).zip(config.regions.id(region)))
        .collect();

    outside.quarantined_for.clear();
    for &(cluster, region) in &outside.unfenced {
        for service in fleet.users(cluster) {
            outside.quarantined_for.insert((service, region));
        }
    }
}
