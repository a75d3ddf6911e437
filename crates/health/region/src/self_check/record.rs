//! Records the outcome of each probe in the state of its target and of its failure domain.

use pointsman_base::Mono;

use super::SelfCheckState;
use super::target::{FailureRun, ProbeEcho, ProbeSource};
use crate::probe_targets::TargetOwner;

impl SelfCheckState {
    /// Records the outcome of a probe that started at `started` and has just ended.
    pub(super) fn record(
        &mut self,
        source: ProbeSource,
        echo: ProbeEcho,
        started: Mono,
        now: Mono,
    ) {
        self.update_failure_run(source, echo, started);

        match echo {
            ProbeEcho::Answer | ProbeEcho::Failure => {
                self.record_answer(source, echo, started, now);
            }
            ProbeEcho::Silence => self.record_silence(source, started),
        }
    }

    fn record_answer(&mut self, source: ProbeSource, echo: ProbeEcho, started: Mono, now: Mono) {
        let Some(state) = self.states.get_mut(&source) else {
            return;
        };
        state.record_answer(started, now);

        let TargetOwner::FailureDomain(id) = state.target.owner else {
            return;
        };
        self.answering_domains.entry(id).or_insert(now);

        // The failure domain is reachable, so the silences of its other targets no longer count
        // towards making it dark.
        let silent_targets = self.domains[id].record_answer(source, echo, started, now);
        for silent in silent_targets {
            if let Some(state) = self.states.get_mut(&silent) {
                state.clear_silences();
            }
        }
    }

    fn record_silence(&mut self, source: ProbeSource, started: Mono) {
        let Some(state) = self.states.get_mut(&source) else {
            return;
        };
        let was_answering = state.answering_since.take().is_some();

        let TargetOwner::FailureDomain(id) = state.target.owner else {
            state.count_silence(started);
            return;
        };
        let domain = &mut self.domains[id];

        // Among thousands of targets, some are silent at any time. That is no gap in the domain's
        // answers if its other targets answered throughout the probe. A target that was already
        // silent is no new gap either.
        if was_answering && !domain.has_answered_throughout(started) {
            self.answering_domains.remove(&id);
        }

        if domain.has_answered_after(started) {
            return;
        }

        state.count_silence(started);
        domain.record_silence(source, state);
    }

    /// Counts a target's answered failures in a row, so that their beginning can be compared with
    /// the time when the anchors failed.
    fn update_failure_run(&mut self, source: ProbeSource, echo: ProbeEcho, started: Mono) {
        let Some(state) = self.states.get(&source) else {
            return;
        };
        let owner = state.target.owner;
        let previous = state.failure_run;
        if self.targets.anchors.is_none() || owner == TargetOwner::Anchor {
            return;
        }

        let counts_as_failure = match echo {
            ProbeEcho::Answer => false,
            ProbeEcho::Failure => true,
            // The silence of a directly probed target makes its failure domain dark, so here it
            // only continues a run. A bad indirect report does not, so it may also begin a run.
            ProbeEcho::Silence => previous.is_some() || matches!(owner, TargetOwner::Indirect(_)),
        };
        let run = counts_as_failure.then(|| self.extended_failure_run(previous, started));

        if let Some(previous) = previous {
            self.disputed_failures.remove(&(previous.since, source));
        }
        if let Some(state) = self.states.get_mut(&source) {
            state.failure_run = run;
            if let Some(disputed) = state.disputed_failures() {
                self.disputed_failures.insert((disputed.since, source));
            }
        }
    }

    /// The run of failures after one more failure, whose probe started at `started`.
    fn extended_failure_run(&self, previous: Option<FailureRun>, started: Mono) -> FailureRun {
        // Failures that were answered while the anchors did not pass prove nothing. The count
        // therefore restarts when the anchors are back, unless the run was confirmed earlier.
        if let Some(run) = previous
            && (run.is_confirmed || !self.anchors_recovered_since(run.since))
        {
            return FailureRun {
                since: run.since,
                count: run.count.saturating_add(1),
                is_confirmed: run.is_confirmed || self.anchors_passed_around(run.since),
            };
        }

        FailureRun {
            since: started,
            count: 1,
            is_confirmed: false,
        }
    }
}
