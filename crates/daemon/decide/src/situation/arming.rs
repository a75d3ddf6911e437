//! Decides whether role changes may be made. They are disarmed while a database has a fencing token
//! that the state directory does not know.
//!
//! ```text
//!  a start ─► reading ─┬─ no database is ahead, and the state is not new ────────────► armed
//!                      ├─ the state is new, every node answers and has no token ─────► armed
//!                      ├─ the state is new, and a node does not answer ──────────────► read again
//!                      └─ a node has a token that this state does not know ─► behind ── adopt ─► armed
//! ```
//! A state directory that was lost or restored issues fencing tokens that are too low, and every
//! database would refuse them. Executions and obligations that it records as open may have been
//! completed, or reverted, long ago.

mod adoption;
mod fences;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{RegionId, Timestamp};
use pointsman_store_protocol::{Ahead, Disarmed, StateKey, Unverified};
use serde::Deserialize;
use serde_json::Value;

/// Whether the state directory allows role changes.
#[derive(Debug, Default)]
pub struct Arming {
    /// `None` while the state directory allows role changes.
    disarmed: Option<Disarmed>,
    /// The databases' fencing tokens are being read; until then no role is changed.
    is_reading: bool,
    /// See [`StateKey::Unverified`].
    unverified: Option<Unverified>,
    /// Regions that were seen to serve since role changes were disarmed. Their next flip is known
    /// to be new.
    seen_serving: BTreeSet<RegionId>,
    /// The index of the newest journal record when this process started.
    head_at_start: u64,
    /// How far adoptions have raised the fencing tokens.
    ahead: Ahead,
    /// When this process created the state directory; `None` if it was there already.
    new_since: Option<Timestamp>,
    /// The state directory is new, so earlier dials are unknown and were not restored from the
    /// databases yet.
    pub(crate) forgot_dials: bool,
}

impl Arming {
    /// Resumes from the stored state. `head` is the index of the newest journal record.
    pub(crate) fn new(state: &BTreeMap<String, Value>, head: u64) -> Self {
        let disarmed = state
            .get(&StateKey::Disarmed.to_string())
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        let unverified = state
            .get(&StateKey::Unverified.to_string())
            .map(|value| Unverified::deserialize(value).unwrap_or(Unverified::Copy));

        Self {
            disarmed,
            unverified,
            head_at_start: head,
            ahead: Ahead::read(state),
            ..Self::default()
        }
    }

    /// Whether the databases must be read, because the state was written from a site's copy.
    pub(crate) fn is_unverified(&self) -> bool {
        self.unverified.is_some()
    }
}
