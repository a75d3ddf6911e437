//! Remembers the load that regions had before one of them went out of service, for `capacity`
//! stages.
//!
//! A region's load collapses before its failure is detected, and a workflow may start much later. A
//! load that is too low would request too little capacity, so this is the peak of the last minutes,
//! and only of a working region.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use serde::{Deserialize, Serialize};

/// A peak counts for one to two such periods.
const PERIOD: Duration = Duration::from_secs(5 * 60);

/// Loads by the region's name.
type Loads = BTreeMap<String, f64>;

/// For each region that is out of service: the peaks of all regions when it left.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct BeforeLoss(BTreeMap<String, Loads>);

/// The highest loads of the working regions, in the previous period and in this one.
#[derive(Clone, Debug, Default)]
pub(super) struct Peaks {
    periods: [Loads; 2],
    began: Mono,
}

impl Peaks {
    pub(super) fn note(&mut self, region: &str, load: f64, now: Mono) {
        self.advance(now);
        let peak = self.periods[1].entry(region.to_owned()).or_default();
        *peak = peak.max(load);
    }

    fn advance(&mut self, now: Mono) {
        let passed = now.since(self.began);
        if passed >= PERIOD {
            let last = std::mem::take(&mut self.periods[1]);
            self.periods[0] = if passed < 2 * PERIOD {
                last
            } else {
                Loads::new()
            };
            self.began = now;
        }
    }

    fn all(&mut self, now: Mono) -> Loads {
        self.advance(now);
        let [mut peaks, newer] = self.periods.clone();
        for (region, load) in newer {
            let peak = peaks.entry(region).or_default();
            *peak = peak.max(load);
        }
        peaks
    }
}

impl BeforeLoss {
    /// `out`: the regions that are out of service now.
    pub(super) fn update(&mut self, out: &[&str], peaks: &mut Peaks, now: Mono) {
        self.0.retain(|region, _| out.contains(&region.as_str()));
        for region in out {
            self.0
                .entry((*region).to_owned())
                .or_insert_with(|| peaks.all(now));
        }
    }

    /// `None` if the region is in service.
    pub(super) fn of(&self, region: &str) -> Option<&Loads> {
        self.0.get(region)
    }
}
