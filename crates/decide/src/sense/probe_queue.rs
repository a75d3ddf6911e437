//! The queue of targets to probe early.

use std::collections::BTreeMap;

use pointsman_base::Mono;
use pointsman_health::Target;
use pointsman_region::Source;

/// Targets to probe early, and when. Emptied by `HealthTracker::looks`.
#[derive(Clone, Default, Debug)]
pub(super) struct EarlyProbes(pub(super) BTreeMap<Target, Mono>);

impl EarlyProbes {
    /// Has a target probed at this time or sooner.
    pub(super) fn want(&mut self, target: Target, at: Mono) {
        self.0.entry(target).and_modify(|known| *known = at.min(*known)).or_insert(at);
    }

    /// Has these targets probed now: their answers decide what a doubtful result of another one means.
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
