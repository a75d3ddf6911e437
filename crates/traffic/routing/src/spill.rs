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

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Keep {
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

    /// `is_crowded`: the target is the mean of the regions, which none is far below.
    fn corrected(&mut self, load: f64, target: f64, is_crowded: bool, now: Mono) -> f64 {
        let error = (target - load) / load.max(f64::MIN_POSITIVE);
        let may_return =
            self.returns || load < RETURN_BELOW * target || self.has_waited(RETRY_AFTER, now);
        self.returns = may_return && error > -DEAD_BAND;
        if error.abs() < DEAD_BAND || (error > 0.0 && !may_return && !is_crowded) {
            self.keep
        } else {
            self.keep + (GAIN * self.keep * error).clamp(-FALL_MAX, RISE_MAX)
        }
    }
}

impl PartialEq for Keep {
    /// Compares what is stored.
    fn eq(&self, other: &Self) -> bool {
        (self.keep, self.returns, &self.frozen) == (other.keep, other.returns, &other.frozen)
    }
}

/// One of the regions that can pass clients to each other.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// Name of the region.
    pub name: &'a str,
    /// The load that it can take.
    pub capacity: f64,
    /// A fraction of the capacity.
    pub target: f64,
    /// `None` if it is stale.
    pub load: Option<f64>,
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

        let portions = |keeps: &BTreeMap<String, f64>| {
            regions
                .iter()
                .map(|region| {
                    keeps
                        .get(*region)
                        .map_or(Portion::ALL, |it| Portion::of(*it))
                })
                .collect()
        };

        let frozen = |region: &str| self.0.get(region)?.frozen.as_ref().map(portions);
        regions
            .iter()
            .map(|region| Allowance {
                keep: self.keep(region),
                frozen: frozen(region),
            })
            .collect()
    }

    /// The keeps of some regions.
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

    /// Forgets the keeps that have had no effect for some time. Until then they stay as they are.
    pub fn expire(&mut self, can_spill: impl Fn(&str) -> bool, now: Mono) {
        self.0.retain(|region, state| {
            state.idle_since = (!can_spill(region)).then(|| state.idle_since.unwrap_or(now));
            state
                .idle_since
                .is_none_or(|since| now.since(since) < IDLE_FOR)
        });
    }

    /// One round of control.
    pub fn correct(&mut self, pool: &[Member<'_>], now: Mono) {
        self.update(pool, now, |state, load, target, is_crowded| {
            state.corrected(load, target, is_crowded, now)
        });
        for member in pool {
            if let Some(state) = self
                .0
                .get_mut(member.name)
                .filter(|state| state.frozen.is_some())
                && state.has_waited(FROZEN_FOR, now)
            {
                state.keep = (state.keep + RISE_MAX).min(1.0);
            }
        }
    }

    /// Corrects the whole error at once, for loads that are expected and not measured yet. The
    /// estimate may be too high, so the region then takes clients back until it reaches its target.
    pub fn anticipate(&mut self, pool: &[Member<'_>], now: Mono) {
        self.update(pool, now, |state, load, target, _| {
            state.returns |= load > target;
            if load > target {
                state.keep * target / load
            } else {
                state.keep
            }
        });
    }

    /// `rule`: the new keep of a region with known load, from its state, its load, its target load,
    /// and whether that target is the mean of the regions.
    fn update(
        &mut self,
        pool: &[Member<'_>],
        now: Mono,
        rule: impl Fn(&mut Keep, f64, f64, bool) -> f64,
    ) {
        let known = || pool.iter().filter(|member| member.load.is_some());
        let can_shed = known().count() > 1;

        // If all regions are above their targets, moving clients only helps until the regions are
        // equally full.
        let mean = known().filter_map(|it| it.load).sum::<f64>()
            / known().map(|it| it.capacity).sum::<f64>();
        let mean = if can_shed { mean } else { 0.0 };
        let mut keeps: Vec<Keep> = pool
            .iter()
            .map(|it| self.0.get(it.name).cloned().unwrap_or(Keep::ALL))
            .collect();
        for (member, state) in pool.iter().zip(&mut keeps) {
            let Some(load) = member.load else {
                if state.frozen.is_none() {
                    let spilling = self.0.iter().filter(|(_, other)| other.keep < 1.0);
                    state.frozen = Some(
                        spilling
                            .map(|(name, other)| (name.clone(), other.keep))
                            .collect(),
                    );
                    state.since = Some(now);
                }
                continue;
            };

            let wanted = rule(
                state,
                load,
                member.capacity * member.target.max(mean),
                mean > member.target,
            );
            let keep = wanted
                .min(1.0)
                .max(if can_shed { KEEP_MIN } else { state.keep });
            if wanted < state.keep {
                state.since = Some(now);
            }

            state.keep = keep;
            state.frozen = None;
        }

        // Only the differences between keeps move clients, so the highest one is 1.
        let is_all_known = known().count() == pool.len();
        let highest = keeps
            .iter()
            .map(|it| it.keep)
            .fold(if is_all_known { KEEP_MIN } else { 1.0 }, f64::max);
        for (member, mut state) in pool.iter().zip(keeps) {
            state.keep /= highest;
            if state.keep < 1.0 || state.frozen.is_some() {
                self.0.insert(member.name.to_owned(), state)
            } else {
                self.0.remove(member.name)
            };
        }
    }
}
