//! The newest load that each region has reported.

use std::collections::BTreeMap;

use pointsman_base::{Mono, RegionId};
use pointsman_config::Config;
use pointsman_health::{LoadSample, Reading};

/// The newest load of each region, by the region's name.
#[derive(Clone, Default, Debug)]
pub struct Readings(BTreeMap<String, Reported>);

#[derive(Clone, Default, Debug)]
struct Reported {
    /// The newest reading, with the age that it had when it arrived, and the time of its arrival.
    newest: Option<(Reading, Mono)>,
    /// Why the newest sample had no reading.
    error: Option<String>,
}

impl Readings {
    /// The load of a region; `None` if it is not configured, was never reported, or is stale.
    pub fn fresh(&self, config: &Config, region: RegionId, now: Mono) -> Option<Reading> {
        let stale_after = config.regions[region].load.as_ref()?.stale_after;
        self.newest(config.regions.name(region), now).filter(|reading| reading.age <= stale_after)
    }

    /// The newest reading of a region, however old it is.
    pub(super) fn newest(&self, region: &str, now: Mono) -> Option<Reading> {
        let (reading, arrived) = self.0.get(region)?.newest?;
        Some(Reading { age: reading.age.saturating_add(now.since(arrived)), ..reading })
    }

    /// Records a sample. After an error, the previous reading counts until it is stale.
    pub(crate) fn record(&mut self, config: &Config, sample: LoadSample, now: Mono) {
        if config.regions[sample.region].load.is_none() {
            return;
        }
        let reported = self.0.entry(config.regions.name(sample.region).to_string()).or_default();
        match sample.result.and_then(Reading::checked) {
            Ok(reading) => (reported.newest, reported.error) = (Some((reading, now)), None),
            Err(why) => reported.error = Some(why),
        }
    }

    /// Forgets the regions that have no load in a new configuration.
    pub(crate) fn reconfigure(&mut self, config: &Config) {
        self.0.retain(|name, _| config.regions.get(name).is_some_and(|region| region.load.is_some()));
    }
}
