//! Adds up the outages of a writer that keeps crashing. Each of them may be as short as an ordinary
//! restart.

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;

/// An outage is forgotten this long after it was last seen.
const WINDOW: Duration = Duration::from_secs(300);
/// A crash loop has at least this many outages within [`WINDOW`].
const OUTAGES_MIN: usize = 3;
/// The outages of a crash loop add up to at least this time. Three quick restarts by an operator
/// take less.
const DOWNTIME_MIN: Duration = Duration::from_secs(20);
/// A crash loop is over once the writer has not been down for this long.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The recent outages of one server, while it was the writer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Crashes {
    writer: Option<usize>,
    outages: VecDeque<Outage>,
    is_down: bool,
    is_looping: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Outage {
    first_seen: Mono,
    /// The last round that showed the outage, or the round that showed its end.
    last_seen: Mono,
}

impl Crashes {
    /// Records whether the writer is down. `is_down` is `None` if the round shows neither an outage
    /// nor its end. A new writer starts without outages.
    pub(super) fn record(&mut self, writer: Option<usize>, is_down: Option<bool>, now: Mono) {
        if writer != self.writer {
            *self = Self {
                writer,
                ..Self::default()
            };
        }

        if let Some(is_down) = is_down {
            if self.is_down
                && let Some(outage) = self.outages.back_mut()
            {
                outage.last_seen = now;
            } else if is_down {
                self.outages.push_back(Outage {
                    first_seen: now,
                    last_seen: now,
                });
            }
            self.is_down = is_down;
        }

        self.outages
            .retain(|outage| now.since(outage.last_seen) < WINDOW);
        self.is_looping = self.do_outages_form_loop(now);
    }

    /// The writer's guard has counted a crash loop. Its restarts may be too quick for the probes.
    /// This holds until the next [`Self::record`].
    pub(super) fn note_reported_loop(&mut self) {
        self.is_looping = true;
    }

    fn do_outages_form_loop(&self, now: Mono) -> bool {
        let Some(newest) = self.outages.back() else {
            return false;
        };

        let downtime: Duration = self
            .outages
            .iter()
            .map(|outage| outage.last_seen.since(outage.first_seen))
            .sum();
        self.outages.len() >= OUTAGES_MIN
            && downtime >= DOWNTIME_MIN
            && now.since(newest.last_seen) < STABLE_AFTER
    }

    /// The writer, if it is in a crash loop.
    pub(crate) fn looping_writer(&self) -> Option<usize> {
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

        crashes.looping_writer().is_some()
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
