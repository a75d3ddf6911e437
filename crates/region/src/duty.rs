//! A region's duty: what operators and safety rules allow it to do, apart from its health.

use pointsman_base::{Expiry, Timestamp};

/// A region's duty. It is kept apart from health, because a region can be healthy and drained.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Duty {
    /// Serves as its health allows.
    Active,
    /// An operator keeps traffic off it.
    Drained,
    /// An operator keeps traffic on it, whatever its health.
    Forced,
    /// Healthy again, and failback is not released.
    Held,
    /// It owes an obligation, such as fencing its old writer, and must not serve before that is done.
    Quarantined,
}

impl Duty {
    /// All duties.
    pub const ALL: [Duty; 5] = [Duty::Active, Duty::Drained, Duty::Forced, Duty::Held, Duty::Quarantined];

    /// As written in labels.
    pub fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Drained => "drained",
            Self::Forced => "forced",
            Self::Held => "held",
            Self::Quarantined => "quarantined",
        }
    }
}

/// What an operator can order for a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OverrideKind {
    /// Keep traffic off it.
    Drain,
    /// Keep traffic on it, whatever its health.
    Force,
    /// Do not let it fail back once it is out.
    Hold,
}

impl OverrideKind {
    /// As written on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Drain => "drain",
            Self::Force => "force",
            Self::Hold => "hold",
        }
    }
}

/// An operator's order for a region. It has an owner, a reason and an end.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Override {
    /// Drain, force or hold.
    pub kind: OverrideKind,
    /// Operator who gave the order.
    pub owner: String,
    /// Reason given for the order.
    pub reason: String,
    /// When it was given.
    pub since: Timestamp,
    /// When it ends.
    pub expires: Expiry,
}

impl std::fmt::Display for Override {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} by {} until {}: {}", self.kind.word(), self.owner, self.expires, self.reason)
    }
}
