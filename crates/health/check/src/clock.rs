//! Whether our own wall clock can be trusted to judge the dates of certificates.
//!
//! Whether a certificate has expired depends on the wall clock, which an operator, a broken time
//! server or a resume from suspend may set wrong. The monotonic clock runs evenly, so comparing the
//! two reveals such steps.
//!
//! ```text
//!              wall and monotonic clock differ by over STEP_MIN
//!    ┌────────┐ ─────────────────────────────────────────────► ┌─────────┐
//!    │ steady │                                                │ stepped │
//!    └────────┘ ◄───────────────────────────────────────────── └─────────┘
//!              set right again, or no step for STEADY_AFTER
//! ```
//! While the clock counts as stepped, a failure that depends on a date is reported as not measured.
//! Steps of a few minutes, as time servers make after a start, are ignored: they can only expire a
//! certificate that was about to expire anyway.

use std::time::Duration;

use pointsman_base::{Mono, Now, rounded_span, show_span};

/// Differences between the clocks up to this size are ignored.
const STEP_MIN: Duration = Duration::from_secs(5 * 60);
/// After a step, the clock is trusted again once it has run this long without another one.
const STEADY_AFTER: Duration = Duration::from_secs(3600);

/// Detects steps of the wall clock by comparing it with the monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct ClockMonitor {
    last_reading: Option<Now>,
    /// `None` while the wall clock is steady.
    step: Option<ClockStep>,
}

#[derive(Clone, Copy, Debug)]
struct ClockStep {
    /// When the latest step was detected.
    at: Mono,
    /// The sum of all steps since the clock was last steady; negative if the clock was set back.
    offset_millis: i128,
}

impl ClockMonitor {
    /// Records both clocks, and detects a step of the wall clock since the previous call.
    pub fn observe(&mut self, now: Now) {
        let Some(previous) = self.last_reading.replace(now) else {
            return;
        };

        let wall_millis =
            i128::from(now.wall.as_millisecond()) - i128::from(previous.wall.as_millisecond());
        let mono_millis = now.mono.since(previous.mono).as_millis() as i128;
        let jump_millis = wall_millis - mono_millis;

        if is_step(jump_millis) {
            // A step that cancels the earlier steps sets the clock right again.
            let offset_millis = self.step.map_or(0, |step| step.offset_millis) + jump_millis;
            self.step = is_step(offset_millis).then_some(ClockStep {
                at: now.mono,
                offset_millis,
            });
        } else if let Some(step) = self.step
            && now.mono.since(step.at) >= STEADY_AFTER
        {
            self.step = None;
        }
    }

    /// Explains why the wall clock cannot be trusted at the moment; `None` if it can.
    pub fn reason_to_distrust(&self) -> Option<String> {
        let step = self.step?;
        let now = self.last_reading?;

        let direction = if step.offset_millis > 0 {
            "ahead"
        } else {
            "back"
        };
        let offset_seconds = step.offset_millis.unsigned_abs() / 1000;
        let offset = Duration::from_secs(u64::try_from(offset_seconds).unwrap_or(u64::MAX));
        let ago = Duration::from_secs(now.mono.since(step.at).as_secs());

        Some(format!(
            "our own clock was set {direction} by {} {} ago, and failures that depend on the date \
             do not count until it has run steadily for {}",
            rounded_span(offset),
            rounded_span(ago),
            show_span(STEADY_AFTER)
        ))
    }
}

fn is_step(millis: i128) -> bool {
    millis.unsigned_abs() > STEP_MIN.as_millis()
}

#[cfg(test)]
mod tests {
    use pointsman_base::Timestamp;

    use super::*;

    /// Feeds readings of the monotonic and the wall clock, in minutes; returns after each whether
    /// dates are doubted.
    fn run(moments: &[(u64, i64)]) -> Vec<bool> {
        let mut clock = ClockMonitor::default();
        let doubts = moments.iter().map(|(mono, wall)| {
            let wall = Timestamp::from_second(1_700_000_000 + wall * 60).expect("a date");
            clock.observe(Now {
                mono: Mono(Duration::from_secs(mono * 60)),
                wall,
            });
            clock.reason_to_distrust().is_some()
        });
        doubts.collect()
    }

    const DAYS: i64 = 60 * 24 * 60;

    #[test]
    fn a_step_is_doubted_until_the_clock_was_steady() {
        assert_eq!(
            run(&[
                (0, 0),
                (1, 1),
                (2, DAYS + 2),
                (61, DAYS + 61),
                (62, DAYS + 62)
            ]),
            [false, false, true, true, false]
        );
        assert_eq!(
            run(&[(0, 0), (1, -DAYS)]),
            [false, true],
            "back is a step as well"
        );

        // A second step before the clock was steady again.
        assert_eq!(
            run(&[(0, 0), (1, DAYS), (50, 2 * DAYS), (100, 2 * DAYS + 50)]),
            [false, true, true, true]
        );
    }

    #[test]
    fn a_clock_that_is_set_back_is_right_again() {
        assert_eq!(
            run(&[(0, 0), (1, DAYS), (2, 2), (3, 3)]),
            [false, true, false, false]
        );
    }

    #[test]
    fn what_time_servers_do_is_normal() {
        assert_eq!(run(&[(0, 0), (1, 4), (2, 5), (600, 601)]), [false; 4]);
    }
}
