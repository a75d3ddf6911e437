//! The queue of targets to probe early.

use std::collections::BTreeMap;

use pointsman_base::Mono;
use pointsman_check::{ProbeCause, Target};
use pointsman_region::ProbeSource;

/// Targets to probe early, and when. Emptied by `HealthTracker::take_early_probes`.
#[derive(Clone, Default, Debug)]
pub(super) struct EarlyProbes(pub(super) BTreeMap<Target, (Mono, ProbeCause)>);

impl EarlyProbes {
    /// Schedules a probe of a target at this time or sooner.
    pub(super) fn want(&mut self, target: Target, at: Mono) {
        self.add(target, at, ProbeCause::Retry);
    }

    /// Like [`Self::want`], for a probe that no verdict waits for.
    pub(super) fn hint(&mut self, target: Target, at: Mono) {
        self.add(target, at, ProbeCause::Hint);
    }

    pub(super) fn add(&mut self, target: Target, at: Mono, cause: ProbeCause) {
        let known = self.0.entry(target).or_insert((at, cause));
        *known = (at.min(known.0), cause.min(known.1));
    }

    /// Schedules probes of these targets now. Their results decide what a doubtful result of
    /// another target means.
    pub(super) fn ask(&mut self, sources: Vec<ProbeSource>, now: Mono) {
        for source in sources {
            let target = match source {
                ProbeSource::Check(check) => Target::Check(check),
                ProbeSource::Voters(group, _) => Target::Group(group),
            };
            self.want(target, now);
        }
    }
}
