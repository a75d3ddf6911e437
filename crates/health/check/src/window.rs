//! Rise and fall: how many equal results in a row change a check's verdict.
//!
//! ```text
//!              fall × Fail
//!      ┌──────┐ ───────────► ┌──────┐
//!      │ Pass │              │ Fail │      the first Pass or Fail ever decides at once
//!      └──────┘ ◄─────────── └──────┘
//!              rise × Pass
//! ```
//! `fall` Unknown results in a row make the verdict `Unknown`. The window remembers its last
//! conclusion, which applies again as soon as a result confirms it. Unknown results neither extend
//! nor break a streak of passes or failures, so that a failure to measure changes nothing.
//!
//! After a restart or a reload, a window may start with a *presumed* conclusion, taken from the
//! earlier process or configuration. The verdict is `Unknown` until a result confirms that
//! conclusion. Refuting it takes as many results as if this window had reached it.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Schedule;

use super::Finding;

/// The verdict on a check.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The target works.
    Pass,
    /// The target could not be measured.
    Unknown,
    /// The target does not work.
    Fail,
}

impl Verdict {
    /// All verdicts.
    pub const ALL: [Verdict; 3] = [Verdict::Pass, Verdict::Unknown, Verdict::Fail];

    /// The verdict as it is written in metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Unknown => "unknown",
            Self::Fail => "fail",
        }
    }
}

/// What a conclusive result, or a streak of them, says about the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Conclusion {
    Pass,
    Fail,
}

/// The recent results of one check, reduced to counters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Window {
    rise: u32,
    fall: u32,
    interval: Duration,
    /// The gap between probes while a failed check has begun to pass.
    rising_gap: Duration,
    /// The gap between probes while a passing check has begun to fail.
    falling_gap: Duration,
    /// The last conclusion from this window's own results.
    concluded: Option<Conclusion>,
    /// The conclusion of an earlier process or configuration.
    presumed: Option<Conclusion>,
    /// See [`Self::is_initialized`].
    is_initialized: bool,
    /// The number of results in a row that contradict [`Self::last_conclusion`].
    contradictions: u32,
    /// The newest failure of a failed check has ended a streak of passes.
    has_relapsed: bool,
    /// The number of Unknown results in a row. Once it has reached `fall`, a pass or a failure
    /// resets it only if that result decides the verdict.
    unknown_streak: u32,
    /// When the first of these Unknown results arrived.
    unknown_since: Option<Mono>,
    /// The description of the newest result.
    newest: String,
    /// The description of the result that decided the verdict.
    reason: String,
}

impl Window {
    /// A window without any results.
    pub fn new(schedule: &Schedule) -> Self {
        Self {
            rise: schedule.rise,
            fall: schedule.fall,
            interval: schedule.interval,
            rising_gap: schedule.rising(),
            falling_gap: schedule.falling(),
            concluded: None,
            presumed: None,
            is_initialized: false,
            contradictions: 0,
            has_relapsed: false,
            unknown_streak: 0,
            unknown_since: None,
            newest: String::new(),
            reason: "not measured yet".to_owned(),
        }
    }

    /// Presumes that the check passes or fails until this window has results of its own.
    pub fn presume(&mut self, passes: bool) {
        self.presumed = Some(if passes {
            Conclusion::Pass
        } else {
            Conclusion::Fail
        });
    }

    /// Records one result, and returns whether the verdict changed.
    pub fn record(&mut self, finding: &Finding, now: Mono) -> bool {
        let before = self.verdict();
        finding.describe().clone_into(&mut self.newest);

        match finding {
            Finding::Pass(description) => self.record_conclusive(Conclusion::Pass, description),
            Finding::Fail(description) => self.record_conclusive(Conclusion::Fail, description),
            Finding::Unknown(description) => self.record_unknown(description, now),
            Finding::Hold(description) => self.record_hold(description),
        }

        self.verdict() != before
    }

    /// Records a failure that has already lasted long enough, so that `fall` does not apply.
    pub fn record_lasting_failure(&mut self, description: &str, now: Mono) {
        self.contradictions = self.contradictions.max(self.fall);
        self.record(&Finding::Fail(description.to_owned()), now);
    }

    fn record_conclusive(&mut self, result: Conclusion, description: &str) {
        self.unknown_since = None;

        if self.last_conclusion().is_some_and(|last| last != result) {
            self.contradictions += 1;
            let needed = match result {
                Conclusion::Pass => self.rise,
                Conclusion::Fail => self.fall,
            };

            if self.contradictions < needed {
                // A verdict of `Unknown` must stay. If the streak were reset, a single failure
                // would restore the earlier `Pass` and bring clients back.
                if self.unknown_streak < self.fall {
                    self.unknown_streak = 0;
                }
                return;
            }
        }

        self.has_relapsed =
            result == Conclusion::Fail && self.has_failed() && self.contradictions > 0;
        self.concluded = Some(result);
        self.contradictions = 0;
        self.unknown_streak = 0;
        self.is_initialized = true;
        description.clone_into(&mut self.reason);
    }

