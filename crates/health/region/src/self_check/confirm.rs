//! Decides whether a silence or an answered failure is caused by the target rather than by this
//! site's uplink. Such a result is *confirmed*.
//!
//! The *references* of a target are the targets whose answers can confirm its results: the anchors
//! while they decide, and otherwise the other failure domains.

use std::cmp::Reverse;
use std::time::Duration;

use pointsman_base::Mono;

use super::SelfCheckState;
use super::target::{ProbeSource, SilentVoters};
use crate::probe_targets::TargetOwner;

/// The number of failure domains that are probed early to confirm a silence. One answer is enough.
const EARLY_DOMAINS_MAX: usize = 2;

/// The period up to now in which a reference has answered without a gap.
#[derive(Clone, Copy)]
struct AnswerPeriod {
    since: Mono,
    last_answer: Option<Mono>,
}

impl SelfCheckState {
    /// Whether an answered failure, whose probe started at `started`, comes from the target rather
    /// than from a middlebox.
    pub(super) fn is_confirmed_failure(&self, source: ProbeSource, started: Mono) -> bool {
        let Some(state) = self.states.get(&source) else {
            return true;
        };

        // Only anchors can reveal a middlebox, and only for the targets of a failure domain.
        let is_of_domain = matches!(state.target.owner, TargetOwner::FailureDomain(_));
        if self.targets.anchors.is_none() || !is_of_domain {
            return true;
        }

        if state.failure_run.is_some_and(|run| run.is_confirmed) {
            return true;
        }
        if self.blindness.is_some() {
            return false;
        }

        let failing_since = state.failure_run.map_or(started, |run| run.since);
        !self.anchors_decide(failing_since)
            || self.anchors_passed_around(failing_since)
            || self.anchors_passed_around(started)
    }

    /// Whether a target began to fail when the anchors lost their quorum.
    pub(super) fn fails_with_anchors(&self, source: ProbeSource) -> bool {
        let Some(run) = self.states.get(&source).and_then(|state| state.failure_run) else {
            return false;
        };

        self.anchors_dark_since()
            .is_some_and(|dark_since| self.began_together(run.since, dark_since))
    }

    /// Whether nothing could confirm a silence of this target, so that the silence counts at once.
    pub(super) fn has_no_reference(&self, source: ProbeSource) -> bool {
        match self.owner_of(source) {
            None | Some(TargetOwner::Anchor) => true,
            Some(owner) => {
                self.targets.anchors.is_none()
                    && (0..self.domains.len()).all(|domain| owner.is_of(domain))
            }
        }
    }

    /// Whether a silence that began at `started` is caused by the target: a reference answered
    /// every probe from before the silence until after it. A later answer alone may only show that
    /// this site's uplink has recovered.
    pub(super) fn is_confirmed_silence(&self, source: ProbeSource, started: Mono) -> bool {
        self.has_reference_with(source, started, |period| {
            period.since <= started && period.last_answer >= Some(started)
        })
    }

    /// Whether a reference is answering at present, for a period that meets the condition. If the
    /// anchors decide about `moment`, a quorum of them must meet it. Otherwise one other failure
    /// domain is enough.
    fn has_reference_with(
        &self,
        source: ProbeSource,
        moment: Mono,
        condition: impl Fn(AnswerPeriod) -> bool,
    ) -> bool {
        let owner = match self.owner_of(source) {
            None | Some(TargetOwner::Anchor) => return true,
            Some(owner) => owner,
        };

        if self.anchors_decide(moment) {
            return self.anchor_quorum(|anchor| {
                let last_answer = anchor.last_answer;
                anchor
                    .answering_since
                    .is_some_and(|since| condition(AnswerPeriod { since, last_answer }))
            });
        }

        self.answering_domains.iter().any(|(&domain, &since)| {
            let last_answer = self.domains[domain].last_answer;
            self.targets.can_confirm(domain, owner)
                && condition(AnswerPeriod { since, last_answer })
        })
    }

    /// The references to probe early, in order to confirm a silence (or, with anchors, a failure)
    /// that began at `started`. A reference that has answered since needs no further probe.
    pub(super) fn targets_to_probe(&self, source: ProbeSource, started: Mono) -> Vec<ProbeSource> {
        let owner = match self.owner_of(source) {
            None | Some(TargetOwner::Anchor) => return Vec::new(),
            Some(owner) => owner,
        };

        if self.anchors_decide(started) {
            return self
                .anchors
                .iter()
                .filter(|anchor| self.states[*anchor].last_answered_probe < Some(started))
                .copied()
                .collect();
        }

        let mut domains: Vec<_> = self
            .answering_domains
            .keys()
            .filter(|id| self.targets.can_confirm(**id, owner))
            .map(|id| &self.domains[*id])
            .collect();
        if domains
            .iter()
            .any(|domain| domain.last_answer >= Some(started))
        {
            return Vec::new();
        }

        // Prefer the targets that answered most recently.
        domains.sort_by_key(|domain| Reverse(domain.last_answer));
        domains
            .into_iter()
            .filter_map(|domain| domain.last_responder)
            .take(EARLY_DOMAINS_MAX)
            .collect()
    }

