//! The controller of spill. Each region has one number, its *keep*: the fraction of the clients that it takes.
//!
//! Clients follow an answer over minutes, and load is measured late. A controller that corrects the whole error at once
//! therefore overshoots, and peaks higher than no steering at all. This one corrects a part of the error in each round,
//! and gives clients back five times more slowly than it sheds them.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_region::{Allowance, Portion};
use serde::{Deserialize, Serialize};

/// The part of the error that one round corrects.
const GAIN: f64 = 0.3;
/// The most that one round lowers and raises a keep.
const FALL_MAX: f64 = 0.10;
const RISE_MAX: f64 = 0.02;
/// A smaller relative error is noise.
const DEAD_BAND: f64 = 0.03;
/// The lowest keep, so that a wrong load cannot empty a region.
pub(super) const KEEP_MIN: f64 = 0.2;
/// After this time without load, a region gets its clients back.
const FROZEN_FOR: Duration = Duration::from_secs(15 * 60);

/// The regions that spill or have stale load, by name. All others keep all of their clients.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Spill(BTreeMap<String, Keep>);

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
struct Keep {
    keep: f64,
    /// See [`Allowance::keep_before_stale`].
    before_stale: f64,
    #[serde(skip)]
    stale_since: Option<Mono>,
}

impl Keep {
    const ALL: Self = Self { keep: 1.0, before_stale: 1.0, stale_since: None };
}

/// One of the regions that can pass clients to each other.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member<'a> {
    pub name: &'a str,
    pub capacity: f64,
    /// A fraction of the capacity.
    pub target: f64,
    /// `None` if it is stale.
    pub load: Option<f64>,
}

impl Spill {
    pub(super) fn allowance(&self, region: &str) -> Allowance {
        let Keep { keep, before_stale, stale_since } = self.of(region);
        Allowance {
            keep: Portion::of(keep.max(KEEP_MIN)),
            keep_before_stale: Portion::of(before_stale),
            is_stale: stale_since.is_some(),
        }
    }

    fn of(&self, region: &str) -> Keep {
        self.0.get(region).copied().unwrap_or(Keep::ALL)
    }

    /// Forgets the regions whose keep has no effect. Otherwise it would fall unchecked, and move many clients at once
    /// when it has an effect again.
    pub(super) fn retain(&mut self, can_spill: impl Fn(&str) -> bool) {
        self.0.retain(|region, _| can_spill(region));
    }

    /// One round of control.
    pub(super) fn correct(&mut self, pool: &[Member<'_>], now: Mono) {
        self.update(pool, now, |keep, load, target| {
            let error = (target - load) / load.max(f64::MIN_POSITIVE);
            match error.abs() < DEAD_BAND {
                true => keep,
                false => keep + (GAIN * keep * error).clamp(-FALL_MAX, RISE_MAX),
            }
        });
        for member in pool {
            let is_overdue = |it: &&mut Keep| it.stale_since.is_some_and(|since| now.since(since) >= FROZEN_FOR);
            if let Some(frozen) = self.0.get_mut(member.name).filter(is_overdue) {
                frozen.keep = (frozen.keep + RISE_MAX).min(1.0);
            }
        }
    }

    /// Corrects the whole error at once, for loads that are expected and not measured yet.
    pub(super) fn anticipate(&mut self, pool: &[Member<'_>], now: Mono) {
        self.update(pool, now, |keep, load, target| if load > target { keep * target / load } else { keep });
    }

    /// `rule`: the new keep of a region with known load, from its keep, its load and its target load.
    fn update(&mut self, pool: &[Member<'_>], now: Mono, rule: impl Fn(f64, f64, f64) -> f64) {
        let known = || pool.iter().filter(|member| member.load.is_some());
        // If all regions are above their targets, moving clients only helps until the regions are equally full.
        let mean = known().filter_map(|it| it.load).sum::<f64>() / known().map(|it| it.capacity).sum::<f64>();
        let can_shed = known().count() > 1;
        let mut keeps: Vec<Keep> = pool.iter().map(|member| self.of(member.name)).collect();
        for (member, state) in pool.iter().zip(&mut keeps) {
            let Some(load) = member.load else {
                state.stale_since.get_or_insert(now);
                continue;
            };
            let target = member.capacity * if can_shed { member.target.max(mean) } else { member.target };
            let least = if can_shed { KEEP_MIN } else { state.keep.max(KEEP_MIN) };
            (state.keep, state.stale_since) = (rule(state.keep, load, target).min(1.0).max(least), None);
        }
        // Only the differences between keeps move clients, so the highest one is 1.
        let highest = keeps.iter().map(|it| it.keep).fold(KEEP_MIN, f64::max);
        let is_all_known = known().count() == pool.len();
        for (member, mut state) in pool.iter().zip(keeps) {
            if is_all_known {
                state.keep /= highest;
                state.before_stale = state.keep;
            }
            match state == Keep::ALL {
                true => self.0.remove(member.name),
                false => self.0.insert(member.name.to_owned(), state),
            };
        }
    }
}
