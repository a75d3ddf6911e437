//! Decides whether a silence or an answered failure is caused by the target rather than by this
//! site's uplink.

use std::time::Duration;

use pointsman_base::Mono;

use super::SelfCheckState;
use super::blindness::apart;
use super::target::{ProbeSource, SilentVoters, TargetState};
use crate::probe_targets::TargetOwner;

/// The number of failure domains that are probed early to confirm a silence. One answer is enough.
const EARLY_DOMAINS_MAX: usize = 2;

impl SelfCheckState {
    /// Whether a failure that was answered is the target's own. `started`: when its probe started.
    pub(super) fn confirms(&self, source: ProbeSource, started: Mono) -> bool {
        let Some(state) = self.states.get(&source) else {
            return true;
        };

        if self.targets.anchors.is_none()
            || !matches!(state.target.who, TargetOwner::FailureDomain(_))
        {
            return true;
        }

        let since = state.failing.map_or(started, |failing| failing.since);
        state.failing.is_some_and(|failing| failing.own)
            || (self.blind.is_none()
                && (!self.anchors_decide(since)
                    || self.anchors_confirm(since)
                    || self.anchors_confirm(started)))
    }

    /// Whether a target began to fail when the anchors lost their quorum.
    pub(super) fn fails_with_anchors(&self, source: ProbeSource) -> bool {
        let failing = self.states.get(&source).and_then(|state| state.failing);
        failing
            .zip(self.anchors_dark())
            .is_some_and(|(failing, dark)| apart(failing.since, dark) <= self.together)
    }

    /// Whether no other failure domain is probed, so that a silence cannot be confirmed and counts
    /// at once.
    pub(super) fn is_alone(&self, source: ProbeSource) -> bool {
        let Some(own) = self.owner_of(source) else {
            return true;
        };
        let mut others = (0..self.domains.len()).filter(|domain| !own.is_of(*domain));
        own == TargetOwner::Anchor || (self.targets.anchors.is_none() && others.next().is_none())
    }

    /// Whether a silence that began at `started` is the target's own: another failure domain
    /// answered every probe from before the silence until after it. A later answer alone may only
    /// show that our uplink has recovered.
    pub(super) fn is_confirmed_silence(&self, source: ProbeSource, started: Mono) -> bool {
        self.is_confirmed_by(source, started, |since, answered| {
            since <= started && answered >= Some(started)
        })
    }

    /// Whether `holds` is true for another failure domain, or for a quorum of the anchors. It gets
    /// the start of the current run of answers and the time of the last answer.
    fn is_confirmed_by(
        &self,
        source: ProbeSource,
        at: Mono,
        holds: impl Fn(Mono, Option<Mono>) -> bool,
    ) -> bool {
        match (self.owner_of(source), self.targets.anchors) {
            (None | Some(TargetOwner::Anchor), _) => true,
            (_, Some((_, at_least))) if self.anchors_decide(at) => {
                let vouches = |state: &&TargetState| {
                    state
                        .streak
                        .is_some_and(|since| holds(since, state.answered))
                };
                self.anchors().filter(vouches).count() >= at_least
            }
            (Some(own), _) => {
                let mut others = self
                    .clear
                    .iter()
                    .filter(|(domain, _)| self.targets.can_confirm(**domain, own));
                others.any(|(domain, since)| holds(*since, self.domains[*domain].heard))
            }
        }
    }

    /// The targets to probe early in order to confirm a silence (or, with anchors, a failure) that
    /// began at `started`: those that answered most recently, unless they have answered since.
    pub(super) fn targets_to_probe(&self, source: ProbeSource, started: Mono) -> Vec<ProbeSource> {
        let Some(own) = self
            .owner_of(source)
            .filter(|own| *own != TargetOwner::Anchor)
        else {
            return Vec::new();
        };

        if self.anchors_decide(started) {
            let unheard = |source: &&ProbeSource| self.states[*source].asked < Some(started);
            return self.anchors.iter().filter(unheard).copied().collect();
        }

        let mut others: Vec<usize> = self
            .clear
            .keys()
            .copied()
            .filter(|domain| self.targets.can_confirm(*domain, own))
            .collect();
        if others
            .iter()
            .any(|domain| self.domains[*domain].heard >= Some(started))
        {
            return Vec::new();
        }

        others.sort_by_key(|domain| std::cmp::Reverse(self.domains[*domain].heard));
        others
            .into_iter()
            .filter_map(|domain| self.domains[domain].last_responder)
            .take(EARLY_DOMAINS_MAX)
            .collect()
    }

    /// Whether another failure domain has answered since a silence was over.
    pub(super) fn answers_since(&self, source: ProbeSource, ended: Mono) -> bool {
        let Some(own) = self.owner_of(source) else {
            return false;
        };

        let others = self
            .domains
            .iter()
            .enumerate()
            .filter(|(id, _)| self.targets.can_confirm(*id, own));

        // The remaining anchors do not count if their quorum was lost long ago.
        let is_recent = |at: Option<Mono>| at.is_some_and(|at| at >= ended);
        let anchor_answered =
            self.anchors_decide(ended) && self.anchors().any(|state| is_recent(state.answered));
        anchor_answered || others.map(|(_, domain)| domain.heard).any(is_recent)
    }

