//! Whether a silence, or an answered failure, is the target's own and not a loss of this site's way out.

use std::time::Duration;

use pointsman_base::Mono;

use super::SelfCheckState;
use super::blindness::apart;
use super::target::{SilentVoters, Source, TargetState};
use crate::probe_targets::TargetOwner;

/// So many failure domains are probed at once to find out what a silence means. One that answers is enough.
const ASKED_MAX: usize = 2;

impl SelfCheckState {
    /// Whether a failure that was answered is the target's own. `started`: when its probe started.
    pub(super) fn confirms(&self, source: Source, started: Mono) -> bool {
        let Some(state) = self.states.get(&source) else { return true };
        if self.targets.anchors.is_none() || !matches!(state.target.who, TargetOwner::FailureDomain(_)) {
            return true;
        }
        let since = state.failing.map_or(started, |failing| failing.since);
        state.failing.is_some_and(|failing| failing.own)
            || (self.blind.is_none()
                && (!self.anchors_speak(since) || self.anchors_vouch(since) || self.anchors_vouch(started)))
    }

    /// Whether a target began to fail when the anchors lost their quorum.
    pub(super) fn fails_with_anchors(&self, source: Source) -> bool {
        let failing = self.states.get(&source).and_then(|state| state.failing);
        failing
            .zip(self.anchors_dark())
            .is_some_and(|(failing, dark)| apart(failing.since, dark) <= self.together)
    }

    /// Whether no target of another failure domain is ever probed, so that a silence must be believed as it is.
    pub(super) fn is_alone(&self, source: Source) -> bool {
        let Some(own) = self.whose(source) else { return true };
        let mut others = (0..self.domains.len()).filter(|domain| !own.is_of(*domain));
        own == TargetOwner::Anchor || (self.targets.anchors.is_none() && others.next().is_none())
    }

    /// Whether a silence that began at `started` is the target's own: another failure domain answered every probe
    /// from before it until after it. An answer after it alone may only show that our way out works again.
    pub(super) fn believes(&self, source: Source, started: Mono) -> bool {
        self.is_vouched(source, started, |since, answered| since <= started && answered >= Some(started))
    }

    /// Whether another failure domain, or the anchors' quorum, meets a condition on since when it has answered every
    /// probe, and when it last answered.
    fn is_vouched(&self, source: Source, at: Mono, holds: impl Fn(Mono, Option<Mono>) -> bool) -> bool {
        match (self.whose(source), self.targets.anchors) {
            (None | Some(TargetOwner::Anchor), _) => true,
            (_, Some((_, at_least))) if self.anchors_speak(at) => {
                let vouches =
                    |state: &&TargetState| state.streak.is_some_and(|since| holds(since, state.answered));
                self.anchors().filter(vouches).count() >= at_least
            }
            (Some(own), _) => {
                let mut others = self.clear.iter().filter(|(domain, _)| self.targets.has_say(**domain, own));
                others.any(|(domain, since)| holds(*since, self.domains[*domain].heard))
            }
        }
    }

    /// The targets whose answer would show now whether a silence that began at `started` is the target's own, or, with
    /// anchors, whether a failure is: those that answered last and have not answered since.
    pub(super) fn to_ask(&self, source: Source, started: Mono) -> Vec<Source> {
        let Some(own) = self.whose(source).filter(|own| *own != TargetOwner::Anchor) else {
            return Vec::new();
        };
        if self.anchors_speak(started) {
            let unheard = |source: &&Source| self.states[*source].asked < Some(started);
            return self.anchors.iter().filter(unheard).copied().collect();
        }
        let mut others: Vec<usize> =
            self.clear.keys().copied().filter(|domain| self.targets.has_say(*domain, own)).collect();
        if others.iter().any(|domain| self.domains[*domain].heard >= Some(started)) {
            return Vec::new();
        }
        others.sort_by_key(|domain| std::cmp::Reverse(self.domains[*domain].heard));
        others.into_iter().filter_map(|domain| self.domains[domain].speaker).take(ASKED_MAX).collect()
    }

    /// Whether another failure domain has answered since a silence was over.
    pub(super) fn answers_since(&self, source: Source, ended: Mono) -> bool {
        let Some(own) = self.whose(source) else { return false };
        let others = self.domains.iter().enumerate().filter(|(id, _)| self.targets.has_say(*id, own));
        // Nor do the anchors that are left count once their quorum has long been gone.
        let anchors = self.anchors().filter(|_| self.anchors_speak(ended));
        let others = others.map(|(_, domain)| domain.heard).chain(anchors.map(|state| state.answered));
        others.flatten().any(|at| at >= ended)
    }

