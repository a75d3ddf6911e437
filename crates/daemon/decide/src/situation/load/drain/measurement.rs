//! One measurement of how load leaves a region.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, Timestamp};
use pointsman_check::Reading;
use pointsman_workflow::ExecutionId;
use serde::{Deserialize, Serialize};

/// The percentages of the load whose times are recorded.
const MILESTONES: [f64; 3] = [50.0, 90.0, 99.0];
/// A measurement ends after this long. The last percent of clients can take hours to leave.
const SPAN_MAX: Duration = Duration::from_secs(6 * 3600);
/// Keeps rounding errors from hiding a percentage that was reached exactly.
const TOLERANCE: f64 = 1e-9;

/// How load has left a region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Drain {
    /// Name of the region.
    pub region: String,
    /// Why load leaves it.
    pub cause: DrainCause,
    /// When the cause began.
    pub began: Timestamp,
    /// When the cause ended; `None` while it lasts, which can be longer than the measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause_ended: Option<Timestamp>,
    /// The load at the start; `None` while it is unknown.
    pub baseline: Option<f64>,
    /// How many seconds after the start the baseline was measured; `None` if it was known at the
    /// start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline_delay: Option<f64>,
    /// The load of the other regions at the start.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub others: BTreeMap<String, f64>,
    /// When 50, 90 and 99 % of the load had left. Milestones that were not reached are missing.
    pub reached: Vec<Progress>,
    /// The newest result; `None` before the first one.
    pub newest: Option<Progress>,
    /// A result was estimated from the load that the other regions have gained.
    pub estimated: bool,
    /// The load is unknown now, or was unknown when the measurement ended.
    pub unknown: bool,
    /// The end of the measurement; `None` while it runs.
    pub ended: Option<Ended>,
}

/// Why load leaves a region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DrainCause {
    /// An operator has drained the region.
    Drained,
    /// The region is unreachable, or has no quorum.
    Lost,
    /// This execution or drill has dialled clients to other regions.
    Dialled(ExecutionId),
}

/// How much of the baseline had left at some time.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The share of the baseline, from 0 to 100.
    pub percent: f64,
    /// The time from the start to the sample.
    pub seconds: f64,
}

/// The end of a measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ended {
    /// When it ended.
    pub at: Timestamp,
    /// Why it ended.
    pub why: DrainEnd,
}

/// Why a measurement has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DrainEnd {
    /// 99 % of the load had left.
    Complete,
    /// The baseline was zero.
    NoLoad,
    /// The region was lost while its load was unknown.
    NoBaseline,
    /// The drain was released, the region returned, or the dial was replaced.
    CauseEnded,
    /// The measurement had run for six hours.
    TimeLimit,
    /// The region has no `load` in the configuration any more.
    Unconfigured,
}

/// The fresh load of each region that has one, by name.
pub(super) type Loads<'a> = BTreeMap<&'a str, Reading>;

impl Drain {
    pub(super) fn begin(
        region: &str,
        cause: DrainCause,
        began: Timestamp,
        baseline: Option<f64>,
        loads: &Loads<'_>,
    ) -> Self {
        let others = loads
            .iter()
            .filter(|(other, _)| **other != region)
            .map(|(other, reading)| ((*other).to_owned(), reading.value))
            .collect();

        Self {
            region: region.to_owned(),
            cause,
            began,
            cause_ended: None,
            baseline,
            baseline_delay: None,
            others,
            reached: Vec::new(),
            newest: None,
            estimated: false,
            unknown: baseline.is_none(),
            ended: None,
        }
    }

    /// How many percent of the baseline have left if the region has this load; `None` without a
    /// baseline.
    pub fn percent_left_at(&self, load: f64) -> Option<f64> {
        let baseline = self.baseline?;
        let percent_left = if baseline > 0.0 {
            percent(baseline - load, baseline)
        } else if load > 0.0 {
            0.0
        } else {
            100.0
        };
        Some(percent_left)
    }

