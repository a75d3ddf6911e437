//! Decides which target is due for a probe, and when. Pure: time and randomness are arguments.
//!
//! ```text
//!             take_due            done
//!  waiting ───────────► probed ───────► waiting, one gap after its last start
//!     ▲                  │    ▲
//!     └─ hasten: sooner  └────┘ hasten, or no answer for longer than usual: a second probe starts in parallel
//! ```
//! The first probes of all targets are spread over a short time, so that thousands do not start at
//! once. The gap after that is drawn from a tenth of the interval to all of it, which spreads the
//! targets evenly. All later gaps are shorter than the interval by the target's jitter at most, so
//! that targets drift apart rather than together, and by the little that a target is probed early
//! to share a wake-up with others. No gap is ever longer than the interval: the promised detection
//! time depends on it.
//!
//! Probes outside of these regular turns are limited per second, however many targets request one
//! ([`Extras`]). Those that follow a hint have a limit of their own, so that they never delay a
//! retry, on which the promised detection time depends.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_check::ProbeCause;
use pointsman_config::RETRIES_PER_SECOND;

/// The first round of probes is spread over this long per target …
const FIRST_ROUND_EACH: Duration = Duration::from_micros(200);
/// … and at most this long altogether.
const FIRST_ROUND_MAX: Duration = Duration::from_secs(3);
/// The first gap is at least this part of the interval.
const FIRST_GAP_MIN: f64 = 0.1;
/// Targets that are due soon after another one are probed together with it, because waking up
/// separately for each of thousands costs more than some of the probes. A target is early by at
/// most this fraction of its interval …
const EARLY: u32 = 50;
/// … and by at most this long. That is too short to bunch targets up: it is a fraction of a
/// possible round trip.
const EARLY_MAX: Duration = Duration::from_millis(20);

/// Probes outside of regular turns that may start at once before they are spread out.
const EXTRAS_AT_ONCE: u32 = 100;

/// A target's slowest answer fades by this fraction with each probe, and so halves in eleven. A
/// target whose answers vary therefore gets a second probe no more often than that.
const SLOWEST_FADES: u32 = 16;

/// How often a target is probed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Pace {
    pub(super) interval: Duration,
    /// By how much a gap may be shorter than the interval; does not apply to the first gap.
    pub(super) jitter: Duration,
    /// The gap between retries. Failures count only if they are this far apart, so a hint does not
    /// shorten it.
    pub(super) retry: Duration,
    /// If a target that answered last time has not answered for this long, or for twice the time of
    /// its slowest recent answer and at least `retry`, a second probe is started …
    pub(super) unanswered: Duration,
    /// … as long as fewer probes than this are in flight for it.
    pub(super) at_once: u32,
}

impl Pace {
    fn early(self) -> Duration {
        (self.interval / EARLY).min(EARLY_MAX)
    }
}

/// Index of a target in the timetable.
pub(super) type Slot = usize;

#[derive(Debug)]
pub(super) struct Timetable {
    /// Only the newest entry of a target counts, known by its number; older ones are dropped when
    /// they come up.
    waiting: BinaryHeap<Reverse<(Mono, Slot, u32)>>,
    targets: Vec<Target>,
    retries: Extras,
    hinted: Extras,
}

#[derive(Debug)]
struct Target {
    pace: Pace,
    /// Start of its latest regular turn or, while it waits, of its next one.
    due: Mono,
    /// The first round of probes is over for this target.
    settled: bool,
    /// Probes of this target that are in flight.
    under_way: u32,
    /// The number of its newest entry in `waiting`.
    line: u32,
    /// How long the target took to answer the last probe; `None` if it did not answer.
    answers_in: Option<Duration>,
    /// Start of its latest probe.
    started: Option<Mono>,
    /// The time of its slowest recent answer.
    slowest: Duration,
    /// A planned probe outside of its regular turns.
    extra: Option<Extra>,
}

#[derive(Clone, Copy, Debug)]
struct Extra {
    at: Mono,
    cause: ProbeCause,
    /// Requested by [`Timetable::hasten`], so it takes place whatever the probes in flight find.
    asked: bool,
    /// It has been given its time within the limit on extra probes.
    placed: bool,
}

