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
    /// When 50, 90 and 99 % had left, as far as they have.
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
        let others = loads.iter().filter(|(other, _)| **other != region);
        Self {
            region: region.to_owned(),
            cause,
            began,
            cause_ended: None,
            baseline,
            baseline_delay: None,
            others: others
                .map(|(other, reading)| ((*other).to_owned(), reading.value))
                .collect(),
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
        Some(if baseline > 0.0 {
            percent(baseline - load, baseline)
        } else if load > 0.0 {
            0.0
        } else {
            100.0
        })
    }

    /// Uses the current loads. `health`: the last known health of the region.
    pub(super) fn advance(&mut self, loads: &Loads<'_>, health: Option<Health>, now: Timestamp) {
        let own = loads.get(self.region.as_str()).copied();

        // The load of a dead region drops to zero although its clients have gone nowhere. An
        // operator who drains a region asks only whether it is idle.
        let may_estimate = self.cause != DrainCause::Drained && health.is_some_and(Health::is_bad);
        let own = if may_estimate && health == Some(Health::Unreachable) {
            None
        } else {
            own
        };

        // `region drain --wait` needs a baseline even after the time limit.
        let wants_baseline = match self.cause {
            DrainCause::Drained => true,
            DrainCause::Dialled(_) => self.ended.is_none(),
            DrainCause::Lost => false,
        };
        if let (None, Some(reading), true) = (self.baseline, own, wants_baseline) {
            self.baseline = Some(reading.value);
            self.baseline_delay = self
                .seconds_to(reading.age, now)
                .filter(|delay| *delay > 0.0);
        }

        if self.ended.is_some() {
            return;
        }

        if self
            .seconds_to(Duration::ZERO, now)
            .is_some_and(|seconds| seconds > SPAN_MAX.as_secs_f64())
        {
            return self.end(
                DrainEnd::TimeLimit,
                self.began.checked_add(SPAN_MAX).unwrap_or(now),
            );
        }

        let baseline = match self.baseline {
            Some(baseline) if baseline > 0.0 => baseline,
            Some(_) => return self.end(DrainEnd::NoLoad, now),
            None if self.cause == DrainCause::Lost => return self.end(DrainEnd::NoBaseline, now),
            None => return,
        };
        let left = own.map(|own| Reading {
            value: baseline - own.value,
            ..own
        });
        let left = left.or_else(|| {
            if may_estimate {
                self.gain_of_others(loads)
            } else {
                None
            }
        });
        self.unknown = left.is_none();
        let Some(left) = left else { return };

        // A sample from before the start says nothing about the drain.
        let Some(seconds) = self
            .seconds_to(left.age, now)
            .filter(|seconds| *seconds > 0.0)
        else {
            return;
        };

        self.estimated |= own.is_none();
        self.record(
            Progress {
                percent: percent(left.value, baseline),
                seconds,
            },
            now,
        );
    }

    fn record(&mut self, progress: Progress, now: Timestamp) {
        let open = MILESTONES.into_iter().skip(self.reached.len());
        let passed = open.take_while(|milestone| progress.percent >= *milestone);
        self.reached.extend(passed.map(|percent| Progress {
            percent,
            ..progress
        }));
        self.newest = Some(progress);
        if self.reached.len() >= MILESTONES.len() {
            self.end(DrainEnd::Complete, now);
        }
    }

    /// The load that the other regions have gained, with the age of the newest sample; `None` if
    /// one is unknown.
    fn gain_of_others(&self, loads: &Loads<'_>) -> Option<Reading> {
        let gains = self.others.iter().map(|(other, before)| {
            loads.get(other.as_str()).map(|reading| Reading {
                value: reading.value - before,
                ..*reading
            })
        });
        let gains = gains.collect::<Option<Vec<_>>>()?.into_iter();
        gains.reduce(|sum, gain| Reading {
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

    fn end(&mut self, why: DrainEnd, at: Timestamp) {
        self.ended.get_or_insert(Ended { at, why });
    }
}

fn percent(part: f64, whole: f64) -> f64 {
    (100.0 * (part / whole) + TOLERANCE).clamp(0.0, 100.0)
}
