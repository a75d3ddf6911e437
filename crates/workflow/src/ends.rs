//! The source and the target region of a move.

use pointsman_base::RegionId;
use pointsman_config::{Config, Trigger};

/// The source and the target region of a move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ends {
    /// The target region.
    pub activate: RegionId,
    /// The source region.
    pub deactivate: RegionId,
}

/// The source and the target region, as far as a trigger or an operator has named them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Wish {
    /// The target region.
    pub activate: Option<RegionId>,
    /// The source region.
    pub deactivate: Option<RegionId>,
}

impl Wish {
    /// The move that a trigger starts, as far as the configuration defines it: away from a lost region, or to a
    /// recovered region.
    pub fn of(trigger: &Trigger) -> Self {
        let leaves = trigger.leaves();
        Self {
            activate: trigger.activate.or((!leaves).then_some(trigger.region)),
            deactivate: trigger.deactivate.or(leaves.then_some(trigger.region)),
        }
    }
}

/// The other region, if there are exactly two.
pub(super) fn other(config: &Config, region: RegionId) -> Option<RegionId> {
    let mut others = config.regions.ids().filter(|id| *id != region);
    others.next().filter(|_| others.next().is_none())
}