    /// Whether a silence counts by now: it is the target's own, or no other failure domain could confirm it for as
    /// long as the others take to fail.
    pub(super) fn counts(&self, source: Source, started: Mono, ended: Mono, now: Mono) -> bool {
        let is_late = || now.since(ended) >= self.patience(source);
        self.blind.is_none()
            && (self.believes(source, started) || (is_late() && !self.answers_since(source, ended)))
    }

    /// The same for voters that were silent in a round which is over now. A round is judged at once, before another
    /// failure domain can have answered since, so an earlier round of theirs must be confirmed. Then the later ones
    /// count, too, until the voters answer or the others fall silent as well.
    pub(super) fn counts_round(&mut self, source: Source, started: Mono, now: Mono) -> bool {
        let Some(TargetState { target, silent_voters, .. }) = self.states.get(&source).copied() else {
            return true;
        };
        let SilentVoters { since, own } =
            silent_voters.unwrap_or(SilentVoters { since: started, own: false });
        let answer_now = self.is_vouched(source, now, |_, _| true);
        let answered_then = self.is_vouched(source, since, |clear, _| clear <= since);
        // If those that answer now were silent at that time, too, the round was not measured.
        let since = if answer_now && !answered_then { started } else { since };
        let is_vouched = if own { answer_now } else { self.believes(source, since) };
        let beside = |domain: usize| !target.by_others && self.domains[domain].heard > Some(started);
        let is_beside = matches!(target.who, TargetOwner::FailureDomain(domain) if beside(domain));
        let patience = self.patience(source);
        let is_late = || now.since(since) >= patience && !self.answers_since(source, now - patience);
        let counts = self.blind.is_none() && (is_vouched || is_beside || is_late());
        if let Some(state) = self.states.get_mut(&source) {
            state.silent_voters = Some(SilentVoters { since, own: own || counts });
        }
        counts
    }

    /// Whether an answer of this target can settle at once what a silence of `about` means. With anchors only theirs
    /// can; those of other targets count once the anchors' quorum has long been gone.
    pub(super) fn has_say(&self, source: Source, about: TargetOwner) -> bool {
        match self.whose(source) {
            Some(TargetOwner::FailureDomain(domain)) => {
                self.targets.anchors.is_none() && self.targets.has_say(domain, about)
            }
            Some(TargetOwner::Anchor) => true,
            Some(TargetOwner::Indirect(_)) | None => false,
        }
    }

    /// How long after its end a silence of this target must be decided at the latest.
    pub(super) fn patience(&self, source: Source) -> Duration {
        self.whose(source).and_then(|own| self.patience.get(&own)).copied().unwrap_or_default()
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
        // With this one the quorum was gone.
        dark.get(count - at_least).copied()
    }

    /// Whether the anchors decide about a silence that began at `started`: there are some, and they had their quorum
    /// until then.
    pub(super) fn anchors_speak(&self, started: Mono) -> bool {
        self.targets.anchors.is_some()
            && self.anchors_dark().is_none_or(|dark| dark + self.together >= started)
    }

    /// Whether the anchors' quorum has passed from before that moment until after it.
    pub(super) fn anchors_vouch(&self, moment: Mono) -> bool {
        let vouches = |state: &&TargetState| {
            state.streak.is_some_and(|since| since <= moment)
                && state.asked.is_some_and(|asked| asked >= moment)
        };
        self.targets.anchors.is_some_and(|(_, at_least)| self.anchors().filter(vouches).count() >= at_least)
    }

    /// Whether the anchors' quorum passes now and did not at that moment.
    pub(super) fn anchors_returned(&self, moment: Mono) -> bool {
        let Some((_, at_least)) = self.targets.anchors else { return false };
        let passing =
            |since: Mono| self.anchors().filter(|state| state.streak.is_some_and(|at| at <= since)).count();
        passing(moment) < at_least && passing(Mono(Duration::MAX)) >= at_least
    }

    pub(super) fn anchors(&self) -> impl Iterator<Item = &TargetState> {
        self.anchors.iter().filter_map(|source| self.states.get(source))
    }
}
