//! The newest load that each region has reported.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_check::{LoadSample, Reading};
use pointsman_config::Config;

/// About how long a loss takes to be detected. The load may have fallen during that time.
const DETECTION: Duration = Duration::from_secs(30);

/// The newest load of each region, by the region's name.
#[derive(Clone, Default, Debug)]
pub struct Readings(BTreeMap<String, Reported>);

#[derive(Clone, Default, Debug)]
struct Reported {
    /// The newest reading, with the age that it had when it arrived, and the time of its arrival.
    newest: Option<(Reading, Mono)>,
    /// Two earlier readings like `newest`, the older one first. They arrived at least [`DETECTION`]
    /// apart.
    earlier: [Option<(Reading, Mono)>; 2],
    /// Since when this process expects the region's load.
    expected: Option<Mono>,
    /// Why the newest sample had no reading.
    error: Option<String>,
}

impl Readings {
    /// The load of a region; `None` if it is not configured, was never reported, or is stale.
    pub fn fresh(&self, config: &Config, region: RegionId, now: Mono) -> Option<Reading> {
        let stale_after = config.regions[region].load.as_ref()?.stale_after;
        self.newest(config.regions.name(region), now)
            .filter(|reading| reading.age <= stale_after)
    }

    /// The newest reading of a region, however old it is.
    pub(super) fn newest(&self, region: &str, now: Mono) -> Option<Reading> {
        let (reading, arrived) = self.0.get(region)?.newest?;
        Some(Reading {
            age: reading.age.saturating_add(now.since(arrived)),
            ..reading
        })
    }

    /// The load that a region had before a loss that was detected just now.
    pub(crate) fn before_loss(&self, config: &Config, region: RegionId, now: Mono) -> Option<f64> {
        let stale_after = config.regions[region].load.as_ref()?.stale_after;
        let reported = self.0.get(&**config.regions.name(region))?;
        let readings = reported.earlier.iter().chain([&reported.newest]).flatten();
        let recent = readings.filter(|(reading, arrived)| {
            reading.age.saturating_add(now.since(*arrived)) <= stale_after + 2 * DETECTION
        });
        recent.map(|(reading, _)| reading.value).reduce(f64::max)
    }

    /// Why the newest sample of a region had no reading.
    pub(super) fn error(&self, region: &str) -> Option<&str> {
        self.0.get(region)?.error.as_deref()
    }

    /// For how long this process has expected a region's load.
    pub(super) fn expected_for(&self, region: &str, now: Mono) -> Duration {
        self.0
            .get(region)
            .and_then(|reported| reported.expected)
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Starts to expect the load of the regions that have got `load` since the last call.
    pub(super) fn expect(&mut self, config: &Config, now: Mono) {
        for (region, _) in config
            .regions
            .iter()
            .filter(|(_, region)| region.load.is_some())
        {
            self.0
                .entry(config.regions.name(region).to_string())
                .or_default()
                .expected
                .get_or_insert(now);
        }
    }

    /// Records a sample. After an error, the previous reading counts until it is stale.
    pub(crate) fn record(&mut self, config: &Config, sample: LoadSample, now: Mono) {
        if config.regions[sample.region].load.is_none() {
            return;
        }

        let reported = self
            .0
            .entry(config.regions.name(sample.region).to_string())
            .or_default();
        match sample.result.and_then(Reading::checked) {
            Ok(reading) => {
                reported.newest = Some((reading, now));
                reported.error = None;
                if reported.earlier[1].is_none_or(|(_, arrived)| now.since(arrived) >= DETECTION) {
                    reported.earlier = [reported.earlier[1], reported.newest];
                }
            }
            Err(why) => reported.error = Some(why),
        }
    }

    /// Forgets the regions that have no load in a new configuration.
    pub(crate) fn reconfigure(&mut self, config: &Config) {
        self.0.retain(|name, _| {
            config
                .regions
                .get(name)
                .is_some_and(|region| region.load.is_some())
        });
    }
}
