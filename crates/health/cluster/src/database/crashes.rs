//! Adds up the outages of a writer that keeps crashing. Each of them may be as short as an ordinary
//! restart.

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;

const WINDOW: Duration = Duration::from_secs(300);
const OUTAGES_MIN: usize = 3;
/// Three quick restarts by an operator take less.
const DOWNTIME_MIN: Duration = Duration::from_secs(20);
/// A loop is over once the writer has not been down for this long.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The recent outages of one server, while it was the writer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Crashes {
    writer: Option<usize>,
    /// When each was first and last seen.
    outages: VecDeque<(Mono, Mono)>,
    is_down: bool,
    is_looping: bool,
}

impl Crashes {
    /// `is_down`: `None` if the round shows neither an outage nor its end.
    pub(super) fn record(&mut self, writer: Option<usize>, is_down: Option<bool>, now: Mono) {
        if writer != self.writer {
            *self = Self {
                writer,
                ..Self::default()
            };
        }

        if let Some(is_down) = is_down {
            match (
                std::mem::replace(&mut self.is_down, is_down),
                self.outages.back_mut(),
            ) {
                (true, Some((_, last))) => *last = now,
                _ if is_down => self.outages.push_back((now, now)),
                _ => {}
            }
        }

        self.outages.retain(|(_, last)| now.since(*last) < WINDOW);
        let downtime: Duration = self
            .outages
            .iter()
            .map(|(first, last)| last.since(*first))
            .sum();
        self.is_looping = self.outages.len() >= OUTAGES_MIN
            && downtime >= DOWNTIME_MIN
            && self
                .outages
                .back()
                .is_some_and(|(_, last)| now.since(*last) < STABLE_AFTER);
    }

    /// The writer, if it is in a crash loop.
    pub(crate) fn looping(&self) -> Option<usize> {
        if self.is_looping { self.writer } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round every 5 s: the writer is up (`.`), down (`x`) or unknown (`?`), or another server
    /// is the writer (`n`).
    fn is_looping(rounds: &str) -> bool {
        let mut crashes = Crashes::default();
        for (round, letter) in (0..).zip(rounds.chars()) {
            let is_down = (letter != '?').then_some(letter == 'x');
            crashes.record(
                Some(usize::from(letter == 'n')),
                is_down,
                Mono(Duration::from_secs(5 * round)),
            );
        }

        crashes.looping().is_some()
    }

    #[test]
    fn outages_add_up() {
        assert!(is_looping(".xx.xx.x"));
        assert!(is_looping(".x.x.x.x."));
    }

    #[test]
    fn restarts_are_no_loop() {
        assert!(!is_looping(".xxxxxxxx.xxxxxxxx."));
        assert!(!is_looping(".x.x.x."));
        assert!(!is_looping(".xx?xx?xx."));
        assert!(!is_looping(&format!(".xx.xx{}xx", ".".repeat(60))));
    }

    #[test]
    fn a_loop_ends_after_a_stable_minute_or_with_another_writer() {
        assert!(is_looping(&format!(".xx.xx.xx{}", ".".repeat(12))));
        assert!(!is_looping(&format!(".xx.xx.xx{}", ".".repeat(13))));
        assert!(!is_looping(".xx.xx.xxn"));
    }
}
