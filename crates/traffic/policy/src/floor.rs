//! The floor of a service (`serve_at_least`): while too little of it is in service, regions that
//! only reply with errors are answered again. If most regions fail in that way together, a broken
//! health endpoint is more likely than a broken service, and the rest could not carry all clients.

use std::collections::BTreeMap;

use pointsman_base::{Named, RegionId};
use pointsman_config::{Policy, Region, Service};

use super::{Eligibility, Grade, Membership, Portion, Returns};
use pointsman_region::Fault;

/// What the floor of a service is decided from.
#[derive(Debug)]
pub(crate) struct Floor<'a> {
    pub regions: &'a Named<RegionId, Region>,
    pub eligibility: &'a Named<RegionId, Eligibility>,
    pub members: &'a BTreeMap<RegionId, Membership>,
    pub returns: &'a Returns,
    /// The regions that were re-admitted until now.
    pub readmitted: &'a [RegionId],
    /// The regions that have been members until now.
    pub leaving: &'a [RegionId],
}

/// The regions that fill the floor.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// Working regions whose wait or ramp ends now, because a failing region would be re-admitted
    /// otherwise.
    pub early: Vec<RegionId>,
    /// Regions that are answered although they are not members.
    pub readmitted: Vec<RegionId>,
}

/// Why a region can fill the floor, in the order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reserve {
    /// It has recovered while it was re-admitted, and keeps its clients during its wait.
    Recovered,
    /// It is on its ramp, or waits for its failback.
    Working(Grade),
    Failing,
}

impl Floor<'_> {
    /// Admits no more regions than the floor needs, because they may really be broken. Of the
    /// failing ones, those that have clients come first, so that no client is moved from one
    /// failing region to another.
    pub fn admit(&self, service: &Service) -> Admission {
        let mut admission = Admission::default();
        let Some(percent) = service.steering.floor else {
            return admission;
        };
        if self.members.values().all(Membership::is_in) {
            return admission;
        }

        let weight = weights(service, self.regions);
        let needed = service.regions.iter().map(&weight).sum::<u64>() * u64::from(percent);
        let is_whole = |id: &&RegionId| {
            self.grade(**id) == Grade::InService && self.returns.portion(**id) == Portion::ALL
        };
        let mut have: u64 = service.regions.iter().filter(is_whole).map(&weight).sum();
        let others = service
            .regions
            .iter()
            .filter(|region| !is_whole(region) && weight(region) > 0);
        let mut reserves: Vec<_> = others
            .filter_map(|region| Some((self.reserve(*region)?, *region)))
            .collect();
        if reserves
            .iter()
            .all(|(reserve, _)| *reserve != Reserve::Failing)
        {
            reserves.retain(|(reserve, _)| *reserve == Reserve::Recovered);
        }

        reserves.sort_by_key(|(it, id)| {
            (
                *it,
                !self.readmitted.contains(id),
                !self.leaving.contains(id),
            )
        });
        for (reserve, region) in reserves {
            if have * 100 >= needed {
                break;
            }
            have += weight(&region);
            match reserve {
                Reserve::Working(_) => admission.early.push(region),
                Reserve::Recovered | Reserve::Failing => admission.readmitted.push(region),
            }
        }

        admission.readmitted.sort_unstable();
        admission
    }

    fn grade(&self, region: RegionId) -> Grade {
        Grade::by_fault(
            &self.eligibility[region],
            self.members.get(&region).is_none_or(Membership::is_in),
        )
    }

    fn reserve(&self, region: RegionId) -> Option<Reserve> {
        let eligibility = &self.eligibility[region];
        let is_answered = self.readmitted.contains(&region);
        match self.grade(region) {
            grade @ Grade::InService => Some(Reserve::Working(grade)),
            _ if eligibility.held => None,
            Grade::Waiting | Grade::Degraded if is_answered => Some(Reserve::Recovered),
            grade @ (Grade::Waiting | Grade::Degraded) => Some(Reserve::Working(grade)),
            Grade::Erroring => Some(Reserve::Failing),
            Grade::Dead if is_answered && eligibility.fault == Fault::Unclear => {
                Some(Reserve::Failing)
            }
            Grade::Ipv4Only | Grade::Silent | Grade::Short | Grade::Ipv6Only => None,
            Grade::Remembered
            | Grade::Unconfirmed
            | Grade::Unready
            | Grade::Dead
            | Grade::Excluded => None,
        }
    }
}

/// The capacity of each region, or 1 unless all regions of the service have one. A last resort
/// counts as 0, because it gets no clients while any other region does.
pub(crate) fn weights<'a>(
    service: &'a Service,
    regions: &'a Named<RegionId, Region>,
) -> impl Fn(&RegionId) -> u64 + use<'a> {
    let has_capacity = |region: &RegionId| {
        regions[*region]
            .capacity
            .is_some_and(|capacity| capacity > 0)
    };
    let by_capacity = service.regions.iter().all(has_capacity);
    move |region| {
        if is_regular(&service.policy, *region) {
            if by_capacity {
                regions[*region].capacity.map_or(1, u64::from)
            } else {
                1
            }
        } else {
            0
        }
    }
}

/// Whether a policy names a region that is not behind a weight of 0.
fn is_regular(policy: &Policy, region: RegionId) -> bool {
    match policy {
        Policy::Weighted(parts) => parts
            .iter()
            .any(|(weight, part)| *weight > 0 && is_regular(part, region)),
        Policy::Sticky(sticky) => sticky
            .among
            .iter()
            .any(|(weight, _, part)| *weight > 0 && is_regular(part, region)),
        Policy::Region(only) => *only == region,
        Policy::Nearest(_) | Policy::Fastest(_) => policy.regions().contains(&region),
        Policy::Failover(_) | Policy::All(_) | Policy::Several { .. } | Policy::Geo(_) => {
            policy.parts().any(|part| is_regular(part, region))
        }
    }
}
