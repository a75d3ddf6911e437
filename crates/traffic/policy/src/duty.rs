//! A region's duty: what operators and safety rules allow it to do, apart from its health.

use pointsman_base::{Expiry, Timestamp};

/// A region's duty. It is kept apart from health, because a region can be healthy and drained.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Duty {
    /// Serves as its health allows.
    Active,
    /// An operator keeps traffic off the region.
    Drained,
    /// An operator keeps traffic on the region, whatever its health.
    Forced,
    /// The region is healthy again, but failback has not been released.
    Held,
    /// The region has an open obligation, such as fencing its old writer, and must not serve until
    /// it is met.
    Quarantined,
}

impl Duty {
    /// All duties.
    pub const ALL: [Duty; 5] = [
        Duty::Active,
        Duty::Drained,
        Duty::Forced,
        Duty::Held,
        Duty::Quarantined,
    ];

    /// The duty as a metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Drained => "drained",
            Self::Forced => "forced",
            Self::Held => "held",
            Self::Quarantined => "quarantined",
        }
    }
}

/// The kinds of override that an operator can set on a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OverrideKind {
    /// Keep traffic off the region.
    Drain,
    /// Keep traffic on the region, whatever its health.
    Force,
    /// Do not let the region fail back once it is out.
    Hold,
}

impl OverrideKind {
    /// As written on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Drain => "drain",
            Self::Force => "force",
            Self::Hold => "hold",
        }
    }
}

/// An operator's override of a region, with its owner, reason and expiry.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Override {
    /// Drain, force or hold.
    pub kind: OverrideKind,
    /// The operator who set the override.
    pub owner: String,
    /// The reason for the override.
    pub reason: String,
    /// When the override was set.
    pub since: Timestamp,
    /// When the override expires.
    pub expires: Expiry,
}

impl std::fmt::Display for Override {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} by {} until {}: {}",
            self.kind.as_str(),
            self.owner,
            self.expires,
            self.reason
        )
    }
}
