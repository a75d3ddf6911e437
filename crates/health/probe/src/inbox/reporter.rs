//! One `push` target and its last report.

use std::time::Duration;

use pointsman_base::{CheckId, Mono, RegionId, show_span};
use pointsman_check::Finding;
use pointsman_config::{PushCheck, Silence};

use super::push::PushReport;
use super::refused::{Refusals, show_age};

/// Minimum time between two reports of one target.
pub(super) const GAP_MIN: Duration = Duration::from_millis(100);

/// A reporter of the current configuration.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    pub(super) check: CheckId,
    /// The check's name as shown in `status`.
    pub(super) shown: String,
    pub(super) region: RegionId,
    pub(super) rule: PushCheck,
    pub(super) known: Memory,
}

/// What is kept of a reporter when the configuration changes.
#[derive(Clone, Debug)]
pub(super) struct Memory {
    /// Since when reports are accepted from it.
    since: Mono,
    newest: Option<Newest>,
    /// The greatest sequence number that was accepted.
    sequence: Option<u64>,
    outdated_run: Option<OutdatedRun>,
    pub(super) refused: Refusals,
}

impl Memory {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            since: now,
            newest: None,
            sequence: None,
            outdated_run: None,
            refused: Refusals::default(),
        }
    }

    /// When the newest report arrived.
    pub(super) fn newest_at(&self) -> Option<Mono> {
        self.newest.as_ref().map(|newest| newest.at)
    }
}

/// The newest accepted report.
#[derive(Clone, Debug)]
struct Newest {
    at: Mono,
    description: String,
}

/// A run of reports that were refused as outdated since the last accepted one, each with a greater
/// sequence number than the one before.
///
/// Late or repeated deliveries do not form a long run. If a run lasts for a whole ttl while nothing
/// newer arrives, the reporter has restarted its sequence: its clock was ahead and has been
/// corrected, or its counter was lost.
#[derive(Clone, Copy, Debug)]
struct OutdatedRun {
    since: Mono,
    at: Mono,
    sequence: Option<u64>,
}

/// Whether a reporter has a valid report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Validity {
    /// Its last report is valid, or the first one after the start may still come.
    Valid,
    /// It has no valid report.
    Silent {
        description: String,
        /// The silence counts as a failure of the target.
        fails: bool,
    },
}

impl Reporter {
    /// Age of the newest report; `None` if there is none.
    pub(super) fn age(&self, now: Mono) -> Option<Duration> {
        self.known
            .newest
            .as_ref()
            .map(|newest| now.since(newest.at))
    }

    /// Checks whether a report may be accepted.
    pub(super) fn may_report(
        &mut self,
        message: &PushReport,
        now: Mono,
    ) -> Result<(), InboxRefusal> {
        // Once a reporter has sent sequence numbers, a report without one may be an old one.
        if let Some(newest) = self.known.sequence
            && message.sequence.is_none_or(|sequence| sequence <= newest)
            && !self.has_restarted_sequence(message.sequence, now)
        {
            return Err(InboxRefusal::Replayed {
                newest,
                ttl: self.rule.ttl,
            });
        }
        match self.age(now) {
            Some(age) if age < GAP_MIN => Err(InboxRefusal::TooSoon),
            _ => Ok(()),
        }
    }

    /// Whether a report that looks old comes from a reporter that has restarted its count (see
    /// [`OutdatedRun`]).
    fn has_restarted_sequence(&mut self, sequence: Option<u64>, now: Mono) -> bool {
        let continues =
            |row: &OutdatedRun| sequence > row.sequence && now.since(row.at) <= self.rule.ttl;
        let since = self
            .known
            .outdated_run
            .filter(continues)
            .map_or(now, |row| row.since);
        self.known.outdated_run = Some(OutdatedRun {
            since,
            at: now,
            sequence,
        });
        now.since(since) > self.rule.ttl
    }

    /// Accepts a report and returns its finding.
    pub(super) fn take(&mut self, message: &PushReport, now: Mono) -> Finding {
        let finding = message.finding();
        self.known.newest = Some(Newest {
            at: now,
            description: finding.describe().to_owned(),
        });
        self.known.sequence = message.sequence.or(self.known.sequence);
        self.known.outdated_run = None;
        self.known.refused.forget();
        finding
    }

    /// Whether the reporter has a valid report. `awake`: since when this process has run without a
    /// break.
    pub(super) fn validity(&self, awake: Mono, now: Mono) -> Validity {
        let responded = self
            .known
            .newest
            .as_ref()
            .map_or(self.known.since, |newest| newest.at);
        let silent = now.since(responded);

        // After the start the first report may still come, unless reports have already been
        // refused.
        let is_refused = self.known.newest.is_none() && !self.known.refused.is_empty();
        let is_over = now.since(responded.max(awake)) > self.rule.ttl;
        if !is_over && !is_refused {
            return Validity::Valid;
        }

        let silent = show_age(silent);
        let ttl = show_span(self.rule.ttl);
        let mut description = match &self.known.newest {
            Some(newest) => {
                format!(
                    "no report for {silent} (a report is valid for {ttl}); the last one {}",
                    newest.description
                )
            }
            None => {
                format!("no report yet, {silent} after the start (a report is valid for {ttl})")
            }
        };

        description.push_str(&self.known.refused.describe(now));

        // The reporter is alive and presents the right token: whatever is wrong, it is not silent.
        let is_reporting = self
            .known
            .outdated_run
            .is_some_and(|row| now.since(row.at) <= self.rule.ttl);
        Validity::Silent {
            description,
            fails: is_over && !is_reporting && self.rule.silence == Silence::Fail,
        }
    }
}

/// Why a report or a notification was not accepted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InboxRefusal {
    /// No report is expected under that name, or not any more.
    #[error("no reports are expected under that name")]
    Unexpected,
    /// The daemon is stopping, or hands over to another process.
    #[error("this daemon is stopping, or handing over to a new process; send the request again")]
    Closed,
    /// Reports arrive faster than they are processed.
    #[error("the daemon is too busy; send it again")]
    Busy,
    /// The previous report arrived less than `GAP_MIN` ago.
    #[error(
        "the previous report came less than {}ms ago; send it again in a moment",
        GAP_MIN.as_millis()
    )]
    TooSoon,
    /// The report is older than one that was accepted, or the same again.
    #[error(
        "a report of sequence {newest} was accepted already: each must have a greater one. If your \
         sequence has started again from a smaller number, keep sending: it is accepted once it \
         has grown for {}", show_span(*ttl)
    )]
    Replayed {
        /// The greatest sequence number that was accepted.
        newest: u64,
        /// How long a report stays valid.
        ttl: Duration,
    },
}

impl InboxRefusal {
    /// The reason as one word, for metric labels.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Unexpected => "unexpected",
            Self::Closed => "closed",
            Self::Busy => "busy",
            Self::TooSoon => "too_soon",
            Self::Replayed { .. } => "replayed",
        }
    }
}