impl Target {
    /// When the target needs attention next.
    fn next(&self) -> Option<Mono> {
        let extra = if self.under_way < self.pace.at_once {
            self.extra.map(|extra| extra.at)
        } else {
            None
        };
        let turn = (self.under_way == 0).then_some(self.due);
        extra.into_iter().chain(turn).min()
    }

    /// Whether the last probe was answered so soon that a late answer is worth a second probe.
    fn is_responsive(&self) -> bool {
        self.answers_in
            .is_some_and(|took| took * 2 < self.pace.unanswered)
    }

    fn is_in_turn(&self, now: Mono) -> bool {
        self.under_way == 0 && self.due <= now + self.pace.early()
    }
}

/// A target's position in its schedule, which can be carried over to another timetable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Phase {
    due: Mono,
    /// The first round of probes is over for this target.
    settled: bool,
}

/// Limits the rate of probes outside of regular turns.
#[derive(Default, Debug)]
struct Extras {
    /// When the next slot would be free if the slots were used one after the other.
    free: Mono,
}

impl Extras {
    /// Takes the first free slot from `now` on.
    fn place(&mut self, now: Mono) -> Mono {
        let each = Duration::from_secs(1) / RETRIES_PER_SECOND;
        let at = now.max(Mono(self.free.0.saturating_sub(each * EXTRAS_AT_ONCE)));
        self.free = self.free.max(now) + each;
        at
    }
}

impl Timetable {
    /// Creates a timetable of targets, each with its pace and, if it was in an earlier timetable,
    /// its phase there.
    pub(super) fn new(
        targets: impl IntoIterator<Item = (Pace, Option<Phase>)>,
        now: Mono,
        rng: &mut fastrand::Rng,
    ) -> Self {
        let targets: Vec<_> = targets.into_iter().collect();
        let fresh = targets.iter().filter(|(_, phase)| phase.is_none()).count();
        let spread = FIRST_ROUND_EACH
            .saturating_mul(u32::try_from(fresh).unwrap_or(u32::MAX))
            .min(FIRST_ROUND_MAX);
        let targets: Vec<Target> = targets
            .into_iter()
            .map(|(pace, phase)| {
                let (due, settled) = match phase {
                    Some(Phase { due, settled }) => (due.min(now + pace.interval), settled),
                    None => (now + spread.min(pace.interval).mul_f64(rng.f64()), false),
                };
                Target {
                    pace,
                    due,
                    settled,
                    under_way: 0,
                    line: 0,
                    answers_in: None,
                    started: None,
                    slowest: Duration::ZERO,
                    extra: None,
                }
            })
            .collect();
        let waiting = targets
            .iter()
            .enumerate()
            .map(|(slot, target)| Reverse((target.due, slot, 0)))
            .collect();
        Self {
            waiting,
            targets,
            retries: Extras::default(),
            hinted: Extras::default(),
        }
    }

    /// When the next target is due; `None` if there is none.
    pub(super) fn next_due(&mut self) -> Option<Mono> {
        self.peek().map(|(due, _)| due)
    }

    /// Whether a target is due, or so soon that it may be probed now.
    pub(super) fn is_due(&mut self, now: Mono) -> bool {
        self.peek()
            .is_some_and(|(due, slot)| due <= now || self.targets[slot].is_in_turn(now))
    }

    /// The first entry that is still valid.
    fn peek(&mut self) -> Option<(Mono, Slot)> {
        while let Some(Reverse((due, slot, line))) = self.waiting.peek() {
            if self.targets[*slot].line == *line {
                return Some((*due, *slot));
            }
            self.waiting.pop();
        }
        None
    }

    /// Schedules the target's next event, which replaces its earlier entry.
    fn plan(&mut self, slot: Slot) {
        let target = &mut self.targets[slot];
        target.line = target.line.wrapping_add(1);
        if let Some(next) = target.next() {
            self.waiting.push(Reverse((next, slot, target.line)));
        }
    }

