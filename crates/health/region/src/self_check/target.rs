//! What is known of one target: when it answered, and how its silences and failures add up.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, RegionId};

use crate::probe_targets::Target;

/// A target that was silent for this long while others of its failure domain answered is broken
/// itself.
const CHRONIC: Duration = Duration::from_secs(600);

/// A target, identified by what probes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProbeSource {
    /// A check.
    Check(CheckId),
    /// The voters of a group that lie in a region.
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

/// Failures in a row that were answered, and the silences between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failing {
    /// When the probe started that brought the first of them.
    pub since: Mono,
    pub count: u32,
    /// A quorum of the anchors passed from before the first failure until after it, so the failures
    /// do not come from a middlebox.
    pub own: bool,
}

/// Voters that are silent round after round.
#[derive(Clone, Copy, Debug)]
pub(super) struct SilentVoters {
    /// When the first round started whose silence another failure domain can still confirm.
    pub since: Mono,
    /// Another failure domain has confirmed the silence: our uplink works.
    pub own: bool,
}

/// One target and its newest results.
#[derive(Clone, Copy, Debug)]
pub(super) struct TargetState {
    pub target: Target,
    /// When its newest answer arrived.
    pub answered: Option<Mono>,
    /// When the probe started that brought its newest answer.
    pub asked: Option<Mono>,
    pub failing: Option<Failing>,
    /// Since when every probe of it was answered.
    pub streak: Option<Mono>,
    /// Silences since its failure domain last answered.
    pub silences: u32,
    /// When the first of these silent probes started.
    pub since: Option<Mono>,
    /// Set only for voters.
    pub silent_voters: Option<SilentVoters>,
}

impl TargetState {
    pub fn new(target: Target) -> Self {
        Self {
            target,
            answered: None,
            asked: None,
            failing: None,
            streak: None,
            silences: 0,
            since: None,
            silent_voters: None,
        }
    }

    /// Since when this target alone shows its failure domain to be dark; `None` if it does not.
    /// `heard`: when the domain last answered.
    pub fn dark(&self, heard: Option<Mono>) -> Option<Mono> {
        let is_credible = match (heard, self.answered) {
            (None, _) => true,
            (Some(heard), Some(answered)) => heard.since(answered) <= CHRONIC,
            (Some(_), None) => false,
        };
        if is_credible && self.silences >= self.target.fall {
            self.since
        } else {
            None
        }
    }

    /// Failures that are enough for a verdict, but may come from a middlebox.
    pub fn disputed_failure(&self) -> Option<Failing> {
        self.failing
            .filter(|failing| failing.count >= self.target.fall && !failing.own)
    }
}