    /// Updates the measurement from the current loads. `health` is the region's last known health.
    pub(super) fn advance(&mut self, loads: &Loads<'_>, health: Option<Health>, now: Timestamp) {
        // The load of a dead region drops to zero although its clients have gone nowhere, so the
        // progress is estimated from the other regions. A drain is never estimated, because its
        // operator only wants to know whether the region is idle.
        let may_estimate = self.cause != DrainCause::Drained && health.is_some_and(Health::is_bad);
        let reading = if may_estimate && health == Some(Health::Unreachable) {
            None
        } else {
            loads.get(self.region.as_str()).copied()
        };

        if let Some(reading) = reading {
            self.fill_missing_baseline(reading, now);
        }
        if self.ended.is_some() {
            return;
        }

        let elapsed = self.seconds_to(Duration::ZERO, now);
        if elapsed.is_some_and(|seconds| seconds > SPAN_MAX.as_secs_f64()) {
            let deadline = self.began.checked_add(SPAN_MAX).unwrap_or(now);
            return self.end(DrainEnd::TimeLimit, deadline);
        }

        let baseline = match self.baseline {
            Some(baseline) if baseline > 0.0 => baseline,
            Some(_) => return self.end(DrainEnd::NoLoad, now),
            None if self.cause == DrainCause::Lost => return self.end(DrainEnd::NoBaseline, now),
            None => return,
        };

        let moved_load = match reading {
            Some(reading) => Some(Reading {
                value: baseline - reading.value,
                ..reading
            }),
            None if may_estimate => self.gain_of_others(loads),
            None => None,
        };
        self.unknown = moved_load.is_none();

        // A sample from before the start says nothing about the drain.
        if let Some(moved_load) = moved_load
            && let Some(seconds) = self.seconds_to(moved_load.age, now)
            && seconds > 0.0
        {
            self.estimated |= reading.is_none();
            let percent = percent(moved_load.value, baseline);
            self.record(Progress { percent, seconds }, now);
        }
    }

    /// Takes the first reading as the baseline, if the load was unknown at the start.
    fn fill_missing_baseline(&mut self, reading: Reading, now: Timestamp) {
        let accepts_late_baseline = match self.cause {
            // `region drain --wait` needs a baseline even after the time limit.
            DrainCause::Drained => true,
            DrainCause::Dialled(_) => self.ended.is_none(),
            DrainCause::Lost => false,
        };

        if self.baseline.is_none() && accepts_late_baseline {
            self.baseline = Some(reading.value);
            self.baseline_delay = self
                .seconds_to(reading.age, now)
                .filter(|delay| *delay > 0.0);
        }
    }

    /// Records a result and the milestones that it reaches. The last milestone ends the
    /// measurement.
    fn record(&mut self, progress: Progress, now: Timestamp) {
        let newly_reached = MILESTONES
            .into_iter()
            .skip(self.reached.len())
            .take_while(|milestone| progress.percent >= *milestone);
        for percent in newly_reached {
            self.reached.push(Progress {
                percent,
                ..progress
            });
        }

        self.newest = Some(progress);
        if self.reached.len() >= MILESTONES.len() {
            self.end(DrainEnd::Complete, now);
        }
    }

    /// The load that the other regions have gained, with the age of the newest sample; `None` if
    /// there is no other region, or the load of any of them is unknown.
    fn gain_of_others(&self, loads: &Loads<'_>) -> Option<Reading> {
        let mut gains = Vec::new();
        for (region, load_at_start) in &self.others {
            let reading = loads.get(region.as_str())?;
            gains.push(Reading {
                value: reading.value - load_at_start,
                ..*reading
            });
        }

        gains.into_iter().reduce(|sum, gain| Reading {
            value: sum.value + gain.value,
            age: sum.age.min(gain.age),
        })
    }

    /// The seconds from the start to a sample of this age; `None` if the sample is older than the
    /// start.
    fn seconds_to(&self, age: Duration, now: Timestamp) -> Option<f64> {
        let span = Duration::try_from(now.duration_since(self.began))
            .ok()?
            .checked_sub(age)?;
        Some(span.as_millis() as f64 / 1000.0)
    }

    /// Records that the cause has ended, or cannot be followed any more.
    pub(super) fn close(&mut self, why: DrainEnd, now: Timestamp) {
        self.cause_ended = Some(now);
        self.end(why, now);
    }

    /// Ends the measurement, unless it has ended already.
    fn end(&mut self, why: DrainEnd, at: Timestamp) {
        self.ended.get_or_insert(Ended { at, why });
    }
}

fn percent(part: f64, whole: f64) -> f64 {
    (100.0 * (part / whole) + TOLERANCE).clamp(0.0, 100.0)
}
