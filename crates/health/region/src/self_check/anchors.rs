//! Whether the quorum of the anchors passes, and whether it passed at an earlier moment.

use pointsman_base::Mono;

use super::SelfCheckState;
use super::target::TargetState;

impl SelfCheckState {
    pub(super) fn anchor_states(&self) -> impl Iterator<Item = &TargetState> {
        self.anchors
            .iter()
            .filter_map(|source| self.states.get(source))
    }

    /// Whether a quorum of the anchors meets a condition; `false` if there are no anchors.
    pub(super) fn anchor_quorum(&self, condition: impl Fn(&TargetState) -> bool) -> bool {
        let Some(quorum) = self.targets.anchors else {
            return false;
        };

        let count = self
            .anchor_states()
            .filter(|anchor| condition(anchor))
            .count();
        count >= quorum.at_least
    }

    /// Since when too few anchors pass for their quorum; `None` if enough do.
    pub(super) fn anchors_dark_since(&self) -> Option<Mono> {
        let quorum = self.targets.anchors?;
        let mut failure_times: Vec<Mono> = self
            .anchor_states()
            .filter(|anchor| anchor.has_failed_by_silence())
            .filter_map(|anchor| anchor.silent_since)
            .collect();
        failure_times.sort_unstable();

        // The quorum ended with the first failure beyond those that it tolerates.
        let tolerated_failures = quorum.count - quorum.at_least;
        failure_times.get(tolerated_failures).copied()
    }

    /// Whether the anchors decide about a silence that began at `started`. They do not if they had
    /// lost their quorum long before, because that loss says nothing about the silence.
    pub(super) fn anchors_decide(&self, started: Mono) -> bool {
        if self.targets.anchors.is_none() {
            return false;
        }

        self.anchors_dark_since()
            .is_none_or(|dark_since| dark_since + self.together_within >= started)
    }

    /// Whether the anchors' quorum has passed from before `moment` until after it.
    pub(super) fn anchors_passed_around(&self, moment: Mono) -> bool {
        self.anchor_quorum(|anchor| {
            anchor.has_answered_all_since(moment) && anchor.last_answered_probe >= Some(moment)
        })
    }

    /// Whether the anchors' quorum passes now, but has not passed all the time since `moment`.
    pub(super) fn anchors_recovered_since(&self, moment: Mono) -> bool {
        !self.anchor_quorum(|anchor| anchor.has_answered_all_since(moment))
            && self.anchor_quorum(|anchor| anchor.answering_since.is_some())
    }
}
