//! What is known of one target: when it answered, and how its silences and failures add up.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, RegionId};

use crate::probe_targets::Target;

/// A target that was silent for longer than this while others of its failure domain answered is
/// broken itself, so its silence says nothing about the domain.
const BROKEN_AFTER: Duration = Duration::from_secs(600);

/// A target, identified by what probes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProbeSource {
    /// A check.
    Check(CheckId),
    /// The voters of a group that are in one region.
    Voters(GroupId, RegionId),
}

/// The outcome of a probe, as far as the self-check is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeEcho {
    /// No answer.
    Silence,
    /// An answer that makes the target fail, such as a refused connection.
    Failure,
    /// Any other answer.
    Answer,
}

/// Consecutive answered failures of a target, including any silences between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureRun {
    /// When the first of the failed probes started.
    pub since: Mono,
    pub count: u32,
    /// A quorum of the anchors passed from before the first failure until after it, so the failures
    /// do not come from a middlebox.
    pub is_confirmed: bool,
}

/// Voters that are silent round after round.
#[derive(Clone, Copy, Debug)]
pub(super) struct SilentVoters {
    /// When the first round started whose silence another failure domain can still confirm.
    pub since: Mono,
    /// The silence has counted in an earlier round, so this site's uplink did not cause it.
    pub is_confirmed: bool,
}

/// One target and its newest results.
#[derive(Clone, Copy, Debug)]
pub(super) struct TargetState {
    pub target: Target,
    /// When the newest answer arrived.
    pub last_answer: Option<Mono>,
    /// When the probe started that brought the newest answer.
    pub last_answered_probe: Option<Mono>,
    pub failure_run: Option<FailureRun>,
    /// Since when the target has answered every probe; `None` if the newest probe was silent.
    pub answering_since: Option<Mono>,
    /// The number of silent probes since the target's failure domain last answered.
    pub silences: u32,
    /// When the first of these silent probes started.
    pub silent_since: Option<Mono>,
    /// Set only for voters.
    pub silent_voters: Option<SilentVoters>,
}

impl TargetState {
    pub fn new(target: Target) -> Self {
        Self {
            target,
            last_answer: None,
            last_answered_probe: None,
            failure_run: None,
            answering_since: None,
            silences: 0,
            silent_since: None,
            silent_voters: None,
        }
    }

    pub fn record_answer(&mut self, started: Mono, now: Mono) {
        self.last_answer = Some(now);
        self.last_answered_probe = Some(started);
        self.answering_since.get_or_insert(now);
        self.silent_voters = None;
        self.clear_silences();
    }

    pub fn count_silence(&mut self, started: Mono) {
        self.silences = self.silences.saturating_add(1);
        self.silent_since.get_or_insert(started);
    }

    pub fn clear_silences(&mut self) {
        self.silences = 0;
        self.silent_since = None;
    }

    /// Whether the target was silent `fall` times in a row.
    pub fn has_failed_by_silence(&self) -> bool {
        self.silences >= self.target.fall
    }

    /// Whether the target has answered every probe from `moment`, or earlier, until now.
    pub fn has_answered_all_since(&self, moment: Mono) -> bool {
        self.answering_since.is_some_and(|since| since <= moment)
    }

    /// Since when this target alone shows its failure domain to be dark; `None` if it does not.
    pub fn shows_dark_since(&self, domain_last_answer: Option<Mono>) -> Option<Mono> {
        if !self.has_failed_by_silence() {
            return None;
        }

        // A target that has never answered, or not for a long time, while the rest of its domain
        // did, is broken itself.
        if let Some(domain_answer) = domain_last_answer
            && self
                .last_answer
                .is_none_or(|answer| domain_answer.since(answer) > BROKEN_AFTER)
        {
            return None;
        }

        self.silent_since
    }

    /// The run of failures, if it is long enough for a verdict but may come from a middlebox.
    pub fn disputed_failures(&self) -> Option<FailureRun> {
        self.failure_run
            .filter(|run| run.count >= self.target.fall && !run.is_confirmed)
    }
}
