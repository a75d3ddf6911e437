//! Reports of a region's load.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, RegionId, SecretRef};
use pointsman_check::{LoadSample, Reading};
use pointsman_config::{Config, LoadSource};
use serde::Deserialize;

use super::push::single_line;
use super::reporter::{GAP_MIN, InboxRefusal};

/// The shortest time between two refusals of one region that reach the controller. Anyone can cause
/// refusals, and they share a queue with the results of checks.
const REFUSAL_GAP_MIN: Duration = Duration::from_secs(1);

/// A valid report.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LoadReport(Reading);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    load: f64,
    #[serde(default)]
    age_seconds: f64,
}

impl LoadReport {
    /// Reads a report.
    ///
    /// # Errors
    /// The body is not a valid report; the message says why.
    pub fn read(body: &[u8]) -> Result<Self, String> {
        let Body { load, age_seconds } = serde_json::from_slice(body).map_err(|why| {
            format!(
                "not a load report: {}; a report looks like {{\"load\": 1250.5}}",
                single_line(&why.to_string())
            )
        })?;
        let age = Duration::try_from_secs_f64(age_seconds).map_err(|_| {
            "`age_seconds` must be the age of the measurement, 0 or more".to_owned()
        })?;
        Reading { value: load, age }.checked().map(Self)
    }
}

/// The regions whose load is pushed, by name.
#[derive(Default, Debug)]
pub(super) struct LoadReporters(BTreeMap<String, LoadReporter>);

#[derive(Debug)]
struct LoadReporter {
    region: RegionId,
    token: SecretRef,
    accepted: Option<Mono>,
    refused: Option<Mono>,
}

impl LoadReporters {
    pub(super) fn of(config: &Config) -> Self {
        let reporters = config.regions.iter().filter_map(|(region, spec)| {
            let LoadSource::Push { token } = &spec.load.as_ref()?.source else {
                return None;
            };

            let reporter = LoadReporter {
                region,
                token: token.clone(),
                accepted: None,
                refused: None,
            };
            Some((config.regions.name(region).to_string(), reporter))
        });
        Self(reporters.collect())
    }

    pub(super) fn token_of(&self, region: &str) -> Option<SecretRef> {
        self.0.get(region).map(|reporter| reporter.token.clone())
    }

    /// The sample for a report that presented this token.
    pub(super) fn accept(
        &mut self,
        region: &str,
        token: &SecretRef,
        LoadReport(reading): LoadReport,
        now: Mono,
    ) -> Result<LoadSample, InboxRefusal> {
        let reporter = self
            .0
            .get_mut(region)
            .filter(|reporter| reporter.token == *token);
        let reporter = reporter.ok_or(InboxRefusal::Unexpected)?;
        if reporter.accepted.is_some_and(|at| now.since(at) < GAP_MIN) {
            return Err(InboxRefusal::TooSoon);
        }

        reporter.accepted = Some(now);
        Ok(LoadSample {
            region: reporter.region,
            result: Ok(reading),
        })
    }

    /// The sample for a refused report; `None` if the region expects none, or another one was
    /// refused just now.
    pub(super) fn refuse(&mut self, region: &str, why: &str, now: Mono) -> Option<LoadSample> {
        let reporter = self.0.get_mut(region)?;
        if reporter
            .refused
            .is_some_and(|at| now.since(at) < REFUSAL_GAP_MIN)
        {
            return None;
        }

        reporter.refused = Some(now);
        Some(LoadSample {
            region: reporter.region,
            result: Err(format!("a report was refused: {why}")),
        })
    }
}
