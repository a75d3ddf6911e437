//! The queue of targets to probe early.

use std::collections::BTreeMap;

use pointsman_base::Mono;
use pointsman_check::{EarlyProbe, ProbeCause, Target};
use pointsman_region::ProbeSource;

/// The early probes that were requested, at most one for each target.
#[derive(Clone, Default, Debug)]
pub(super) struct EarlyProbes(BTreeMap<Target, EarlyProbe>);

impl EarlyProbes {
    /// Requests a probe at this time or sooner. If the target is already queued, the earlier time
    /// and the more important cause apply.
    pub(super) fn add(&mut self, target: Target, at: Mono, cause: ProbeCause) {
        let probe = self
            .0
            .entry(target)
            .or_insert(EarlyProbe { target, at, cause });
        probe.at = probe.at.min(at);
        probe.cause = probe.cause.min(cause);
    }

    /// Requests a probe that a verdict waits for.
    pub(super) fn add_retry(&mut self, target: Target, at: Mono) {
        self.add(target, at, ProbeCause::Retry);
    }

    /// Requests a probe that no verdict waits for.
    pub(super) fn add_hint(&mut self, target: Target, at: Mono) {
        self.add(target, at, ProbeCause::Hint);
    }

    /// Requests a probe whose result decides whether a pending failure counts.
    pub(super) fn add_confirmation(&mut self, source: ProbeSource, at: Mono) {
        let target = match source {
            ProbeSource::Check(check) => Target::Check(check),
            ProbeSource::Voters(group, _) => Target::Group(group),
        };
        self.add_retry(target, at);
    }

    /// Empties the queue.
    pub(super) fn take(&mut self) -> impl Iterator<Item = EarlyProbe> {
        std::mem::take(&mut self.0).into_values()
    }
}
