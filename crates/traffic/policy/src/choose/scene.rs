//! The inputs from which a service's answer is chosen.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Named, RegionId};
use pointsman_config::Region;

use crate::{Assignment, Dial, Eligibility, Grade, Isolation, Membership, Serving, Steer};

/// The inputs of a choice.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    /// All regions of the configuration. Only their names are used.
    pub regions: &'a Named<RegionId, Region>,
    /// Health and operators' orders, for each region.
    pub eligibility: &'a Named<RegionId, Eligibility>,
    /// Whether each region of the policy is a member of the service at present.
    pub members: &'a BTreeMap<RegionId, Membership>,
    /// The shares that a workflow or an operator has set; `None` if none were.
    pub dial: Option<&'a Dial>,
    /// The regions in which a service without a dial stays, although its changed policy prefers
    /// others.
    pub stays_in: Option<&'a Assignment>,
    /// What the service answered last.
    pub serving: Serving<'a>,
    /// Set if a workflow will dial this service: the shortest time until it does.
    pub change_ahead: Option<Duration>,
    /// The site has no shared state, so the service may have a dial that the site does not know.
    pub lacks_orders: bool,
    /// The region that was promoted, if the site's copy of the shared state lacks that promotion.
    pub promoted: Option<RegionId>,
    /// Set while the site is cut off in a region that has lost its database.
    pub isolation: Option<&'a Isolation>,
    /// The regions that were fit until the partition in `isolation` cut the site off from them.
    pub out_of_sight: &'a [RegionId],
    /// The state of the service's ramps, floor and spill.
    pub steer: Steer<'a>,
    /// The present time.
    pub now: Mono,
}

impl Scene<'_> {
    /// The grade of a region for this service.
    pub fn grade(&self, region: RegionId) -> Grade {
        match Grade::of(&self.eligibility[region], self.is_member(region)) {
            Grade::Dead if self.out_of_sight.contains(&region) => Grade::Silent,
            grade => grade,
        }
    }

    /// Whether a region is a member of the service. A region without a recorded membership is one.
    pub(crate) fn is_member(&self, region: RegionId) -> bool {
        self.members.get(&region).is_none_or(Membership::is_in)
    }

    /// The share that the dial gives a region; `None` if the service has no dial.
    pub(crate) fn dialled_share(&self, region: RegionId) -> Option<u32> {
        self.dial.map(|dial| dial.share(self.regions.name(region)))
    }
}
