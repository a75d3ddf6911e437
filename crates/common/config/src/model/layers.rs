//! Layers: which checks decide on a region or a service, and how many of them must pass.

use std::collections::BTreeMap;

use pointsman_base::CheckId;

/// Layers of a region, from the bottom up: the first one that fails is the reason shown.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Layer {
    /// Can the region be reached?
    Reach,
    /// Does the service answer?
    Service,
    /// Can the stateful system inside commit a write?
    Quorum,
    /// Has its copy of the data caught up?
    Replication,
}

impl Layer {
    /// All layers, from the bottom up.
    pub const ALL: [Layer; 4] = [
        Layer::Reach,
        Layer::Service,
        Layer::Quorum,
        Layer::Replication,
    ];

    /// As written in the configuration and in labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reach => "reach",
            Self::Service => "service",
            Self::Quorum => "quorum",
            Self::Replication => "replication",
        }
    }
}

/// The checks of a region, or of a service in a region, by layer. A layer without checks is not
/// in it.
pub type Layers = BTreeMap<Layer, LayerChecks>;

/// The checks of one layer, and how many of them must pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LayerChecks {
    /// All checks, in the order of the file, those that only monitor included.
    pub checks: Vec<CheckId>,
    /// The checks that decide, each with its weight: 1, unless the layer has weights.
    pub votes: Vec<(CheckId, u32)>,
    /// The layer passes if the weights of its passing checks add up to this. Never more than
    /// [`LayerChecks::total`].
    pub needed: u64,
}

impl LayerChecks {
    /// The checks that decide.
    pub fn deciding(&self) -> impl Iterator<Item = CheckId> + '_ {
        self.votes.iter().map(|(check, _)| *check)
    }

    /// The sum of all weights.
    pub fn total(&self) -> u64 {
        self.votes
            .iter()
            .map(|(_, weight)| u64::from(*weight))
            .sum()
    }

    /// Whether every check must pass.
    pub fn needs_all(&self) -> bool {
        self.needed == self.total()
    }
}
