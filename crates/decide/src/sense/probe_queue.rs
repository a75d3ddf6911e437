//! The queue of targets to probe early.

use std::collections::BTreeMap;

use pointsman_base::Mono;
use pointsman_health::Target;
use pointsman_region::Source;

/// Targets to probe early, and when. Emptied by `HealthTracker::take_early_probes`.
#[derive(Clone, Default, Debug)]
pub(super) struct EarlyProbes(pub(super) BTreeMap<Target, Mono>);

impl EarlyProbes {
    /// Schedules a probe of a target at this time or sooner.
    pub(super) fn want(&mut self, target: Target, at: Mono) {
        self.0.entry(target).and_modify(|known| *known = at.min(*known)).or_insert(at);
    }

    /// Schedules probes of these targets now. Their results decide what a doubtful result of another target means.
    pub(super) fn ask(&mut self, sources: Vec<Source>, now: Mono) {
        for source in sources {
            let target = match source {
                Source::Check(check) => Target::Check(check),
                Source::Voters(group, _) => Target::Group(group),
            };
            self.want(target, now);
        }
    }
}