    fn record_unknown(&mut self, description: &str, now: Mono) {
        self.unknown_streak = self.unknown_streak.saturating_add(1);
        self.unknown_since.get_or_insert(now);
        self.is_initialized = true;

        if self.verdict() == Verdict::Unknown {
            description.clone_into(&mut self.reason);
        }
    }

    /// A target that is still recovering keeps its conclusion, and all streaks start again.
    fn record_hold(&mut self, description: &str) {
        self.contradictions = 0;
        self.unknown_streak = 0;
        self.unknown_since = None;
        self.is_initialized = true;
        description.clone_into(&mut self.reason);
    }

    /// The window's own conclusion, or the presumed one until it has its own.
    fn last_conclusion(&self) -> Option<Conclusion> {
        self.concluded.or(self.presumed)
    }

    /// Applies a new schedule after a reload, and keeps the conclusions.
    pub fn rescheduled(mut self, schedule: &Schedule) -> Self {
        self.rise = schedule.rise;
        self.fall = schedule.fall;
        self.interval = schedule.interval;
        self.rising_gap = schedule.rising();
        self.falling_gap = schedule.falling();
        self
    }

    /// The current verdict.
    pub fn verdict(&self) -> Verdict {
        if self.unknown_streak >= self.fall {
            return Verdict::Unknown;
        }

        match self.concluded {
            Some(Conclusion::Pass) => Verdict::Pass,
            Some(Conclusion::Fail) => Verdict::Fail,
            None => Verdict::Unknown,
        }
    }

    /// Whether enough results have arrived for a first verdict, or to say that the target cannot be
    /// measured.
    pub fn is_initialized(&self) -> bool {
        self.is_initialized
    }

    /// Whether the last conclusion was a failure, even if the target cannot be measured now.
    pub fn has_failed(&self) -> bool {
        self.last_conclusion() == Some(Conclusion::Fail)
    }

    /// Whether recent results may soon change the verdict.
    pub fn may_change_soon(&self) -> bool {
        self.contradictions > 0 || self.unknown_streak > 0
    }

    /// How soon to probe again, if a few more results would change the verdict; `None` if the
    /// regular interval is enough. Such early probes end soon, because each result either confirms
    /// the verdict or brings its change nearer.
    pub fn retry_gap(&self) -> Option<Duration> {
        let gap = match self.last_conclusion()? {
            Conclusion::Pass => self.falling_gap,
            // A rate limit passes the regular probe and refuses the early one after it, so early
            // probes would keep the check from ever reaching `rise`.
            Conclusion::Fail if self.has_relapsed => return None,
            Conclusion::Fail => self.rising_gap,
        };

        let is_becoming_unknown =
            self.concluded.is_some() && (1..self.fall).contains(&self.unknown_streak);
        let is_changing = self.contradictions > 0 || is_becoming_unknown;

        (is_changing && gap < self.interval).then_some(gap)
    }

    /// Like [`Self::retry_gap`], for a passing check with failures that the self-check holds back
    /// until it has ruled out a fault of this site. `None` once there are enough failures to change
    /// the verdict.
    pub fn retry_gap_with_pending(&self, pending_failures: u32) -> Option<Duration> {
        let needs_more_failures = self.last_conclusion() == Some(Conclusion::Pass)
            && self.contradictions + pending_failures < self.fall;

        (needs_more_failures && self.falling_gap < self.interval).then_some(self.falling_gap)
    }

    /// For how long the target could not be measured; `None` if the last result was a known one.
    pub fn unknown_for(&self, now: Mono) -> Option<Duration> {
        self.unknown_since.map(|since| now.since(since))
    }

    /// How soon the verdict could change if every coming result contradicted it. Counts regular
    /// intervals only: early probes ([`Self::retry_gap`]) can be faster.
    pub fn could_change_in(&self) -> Duration {
        let needed = match self.concluded {
            Some(Conclusion::Pass) => self.fall,
            Some(Conclusion::Fail) | None => self.rise,
        };
        let missing_results = needed.saturating_sub(self.contradictions).max(1);

        self.interval * missing_results
    }

    /// The reason for the verdict: the description of the result that decided it.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// The description of the newest result, which may not have changed the verdict yet.
    pub fn newest(&self) -> &str {
        &self.newest
    }
}

#[cfg(test)]
mod tests {
    use pointsman_config::Retry;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn window() -> Window {
        Window::new(&Schedule {
            interval: SECOND,
            timeout: SECOND,
            rise: 3,
            fall: 2,
            ..Schedule::DEFAULT
        })
    }

