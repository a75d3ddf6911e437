//! The health of a region.

use std::fmt;

/// The health of a region, ordered from best to worst.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Every layer passes.
    Healthy,
    /// Serves, but would not survive one more loss: not chosen as a target while a healthy region
    /// exists.
    Degraded,
    /// The region answers, but its stateful system cannot commit a write.
    NoQuorum,
    /// The region cannot be reached, or its service does not answer.
    Unreachable,
    /// The region could not be measured. Answers stay as they are, and no workflow starts.
    Unknown,
}

impl Health {
    /// All values, from best to worst, `Unknown` last.
    pub const ALL: [Health; 5] = [
        Health::Healthy,
        Health::Degraded,
        Health::NoQuorum,
        Health::Unreachable,
        Health::Unknown,
    ];

    /// The name used in configuration, metric labels and API answers.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::NoQuorum => "no_quorum",
            Self::Unreachable => "unreachable",
            Self::Unknown => "unknown",
        }
    }

    /// Whether traffic may stay in such a region.
    pub fn serves(self) -> bool {
        matches!(self, Self::Healthy | Self::Degraded)
    }

    /// Whether the region is known to be unfit. `Unknown` is neither this nor [`Health::serves`].
    pub fn is_bad(self) -> bool {
        matches!(self, Self::NoQuorum | Self::Unreachable)
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