    /// Takes the target that has been due longest. Its next turn is planned by [`Timetable::done`].
    pub(super) fn take_due(&mut self, now: Mono) -> Option<Slot> {
        while self.is_due(now) {
            let (_, slot) = self.peek()?;
            let target = &mut self.targets[slot];
            let in_turn = target.is_in_turn(now);
            if let Some(extra) = target
                .extra
                .as_mut()
                .filter(|extra| !in_turn && !extra.placed)
            {
                let extras = match extra.cause {
                    ProbeCause::Retry => &mut self.retries,
                    ProbeCause::Recovery | ProbeCause::Hint => &mut self.hinted,
                };
                extra.at = extras.place(now);
                extra.placed = true;
                if extra.at > now {
                    self.plan(slot);
                    continue;
                }
            }

            if target.under_way == 0 {
                // A target that is probed early is also due that much earlier next time, so no gap
                // exceeds the interval.
                target.due = target.due.min(now);
            }

            target.under_way += 1;
            target.started = Some(now);

            // If the answer is late, a packet may have been lost: plan a second probe.
            let at = now
                + (target.slowest * 2)
                    .max(target.pace.retry)
                    .min(target.pace.unanswered);
            target.extra = target.is_responsive().then_some(Extra {
                at,
                cause: ProbeCause::Retry,
                asked: false,
                placed: false,
            });
            self.plan(slot);
            return Some(slot);
        }
        None
    }

    /// Requests an extra probe of a target at this time, unless its regular turn comes first.
    pub(super) fn hasten(&mut self, slot: Slot, at: Mono, cause: ProbeCause) {
        let target = &mut self.targets[slot];
        let at = match (cause, target.started) {
            (ProbeCause::Hint, Some(started)) => at.max(started + target.pace.retry),
            // Its last result was a failure, so no gap between passes is shortened, unless one is
            // on its way.
            (ProbeCause::Recovery, _) if target.under_way > 0 => return,
            _ => at,
        };

        let planned = target.extra.filter(|extra| extra.asked);
        if planned.is_some_and(|extra| extra.at <= at && extra.cause <= cause) {
            return;
        }

        let (at, cause) = planned.map_or((at, cause), |extra| {
            (extra.at.min(at), extra.cause.min(cause))
        });
        target.extra = Some(Extra {
            at,
            cause,
            asked: true,
            placed: false,
        });
        self.plan(slot);
    }

    /// Records that a probe has ended. After the last one in flight the target waits for its next
    /// turn; turns missed in the meantime are skipped. `answered`: how long the answer took, if
    /// there was one.
    pub(super) fn done(
        &mut self,
        slot: Slot,
        answered: Option<Duration>,
        now: Mono,
        rng: &mut fastrand::Rng,
    ) {
        let target = &mut self.targets[slot];
        target.under_way = target.under_way.saturating_sub(1);

        // A timeout, and the late answer that ends an outage, say nothing about the target's usual
        // speed.
        let usual =
            answered.filter(|took| target.is_responsive() && *took < target.pace.unanswered * 2);
        target.slowest =
            (target.slowest - target.slowest / SLOWEST_FADES).max(usual.unwrap_or_default());
        target.answers_in = answered;
        target.extra = target.extra.filter(|extra| extra.asked);
        if target.under_way == 0 {
            let Pace {
                interval, jitter, ..
            } = target.pace;
            let shortest = if target.settled {
                interval.saturating_sub(jitter)
            } else {
                interval.mul_f64(FIRST_GAP_MIN)
            };
            target.settled = true;
            let gap = shortest + interval.saturating_sub(shortest).mul_f64(rng.f64());
            target.due = (target.due + gap).max(now);
        }

        self.plan(slot);
    }