    /// Feeds `p`ass, `f`ail, `u`nknown and `h`old; returns the verdict after each as a capital
    /// letter.
    fn run(window: &mut Window, results: &str) -> String {
        let mut verdicts = String::new();
        for (n, result) in results.chars().enumerate() {
            let description = format!("{result}{n}");
            let finding = match result {
                'p' => Finding::Pass(description),
                'f' => Finding::Fail(description),
                'u' => Finding::Unknown(description),
                _ => Finding::Hold(description),
            };
            window.record(&finding, Mono(SECOND * n as u32));
            verdicts.push(match window.verdict() {
                Verdict::Pass => 'P',
                Verdict::Fail => 'F',
                Verdict::Unknown => 'U',
            });
        }

        verdicts
    }

    #[test]
    fn counts_in_a_row() {
        assert_eq!(run(&mut window(), "pfpffppp"), "PPPPFFFP");
        assert_eq!(run(&mut window(), "fppfppp"), "FFFFFFP");
    }

    #[test]
    fn unknown_neither_adds_nor_breaks() {
        // One unknown between two failures: still two failures in a row.
        assert_eq!(run(&mut window(), "pfuf"), "PPPF");

        // Two unknown results in a row show as unknown until a result confirms the conclusion, or
        // enough refute it.
        assert_eq!(run(&mut window(), "puup"), "PPUP");
        assert_eq!(run(&mut window(), "puuff"), "PPUUF");
        assert_eq!(run(&mut window(), "puufp"), "PPUUP");
        assert_eq!(run(&mut window(), "fuuppp"), "FFUUUP");
        assert_eq!(run(&mut window(), "fuupf"), "FFUUF");

        // Nothing was ever known: the verdict stays unknown, whatever the count.
        assert_eq!(run(&mut window(), "uup"), "UUP");
    }

    #[test]
    fn hold_keeps_what_was_concluded_and_never_counts_as_recovered() {
        assert_eq!(run(&mut window(), "ffpphppp"), "FFFFFFFP");
        assert_eq!(run(&mut window(), "phhh"), "PPPP");
    }

    #[test]
    fn what_was_known_before_takes_as_many_results_to_refute() {
        let presumed = |pass, results: &str| {
            let mut window = window();
            window.presume(pass);
            let verdicts = run(&mut window, results);
            (verdicts, window.is_initialized())
        };
        assert_eq!(presumed(true, "p"), ("P".to_owned(), true));
        assert_eq!(presumed(true, "f"), ("U".to_owned(), false));
        assert_eq!(presumed(true, "fpff"), ("UPPF".to_owned(), true));
        assert_eq!(presumed(true, "ff"), ("UF".to_owned(), true));
        assert_eq!(presumed(true, "fuf"), ("UUF".to_owned(), true));
        assert_eq!(presumed(false, "ppp"), ("UUP".to_owned(), true));
        assert_eq!(presumed(false, "f"), ("F".to_owned(), true));
    }

    #[test]
    fn a_first_result_of_any_kind_ends_the_first_round() {
        for result in ["p", "f", "u", "h"] {
            let mut window = window();
            run(&mut window, result);
            assert!(window.is_initialized(), "{result}");
        }
    }

    #[test]
    fn probes_early_until_the_verdict_is_decided() {
        let rise = Duration::from_millis(100);
        let fall = Duration::from_millis(200);
        let retry = Retry {
            rise,
            fall,
            asked: false,
        };
        let schedule = Schedule {
            interval: SECOND,
            rise: 3,
            fall: 2,
            retry,
            ..Schedule::DEFAULT
        };
        let early_probes = |schedule: &Schedule, results: &str| {
            let mut window = Window::new(schedule);
            let each = results.split_inclusive(|_| true).map(|result| {
                run(&mut window, result);
                match window.retry_gap() {
                    None => '.',
                    Some(gap) if gap == rise => 'r',
                    Some(_) => 'f',
                }
            });
            each.collect::<String>()
        };

        // Whatever the results are, the window soon returns to the regular interval.
        assert_eq!(early_probes(&schedule, "ppfpffppffppp"), "..f.f.rr..rr.");
        assert_eq!(
            early_probes(&schedule, "fpfpppff"),
            ".r....f.",
            "after a failed early probe, the regular ones decide"
        );
        assert_eq!(early_probes(&schedule, "pupuuup"), ".f.f...");
        assert_eq!(
            early_probes(&schedule, "uuu"),
            "...",
            "of what was never known nothing can change"
        );
        let patient = Schedule {
            retry: Retry::NEVER,
            ..schedule
        };
        assert_eq!(early_probes(&patient, "ppfpffpppp"), "..........");
    }

    #[test]
    fn computes_when_the_verdict_could_change() {
        let mut window = window();
        run(&mut window, "p");
        assert_eq!(window.could_change_in(), SECOND * 2);
        run(&mut window, "f");
        assert_eq!(window.could_change_in(), SECOND);
        assert!(window.may_change_soon());
        run(&mut window, "f");
        assert_eq!(
            (window.could_change_in(), window.may_change_soon()),
            (SECOND * 3, false)
        );
        run(&mut window, "pp");
        assert_eq!(window.could_change_in(), SECOND);
    }
}
