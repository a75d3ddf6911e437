//! Decides whether holding a connection to a server is harmless, and whether a closed one is worth
//! a probe. Pure.
//!
//! Two rules protect the server:
//! 1. A connection is held only after the server has answered a second connection in parallel with
//!    it. A server with one worker, or without a free one, would otherwise stop answering its
//!    clients and the other sites.
//! 2. Every request that exists only because of holding is paid from a budget, which grows by a
//!    tenth of a request with each regular probe. A hint that finds the server broken is free, and
//!    so is the test after a failure.

use std::time::Duration;

/// Regular probes that pay for one extra request.
const PROBES_PER_EXTRA: u32 = 10;
/// Extra requests that can be saved up, and that a new server starts with.
const EXTRAS_MAX: u32 = 4;
/// Probes without holding after the server had no room. The pause doubles each time, up to the end
/// of this range.
const PAUSE: std::ops::RangeInclusive<u32> = 10..=640;
/// The pause halves again after this many probes in a row that a held connection has not delayed.
const PAUSE_HALVES: u32 = 20;
/// Closes that are remembered. One at an unusual age, as in a reload, is forgotten after this many
/// others.
const CLOSES_MAX: usize = 4;
/// Timers of servers are not exact.
const IDLE_TOLERANCE: Duration = Duration::from_millis(50);

/// What is known of one server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Habits {
    /// The budget, in regular probes.
    credit: u32,
    /// The server has answered while a connection was held.
    has_room: bool,
    /// Probes in a row that passed promptly while a connection was held.
    prompt: u32,
    /// A probe has failed since the last test.
    has_failed: bool,
    /// Probes until a connection is held again, and the length of the next pause.
    pause: u32,
    next_pause: u32,
    /// Probes until a stream is opened again.
    stream_pause: u32,
    /// Ages at which the server closed idle connections, oldest first.
    closes: Vec<Duration>,
    /// A hint was given, and no probe has ended since.
    hinted: bool,
}

/// What a closed connection means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Closure {
    /// The server may have died.
    Hint,
    /// The server usually closes connections at this age.
    IdleTimeout,
    /// The server has had all the extra probes that it may get.
    OverBudget,
}

impl Closure {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Hint => "hint",
            Self::IdleTimeout => "idle_timeout",
            Self::OverBudget => "over_budget",
        }
    }
}

impl Default for Habits {
    fn default() -> Self {
        Self {
            credit: EXTRAS_MAX * PROBES_PER_EXTRA,
            has_room: false,
            prompt: 0,
            has_failed: false,
            pause: 0,
            next_pause: *PAUSE.start(),
            stream_pause: 0,
            closes: Vec::new(),
            hinted: false,
        }
    }
}

impl Habits {
    /// Whether the next probe should leave its connection open.
    pub(super) fn may_hold(&self) -> bool {
        self.pause == 0 && (self.has_room || self.has_failed || self.credit >= PROBES_PER_EXTRA)
    }

    /// Whether a connection may be held without a test.
    pub(super) fn has_room(&self) -> bool {
        self.has_room
    }

    /// Records the end of a probe. Returns whether the probe followed a hint, and confirms it.
    pub(super) fn probed(&mut self, passed: bool) -> bool {
        let hinted = std::mem::take(&mut self.hinted);
        let earned = match (hinted, passed) {
            (true, true) => 0,
            (true, false) => PROBES_PER_EXTRA,
            (false, _) => 1,
        };
        self.credit = (self.credit + earned).min(EXTRAS_MAX * PROBES_PER_EXTRA);
        if !passed {
            // The server may come back with fewer workers.
            self.has_room = false;
            self.has_failed = true;
        }

        self.pause = self.pause.saturating_sub(1);
        self.stream_pause = self.stream_pause.saturating_sub(1);
        hinted && !passed
    }

    /// Records that a probe passed promptly while a connection of this age was still held.
    pub(super) fn passed_while_holding(&mut self, age: Duration) {
        self.has_room = true;
        self.prompt = (self.prompt + 1) % PAUSE_HALVES;
        if self.prompt == 0 {
            self.next_pause = (self.next_pause / 2).max(*PAUSE.start());
        }
        self.closes.retain(|closed| *closed > age);
    }

    /// Pays for the request that tests whether the server has room; `false` if the budget is used
    /// up.
    pub(super) fn begin_test(&mut self) -> bool {
        std::mem::take(&mut self.has_failed) || self.pay(1)
    }

    /// Records that the server passed the test.
    pub(super) fn found_room(&mut self) {
        self.has_room = true;
    }

    /// Records that the server failed the test or was slow while a connection was held, or that its
    /// answers are too long to finish.
    pub(super) fn back_off(&mut self) {
        self.has_room = false;
        self.prompt = 0;
        self.pause = self.next_pause;
        self.next_pause = (self.next_pause * 2).min(*PAUSE.end());
    }

