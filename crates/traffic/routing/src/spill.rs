//! The controller of spill. Each region has one number, its *keep*: the fraction of the clients
//! that it takes.
//!
//! Clients follow an answer over minutes, and load is measured late. A controller that corrects the
//! whole error at once therefore overshoots, and peaks higher than no steering at all. This one
//! corrects a part of the error in each round, and gives clients back five times more slowly than
//! it sheds them.
//!
//! A large cache moves as a whole, so often no keep meets the target exactly. A controller that
//! still aimed at it would move that cache back and forth for ever. So a region starts to take
//! clients back only well below its target.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_policy::{Allowance, Portion};
use serde::{Deserialize, Serialize};

/// The part of the error that one round corrects.
const GAIN: f64 = 0.3;
/// The most that one round lowers and raises a keep.
const FALL_MAX: f64 = 0.10;
const RISE_MAX: f64 = 0.02;
/// A smaller relative error is noise.
const DEAD_BAND: f64 = 0.03;
/// A region starts to take clients back below this fraction of its target load, or after
/// [`RETRY_AFTER`] without a fall.
const RETURN_BELOW: f64 = 0.75;
const RETRY_AFTER: Duration = Duration::from_secs(2 * 3600);
/// The lowest keep, so that a wrong load cannot empty a region.
pub const KEEP_MIN: f64 = 0.2;
/// After this time without load, a region gets its clients back.
const FROZEN_FOR: Duration = Duration::from_secs(15 * 60);

/// A keep that has no effect is forgotten after this time. A short dial or outage must not undo
/// minutes of control.
const IDLE_FOR: Duration = Duration::from_secs(10 * 60);

/// The regions that spill or have stale load, by name. All others keep all of their clients.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Spill(BTreeMap<String, Keep>);

/// The controller's state for one region.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Keep {
    /// The fraction of its clients that the region takes.
    keep: f64,
    /// The region is taking its clients back, and continues until it reaches its target.
    #[serde(default)]
    returns: bool,
    /// See [`Allowance::frozen`]; regions that kept all clients are left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    frozen: Option<BTreeMap<String, f64>>,
    /// When the keep last fell, or the load became stale. A restart begins these waits again.
    #[serde(skip)]
    since: Option<Mono>,
    /// Since when the keep has had no effect.
    #[serde(skip)]
    idle_since: Option<Mono>,
}

impl Keep {
    const ALL: Self = Self {
        keep: 1.0,
        returns: false,
        frozen: None,
        since: None,
        idle_since: None,
    };

    fn has_waited(&mut self, span: Duration, now: Mono) -> bool {
        now.since(*self.since.get_or_insert(now)) >= span
    }

    /// Returns the keep after one round of the controller, and updates `returns`.
    fn correct(&mut self, reading: Reading, now: Mono) -> f64 {
        let Reading {
            load,
            target_load,
            is_target_raised,
        } = reading;
        let error = (target_load - load) / load.max(f64::MIN_POSITIVE);

        let may_return =
            self.returns || load < RETURN_BELOW * target_load || self.has_waited(RETRY_AFTER, now);
        self.returns = may_return && error > -DEAD_BAND;

        // A raised target is the mean of the regions. No region is far below the mean, so a region
        // must not wait for that before it takes clients back.
        let is_return_deferred = error > 0.0 && !may_return && !is_target_raised;
        if error.abs() < DEAD_BAND || is_return_deferred {
            return self.keep;
        }

        self.keep + (GAIN * self.keep * error).clamp(-FALL_MAX, RISE_MAX)
    }
}

impl PartialEq for Keep {
    /// Compares what is stored.
    fn eq(&self, other: &Self) -> bool {
        self.keep == other.keep && self.returns == other.returns && self.frozen == other.frozen
    }
}

/// One of the regions that can pass clients to each other.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// Name of the region.
    pub name: &'a str,
    /// The load that the region can take.
    pub capacity: f64,
    /// The target load, as a fraction of the capacity.
    pub target: f64,
    /// The region's load; `None` if the measurement is stale.
    pub load: Option<f64>,
}

/// The load of a region, and the load that the controller aims at.
#[derive(Clone, Copy)]
struct Reading {
    load: f64,
    target_load: f64,
    /// The regions are above this region's target on average, so the controller aims at their mean
    /// utilisation instead.
    is_target_raised: bool,
}

impl Spill {
    /// The fraction of its clients that a region keeps.
    pub fn keep(&self, region: &str) -> Portion {
        self.0
            .get(region)
            .map_or(Portion::ALL, |state| Portion::of(state.keep.max(KEEP_MIN)))
    }

    /// Whether a region's keep is held, because its load is stale.
    pub fn is_frozen(&self, region: &str) -> bool {
        self.0
            .get(region)
            .is_some_and(|state| state.frozen.is_some())
    }

    /// The allowances of these regions; empty if all of them keep all of their clients.
    pub fn allowances(&self, regions: &[&str]) -> Vec<Allowance> {
        if regions
            .iter()
            .all(|region| self.keep(region) == Portion::ALL)
        {
            return Vec::new();
        }

        regions
            .iter()
            .map(|region| Allowance {
                keep: self.keep(region),
                frozen: self.frozen_keeps(region, regions),
            })
            .collect()
    }

