//! Whether our own wall clock can be trusted to judge the dates of certificates.
//!
//! Whether a certificate has expired depends on the wall clock, which an operator, a broken time
//! server or a resume from suspend may set wrong. The monotonic clock runs evenly, so comparing the
//! two reveals such steps.
//!
//! ```text
//!              wall and monotonic clock part by more than STEP
//!    ┌────────┐ ─────────────────────────────────────────────► ┌─────────┐
//!    │ steady │                                                │ stepped │
//!    └────────┘ ◄───────────────────────────────────────────── └─────────┘
//!              stepped back, or no further step for STEADY
//! ```
//! While the clock counts as stepped, a failure that rests on a date is reported as not measured.
//! Steps of a few minutes, as time servers make after a start, are ignored: they can only expire a
//! certificate that was about to expire anyway.

use std::time::Duration;

use pointsman_base::{Mono, Now, rounded_span, show_span};

/// Smaller differences between the clocks are ignored.
const STEP: Duration = Duration::from_secs(5 * 60);
/// After a step, the clock is trusted again once it has run this long without another one.
const STEADY: Duration = Duration::from_secs(3600);

/// Compares the wall clock with the monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Dates {
    last: Option<Now>,
    stepped: Option<ClockStep>,
}

#[derive(Clone, Copy, Debug)]
struct ClockStep {
    at: Mono,
    /// Sum of all steps since the clock was last steady, in milliseconds; negative if it was set
    /// back.
    by: i128,
}

impl Dates {
    /// Records both clocks, and detects a step of the wall clock since the previous call.
    pub fn observe(&mut self, now: Now) {
        let Some(last) = self.last.replace(now) else {
            return;
        };

        let wall = i128::from(now.wall.as_millisecond()) - i128::from(last.wall.as_millisecond());
        let apart = wall - now.mono.since(last.mono).as_millis() as i128;
        if is_step(apart) {
            let by = self.stepped.map_or(0, |step| step.by) + apart;
            self.stepped = is_step(by).then_some(ClockStep { at: now.mono, by });
        } else if self
            .stepped
            .is_some_and(|step| now.mono.since(step.at) >= STEADY)
        {
            self.stepped = None;
        }
    }

    /// Explains why dates cannot be trusted at the moment; `None` if they can.
    pub fn doubt(&self) -> Option<String> {
        let step = self.stepped?;
        let now = self.last?;
        let by =
            Duration::from_secs(u64::try_from(step.by.unsigned_abs() / 1000).unwrap_or(u64::MAX));
        let way = if step.by > 0 { "ahead" } else { "back" };
        let ago = Duration::from_secs(now.mono.since(step.at).as_secs());
        Some(format!(
            "our own clock was set {way} by {} {} ago, and failures that depend on the date do not \
             count until it has run steadily for {}",
            rounded_span(by),
            rounded_span(ago),
            show_span(STEADY)
        ))
    }
}

fn is_step(millis: i128) -> bool {
    millis.unsigned_abs() > STEP.as_millis()
}

#[cfg(test)]
mod tests {
    use pointsman_base::Timestamp;

    use super::*;

    /// Feeds readings of the monotonic and the wall clock, in minutes; returns after each whether
    /// dates are doubted.
    fn run(moments: &[(u64, i64)]) -> Vec<bool> {
        let mut dates = Dates::default();
        let doubts = moments.iter().map(|(mono, wall)| {
            let wall = Timestamp::from_second(1_700_000_000 + wall * 60).expect("a date");
            dates.observe(Now {
                mono: Mono(Duration::from_secs(mono * 60)),
                wall,
            });
            dates.doubt().is_some()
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
