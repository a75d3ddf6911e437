//! The load of a region, as shown to operators.

use std::time::Duration;

use pointsman_base::{Mono, RegionId, rounded_span, show_span};
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use super::drain::{Drain, Drains};
use super::number::show_load;
use super::readings::Readings;

/// The load of one region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LoadView {
    /// `prometheus` or `push`.
    pub source: String,
    /// Whether the load is known.
    pub state: LoadState,
    /// The load; `None` unless it is fresh.
    pub value: Option<f64>,
    /// The region's capacity, in the same unit.
    pub capacity: u32,
    /// The load as a fraction of the capacity; `None` unless it is fresh.
    pub utilisation: Option<f64>,
    /// The utilisation that the region should not exceed.
    pub target: f64,
    /// The newest load; set only if it is not fresh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_known: Option<f64>,
    /// The age of the newest measurement in seconds; `None` before the first.
    pub age: Option<f64>,
    /// The age in seconds from which load is stale.
    pub stale_after: f64,
    /// Why the newest query failed, or why the newest report was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// How load is leaving the region, while it is drained, lost or dialled away from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
}

/// Whether the load of a region is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadState {
    /// The newest measurement is at most `stale_after` old.
    Fresh,
    /// The load is unknown, but has been expected for less than `stale_after`.
    Waiting,
    /// The load is unknown.
    Stale,
}

impl LoadState {
    /// The state as it is written in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fresh => "fresh",
            Self::Waiting => "waiting",
            Self::Stale => "stale",
        }
    }
}

impl LoadView {
    /// `None` if the region has no `load`.
    pub(crate) fn of(
        config: &Config,
        region: RegionId,
        readings: &Readings,
        drains: &Drains,
        now: Mono,
    ) -> Option<Self> {
        let name = config.regions.name(region);
        let load = config.regions[region].load.as_ref()?;
        let capacity = config.regions[region].capacity?;
        let value = readings
            .fresh(config, region, now)
            .map(|reading| reading.value);
        let newest = readings.newest(name, now);

        let state = match value {
            Some(_) => LoadState::Fresh,
            None if readings.expected_for(name, now) <= load.stale_after => LoadState::Waiting,
            None => LoadState::Stale,
        };
        let last_known = match value {
            Some(_) => None,
            None => newest.map(|reading| reading.value),
        };

        Some(Self {
            source: load.source.as_str().to_owned(),
            state,
            value,
            capacity,
            utilisation: value.map(|value| value / f64::from(capacity)),
            target: load.target,
            last_known,
            age: newest.map(|reading| reading.age.as_secs_f64()),
            stale_after: load.stale_after.as_secs_f64(),
            error: readings.error(name).map(str::to_owned),
            drain: drains.for_status(name).cloned(),
        })
    }

    /// The age of the newest measurement, for people.
    pub fn show_age(&self) -> Option<String> {
        self.age.map(|age| rounded_span(duration_of(age.floor())))
    }

    /// The load and its age, or why the load is unknown; then the last error.
    pub fn describe(&self) -> String {
        let age = self.show_age().unwrap_or_default();
        let load = match (self.value.zip(self.utilisation), self.last_known) {
            (Some((value, utilisation)), _) => {
                let value = show_load(value);
                let capacity = self.capacity;
                let percent = 100.0 * utilisation;
                format!("{value} of {capacity} ({percent:.0} %), measured {age} ago")
            }
            (None, Some(last)) => {
                let last = show_load(last);
                let limit = show_span(duration_of(self.stale_after));
                format!("the last load, {last}, is {age} old (`stale_after` is {limit})")
            }
            (None, None) => "no load has arrived yet".to_owned(),
        };

        match &self.error {
            Some(error) => format!("{load}; last error: {error}"),
            None => load,
        }
    }
}

fn duration_of(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}