    /// The keeps that `all_regions` had when the load of `region` became stale; `None` if its load
    /// is not stale.
    fn frozen_keeps(&self, region: &str, all_regions: &[&str]) -> Option<Vec<Portion>> {
        let keeps = self.0.get(region)?.frozen.as_ref()?;
        let portion_of = |name: &&str| keeps.get(*name).copied().map_or(Portion::ALL, Portion::of);
        Some(all_regions.iter().map(portion_of).collect())
    }

    /// A copy with only the keeps of these regions.
    pub fn part(&self, regions: &BTreeSet<String>) -> Self {
        Self(
            regions
                .iter()
                .filter_map(|name| Some((name.clone(), self.0.get(name)?.clone())))
                .collect(),
        )
    }

    /// Replaces the keeps of some regions by those of another site.
    pub fn adopt(&mut self, regions: &BTreeSet<String>, other: &Self) {
        self.forget(|region| regions.contains(region));
        self.0.extend(other.part(regions).0);
    }

    /// Gives regions all of their clients back at once.
    pub fn forget(&mut self, is_forgotten: impl Fn(&str) -> bool) {
        self.0.retain(|region, _| !is_forgotten(region));
    }

    /// Forgets the keeps that have had no effect for some time, because their regions cannot spill.
    /// Until then such a keep stays as it is.
    pub fn expire(&mut self, can_spill: impl Fn(&str) -> bool, now: Mono) {
        self.0.retain(|region, state| {
            if can_spill(region) {
                state.idle_since = None;
                return true;
            }

            let idle_since = *state.idle_since.get_or_insert(now);
            now.since(idle_since) < IDLE_FOR
        });
    }

    /// Runs one round of the controller for regions that can pass clients to each other.
    pub fn correct(&mut self, members: &[Member<'_>], now: Mono) {
        self.update(members, now, |state, reading| state.correct(reading, now));

        // A region whose load has been stale for long slowly gets its clients back.
        for member in members {
            if let Some(state) = self.0.get_mut(member.name)
                && state.frozen.is_some()
                && state.has_waited(FROZEN_FOR, now)
            {
                state.keep = (state.keep + RISE_MAX).min(1.0);
            }
        }
    }

    /// Corrects the whole error at once, for loads that are expected and not measured yet. The
    /// estimate may be too high, so the region then takes clients back until it reaches its target.
    pub fn anticipate(&mut self, members: &[Member<'_>], now: Mono) {
        self.update(members, now, |state, reading| {
            if reading.load > reading.target_load {
                state.returns = true;
                state.keep * reading.target_load / reading.load
            } else {
                state.keep
            }
        });
    }

    /// Gives each region with a known load the keep that `next_keep` returns, within the limits,
    /// and freezes the other regions.
    fn update(
        &mut self,
        members: &[Member<'_>],
        now: Mono,
        next_keep: impl Fn(&mut Keep, Reading) -> f64,
    ) {
        let measured_count = members
            .iter()
            .filter(|member| member.load.is_some())
            .count();
        let can_shed = measured_count > 1;

        // If all regions are above their targets, moving clients only helps until the regions are
        // equally full.
        let mean = if can_shed {
            mean_utilisation(members)
        } else {
            0.0
        };

        let mut states = Vec::with_capacity(members.len());
        for member in members {
            let mut state = self.0.get(member.name).cloned().unwrap_or(Keep::ALL);

            if let Some(load) = member.load {
                let reading = Reading {
                    load,
                    target_load: member.capacity * member.target.max(mean),
                    is_target_raised: mean > member.target,
                };
                let wanted = next_keep(&mut state, reading);
                if wanted < state.keep {
                    state.since = Some(now);
                }

                let lowest = if can_shed { KEEP_MIN } else { state.keep };
                state.keep = wanted.min(1.0).max(lowest);
                state.frozen = None;
            } else if state.frozen.is_none() {
                state.frozen = Some(self.lowered_keeps());
                state.since = Some(now);
            }

            states.push(state);
        }

        // Only the differences between keeps move clients, so the keeps are scaled to make the
        // highest one 1. They stay as they are while any load is stale.
        let divisor_min = if measured_count == members.len() {
            KEEP_MIN
        } else {
            1.0
        };
        let highest = states
            .iter()
            .map(|state| state.keep)
            .fold(divisor_min, f64::max);
        for (member, mut state) in members.iter().zip(states) {
            state.keep /= highest;
            if state.keep < 1.0 || state.frozen.is_some() {
                self.0.insert(member.name.to_owned(), state);
            } else {
                self.0.remove(member.name);
            }
        }
    }

    /// The keeps of the regions that spill now.
    fn lowered_keeps(&self) -> BTreeMap<String, f64> {
        self.0
            .iter()
            .filter(|(_, state)| state.keep < 1.0)
            .map(|(name, state)| (name.clone(), state.keep))
            .collect()
    }
}

/// The load of the regions whose load is known, as a fraction of their capacity.
fn mean_utilisation(members: &[Member<'_>]) -> f64 {
    let measured = members.iter().filter(|member| member.load.is_some());
    let capacity: f64 = measured.map(|member| member.capacity).sum();
    let load: f64 = members.iter().filter_map(|member| member.load).sum();
    load / capacity
}