    /// The target's position in its schedule. A target whose probe was aborted is due again at
    /// once.
    pub(super) fn phase(&self, slot: Slot) -> Phase {
        let target = &self.targets[slot];
        Phase {
            due: target.due,
            settled: target.settled,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn pace(interval: Duration, jitter: Duration) -> Pace {
        Pace {
            interval,
            jitter,
            unanswered: interval / 10,
            retry: interval / 10,
            at_once: 1,
        }
    }

    /// A pace with a jitter of a twentieth of the interval.
    fn every(interval: Duration) -> Pace {
        pace(interval, interval / 20)
    }

    fn rng() -> fastrand::Rng {
        fastrand::Rng::with_seed(7)
    }

    /// Runs a timetable on virtual time; returns the start of each probe.
    fn run(table: &mut Timetable, from: Mono, until: Mono, takes: Duration) -> Vec<(Mono, Slot)> {
        let mut starts = Vec::new();
        let mut now = from;
        let mut rng = rng();
        while let Some(due) = table.next_due().filter(|due| *due < until) {
            now = now.max(due);
            let taken: Vec<Slot> = std::iter::from_fn(|| table.take_due(now)).collect();
            for slot in taken {
                starts.push((now, slot));
                table.done(slot, Some(takes), now + takes, &mut rng);
            }
        }

        starts
    }

    #[test]
    fn the_first_round_comes_soon_and_not_all_at_once() {
        let interval = SECOND * 10;
        let mut table = Timetable::new(
            (0..30_000).map(|_| (every(interval), None)),
            Mono::default(),
            &mut rng(),
        );
        let starts = run(
            &mut table,
            Mono::default(),
            Mono(SECOND * 60),
            Duration::ZERO,
        );
        let first = starts.iter().filter(|(at, _)| *at < Mono(FIRST_ROUND_MAX));
        let mut seen: Vec<_> = first.map(|(_, slot)| slot).collect();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(
            seen.len(),
            30_000,
            "all have been probed once within the bound"
        );

        // After the first rounds no tenth of a second has much more than its share of 300 probes.
        let mut tenths = std::collections::BTreeMap::<u128, usize>::new();
        for (at, _) in starts.iter().filter(|(at, _)| *at > Mono(SECOND * 20)) {
            *tenths.entry(at.0.as_millis() / 100).or_default() += 1;
        }

        assert!(
            tenths.values().all(|count| (150..450).contains(count)),
            "{tenths:?}"
        );
    }

    #[test]
    fn no_gap_is_longer_than_the_interval() {
        let mut table = Timetable::new([(every(SECOND * 5), None)], Mono::default(), &mut rng());
        let starts = run(&mut table, Mono::default(), Mono(SECOND * 1000), SECOND);
        for (n, pair) in starts.windows(2).enumerate() {
            let gap = pair[1].0.since(pair[0].0);
            let least = if n == 0 { 0.5 } else { 4.75 };
            assert!(
                gap <= SECOND * 5 && gap >= SECOND.mul_f64(least),
                "gap {n}: {gap:?}"
            );
        }

        assert!(starts.len() > 200);
    }

    #[test]
    fn gaps_are_as_uneven_as_the_jitter_says() {
        for (jitter, least) in [(Duration::ZERO, 5.0), (SECOND, 4.0), (SECOND * 2, 3.0)] {
            let pace = pace(SECOND * 5, jitter);
            let mut table = Timetable::new([(pace, None)], Mono::default(), &mut rng());
            let starts = run(
                &mut table,
                Mono::default(),
                Mono(SECOND * 2000),
                Duration::ZERO,
            );
            let gaps: Vec<f64> = starts
                .windows(2)
                .skip(1)
                .map(|pair| pair[1].0.since(pair[0].0).as_secs_f64())
                .collect();
            let shortest = gaps.iter().copied().fold(f64::MAX, f64::min);
            let longest = gaps.iter().copied().fold(0.0, f64::max);
            assert!(
                shortest >= least - 1e-6 && longest <= 5.0 + 1e-6,
                "{jitter:?}: {shortest} {longest}"
            );

            // The gaps use the whole permitted range.
            assert!(
                shortest < least + 0.1 && longest > 4.9,
                "{jitter:?}: {shortest} {longest}"
            );
        }
    }

    #[test]
    fn those_due_nearly_together_are_probed_together_and_never_late() {
        let pace = pace(SECOND, Duration::ZERO);
        let mut table = Timetable::new(
            (0..4_000).map(|_| (pace, None)),
            Mono::default(),
            &mut rng(),
        );
        let starts = run(
            &mut table,
            Mono::default(),
            Mono(SECOND * 60),
            Duration::ZERO,
        );
        let late = starts.iter().filter(|(at, _)| *at >= Mono(SECOND * 50));
        let mut wakes = std::collections::BTreeMap::<Mono, usize>::new();
        late.for_each(|(at, _)| *wakes.entry(*at).or_default() += 1);
        assert!(
            (450..=500).contains(&wakes.len()),
            "woken up {} times in 10 s",
            wakes.len()
        );
        assert!(wakes.values().all(|probed| *probed < 200), "{wakes:?}");
        let mut last = vec![None; 4_000];
        for (at, slot) in starts {
            if let Some(before) = last[slot].replace(at) {
                assert!(
                    at.since(before) <= SECOND,
                    "target {slot} waited {:?}",
                    at.since(before)
                );
            }
        }
    }

    #[test]
    fn a_target_is_never_due_while_it_is_probed() {
        let mut table = Timetable::new([(every(SECOND), None)], Mono::default(), &mut rng());
        let later = Mono(SECOND * 100);
        let slot = table.take_due(later).unwrap();
        assert_eq!((table.next_due(), table.take_due(later)), (None, None));
        table.done(slot, None, later, &mut rng());
        // Missed turns are skipped.
        assert_eq!(table.take_due(later), Some(slot));
        assert_eq!(table.take_due(later), None);
    }

    #[test]
    fn another_table_keeps_the_phase() {
        let mut table =
            Timetable::new([(every(SECOND * 10), None); 2], Mono::default(), &mut rng());
        let now = Mono(SECOND);
        while let Some(slot) = table.take_due(now) {
            table.done(slot, None, now, &mut rng());
        }

        let phases = [table.phase(0), table.phase(1)];
        let again = Timetable::new(
            phases.map(|phase| (every(SECOND * 10), Some(phase))),
            now,
            &mut rng(),
        );
        assert_eq!([again.phase(0), again.phase(1)], phases);

        // A shorter interval takes effect at once.
        let mut shorter = Timetable::new([(every(SECOND), Some(phases[0]))], now, &mut rng());
        assert!(shorter.next_due().unwrap() <= now + SECOND);
    }
    /// At most two probes at once; the second starts when the first has been unanswered for a
    /// second.
    fn eager() -> Timetable {
        let pace = Pace {
            interval: SECOND * 5,
            jitter: Duration::ZERO,
            unanswered: SECOND,
            retry: SECOND,
            at_once: 2,
        };
        let settled = Phase {
            due: Mono(SECOND),
            settled: true,
        };
        Timetable::new([(pace, Some(settled))], Mono::default(), &mut rng())
    }

    #[test]
    fn an_unanswered_probe_starts_a_second_one() {
        let mut table = eager();
        let mut rng = rng();
        let at = |tenths: u32| Mono(SECOND * tenths / 10);
        assert_eq!(table.take_due(at(10)), Some(0));
        assert_eq!(
            table.next_due(),
            None,
            "nobody knows whether it ever answers"
        );
        table.done(0, Some(SECOND / 100), at(11), &mut rng);
        assert_eq!(table.next_due(), Some(at(60)));

        // The target answers as usual: there is no second probe.
        assert_eq!(table.take_due(at(60)), Some(0));
        table.done(0, Some(SECOND / 100), at(61), &mut rng);
        assert_eq!(table.next_due(), Some(at(110)));

        // The target does not answer.
        assert_eq!(table.take_due(at(110)), Some(0));
        assert_eq!(
            (table.next_due(), table.take_due(at(119))),
            (Some(at(120)), None)
        );
        assert_eq!(table.take_due(at(120)), Some(0));
        assert_eq!(table.next_due(), None, "two at once are enough");
        table.done(0, None, at(130), &mut rng);
        assert_eq!(table.next_due(), None);
        table.done(0, None, at(140), &mut rng);
        assert_eq!(
            table.next_due(),
            Some(at(160)),
            "one interval after the first of the two"
        );

        // Once the target is known to be silent, there is no second probe.
        assert_eq!((table.take_due(at(160)), table.next_due()), (Some(0), None));
    }

    #[test]
    fn the_second_probe_starts_sooner_for_a_target_that_is_always_fast() {
        let mut table = eager();
        let mut rng = rng();
        table.targets[0].pace.retry = SECOND * 3 / 10;

        // Returns when the second probe would have started, and lets the first one be answered.
        let mut probe = |took: Duration| {
            let now = table.next_due().unwrap();
            table.take_due(now).unwrap();
            let second = table.next_due().map(|at| at.since(now));
            table.done(0, Some(took), now + took, &mut rng);
            second
        };

        // An outage does not make the target slow.
        for took in [SECOND / 100, SECOND * 2, SECOND, SECOND / 100] {
            probe(took);
        }

        assert_eq!(probe(SECOND * 4 / 10), Some(SECOND * 3 / 10));
        assert_eq!(probe(SECOND / 100), Some(SECOND * 8 / 10));
        let mut random = fastrand::Rng::with_seed(1);
        for slow_share in [0.02, 0.1, 0.2, 0.5] {
            let doubled = (0..2000)
                .map(|_| {
                    if random.f64() < slow_share {
                        SECOND * 4 / 10
                    } else {
                        SECOND / 100
                    }
                })
                .filter(|&took| probe(took).is_some_and(|second| second < took));
            assert!(doubled.count() <= 200, "{slow_share}");
        }
    }

    #[test]
    fn a_hint_does_not_shorten_the_gap_between_probes() {
        let mut table = eager();
        table.take_due(Mono(SECOND)).unwrap();
        table.hasten(0, Mono(SECOND), ProbeCause::Hint);
        assert_eq!(table.next_due(), Some(Mono(SECOND * 2)));
    }

    #[test]
    fn hints_for_many_targets_do_not_delay_a_retry() {
        let settled = Some(Phase {
            due: Mono(SECOND * 60),
            settled: true,
        });
        let mut table = Timetable::new(
            vec![(every(SECOND * 60), settled); 5_000],
            Mono::default(),
            &mut rng(),
        );
        let start = Mono(SECOND * 10);
        let retry = Mono(SECOND * 11);
        (1..5_000).for_each(|slot| table.hasten(slot, start, ProbeCause::Hint));
        table.hasten(0, retry, ProbeCause::Retry);
        let starts = run(&mut table, start, start + SECOND * 2, Duration::ZERO);
        assert!(
            starts.contains(&(retry, 0)) && starts.len() < 2_200,
            "{}",
            starts.len()
        );
    }

    #[test]
    fn one_that_always_takes_long_is_not_probed_twice() {
        let mut table = eager();
        let mut rng = rng();
        let slow = SECOND * 7 / 10;
        assert_eq!(table.take_due(Mono(SECOND)), Some(0));
        table.done(0, Some(slow), Mono(SECOND + slow), &mut rng);
        assert_eq!(
            (table.take_due(Mono(SECOND * 6)), table.next_due()),
            (Some(0), None)
        );
    }

    #[test]
    fn an_early_probe_shifts_the_schedule() {
        let mut table = eager();
        let mut rng = rng();
        let at = |tenths: u32| Mono(SECOND * tenths / 10);
        table.hasten(0, at(20), ProbeCause::Retry);
        assert_eq!(table.next_due(), Some(at(10)), "its turn comes first");
        assert_eq!(table.take_due(at(10)), Some(0));

        // A request during a probe starts a second, parallel probe at the requested time.
        table.hasten(0, at(15), ProbeCause::Retry);
        assert_eq!(
            (table.take_due(at(14)), table.take_due(at(15))),
            (None, Some(0))
        );
        table.hasten(0, at(16), ProbeCause::Retry);
        assert_eq!(table.next_due(), None, "two at once are enough");
        table.done(0, None, at(17), &mut rng);
        assert_eq!(table.take_due(at(17)), Some(0));
        for tenths in [18, 19] {
            table.done(0, None, at(tenths), &mut rng);
        }

        assert_eq!(table.next_due(), Some(at(60)));
        table.hasten(0, at(30), ProbeCause::Retry);
        assert_eq!(table.take_due(at(30)), Some(0));
        table.done(0, None, at(31), &mut rng);
        assert_eq!(table.next_due(), Some(at(80)));
    }

    #[test]
    fn ten_thousand_that_fall_together_cause_no_storm() {
        let targets = (0..10_000).map(|_| (every(SECOND * 60), None));
        let mut table = Timetable::new(targets, Mono::default(), &mut rng());
        run(
            &mut table,
            Mono::default(),
            Mono(SECOND * 70),
            Duration::ZERO,
        );
        let start = Mono(SECOND * 70);
        for slot in 0..10_000 {
            table.hasten(slot, start, ProbeCause::Retry);
        }

        let until = start + SECOND * 5;
        let starts = run(&mut table, start, until, Duration::ZERO);
        let turns = 10_000 * 5 / 60;
        let extras = RETRIES_PER_SECOND as usize * 5 + EXTRAS_AT_ONCE as usize;
        assert!(
            (extras / 2..=extras + turns * 5 / 4).contains(&starts.len()),
            "{}",
            starts.len()
        );
        let mut each = std::collections::BTreeMap::<u128, usize>::new();
        starts
            .iter()
            .for_each(|(at, _)| *each.entry(at.0.as_millis() / 100).or_default() += 1);
        assert!(each.values().all(|starts| *starts < 250), "{each:?}");
    }
}
