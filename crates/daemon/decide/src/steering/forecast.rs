//! The forecast: where the load of regions would go if they were lost, and whether it would fit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pointsman_base::{RegionId, listed};
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use super::flows::Flows;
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

/// Calculates the loads of the remaining regions after a loss.
struct Projection<'a> {
    config: &'a Config,
    /// The flows out of each lost region.
    flows: &'a BTreeMap<RegionId, Flows>,
    /// The current load of a region, if it is known.
    current_load: &'a dyn Fn(RegionId) -> Option<f64>,
    /// The load of all lost regions together; `None` if any of them is unknown.
    lost_load: Option<f64>,
}

impl Projection<'_> {
    fn capacity(&self, region: RegionId) -> Option<f64> {
        self.config.regions[region].capacity.map(f64::from)
    }

    /// The sum of the flows into a region, each multiplied by the `weight` of its source; `None` if
    /// such a weight is unknown.
    fn inflow(&self, to: RegionId, weight: &dyn Fn(RegionId) -> Option<f64>) -> Option<Range> {
        let mut sum = Range::default();
        for (from, flows) in self.flows {
            if let Some(flow) = flows.get(&to) {
                let weight = weight(*from)?;
                sum.low += weight * flow.low;
                sum.high += weight * flow.high;
            }
        }

        Some(sum)
    }

    /// The load of a region after the loss, without further spill.
    fn load_after(&self, region: RegionId) -> Option<Range> {
        let current = (self.current_load)(region)?;
        let inflow = self.inflow(region, self.current_load)?;
        Some(Range {
            low: current + inflow.low,
            high: current + inflow.high,
        })
    }

    /// The fraction of the lost load that comes from one lost region. If the total is unknown or
    /// zero, all lost regions count equally.
    fn fraction_of_lost_load(&self, region: RegionId) -> Option<f64> {
        match self.lost_load {
            Some(total) if total > 0.0 => Some((self.current_load)(region)? / total),
            _ => Some(1.0 / self.flows.len() as f64),
        }
    }

    /// The load above a region's capacity that it cannot spill to its outlets, in the worst case.
    fn shortfall(&self, region: RegionId, outlets: &BTreeSet<RegionId>) -> Option<f64> {
        let worst_load = self.load_after(region)?.high;
        let capacity = self.capacity(region)?;

        // While this region has its worst case, the others have their best.
        let room_in_outlets: f64 = outlets
            .iter()
            .filter_map(|outlet| Some(self.capacity(*outlet)? - self.load_after(*outlet)?.low))
            .map(|room| room.max(0.0))
            .sum();
        let spillable = room_in_outlets.min(SPILL_MAX * worst_load);

        Some((worst_load - capacity - spillable).max(0.0))
    }

    /// By how much the load of these regions together exceeds their capacity, even in the best
    /// case.
    fn combined_shortfall(&self, regions: &BTreeSet<RegionId>) -> f64 {
        let excess: f64 = regions
            .iter()
            .filter_map(|region| Some(self.load_after(*region)?.low - self.capacity(*region)?))
            .sum();
        excess.max(0.0)
    }

    fn destination(&self, region: RegionId, outlets: &BTreeSet<RegionId>) -> Destination {
        let share = self.inflow(region, &|from| self.fraction_of_lost_load(from));
        Destination {
            region: self.config.regions.name(region).to_string(),
            share: share.unwrap_or_default(),
            capacity: self.config.regions[region].capacity,
            load: self.load_after(region),
            shortfall: self.shortfall(region, outlets),
        }
    }
}

impl LossForecast {
    /// The forecast for the loss of the regions that are the keys of `flows`. `current_load`
    /// returns the load of a region, if it is known.
    pub(crate) fn new(
        config: &Config,
        flows: &BTreeMap<RegionId, Flows>,
        current_load: &dyn Fn(RegionId) -> Option<f64>,
    ) -> Self {
        let projection = Projection {
            config,
            flows,
            current_load,
            lost_load: flows.keys().map(|region| current_load(*region)).sum(),
        };

        let outlets_by_destination: BTreeMap<RegionId, &BTreeSet<RegionId>> = flows
            .values()
            .flatten()
            .map(|(to, flow)| (*to, &flow.outlets))
            .collect();
        let mut destinations = Vec::new();
        let mut affected = BTreeSet::new();
        for (region, outlets) in outlets_by_destination {
            destinations.push(projection.destination(region, outlets));
            affected.insert(region);
            affected.extend(outlets);
        }

        // Several destinations may count on the same room in an outlet, so all affected regions are
        // also checked together.
        let worst_shortfall = destinations
            .iter()
            .filter_map(|destination| destination.shortfall)
            .fold(projection.combined_shortfall(&affected), f64::max);
        let is_known = worst_shortfall > 0.0
            || destinations
                .iter()
                .all(|destination| destination.shortfall.is_some());

        Self {
            lost: flows
                .keys()
                .map(|region| config.regions.name(*region).to_string())
                .collect(),
            load: projection.lost_load,
            destinations,
            shortfall: is_known.then_some(worst_shortfall),
        }
    }

    /// Whether some load would not fit.
    pub fn overloads(&self) -> bool {
        self.shortfall.is_some_and(|shortfall| shortfall > 0.0)
    }

    /// Whether the load would fit, in a few words.
    pub fn verdict(&self) -> String {
        let Some(shortfall) = self.shortfall else {
            return "unknown".to_owned();
        };

        let is_reduced_by_spill = |remaining: f64| {
            self.destinations
                .iter()
                .any(|destination| destination.excess_before_spill() > remaining)
        };

        if shortfall > 0.0 {
            let spill = if is_reduced_by_spill(shortfall) {
                " after spill"
            } else {
                ""
            };
            format!("up to {} too much{spill}", show_load(shortfall))
        } else if is_reduced_by_spill(0.0) {
            "fits with spill".to_owned()
        } else {
            "fits".to_owned()
        }
    }

    /// Where the load would go.
    pub fn describe_destinations(&self) -> String {
        let destinations: Vec<String> = self.destinations.iter().map(ToString::to_string).collect();
        listed(&destinations)
    }
}

impl Destination {
    /// The worst load minus the capacity; 0 if either is unknown.
    fn excess_before_spill(&self) -> f64 {
        match (self.load, self.capacity) {
            (Some(load), Some(capacity)) => load.high - f64::from(capacity),
            _ => 0.0,
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let (Some(load), Some(capacity)) = (self.load, self.capacity) {
            return write!(
                f,
                "{} at {} of {capacity}",
                self.region,
                load.show(show_load)
            );
        }

        let percent = self
            .share
            .show(|fraction| format!("{:.0}", fraction * 100.0));
        write!(f, "{} with {percent} % of the lost load", self.region)
    }
}

impl Range {
    /// Formats both ends, or a single number if they look the same.
    fn show(self, show_number: fn(f64) -> String) -> String {
        let low = show_number(self.low);
        let high = show_number(self.high);
        if low == high {
            low
        } else {
            format!("{low} to {high}")
        }
    }
}
