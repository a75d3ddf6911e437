//! The source and the target region of a move.

use pointsman_base::RegionId;
use pointsman_config::{Config, Trigger};

/// The source and the target region of a move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Direction {
    /// The target region.
    pub activate: RegionId,
    /// The source region.
    pub deactivate: RegionId,
}

/// The source and the target region, as far as a trigger or an operator has named them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestedDirection {
    /// The target region.
    pub activate: Option<RegionId>,
    /// The source region.
    pub deactivate: Option<RegionId>,
}

impl RequestedDirection {
    /// The move that a trigger starts, as far as the configuration defines it: away from a lost
    /// region, or to a recovered region.
    pub fn of(trigger: &Trigger) -> Self {
        if trigger.leaves() {
            Self {
                activate: trigger.activate,
                deactivate: trigger.deactivate.or(Some(trigger.region)),
            }
        } else {
            Self {
                activate: trigger.activate.or(Some(trigger.region)),
                deactivate: trigger.deactivate,
            }
        }
    }
}

/// The other region, if there are exactly two.
pub(super) fn other_region(config: &Config, region: RegionId) -> Option<RegionId> {
    let mut others = config.regions.ids().filter(|id| *id != region);
    match (others.next(), others.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// A side of the move, or a region by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The target region.
    Activated,
    /// The source region.
    Deactivated,
    /// This region, whatever the direction of the move.
    Region(RegionId),
}

impl Side {
    /// The region that this side refers to in a move.
    pub fn of(self, direction: Direction) -> RegionId {
        match self {
            Self::Activated => direction.activate,
            Self::Deactivated => direction.deactivate,
            Self::Region(region) => region,
        }
    }

    /// The form that a workflow's hash covers.
    pub(crate) fn hashed(self, config: &Config) -> String {
        match self {
            Self::Activated => "activated".to_owned(),
            Self::Deactivated => "deactivated".to_owned(),
            Self::Region(region) => format!("region {}", config.regions.name(region)),
        }
    }
}
