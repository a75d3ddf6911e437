//! The forecast: where the load of regions would go if they were lost, and whether it would fit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pointsman_base::{RegionId, listed};
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use super::flows::{Flow, Flows};
use crate::situation::load::show_load;

/// The largest part of a region's load that spill can move.
const SPILL_MAX: f64 = 1.0 - pointsman_routing::spill::KEEP_MIN;

/// What would happen to the load of some regions.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LossForecast {
    /// The regions that would be lost.
    pub lost: Vec<String>,
    /// Their load; `None` if it is not known.
    pub load: Option<f64>,
    /// The regions that would get it.
    pub destinations: Vec<Destination>,
    /// The load that would not fit, in the worst case; `None` if that is not known.
    pub shortfall: Option<f64>,
}

/// A region that would get load.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Destination {
    /// Its name.
    pub region: String,
    /// The fraction of the lost load that it would get.
    pub share: Range,
    /// Its capacity.
    pub capacity: Option<u32>,
    /// Its load afterwards, without further spill; `None` if that is not known.
    pub load: Option<Range>,
    /// The load above its capacity that spill could not move, in the worst case; `None` if that is
    /// not known.
    pub shortfall: Option<f64>,
}

/// A number that depends on which clients cause a region's load.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Range {
    /// The best case.
    pub low: f64,
    /// The worst case.
    pub high: f64,
}

impl LossForecast {
    /// `flows`: by the lost region. `load`: the present load of a region, if it is known.
    pub(crate) fn new(
        config: &Config,
        flows: &BTreeMap<RegionId, Flows>,
        load: &dyn Fn(RegionId) -> Option<f64>,
    ) -> Self {
        let lost_load: Option<f64> = flows.keys().map(|region| load(*region)).sum();

        // The sum of the flows into a region, each weighted by `weight` of its source.
        let inflow = |to: RegionId, weight: &dyn Fn(RegionId) -> Option<f64>| {
            let mut inflows = flows
                .iter()
                .filter_map(|(from, flows)| Some((*from, flows.get(&to)?)));
            inflows.try_fold(Range::default(), |sum, (from, Flow { low, high, .. })| {
                let weight = weight(from)?;
                Some(Range {
                    low: sum.low + weight * low,
                    high: sum.high + weight * high,
                })
            })
        };

        let after = |to: RegionId| {
            let own = load(to)?;
            let Range { low, high } = inflow(to, &load)?;
            Some(Range {
                low: own + low,
                high: own + high,
            })
        };

        let capacity = |region: RegionId| config.regions[region].capacity.map(f64::from);
        let fraction = |from: RegionId| match lost_load {
            Some(all) if all > 0.0 => Some(load(from)? / all),
            _ => Some(1.0 / flows.len() as f64),
        };
        let outlets: BTreeMap<RegionId, &BTreeSet<RegionId>> = flows
            .values()
            .flatten()
            .map(|(to, flow)| (*to, &flow.outlets))
            .collect();
        let destination = |(&to, outlets): (&RegionId, &&BTreeSet<RegionId>)| {
            // While this region has its worst case, the others have their best.
            let room = outlets
                .iter()
                .filter_map(|other| Some((capacity(*other)? - after(*other)?.low).max(0.0)));
            let room: f64 = room.sum();
            let excess = |(load, capacity): (Range, f64)| {
                (load.high - capacity - room.min(SPILL_MAX * load.high)).max(0.0)
            };
            Destination {
                region: config.regions.name(to).to_string(),
                share: inflow(to, &fraction).unwrap_or_default(),
                capacity: config.regions[to].capacity,
                load: after(to),
                shortfall: after(to).zip(capacity(to)).map(excess),
            }
        };

        let destinations: Vec<Destination> = outlets.iter().map(destination).collect();

        // Destinations may count on the same room, so the total is checked too.
        let all: BTreeSet<RegionId> = outlets
            .iter()
            .flat_map(|(to, outlets)| outlets.iter().chain([to]))
            .copied()
            .collect();
        let total = all
            .iter()
            .filter_map(|id| Some(after(*id)?.low - capacity(*id)?))
            .sum::<f64>();
        let worst = destinations
            .iter()
            .filter_map(|it| it.shortfall)
            .fold(total.max(0.0), f64::max);
        let is_known = worst > 0.0 || destinations.iter().all(|it| it.shortfall.is_some());
        Self {
            lost: flows
                .keys()
                .map(|region| config.regions.name(*region).to_string())
                .collect(),
            load: lost_load,
            destinations,
            shortfall: is_known.then_some(worst),
        }
    }

    /// Whether some load would not fit.
    pub fn overloads(&self) -> bool {
        self.shortfall.is_some_and(|shortfall| shortfall > 0.0)
    }

    /// Whether the load would fit, in a few words.
    pub fn verdict(&self) -> String {
        let excess = |it: &Destination| {
            it.load
                .zip(it.capacity)
                .map_or(0.0, |(load, most)| load.high - f64::from(most))
        };
        match self.shortfall {
            None => "unknown".to_owned(),
            Some(shortfall) if shortfall > 0.0 => {
                let spill = if self.destinations.iter().any(|it| excess(it) > shortfall) {
                    " after spill"
                } else {
                    ""
                };
                format!("up to {} too much{spill}", show_load(shortfall))
            }
            Some(_) if self.destinations.iter().any(|it| excess(it) > 0.0) => {
                "fits with spill".to_owned()
            }
            Some(_) => "fits".to_owned(),
        }
    }

    /// Where the load would go.
    pub fn describe_destinations(&self) -> String {
        listed(
            &self
                .destinations
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>(),
        )
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.load.zip(self.capacity) {
            Some((load, capacity)) => write!(
                f,
                "{} at {} of {capacity}",
                self.region,
                load.show(show_load)
            ),
            None => write!(
                f,
                "{} with {} % of the lost load",
                self.region,
                self.share.show(|it| format!("{:.0}", it * 100.0))
            ),
        }
    }
}

impl Range {
    fn show(self, number: fn(f64) -> String) -> String {
        match (number(self.low), number(self.high)) {
            (low, high) if low == high => low,
            (low, high) => format!("{low} to {high}"),
        }
    }
}
