//! What is known of one failure domain: a region, or several regions that are probed at one
//! address.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;

use super::target::{ProbeEcho, ProbeSource, TargetState};

/// If answered probes started at most this far apart, the domain was reachable throughout, even if
/// some of its targets were silent.
const ANSWER_GAP_MAX: Duration = Duration::from_secs(1);

/// A series of answered probes whose starts are at most [`ANSWER_GAP_MAX`] apart.
#[derive(Clone, Copy, Debug)]
struct AnswerRun {
    first_started: Mono,
    last_started: Mono,
}

/// One failure domain and the newest results of its targets.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureDomain {
    /// The names of the domain's regions, for messages.
    pub name: String,
    /// When one of the targets last answered.
    pub last_answer: Option<Mono>,
    /// The target that answered last.
    pub last_responder: Option<ProbeSource>,
    /// The newest run of answered probes.
    answer_run: Option<AnswerRun>,
    /// The start of the newest probe whose answer was not a failure.
    pub last_passed_probe: Option<Mono>,
    /// The targets that were silent since the domain last answered.
    pub silent_targets: BTreeSet<ProbeSource>,
    /// Since when the domain is dark. This is updated with each result rather than computed on
    /// demand, because a domain may have thousands of targets.
    pub dark_since: Option<Mono>,
}

impl FailureDomain {
    pub fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Records a target's answer to a probe that started at `started`. Returns the targets whose
    /// earlier silences no longer count.
    pub fn record_answer(
        &mut self,
        source: ProbeSource,
        echo: ProbeEcho,
        started: Mono,
        now: Mono,
    ) -> BTreeSet<ProbeSource> {
        self.last_answer = Some(now);
        self.last_responder = Some(source);
        if echo != ProbeEcho::Failure {
            self.last_passed_probe = self.last_passed_probe.max(Some(started));
        }

        if let Some(run) = &mut self.answer_run
            && started.since(run.last_started) <= ANSWER_GAP_MAX
        {
            run.last_started = run.last_started.max(started);
        } else {
            self.answer_run = Some(AnswerRun {
                first_started: started,
                last_started: started,
            });
        }

        self.dark_since = None;
        std::mem::take(&mut self.silent_targets)
    }

    /// Records that a target was silent while no other target of the domain answered.
    pub fn record_silence(&mut self, source: ProbeSource, state: &TargetState) {
        self.silent_targets.insert(source);

        if let Some(since) = state.shows_dark_since(self.last_answer) {
            let earliest = self.dark_since.get_or_insert(since);
            *earliest = since.min(*earliest);
        }
    }

    /// Adds the results that one of the domain's targets had before a reload.
    pub fn inherit(&mut self, source: ProbeSource, state: &TargetState) {
        self.last_answer = self.last_answer.max(state.last_answer);
        if state.failure_run.is_none() {
            self.last_passed_probe = self.last_passed_probe.max(state.last_answered_probe);
        }
        if state.silences > 0 {
            self.silent_targets.insert(source);
        }
    }

    pub fn has_answered_after(&self, moment: Mono) -> bool {
        self.last_answer > Some(moment)
    }

    /// Whether the newest run of answers began no later than `moment` and went on after it.
    pub fn has_answered_throughout(&self, moment: Mono) -> bool {
        self.has_answered_after(moment)
            && self
                .answer_run
                .is_some_and(|run| run.first_started <= moment)
    }

    /// Whether the domain has answered after `moment`, and has not gone dark again.
    pub fn has_recovered_since(&self, moment: Mono) -> bool {
        self.has_answered_after(moment) && self.dark_since.is_none()
    }
}
