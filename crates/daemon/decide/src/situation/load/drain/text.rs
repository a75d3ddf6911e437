//! Describes a measurement for `status` and for reports.

use std::fmt;
use std::time::Duration;

use pointsman_base::rounded_span;

use super::measurement::{Drain, DrainCause, DrainEnd, Progress};
use crate::situation::load::number::show_load;

const ESTIMATED: &str = "estimated from the load that the other regions gained";

impl Drain {
    /// The figures for a report, as labels and values.
    pub fn figures(&self) -> Vec<(&'static str, String)> {
        let labels = [
            "50 % of the load left",
            "90 % of the load left",
            "99 % of the load left",
        ];

        let mut figures = vec![("load at the start", self.describe_start())];
        for (label, milestone) in labels.into_iter().zip(&self.reached) {
            figures.push((label, format!("after {}", show_seconds(milestone.seconds))));
        }
        if let Some(result) = self.describe_incomplete_result() {
            figures.push(("load that left", result));
        }
        if self.estimated {
            figures.push(("these shares are", ESTIMATED.to_owned()));
        }

        figures
    }

    /// When 50, 90 and 99 % had left, such as `50 % after 35 s, 90 % after 9 min`; empty before the
    /// first.
    pub fn milestones(&self) -> String {
        self.reached
            .iter()
            .map(|milestone| show_progress(*milestone))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn describe_start(&self) -> String {
        let region = &self.region;
        let at = self.began.strftime("%H:%M:%S UTC");
        let when = match &self.cause {
            DrainCause::Drained => format!("when {region} was drained at {at}"),
            DrainCause::Lost => format!("when {region} was lost at {at}"),
            DrainCause::Dialled(execution) => {
                format!("when {execution} dialled away from {region} at {at}")
            }
        };

        match (self.baseline.map(show_load), self.baseline_delay) {
            (None, _) => format!("unknown {when}"),
            (Some(load), None) => format!("{load} {when}"),
            (Some(load), Some(delay)) => {
                format!(
                    "unknown {when}, so {load} counts, measured {} later",
                    show_seconds(delay)
                )
            }
        }
    }

    /// How far the measurement has come; `None` if it is complete, or there is nothing to measure.
    fn describe_incomplete_result(&self) -> Option<String> {
        self.baseline?;

        let state = match (self.ended.map(|ended| ended.why), &self.cause) {
            (Some(DrainEnd::Complete | DrainEnd::NoLoad | DrainEnd::NoBaseline), _) => return None,
            (None, _) => "still measuring",
            (Some(DrainEnd::TimeLimit), _) => "then the measurement reached its time limit",
            (Some(DrainEnd::Unconfigured), _) => "then `load` was removed from the region",
            (Some(DrainEnd::CauseEnded), DrainCause::Drained) => "then the drain ended",
            (Some(DrainEnd::CauseEnded), DrainCause::Lost) => "then the region returned",
            (Some(DrainEnd::CauseEnded), DrainCause::Dialled(_)) => "then the dial ended",
        };

        let result = match (self.newest, self.unknown) {
            (Some(newest), false) => show_progress(newest),
            (Some(newest), true) => format!("{}, unknown since", show_progress(newest)),
            (None, false) => "no sample since the start".to_owned(),
            (None, true) => "unknown for lack of fresh load".to_owned(),
        };
        Some(format!("{result} ({state})"))
    }
}

/// The whole measurement in one line.
impl fmt::Display for Drain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the load was {}", self.describe_start())?;

        let mut results = Vec::new();
        if !self.reached.is_empty() {
            results.push(self.milestones());
        }
        results.extend(self.describe_incomplete_result());

        if !results.is_empty() {
            write!(f, "; moved away: {}", results.join(", "))?;
        }
        if self.estimated {
            write!(f, "; {ESTIMATED}")?;
        }

        Ok(())
    }
}

/// Rounds down, so that 89.9 % never reads as 90 %.
fn show_progress(Progress { percent, seconds }: Progress) -> String {
    format!("{} % after {}", percent.floor(), show_seconds(seconds))
}

fn show_seconds(seconds: f64) -> String {
    rounded_span(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}
