//! Rise and fall: how many equal results in a row change a check's verdict.
//!
//! ```text
//!              fall × Fail
//!      ┌──────┐ ───────────► ┌──────┐
//!      │ Pass │              │ Fail │      the first Pass or Fail ever is believed at once
//!      └──────┘ ◄─────────── └──────┘
//!              rise × Pass
//! ```
//! `fall` Unknown results in a row make the verdict `Unknown`. The conclusion from before is kept
//! and applies again as soon as a result confirms it. Unknown results neither add to a streak nor
//! break one, so that what could not be measured changes nothing.
//!
//! What an earlier process or configuration concluded is presumed: the verdict is `Unknown` until a
//! result confirms it, and refuting it takes as many results as if it had been measured here.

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

/// The recent results of one check, reduced to counters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Window {
    rise: u32,
    fall: u32,
    interval: Duration,
    /// Gaps between probes while results contradict the verdict: `rising` if they would make it
    /// pass, `falling` if they would make it fail.
    rising: Duration,
    falling: Duration,
    /// The last conclusion: `true` is Pass, `false` is Fail; `None` before the first known result.
    known: Option<bool>,
    /// The conclusion of an earlier process or configuration.
    presumed: Option<bool>,
    /// Enough results have arrived for a first verdict, or to say that the target cannot be
    /// measured.
    seen: bool,
    /// Results in a row that contradict `known`, or `presumed` if nothing is known yet.
    against: u32,
    /// Unknown results in a row. From `fall` on, only a result that decides the verdict resets it.
    unknown: u32,
    /// When the first of these Unknown results arrived.
    unknown_since: Option<Mono>,
    /// Descriptions of the newest result, and of the result that decided the verdict.
    newest: String,
    reason: String,
}

impl Window {
    /// A window without any results.
    pub fn new(schedule: &Schedule) -> Self {
        Self {
            rise: schedule.rise,
            fall: schedule.fall,
            interval: schedule.interval,
            rising: schedule.rising(),
            falling: schedule.falling(),
            known: None,
            presumed: None,
            seen: false,
            against: 0,
            unknown: 0,
            unknown_since: None,
            newest: String::new(),
            reason: "not measured yet".to_owned(),
        }
    }

    /// Presumes that the check passes or fails until this window has results of its own.
    pub fn presume(&mut self, pass: bool) {
        self.presumed = Some(pass);
    }

    /// Adds one result; returns whether the verdict changed.
    pub fn take(&mut self, finding: &Finding, now: Mono) -> bool {
        let before = self.verdict();
        finding.describe().clone_into(&mut self.newest);
        match finding {
            Finding::Pass(description) => self.result(true, description),
            Finding::Fail(description) => self.result(false, description),
            Finding::Unknown(description) => {
                self.unknown = self.unknown.saturating_add(1);
                self.unknown_since.get_or_insert(now);
                if self.verdict() == Verdict::Unknown {
                    description.clone_into(&mut self.reason);
                }
            }
            Finding::Hold(description) => {
                self.clear_unknown();
                self.against = 0;
                description.clone_into(&mut self.reason);
            }
        }

        self.seen |=
            self.known.is_some() || matches!(finding, Finding::Unknown(_) | Finding::Hold(_));
        self.verdict() != before
    }

    fn result(&mut self, pass: bool, description: &str) {
        let unknown = self.unknown;
        self.clear_unknown();
        let needed = if pass { self.rise } else { self.fall };
        let believed = self.known.or(self.presumed);
        if believed != Some(pass) {
            self.against += 1;
            if believed.is_some() && self.against < needed {
                // Otherwise a failure would turn `Unknown` into `Pass`, and bring clients back.
                if unknown >= self.fall {
                    self.unknown = unknown;
                }
                return;
            }
        }

        self.known = Some(pass);
        self.against = 0;
        description.clone_into(&mut self.reason);
    }

    fn clear_unknown(&mut self) {
        self.unknown = 0;
        self.unknown_since = None;
    }

    /// Keeps the conclusions and applies a new schedule (on reload).
    pub fn rescheduled(mut self, schedule: &Schedule) -> Self {
        self.rise = schedule.rise;
        self.fall = schedule.fall;
        self.interval = schedule.interval;
        self.rising = schedule.rising();
        self.falling = schedule.falling();
        self
    }

    /// The current verdict.
    pub fn verdict(&self) -> Verdict {
        match self.known {
            Some(_) if self.unknown >= self.fall => Verdict::Unknown,
            Some(true) => Verdict::Pass,
            Some(false) => Verdict::Fail,
            None => Verdict::Unknown,
        }
    }

    /// Whether enough results have arrived for a first verdict, or to say that the target cannot be
    /// measured.
    pub fn seen(&self) -> bool {
        self.seen
    }

    /// Whether the last conclusion was a failure, even if the target cannot be measured now.
    pub fn has_failed(&self) -> bool {
        self.known.or(self.presumed) == Some(false)
    }

    /// Whether recent results may soon change the verdict.
    pub fn may_change_soon(&self) -> bool {
        self.against > 0 || self.unknown > 0
    }

    /// How soon to probe again, if a few more results would change the verdict; `None` if the
    /// regular interval is enough. Such early probes end soon: each result either confirms the
    /// verdict or brings the other one nearer.
    pub fn again_in(&self) -> Option<Duration> {
        let hides = self.known.is_some() && (1..self.fall).contains(&self.unknown);
        let gap = if self.known.or(self.presumed)? {
            self.falling
        } else {
            self.rising
        };
        (gap < self.interval && (self.against > 0 || hides)).then_some(gap)
    }

    /// Like [`again_in`](Self::again_in), while `waiting` failures are held back until the
    /// self-check has ruled out a fault of our own site. `None` once there are enough of them to
    /// change the verdict.
    pub fn doubted_in(&self, waiting: u32) -> Option<Duration> {
        let falls = self.known.or(self.presumed)? && self.against + waiting < self.fall;
        (falls && self.falling < self.interval).then_some(self.falling)
    }

    /// For how long the target could not be measured; `None` if the last result was a known one.
    pub fn unknown_for(&self, now: Mono) -> Option<Duration> {
        self.unknown_since.map(|since| now.since(since))
    }

    /// How soon the verdict could change if every coming result contradicted it. Counts regular
    /// intervals only: early probes ([`again_in`](Self::again_in)) can be faster.
    pub fn could_change_in(&self) -> Duration {
        let needed = if self.known == Some(true) {
            self.fall
        } else {
            self.rise
        };
        self.interval * needed.saturating_sub(self.against).max(1)
    }

    /// The reason for the verdict: the description of the result that decided it.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// The explanation of the newest result, which may not have changed the verdict yet.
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
            window.take(&finding, Mono(SECOND * n as u32));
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
            (verdicts, window.seen())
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
            assert!(window.seen(), "{result}");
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
                match window.again_in() {
                    None => '.',
                    Some(gap) if gap == rise => 'r',
                    Some(_) => 'f',
                }
            });
            each.collect::<String>()
        };

        // Whatever the results are, the window soon returns to the regular interval.
        assert_eq!(early_probes(&schedule, "ppfpffppfppp"), "..f.f.rr.rr.");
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
