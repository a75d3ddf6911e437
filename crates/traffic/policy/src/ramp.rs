//! The recent returns of regions to a service: the ramp that gives a region its clients back in
//! steps, and the wait that grows while a region keeps failing.
//!
//! Times are those of the wall clock, so that a ramp continues after a restart.

use std::time::Duration;

use pointsman_base::{RegionId, Timestamp};
use pointsman_config::{Failback, Service, Steering};
use serde::{Deserialize, Serialize};

use super::Portion;

/// A ramp raises the share in this many equal steps. The last step gives the region all of its
/// clients.
const STEPS: u8 = 20;

/// The latest return of a region to a service. This is kept in the store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RegionReturn {
    /// When the region became a member.
    at: Timestamp,
    /// How often in a row the region has failed soon after a return.
    #[serde(default)]
    relapses: u8,
    /// The region does not have all of its clients yet.
    #[serde(default)]
    ramps: bool,
    /// The steps that the ramp has taken after its first. The store may have fewer; they follow
    /// from `at`.
    #[serde(default)]
    steps: u8,
    /// The region takes all of its clients while another one has a brief outage.
    #[serde(skip)]
    is_suspended: bool,
}

/// The returns that still matter. Empty for a service with neither `over` nor `after_max`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Returns(Vec<(RegionId, RegionReturn)>);

/// What the passing of time has changed. Of several changes, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Progress {
    /// Nothing.
    None,
    /// A ramp has taken a step.
    Step,
    /// What is kept in the store has changed.
    Stored,
}

impl Returns {
    /// No region has returned.
    pub const NONE: Self = Self(Vec::new());

    /// The returns, for the store.
    pub fn iter(&self) -> impl Iterator<Item = (RegionId, RegionReturn)> {
        self.0.iter().copied()
    }

    /// Records that a region has become a member. `is_cold`: it has had no clients until now.
    pub(crate) fn joined(
        &mut self,
        region: RegionId,
        is_cold: bool,
        steering: &Steering,
        now: Timestamp,
    ) {
        let relapses = self.of(region).map_or(0, |before| before.relapses);
        let ramps = is_cold && steering.ramp.is_some();
        self.0.retain(|(other, _)| *other != region);
        if ramps || steering.wait_max.is_some() {
            self.0.push((
                region,
                RegionReturn {
                    at: now,
                    relapses,
                    ramps,
                    steps: 0,
                    is_suspended: false,
                },
            ));
        }
    }

    /// Records that a region is no longer a member. `has_failed`: its health is the reason, and not
    /// an operator.
    pub(crate) fn left(&mut self, region: RegionId, has_failed: bool) {
        for (_, last) in self.0.iter_mut().filter(|(other, _)| *other == region) {
            last.relapses = last.relapses.saturating_add(u8::from(has_failed));
            last.ramps = false;
        }
    }

    /// Ends the ramps of the regions that must take all of their clients now. Returns whether there
    /// was one.
    pub(crate) fn end_ramps(&mut self, ends: impl Fn(RegionId) -> bool) -> bool {
        let ending = self
            .0
            .iter_mut()
            .filter(|(region, last)| last.ramps && ends(*region));
        ending.map(|(_, last)| last.ramps = false).count() > 0
    }

    /// Suspends or resumes all ramps. Their time keeps running.
    pub(crate) fn suspend(&mut self, is_suspended: bool) {
        self.0
            .iter_mut()
            .for_each(|(_, last)| last.is_suspended = is_suspended);
    }

    /// Advances the ramps, and forgets the returns of members that have been stable for long
    /// enough.
    pub(crate) fn advance(
        &mut self,
        steering: &Steering,
        is_member: impl Fn(RegionId) -> bool,
        now: Timestamp,
    ) -> Progress {
        let mut progress = Progress::None;
        self.0.retain_mut(|(region, last)| {
            let before = *last;
            last.at = last.at.min(now);
            let passed = Duration::try_from(now.duration_since(last.at)).unwrap_or_default();
            let over = steering.ramp.unwrap_or_default();
            last.ramps &= passed < over;
            if last.ramps {
                let steps = passed.as_millis() * u128::from(STEPS - 1) / over.as_millis().max(1);
                // Neither a clock that is set back nor a longer `over` takes steps back, also after
                // a restart.
                if steps < last.steps.into() {
                    let due = step_span(over) * last.steps.into() + Duration::from_millis(2);
                    last.at = now.checked_sub(due).unwrap_or(now);
                }
                last.steps = last.steps.max(steps as u8);
            }

            let is_remembered = |most: Duration| !is_member(*region) || passed < over + most;
            let stays = last.ramps || steering.wait_max.is_some_and(is_remembered);
            if !stays || (last.at, last.ramps) != (before.at, before.ramps) {
                progress = Progress::Stored;
            } else if last.steps != before.steps {
                progress = progress.max(Progress::Step);
            }

            stays
        });
        progress
    }

    fn of(&self, region: RegionId) -> Option<&RegionReturn> {
        self.0
            .iter()
            .find(|(other, _)| *other == region)
            .map(|(_, last)| last)
    }

    /// Whether any region is on its ramp.
    pub fn any_ramps(&self) -> bool {
        self.0.iter().any(|(_, last)| last.ramps)
    }

    /// The portion of its clients that a region has got back.
    pub fn portion(&self, region: RegionId) -> Portion {
        let ramp = self
            .of(region)
            .filter(|last| last.ramps && !last.is_suspended);
        ramp.map_or(Portion::ALL, |last| {
            Portion::of(f64::from(last.steps + 1) / f64::from(STEPS))
        })
    }

    /// When the ramp of a region ends; `None` if it has none.
    pub fn ramp_ends(&self, region: RegionId, steering: &Steering) -> Option<Timestamp> {
        self.of(region)
            .filter(|last| last.ramps)?
            .at
            .checked_add(steering.ramp?)
            .ok()
    }

    /// How often in a row a region has failed soon after a return.
    pub fn relapses(&self, region: RegionId) -> u8 {
        self.of(region).map_or(0, |last| last.relapses)
    }

    /// The failback of a region: each relapse doubles the service's wait.
    pub fn failback(&self, service: &Service, region: RegionId) -> Failback {
        match (service.failback, service.steering.wait_max) {
            (Failback::Auto { after }, Some(most)) => {
                let factor = 2u32.saturating_pow(self.relapses(region).into());
                Failback::Auto {
                    after: after.saturating_mul(factor).min(most),
                }
            }
            (failback, _) => failback,
        }
    }
}

impl FromIterator<(RegionId, RegionReturn)> for Returns {
    fn from_iter<I: IntoIterator<Item = (RegionId, RegionReturn)>>(returns: I) -> Self {
        Self(returns.into_iter().collect())
    }
}

/// The time between two steps of a ramp.
pub(crate) fn step_span(over: Duration) -> Duration {
    over / u32::from(STEPS - 1)
}
