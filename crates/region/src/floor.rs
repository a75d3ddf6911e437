//! The floor of a service (`serve_at_least`): while too little of it is in service, regions that only reply with
//! errors are answered again. If most regions fail in that way together, a broken health endpoint is more likely than
//! a broken service, and the rest could not carry all clients.

use std::collections::BTreeMap;

use pointsman_base::{Named, RegionId};
use pointsman_config::{Policy, Region, Service};

use super::{Eligibility, Fault, Membership};

/// What the floor of a service is decided from.
#[derive(Debug)]
pub struct Floor<'a> {
    /// All regions; used for their capacities.
    pub regions: &'a Named<RegionId, Region>,
    /// Health and orders, for each region.
    pub eligibility: &'a Named<RegionId, Eligibility>,
    /// The regions of the service.
    pub members: &'a BTreeMap<RegionId, Membership>,
    /// The regions that were re-admitted until now.
    pub readmitted: &'a [RegionId],
    /// The regions that have been members until now.
    pub leaving: &'a [RegionId],
}

impl Floor<'_> {
    /// The regions to re-admit: no more than the floor needs, because they may really be broken. Those that have
    /// clients come first, so that no client is moved from one failing region to another.
    pub fn readmit(&self, service: &Service) -> Vec<RegionId> {
        let Some(percent) = service.steering.floor else { return Vec::new() };
        if self.members.values().all(Membership::is_in) {
            return Vec::new();
        }
        let weight = weights(service, self.regions);
        let needed = service.regions.iter().map(&weight).sum::<u64>() * u64::from(percent);
        let is_member = |region: &&RegionId| self.members.get(region).is_none_or(Membership::is_in);
        let mut have: u64 = service.regions.iter().filter(is_member).map(&weight).sum();
        let out = service.regions.iter().filter(|region| !is_member(region));
        let mut candidates: Vec<RegionId> =
            out.copied().filter(|region| weight(region) > 0 && self.may_readmit(*region)).collect();
        candidates.sort_by_key(|region| {
            (
                !self.eligibility[*region].fit(),
                !self.readmitted.contains(region),
                !self.leaving.contains(region),
            )
        });
        candidates.retain(|region| {
            let is_needed = have * 100 < needed;
            have += weight(region);
            is_needed
        });
        candidates.sort_unstable();
        candidates
    }

    fn may_readmit(&self, region: RegionId) -> bool {
        let eligibility = &self.eligibility[region];
        let is_answered = self.readmitted.contains(&region);
        match eligibility.fault {
            _ if eligibility.drained || eligibility.quarantined || eligibility.held => false,
            // A re-admitted region that recovers keeps its clients while it waits for its failback.
            _ if eligibility.fit() => is_answered,
            Fault::Reply => true,
            Fault::Unclear => is_answered,
            Fault::None | Fault::Other => false,
        }
    }
}

/// The capacity of each region, or 1 unless all regions of the service have one. A last resort counts as 0, because it
/// gets no clients while any other region does.
pub(crate) fn weights<'a>(
    service: &'a Service,
    regions: &'a Named<RegionId, Region>,
) -> impl Fn(&RegionId) -> u64 + use<'a> {
    let has_capacity = |region: &RegionId| regions[*region].capacity.is_some_and(|capacity| capacity > 0);
    let by_capacity = service.regions.iter().all(has_capacity);
    move |region| match is_regular(&service.policy, *region) {
        true => regions[*region].capacity.filter(|_| by_capacity).map_or(1, u64::from),
        false => 0,
    }
}

/// Whether a policy names a region that is not behind a weight of 0.
fn is_regular(policy: &Policy, region: RegionId) -> bool {
    match policy {
        Policy::Weighted(parts) => parts.iter().any(|(weight, part)| *weight > 0 && is_regular(part, region)),
        Policy::Sticky(sticky) => {
            sticky.among.iter().any(|(weight, _, part)| *weight > 0 && is_regular(part, region))
        }
        Policy::Region(only) => *only == region,
        _ if policy.parts().next().is_none() => policy.regions().contains(&region),
        _ => policy.parts().any(|part| is_regular(part, region)),
    }
}
