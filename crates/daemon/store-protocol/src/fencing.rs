//! The stored values that say whether the state is as new as the fencing tokens in the databases.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::StateKey;

/// Why role changes wait for an operator, or for databases to answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Disarmed {
    /// When role changes were disarmed.
    pub since: Timestamp,
    /// `true`: a database has a token that this state does not know. `false`: the state is new, and
    /// some databases have not answered yet.
    pub behind: bool,
    /// Reason for operators.
    pub why: String,
    /// The shared state began as [`Unverified::Empty`], so it also lacks the dials of that
    /// promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_empty: bool,
}

/// What the shared state was written from; see [`StateKey::Unverified`]. Earlier releases ignore
/// the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unverified {
    /// A site's copy.
    Copy,
    /// Nothing. This is a first installation, unless a database records a promotion.
    Empty,
}

/// How far fencing tokens were raised to be above those that the databases have stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ahead {
    /// How far the epoch of fencing tokens is above the store's own epoch.
    pub by: u64,
    /// The highest epoch that was adopted.
    pub adopted: u64,
}

impl Ahead {
    /// Reads it from the stored state.
    pub fn read(state: &BTreeMap<String, Value>) -> Self {
        let kept = state
            .get(&StateKey::Ahead.to_string())
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        kept.unwrap_or_default()
    }

    /// For a store that continues from an embedded one with this epoch, whose tokens the targets
    /// have seen.
    pub fn past(epoch: u64) -> Self {
        Self {
            by: epoch,
            adopted: epoch,
        }
    }

    /// Raises the offset if necessary, so that a process with this store epoch issues tokens above
    /// the epoch `earlier`.
    #[must_use]
    pub fn above(self, epoch: u64, earlier: u64) -> Self {
        Self {
            by: self.by.max((earlier + 1).saturating_sub(epoch)),
            ..self
        }
    }
}
