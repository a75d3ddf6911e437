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
    /// It has ended in time.
    Forgiven,
    /// It is forgiven if it ends soon.
    Brief,
    /// The region pays the wait and the ramp.
    #[serde(other)]
    Counted,
}

/// The outages that still matter. Empty for a service that forgives none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outages(Vec<(RegionId, Outage)>);

impl Outage {
    /// A clock that is set back must not prolong a brief outage.
    fn age(&self, now: Timestamp) -> Duration {
        now.duration_since(self.at).unsigned_abs()
    }
}

impl Outages {
    /// No region has failed.
    pub const NONE: Self = Self(Vec::new());

    /// The outages, for the store.
    pub fn iter(&self) -> impl Iterator<Item = (RegionId, Outage)> {
        self.0.iter().copied()
    }

    fn of(&mut self, region: RegionId) -> Option<&mut Outage> {
        self.0
            .iter_mut()
            .find(|(other, _)| *other == region)
            .map(|(_, outage)| outage)
    }

    /// The state of a region's latest outage; `None` if that no longer matters.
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

    /// Records that a member has failed.
    pub(crate) fn begin(&mut self, region: RegionId, had_clients: bool, now: Timestamp) {
        match self.of(region) {
            Some(last) => {
                *last = Outage {
                    at: now,
                    state: OutageState::Counted,
                    had_clients,
                }
            }
            None => self.0.push((
                region,
                Outage {
                    at: now,
                    state: OutageState::Brief,
                    had_clients,
                },
            )),
        }
    }

    /// Records that a region with clients has failed, whose earlier failure has moved none of them.
    pub(crate) fn begin_as_first(&mut self, region: RegionId, now: Timestamp) {
        self.0.retain(|(other, _)| *other != region);
        self.begin(region, true, now);
    }

    /// Counts a brief outage that has lasted longer than `limit`, or any if there is none. Returns
    /// whether it did.
    pub(crate) fn lapse(
        &mut self,
        region: RegionId,
        limit: Option<Duration>,
        now: Timestamp,
    ) -> bool {
        let Some(outage) = self.of(region).filter(|it| it.state == OutageState::Brief) else {
            return false;
        };
        let has_lapsed = limit.is_none_or(|limit| outage.age(now) > limit);
        if has_lapsed {
            outage.state = OutageState::Counted;
        }
        has_lapsed
    }

    /// Records that a region is a member again.
    pub(crate) fn end(&mut self, region: RegionId, now: Timestamp) {
        if let Some(outage) = self.of(region) {
            let is_brief = outage.state == OutageState::Brief;
            outage.state = if is_brief {
                OutageState::Forgiven
            } else {
                OutageState::Counted
            };
            outage.at = now;
        }
    }

    /// Forgets the outages of members that have been stable for long enough. Returns whether there
    /// were any, or a brief outage has become too long.
    pub(crate) fn advance(
        &mut self,
        limit: Option<Duration>,
        is_member: impl Fn(RegionId) -> bool,
        now: Timestamp,
    ) -> bool {
        let before = self.0.len();
        self.0
            .retain(|(region, outage)| outage.age(now) < REPEATED_WITHIN || !is_member(*region));
        let is_due = |it: &Outage| it.state == OutageState::Brief && Some(it.age(now)) > limit;
        self.0.len() < before || self.0.iter().any(|(_, outage)| is_due(outage))
    }
}

impl FromIterator<(RegionId, Outage)> for Outages {
    fn from_iter<I: IntoIterator<Item = (RegionId, Outage)>>(outages: I) -> Self {
        Self(outages.into_iter().collect())
    }
}