    /// Whether any anchor or other failure domain has answered at `moment` or later.
    pub(super) fn others_answered_since(&self, source: ProbeSource, moment: Mono) -> bool {
        let Some(owner) = self.owner_of(source) else {
            return false;
        };

        // The remaining anchors do not count if their quorum was lost long ago.
        if self.anchors_decide(moment)
            && self
                .anchor_states()
                .any(|anchor| anchor.last_answer >= Some(moment))
        {
            return true;
        }

        self.domains.iter().enumerate().any(|(id, domain)| {
            self.targets.can_confirm(id, owner) && domain.last_answer >= Some(moment)
        })
    }

    /// Whether the silence of a probe that ran from `started` to `ended` counts as a failure by
    /// now.
    pub(super) fn silence_counts(
        &self,
        source: ProbeSource,
        started: Mono,
        ended: Mono,
        now: Mono,
    ) -> bool {
        if self.blindness.is_some() {
            return false;
        }
        if self.is_confirmed_silence(source, started) {
            return true;
        }

        // If no other target answers for as long as the others take to fail, and the site is not
        // blind, there is nothing to compare with. An answer that did not confirm the silence shows
        // instead that this site's uplink was down and has come back.
        now.since(ended) >= self.confirm_within(source)
            && !self.others_answered_since(source, ended)
    }

    /// Like [`Self::silence_counts`], for voters that were silent in the round that has just ended.
    ///
    /// A round is judged at once, before a reference can have answered, so the silence of an
    /// earlier round must be confirmed instead. Later rounds then count too, until the voters
    /// answer or the references fall silent as well.
    pub(super) fn decide_silent_round(
        &mut self,
        source: ProbeSource,
        started: Mono,
        now: Mono,
    ) -> bool {
        let Some(state) = self.states.get(&source) else {
            return true;
        };
        let target = state.target;
        let mut silence = state.silent_voters.unwrap_or(SilentVoters {
            since: started,
            is_confirmed: false,
        });

        // If the references that answer now were silent too when the voters fell silent, they can
        // never confirm that earlier round. The current round takes its place.
        let references_answer = self.has_reference_with(source, now, |_| true);
        let references_answered_then = self.has_reference_with(source, silence.since, |period| {
            period.since <= silence.since
        });
        if references_answer && !references_answered_then {
            silence.since = started;
        }

        let is_confirmed_by_references = if silence.is_confirmed {
            references_answer
        } else {
            self.is_confirmed_silence(source, silence.since)
        };

        // An answer from another target in the voters' own failure domain shows that the route to
        // the voters works. It says nothing about the route of a third party.
        let own_domain_answers = match target.owner {
            TargetOwner::FailureDomain(id) if !target.is_reported_by_third_party => {
                self.domains[id].has_answered_after(started)
            }
            _ => false,
        };

        let limit = self.confirm_within(source);
        let has_nothing_to_compare_with = || {
            now.since(silence.since) >= limit && !self.others_answered_since(source, now - limit)
        };

        let counts = self.blindness.is_none()
            && (is_confirmed_by_references || own_domain_answers || has_nothing_to_compare_with());

        silence.is_confirmed |= counts;
        if let Some(state) = self.states.get_mut(&source) {
            state.silent_voters = Some(silence);
        }

        counts
    }

    /// Whether an answer of `source` can at once confirm the silence of a target that belongs to
    /// `silent`. If there are anchors, only they can; other targets count only once the anchors'
    /// quorum has long been lost.
    pub(super) fn can_confirm(&self, source: ProbeSource, silent: TargetOwner) -> bool {
        match self.owner_of(source) {
            Some(TargetOwner::FailureDomain(domain)) => {
                self.targets.anchors.is_none() && self.targets.can_confirm(domain, silent)
            }
            Some(TargetOwner::Anchor) => true,
            Some(TargetOwner::Indirect(_)) | None => false,
        }
    }

    /// How long a silence of this target may stay undecided after its probe has ended.
    pub(super) fn confirm_within(&self, source: ProbeSource) -> Duration {
        self.owner_of(source)
            .and_then(|owner| self.confirm_within.get(&owner))
            .copied()
            .unwrap_or_default()
    }
}