    /// Whether a silence counts by now: it is the target's own, or no other failure domain could
    /// confirm it for as long as the others take to fail.
    pub(super) fn counts(
        &self,
        source: ProbeSource,
        started: Mono,
        ended: Mono,
        now: Mono,
    ) -> bool {
        let is_late = || now.since(ended) >= self.confirm_within(source);
        self.blind.is_none()
            && (self.is_confirmed_silence(source, started)
                || (is_late() && !self.answers_since(source, ended)))
    }

    /// Like [`Self::counts`], for voters that were silent in the round that has just ended. A round
    /// is judged at once, before another failure domain can have answered, so an earlier round must
    /// be confirmed instead. Later rounds then count too, until the voters answer or the other
    /// domains fall silent as well.
    pub(super) fn counts_round(&mut self, source: ProbeSource, started: Mono, now: Mono) -> bool {
        let Some(TargetState {
            target,
            silent_voters,
            ..
        }) = self.states.get(&source).copied()
        else {
            return true;
        };

        let SilentVoters { since, own } = silent_voters.unwrap_or(SilentVoters {
            since: started,
            own: false,
        });
        let answer_now = self.is_confirmed_by(source, now, |_, _| true);
        let answered_then = self.is_confirmed_by(source, since, |clear, _| clear <= since);

        // If those that answer now were silent at that time, too, the round was not measured.
        let since = if answer_now && !answered_then {
            started
        } else {
            since
        };
        let is_confirmed_by = if own {
            answer_now
        } else {
            self.is_confirmed_silence(source, since)
        };
        let beside =
            |domain: usize| !target.by_others && self.domains[domain].heard > Some(started);
        let is_beside = matches!(target.who, TargetOwner::FailureDomain(domain) if beside(domain));
        let confirm_within = self.confirm_within(source);
        let is_late = || {
            now.since(since) >= confirm_within && !self.answers_since(source, now - confirm_within)
        };
        let counts = self.blind.is_none() && (is_confirmed_by || is_beside || is_late());
        if let Some(state) = self.states.get_mut(&source) {
            state.silent_voters = Some(SilentVoters {
                since,
                own: own || counts,
            });
        }

        counts
    }

    /// Whether an answer of this target can confirm a silence of `about` at once. If there are
    /// anchors, only they can; other targets count only once the anchors' quorum has long been
    /// lost.
    pub(super) fn can_confirm(&self, source: ProbeSource, about: TargetOwner) -> bool {
        match self.owner_of(source) {
            Some(TargetOwner::FailureDomain(domain)) => {
                self.targets.anchors.is_none() && self.targets.can_confirm(domain, about)
            }
            Some(TargetOwner::Anchor) => true,
            Some(TargetOwner::Indirect(_)) | None => false,
        }
    }

    /// How long a silence of this target may stay undecided after its probe has ended.
    pub(super) fn confirm_within(&self, source: ProbeSource) -> Duration {
        self.owner_of(source)
            .and_then(|own| self.confirm_within.get(&own))
            .copied()
            .unwrap_or_default()
    }

    // ── anchors ──

    /// Since when too few anchors pass for their quorum; `None` if enough do.
    pub(super) fn anchors_dark(&self) -> Option<Mono> {
        let (count, at_least) = self.targets.anchors?;
        let mut dark: Vec<Mono> = self
            .anchors()
            .filter(|state| state.silences >= state.target.fall)
            .filter_map(|state| state.since)
            .collect();
        dark.sort_unstable();

        // The anchor whose failure ended the quorum.
        dark.get(count - at_least).copied()
    }

    /// Whether the anchors decide about a silence that began at `started`: there are some, and they
    /// had their quorum until then.
    pub(super) fn anchors_decide(&self, started: Mono) -> bool {
        self.targets.anchors.is_some()
            && self
                .anchors_dark()
                .is_none_or(|dark| dark + self.together >= started)
    }

    /// Whether the anchors' quorum has passed from before that moment until after it.
    pub(super) fn anchors_confirm(&self, moment: Mono) -> bool {
        let vouches = |state: &&TargetState| {
            state.streak.is_some_and(|since| since <= moment)
                && state.asked.is_some_and(|asked| asked >= moment)
        };
        self.targets
            .anchors
            .is_some_and(|(_, at_least)| self.anchors().filter(vouches).count() >= at_least)
    }

    /// Whether the anchors' quorum passes now and did not at that moment.
    pub(super) fn anchors_returned(&self, moment: Mono) -> bool {
        let Some((_, at_least)) = self.targets.anchors else {
            return false;
        };

        let passing = |since: Mono| {
            self.anchors()
                .filter(|state| state.streak.is_some_and(|at| at <= since))
                .count()
        };
        passing(moment) < at_least && passing(Mono(Duration::MAX)) >= at_least
    }

    pub(super) fn anchors(&self) -> impl Iterator<Item = &TargetState> {
        self.anchors
            .iter()
            .filter_map(|source| self.states.get(source))
    }
}
