//! What a service answers when none of its regions is fit.

use pointsman_base::{Named, RegionId};
use pointsman_config::{AllDown, Service};

use crate::{Eligibility, Grade, Pick, Scene};

/// Applies the service's `all_down` setting to the regions of a client's policy.
pub(super) fn pick(service: &Service, scene: &Scene<'_>, policy_regions: Vec<RegionId>) -> Pick {
    // If none of the client's regions has records, the table would answer with the service's other
    // regions. The pick has to name those.
    let mut candidates = regions_with_records(service, &policy_regions);
    if candidates.is_empty() {
        candidates = regions_with_records(service, &service.regions);
    }
    if candidates.is_empty() {
        candidates = policy_regions;
    }

    let regions = last_resort(candidates, scene.eligibility);
    match service.all_down {
        AllDown::ServeAll => Pick::All(regions),
        AllDown::ServeFirst => {
            Pick::One(regions.iter().take(1).map(|region| (*region, 1)).collect())
        }
        AllDown::Nodata => Pick::Nodata,
        AllDown::Servfail => Pick::Servfail,
    }
}

/// The regions to answer when none is fit.
pub fn last_resort(
    mut regions: Vec<RegionId>,
    eligibility: &Named<RegionId, Eligibility>,
) -> Vec<RegionId> {
    // Drained and quarantined regions are left out while any other region remains.
    let exclusion = |region: &RegionId| Exclusion::of(&eligibility[*region]);
    if let Some(mildest) = regions.iter().map(exclusion).min() {
        regions.retain(|region| exclusion(region) == mildest);
    }

    // Dead regions are left out while a pool still has working addresses.
    let grade = |region: &RegionId| Grade::of(&eligibility[*region], false);
    if regions.iter().any(|region| grade(region) < Grade::Erroring) {
        regions.retain(|region| grade(region) != Grade::Dead);
        regions.sort_by_key(grade);
    }

    regions
}

/// What keeps clients off a region. A drain sorts before a quarantine, because a quarantined region
/// may have a second writer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Exclusion {
    is_quarantined: bool,
    is_drained: bool,
}

impl Exclusion {
    fn of(eligibility: &Eligibility) -> Self {
        Self {
            is_quarantined: eligibility.quarantined,
            is_drained: eligibility.drained,
        }
    }
}

/// Whether a region has records or an alias target for a service. Only the service of a Kubernetes
/// object can lack both.
pub fn has_records(service: &Service, region: RegionId) -> bool {
    service.aliases.contains_key(&region)
        || service
            .answers
            .get(&region)
            .is_some_and(|records| !records.is_empty())
}

fn regions_with_records(service: &Service, regions: &[RegionId]) -> Vec<RegionId> {
    regions
        .iter()
        .copied()
        .filter(|region| has_records(service, *region))
        .collect()
}
