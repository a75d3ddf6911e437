//! The recent outages of a service's regions, for forgiving a brief one.
//!
//! ```text
//!            fails            passes within `forgive`
//!   (none) ────────► Brief ───────────────────────────► Forgiven ─┐ in service for 5 min
//!                      │ takes longer, loses its           │ fails ├─────────────────────► (none)
//!                      ▼ quorum, or is drained             ▼       │
//!                      └──────────────────────────────► Counted ───┘
//! ```
//! Times are those of the wall clock, so that a restart forgives no region twice.

use std::time::Duration;

use pointsman_base::{RegionId, Timestamp};
use serde::{Deserialize, Serialize};

/// An outage within this time of the region's return from another one is a repeated outage.
const REPEATED_WITHIN: Duration = Duration::from_secs(5 * 60);

/// The latest outage of a region. This is kept in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outage {
    /// When the region last left the service or returned to it.
    at: Timestamp,
    state: OutageState,
    /// The region had clients when it failed.
    #[serde(default)]
    had_clients: bool,
}

/// Whether an outage is forgiven. The best state sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutageState {
    /// The outage has ended within the `forgive` time.
    Forgiven,
    /// The outage continues, and will be forgiven if it ends soon.
    Brief,
    /// The outage is not forgiven, so the region goes through the wait and the ramp.
    #[serde(other)]
    Counted,
}

/// The outages that still matter. Empty for a service that forgives none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outages(Vec<(RegionId, Outage)>);

impl Outage {
    /// The time since `at`. It is an absolute value, so that a clock that is set back does not
    /// prolong a brief outage.
    fn age(&self, now: Timestamp) -> Duration {
        now.duration_since(self.at).unsigned_abs()
    }

    /// Whether the outage is still marked as brief, but can no longer be forgiven within `limit`.
    fn is_overdue(&self, limit: Option<Duration>, now: Timestamp) -> bool {
        self.state == OutageState::Brief && limit.is_none_or(|limit| self.age(now) > limit)
    }
}

impl Outages {
    /// No region has failed.
    pub const NONE: Self = Self(Vec::new());

    /// The outages, for the store.
    pub fn iter(&self) -> impl Iterator<Item = (RegionId, Outage)> {
        self.0.iter().copied()
    }

    fn get_mut(&mut self, region: RegionId) -> Option<&mut Outage> {
        self.0
            .iter_mut()
            .find(|(other, _)| *other == region)
            .map(|(_, outage)| outage)
    }

    /// The state of a region's latest outage; `None` if the region has had no recent outage.
    pub fn state(&self, region: RegionId) -> Option<OutageState> {
        self.iter()
            .find(|(other, _)| *other == region)
            .map(|(_, outage)| outage.state)
    }

    pub(crate) fn is_brief(&self, region: RegionId) -> bool {
        self.state(region) == Some(OutageState::Brief)
    }

    /// Whether a brief outage has moved the clients of this region.
    pub(crate) fn has_displaced(&self, region: RegionId) -> bool {
        self.is_brief(region)
            && self
                .iter()
                .any(|(other, outage)| other == region && outage.had_clients)
    }

    /// Records that a member has failed. A repeated outage is never brief.
    pub(crate) fn begin(&mut self, region: RegionId, had_clients: bool, now: Timestamp) {
        let outage = |state| Outage {
            at: now,
            state,
            had_clients,
        };

        match self.get_mut(region) {
            Some(previous) => *previous = outage(OutageState::Counted),
            None => self.0.push((region, outage(OutageState::Brief))),
        }
    }

    /// Records the failure of a region with clients as its first outage. Its earlier outage is
    /// forgotten, because that moved no clients.
    pub(crate) fn begin_as_first(&mut self, region: RegionId, now: Timestamp) {
        self.0.retain(|(other, _)| *other != region);
        self.begin(region, true, now);
    }

    /// Turns a brief outage into a counted one if it has lasted longer than `limit`, or if there is
    /// no limit. Returns whether it did.
    pub(crate) fn count_if_overdue(
        &mut self,
        region: RegionId,
        limit: Option<Duration>,
        now: Timestamp,
    ) -> bool {
        if let Some(outage) = self.get_mut(region)
            && outage.is_overdue(limit, now)
        {
            outage.state = OutageState::Counted;
            return true;
        }

        false
    }

    /// Records that a region is a member again.
    pub(crate) fn end(&mut self, region: RegionId, now: Timestamp) {
        let Some(outage) = self.get_mut(region) else {
            return;
        };

        outage.at = now;
        outage.state = match outage.state {
            OutageState::Brief => OutageState::Forgiven,
            OutageState::Forgiven | OutageState::Counted => OutageState::Counted,
        };
    }

    /// Forgets the outages of members that have been stable for long enough. Returns whether it has
    /// forgotten any, or whether a brief outage has exceeded `limit`.
    pub(crate) fn advance(
        &mut self,
        limit: Option<Duration>,
        is_member: impl Fn(RegionId) -> bool,
        now: Timestamp,
    ) -> bool {
        let count_before = self.0.len();
        self.0
            .retain(|(region, outage)| outage.age(now) < REPEATED_WITHIN || !is_member(*region));
        let has_forgotten = self.0.len() < count_before;

        has_forgotten
            || self
                .0
                .iter()
                .any(|(_, outage)| outage.is_overdue(limit, now))
    }
}

impl FromIterator<(RegionId, Outage)> for Outages {
    fn from_iter<I: IntoIterator<Item = (RegionId, Outage)>>(outages: I) -> Self {
        Self(outages.into_iter().collect())
    }
}
