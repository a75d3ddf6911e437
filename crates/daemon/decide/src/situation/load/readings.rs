//! The newest load that each region has reported.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_check::{LoadSample, Reading};
use pointsman_config::Config;

/// About how long a loss takes to be detected. The load may have fallen during that time.
const DETECTION_TIME: Duration = Duration::from_secs(30);

/// The newest load of each region, by the region's name.
#[derive(Clone, Default, Debug)]
pub struct Readings(BTreeMap<String, Reported>);

#[derive(Clone, Default, Debug)]
struct Reported {
    newest: Option<Received>,
    /// Two earlier readings, the older one first. They arrived at least [`DETECTION_TIME`] apart.
    earlier: [Option<Received>; 2],
    /// Since when this process expects the region's load.
    expected_since: Option<Mono>,
    /// Why the newest sample had no reading.
    error: Option<String>,
}

#[derive(Clone, Copy, Debug)]
struct Received {
    /// The reading, with the age that it had when it arrived.
    reading: Reading,
    arrived: Mono,
}

impl Received {
    /// The reading with the age that it has at `now`.
    fn aged(&self, now: Mono) -> Reading {
        Reading {
            age: self.reading.age.saturating_add(now.since(self.arrived)),
            ..self.reading
        }
    }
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
        Some(self.0.get(region)?.newest?.aged(now))
    }

    /// The load that a region had before a loss that was detected just now. This is the highest
    /// recent reading, because the load may have fallen before the detection.
    pub(crate) fn before_loss(&self, config: &Config, region: RegionId, now: Mono) -> Option<f64> {
        let stale_after = config.regions[region].load.as_ref()?.stale_after;
        let reported = self.0.get(&**config.regions.name(region))?;

        let readings = reported.earlier.iter().chain([&reported.newest]).flatten();
        readings
            .map(|received| received.aged(now))
            .filter(|reading| reading.age <= stale_after + 2 * DETECTION_TIME)
            .map(|reading| reading.value)
            .reduce(f64::max)
    }

    /// Why the newest sample of a region had no reading.
    pub(super) fn error(&self, region: &str) -> Option<&str> {
        self.0.get(region)?.error.as_deref()
    }

    /// For how long this process has expected a region's load.
    pub(super) fn expected_for(&self, region: &str, now: Mono) -> Duration {
        self.0
            .get(region)
            .and_then(|reported| reported.expected_since)
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Starts to expect the load of the regions that were given `load` since the last call.
    pub(super) fn start_expecting(&mut self, config: &Config, now: Mono) {
        for (id, region) in config.regions.iter() {
            if region.load.is_some() {
                let name = config.regions.name(id).to_string();
                let reported = self.0.entry(name).or_default();
                reported.expected_since.get_or_insert(now);
            }
        }
    }

    /// Records a sample. After an error, the previous reading counts until it is stale.
    pub(crate) fn record(&mut self, config: &Config, sample: LoadSample, now: Mono) {
        if config.regions[sample.region].load.is_none() {
            return;
        }

        let name = config.regions.name(sample.region).to_string();
        let reported = self.0.entry(name).or_default();
        let reading = match sample.result.and_then(Reading::checked) {
            Ok(reading) => reading,
            Err(error) => {
                reported.error = Some(error);
                return;
            }
        };

        reported.newest = Some(Received {
            reading,
            arrived: now,
        });
        reported.error = None;

        let [_, previous] = reported.earlier;
        if previous.is_none_or(|previous| now.since(previous.arrived) >= DETECTION_TIME) {
            reported.earlier = [previous, reported.newest];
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
