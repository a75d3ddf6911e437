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
    previous: Loads,
    current: Loads,
    /// The start of the current period.
    began: Mono,
}

impl Peaks {
    pub(super) fn record(&mut self, region: &str, load: f64, now: Mono) {
        self.start_period_if_due(now);
        let peak = self.current.entry(region.to_owned()).or_default();
        *peak = peak.max(load);
    }

    fn start_period_if_due(&mut self, now: Mono) {
        let elapsed = now.since(self.began);
        if elapsed < PERIOD {
            return;
        }

        self.previous = std::mem::take(&mut self.current);
        if elapsed >= 2 * PERIOD {
            self.previous.clear();
        }
        self.began = now;
    }

    /// The highest load of each region in both periods.
    fn highest(&mut self, now: Mono) -> Loads {
        self.start_period_if_due(now);

        let mut peaks = self.previous.clone();
        for (region, load) in &self.current {
            let peak = peaks.entry(region.clone()).or_default();
            *peak = peak.max(*load);
        }

        peaks
    }
}

impl BeforeLoss {
    /// Saves the peaks for each region that has just gone out of service, and forgets the regions
    /// that have returned.
    pub(super) fn update(&mut self, out_of_service: &[&str], peaks: &mut Peaks, now: Mono) {
        self.0
            .retain(|region, _| out_of_service.contains(&region.as_str()));
        for region in out_of_service {
            self.0
                .entry((*region).to_owned())
                .or_insert_with(|| peaks.highest(now));
        }
    }

    /// The peaks of all regions when this one went out of service; `None` if it is in service.
    pub(super) fn of(&self, region: &str) -> Option<&Loads> {
        self.0.get(region)
    }
}
