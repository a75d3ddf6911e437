//! Measures how long this process has stood still, so that its own pause is not taken for a
//! target's timeout.
//!
//! The scheduler announces when it will run next. If it runs later, the process was suspended,
//! swapped out, or had no processor time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_io::show;

use super::lock::lock;

/// Shorter delays are ordinary scheduling.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// The pauses of this process. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Pauses(Arc<Mutex<Record>>);

#[derive(Debug, Default)]
struct Record {
    due: Option<Mono>,
    total: Duration,
}

impl Record {
    /// Includes the pause that has just ended, because a probe may run before the scheduler does.
    fn total_at(&self, now: Mono) -> Duration {
        let delay = self
            .due
            .map(|due| now.since(due))
            .filter(|delay| *delay >= DELAY_MIN);
        self.total + delay.unwrap_or_default()
    }
}

impl Pauses {
    /// Records that the scheduler runs now, and will run again within `wait`.
    pub(super) fn run_again_within(&self, wait: Duration, now: Mono) {
        let mut record = lock(&self.0);
        *record = Record {
            due: Some(now + wait),
            total: record.total_at(now),
        };
    }

    pub(super) fn start(&self, now: Mono) -> Stopwatch {
        Stopwatch {
            pauses: self.clone(),
            started: now,
            before: lock(&self.0).total_at(now),
        }
    }
}

/// Measures the pauses during one probe.
#[derive(Debug)]
pub(super) struct Stopwatch {
    pauses: Pauses,
    started: Mono,
    before: Duration,
}

impl Stopwatch {
    /// Why a failure says nothing about the target: the probe has timed out, but this process ran
    /// for less than three quarters of the timeout.
    pub(super) fn excuse(&self, timeout: Duration, now: Mono) -> Option<String> {
        let took = now.since(self.started);
        let paused = lock(&self.pauses.0)
            .total_at(now)
            .saturating_sub(self.before);
        (took >= timeout && took.saturating_sub(paused) < timeout * 3 / 4).then(|| {
            format!(
                "Pointsman itself stood still for {} of the probe; check this host's CPU and \
                 memory",
                show(paused)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A probe with a timeout of 2 s, during which the scheduler runs at these times. Times are in
    /// milliseconds.
    fn is_excused(runs: impl IntoIterator<Item = u64>, end: u64) -> bool {
        let at = |millis| Mono(Duration::from_millis(millis));
        let pauses = Pauses::default();
        let stopwatch = pauses.start(at(0));
        runs.into_iter()
            .for_each(|run| pauses.run_again_within(Duration::from_millis(100), at(run)));
        stopwatch.excuse(Duration::from_secs(2), at(end)).is_some()
    }

    #[test]
    fn a_pause_excuses_a_timeout_whichever_task_runs_first() {
        assert!(is_excused([0, 100], 2400));
        assert!(is_excused([0, 100, 2400], 2400));
    }

    #[test]
    fn short_pauses_add_up() {
        assert!(is_excused((0..=2000).step_by(400), 2000));
    }

    #[test]
    fn a_target_that_had_its_time_is_not_excused() {
        assert!(!is_excused((0..=2000).step_by(150), 2000));
        assert!(!is_excused((0..=1900).step_by(100), 44_000));
    }

    #[test]
    fn a_failure_before_the_timeout_is_not_excused() {
        assert!(!is_excused([0], 1000));
    }
}
