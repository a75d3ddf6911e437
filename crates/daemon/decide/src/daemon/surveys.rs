//! Limits how often a large installation visits all its triggers.
//!
//! A *survey* is a conclusion that also counts the sites' votes, evaluates every trigger, looks for
//! stalls and incidents, and builds this site's report. Its cost grows with the number of triggers,
//! and so does the number of conclusions in an outage, because every write of the journal causes
//! some. If each conclusion were a survey, ten times the services would cost a hundred times as much.
//!
//! So a survey is followed by a pause that is proportional to the number of triggers. Conclusions
//! during the pause still follow health, publish tables and advance executions. They leave a survey
//! owed, which is made when the pause ends. No trigger is therefore skipped; it is at most one
//! pause late.

use std::time::Duration;

use pointsman_base::Mono;

/// About ten times what a survey spends on a trigger that waits.
const PAUSE_PER_TRIGGER: Duration = Duration::from_micros(50);
/// With fewer triggers, every conclusion is a survey.
const TRIGGERS_MIN: usize = 200;
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// When the next survey is made.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    /// Replaces the pause that follows from the number of triggers.
    fixed_pause: Option<Duration>,
    /// A simulation stretches the pause by this factor while nothing happens.
    stretch: Option<u32>,
    pause_ends: Mono,
    /// The last conclusion was no survey.
    is_owed: bool,
}

impl Surveys {
    /// The pause after each survey.
    pub(super) fn pause(&self, triggers: usize) -> Duration {
        if let Some(pause) = self.fixed_pause {
            return pause;
        }
        if triggers < TRIGGERS_MIN {
            return Duration::ZERO;
        }

        let triggers = u32::try_from(triggers).unwrap_or(u32::MAX);
        PAUSE_PER_TRIGGER.saturating_mul(triggers).min(PAUSE_MAX) * self.stretch.unwrap_or(1)
    }

    pub(super) fn stretch_pause(&mut self, factor: Option<u32>) {
        if self.stretch != factor {
            self.stretch = factor;
            self.hasten();
        }
    }

    pub(super) fn fix_pause(&mut self, pause: Duration) {
        self.fixed_pause = Some(pause);
    }

    /// Begins a conclusion, and returns whether it is a survey.
    pub(super) fn begin_conclusion(&mut self, triggers: usize, now: Mono) -> bool {
        let pause = self.pause(triggers);
        self.is_owed = !pause.is_zero() && now < self.pause_ends;
        if !self.is_owed {
            self.pause_ends = now + pause;
        }

        !self.is_owed
    }

    /// Makes the next conclusion a survey, after an event that is rare and must not wait.
    pub(super) fn hasten(&mut self) {
        self.pause_ends = Mono::default();
    }

    /// When the survey is due that the last conclusion has left out; `None` if it was a survey.
    pub(super) fn owed_at(&self) -> Option<Mono> {
        self.is_owed.then_some(self.pause_ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Mono {
        Mono(Duration::from_millis(millis))
    }

    #[test]
    fn a_small_installation_surveys_at_every_conclusion() {
        let mut surveys = Surveys::default();
        for _ in 0..3 {
            assert!(surveys.begin_conclusion(199, at(5)));
            assert_eq!(surveys.owed_at(), None);
        }
    }

    #[test]
    fn conclusions_during_the_pause_do_not_postpone_the_survey() {
        let mut surveys = Surveys::default();
        assert!(surveys.begin_conclusion(4000, at(1000)));

        for millis in [1000, 1100, 1199] {
            assert!(!surveys.begin_conclusion(4000, at(millis)));
            assert_eq!(surveys.owed_at(), Some(at(1200)));
        }
        assert!(surveys.begin_conclusion(4000, at(1200)));
        assert_eq!(surveys.owed_at(), None);

        surveys.hasten();
        assert!(surveys.begin_conclusion(4000, at(1201)));
    }
}