    /// Records that the server did not agree to keep a connection open. Asking makes a probe more
    /// expensive.
    pub(super) fn declined(&mut self) {
        self.pause = self.pause.max(*PAUSE.start());
    }

    /// Records that the server closed a connection of this age.
    pub(super) fn closed(&mut self, age: Duration) -> Closure {
        let usual = if self.closes.len() >= 2 {
            self.closes.iter().min()
        } else {
            None
        };
        let is_usual = usual.is_some_and(|usual| age + IDLE_TOLERANCE >= *usual - *usual / 10);
        if self.closes.len() == CLOSES_MAX {
            self.closes.remove(0);
        }

        self.closes.push(age);
        if is_usual {
            Closure::IdleTimeout
        } else {
            self.hint()
        }
    }

    /// Pays for a probe that follows a hint.
    pub(super) fn hint(&mut self) -> Closure {
        self.hinted = self.hinted || self.pay(1);
        if self.hinted {
            Closure::Hint
        } else {
            Closure::OverBudget
        }
    }

    /// Pays for opening a stream, if that leaves enough for a hint.
    pub(super) fn begin_stream(&mut self) -> bool {
        self.stream_pause == 0 && self.pay(2)
    }

    /// Records that the server does not offer the stream.
    pub(super) fn stream_refused(&mut self) {
        self.stream_pause = *PAUSE.end();
    }

    /// Pays for one request, if the budget covers `needed` of them.
    fn pay(&mut self, needed: u32) -> bool {
        let covered = self.credit >= needed * PROBES_PER_EXTRA;
        self.credit -= if covered { PROBES_PER_EXTRA } else { 0 };
        covered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_healthy_server_gets_a_tenth_more_requests_whatever_it_does() {
        for seed in 0..300 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut habits = Habits::default();
            let [closes, crowded, streams] = [(); 3].map(|()| rng.f64());
            let mut extra = 0;
            for regular in 1..=1000 {
                habits.probed(true);
                if habits.may_hold() && !habits.has_room() && habits.begin_test() {
                    extra += 1;
                    if rng.f64() < crowded {
                        habits.back_off();
                    } else {
                        habits.found_room();
                    }
                }

                extra += u32::from(rng.f64() < streams && habits.begin_stream());
                while rng.f64() < closes
                    && habits.closed(SECOND.mul_f64(5.0 * rng.f64())) == Closure::Hint
                {
                    extra += 1;
                    assert!(!habits.probed(true));
                }

                if rng.f64() < crowded {
                    habits.back_off();
                } else {
                    habits.passed_while_holding(SECOND * 5);
                }

                assert!(
                    extra <= EXTRAS_MAX + regular / 10,
                    "seed {seed}: {extra} after {regular}"
                );
            }
        }
    }

    #[test]
    fn an_idle_timeout_is_learned_and_an_earlier_close_is_still_a_hint() {
        let mut habits = Habits::default();
        let mut close = |millis| {
            let closure = habits.closed(Duration::from_millis(millis));
            habits.probed(true);
            closure
        };
        assert_eq!([close(2000), close(2010)], [Closure::Hint; 2]);
        assert!((0..100).all(|n| close(1950 + n * 9) == Closure::IdleTimeout));
        assert_eq!(close(700), Closure::Hint);
        (0..CLOSES_MAX).for_each(|_| assert_eq!(close(2000), Closure::IdleTimeout));
        assert_eq!(
            close(1200),
            Closure::Hint,
            "the close after 0.7 s is forgotten"
        );
    }

    #[test]
    fn a_connection_that_lives_longer_disproves_the_idle_timeout() {
        let mut habits = Habits::default();
        for _ in 0..2 {
            habits.closed(SECOND);
            habits.probed(true);
        }
        habits.passed_while_holding(SECOND * 5);
        assert_eq!(habits.closed(SECOND * 3), Closure::Hint);
    }

    #[test]
    fn a_server_that_keeps_crashing_is_noticed_every_time() {
        let mut habits = Habits::default();
        for _ in 0..50 {
            habits.passed_while_holding(SECOND * 5);
            assert_eq!(habits.closed(SECOND), Closure::Hint);
            assert!(habits.probed(false));
            assert!(habits.may_hold() && !habits.has_room() && habits.begin_test());
        }
    }

    #[test]
    fn a_server_without_room_is_tested_ever_more_seldom() {
        let mut habits = Habits::default();
        let mut tests = Vec::new();
        for probe in 0..2000 {
            if habits.may_hold() && habits.begin_test() {
                tests.push(probe);
                habits.back_off();
            }
            habits.probed(true);
        }

        assert_eq!(tests, [0, 10, 30, 70, 150, 310, 630, 1270, 1910]);
    }
}
