//! Decides whether role changes may be made. They are disarmed while a database has a fencing token that the state
//! directory does not know.
//!
//! ```text
//!  a start ─► reading ─┬─ no database is ahead, and the state is not new ────────────► armed
//!                      ├─ the state is new, every node answers and has no token ─────► armed
//!                      ├─ the state is new, and a node does not answer ──────────────► read again
//!                      └─ a node has a token that this state does not know ─► behind ── adopt ─► armed
//! ```
//! A state directory that was lost or restored issues fencing tokens that are too low, and every database would refuse
//! them. Executions and obligations that it records as open may have been completed, or reverted, long ago.

mod fences;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{RegionId, Timestamp};
use pointsman_stored::StateKey;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Whether the state directory allows role changes.
#[derive(Debug, Default)]
pub struct Arming {
    disarmed: Option<Disarmed>,
    /// The databases' fencing tokens are being read; until then no role is changed.
    reading: bool,
    /// See [`StateKey::Unverified`].
    unverified: Option<Unverified>,
    /// Regions that were seen to serve since role changes were disarmed. Their next flip is known to be new.
    served: BTreeSet<RegionId>,
    /// The index of the newest journal record when this process started.
    head: u64,
    ahead: Ahead,
    /// When this process created the state directory; `None` if it was there already.
    new_since: Option<Timestamp>,
    /// The state directory is new, so earlier dials are unknown and were not restored from the databases yet.
    pub(super) forgot_dials: bool,
}

/// Why role changes wait for an operator, or for databases to answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Disarmed {
    /// When role changes were disarmed.
    since: Timestamp,
    /// `true`: a database has a token that this state does not know. `false`: the state is new, and some databases have
    /// not answered yet.
    behind: bool,
    /// Reason for operators.
    why: String,
    /// The shared state began as [`Unverified::Empty`], so it also lacks the dials of that promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    began_empty: bool,
}

impl Disarmed {
    pub(crate) fn began_empty(&self) -> bool {
        self.began_empty
    }
}

/// What the shared state was written from; see [`StateKey::Unverified`]. Earlier releases ignore the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Unverified {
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
    adopted: u64,
}

impl Ahead {
    /// Reads it from the stored state.
    pub fn read(state: &BTreeMap<String, Value>) -> Self {
        let kept = state
            .get(&StateKey::Ahead.to_string())
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        kept.unwrap_or_default()
    }
}

impl Ahead {
    /// For a store that continues from an embedded one with this epoch, whose tokens the targets have seen.
    pub(super) fn past(epoch: u64) -> Self {
        Self { by: epoch, adopted: epoch }
    }

    /// Raises the offset if necessary, so that a process with this store epoch issues tokens above the epoch `earlier`.
    #[must_use]
    pub(super) fn above(self, epoch: u64, earlier: u64) -> Self {
        Self { by: self.by.max((earlier + 1).saturating_sub(epoch)), ..self }
    }
}

impl Arming {
    pub(super) fn new(state: &BTreeMap<String, Value>, head: u64) -> Self {
        let disarmed = state
            .get(&StateKey::Disarmed.to_string())
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        let unverified = state.get(&StateKey::Unverified.to_string());
        let unverified = unverified.map(|value| Unverified::deserialize(value).unwrap_or(Unverified::Copy));
        Self { disarmed, unverified, head, ahead: Ahead::read(state), ..Self::default() }
    }

    /// Whether the databases must be read, because the state was written from a site's copy.
    pub(super) fn is_unverified(&self) -> bool {
        self.unverified.is_some()
    }
}
