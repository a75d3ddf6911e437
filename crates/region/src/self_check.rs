//! Whether this site is cut off, and which silences count.
//!
//! A site whose own uplink is lost finds every region dead. So a silence is never believed on its own: it counts only
//! if a target of another failure domain has answered since.
//!
//! ```text
//!                     a target is silent
//!                             │
//!         no other failure domain is probed at all ────────► counts at once
//!                             │
//!         another one has answered every probe from
//!         before it until after it ────────────────────────► counts: our way out worked
//!                             │
//!         none did, and all are silent by now ─────────────► blind: not measured
//!                             │
//!         none did for `patience` of the slowest:
//!             those that answer now were silent, too ──────► not measured: our way out came back
//!             none answers at all ─────────────────────────► counts: there is nothing to compare with
//!
//!             all failure domains dark, two of them together;
//!             or the anchors' quorum and a failure domain together
//!    ┌──────┐ ───────────────────────────────────────────► ┌───────┐
//!    │ sees │                                              │ blind │
//!    └──────┘ ◄─────────────────────────────────────────── └───────┘
//!             a failure domain (with anchors: their quorum)
//!             has answered every probe for one whole turn
//! ```
//!
//! A *failure domain* is a region, or several regions that are probed at one address. It is *dark* once one of its
//! targets was silent as often in a row as it takes to fail, while none of its other targets answered. Two domains
//! fall dark *together* if that lies no further apart than the slowest target takes to notice. A region that has been
//! dead for days says nothing about the next one that dies.
//!
//! Blindness takes all failure domains, and not most of them: with two of three regions dark, the third answers. If
//! that is a mass outage, its users must be led away now; if half of our uplink is lost, they are led to a region that
//! works as well. The first mistake is an outage, the second one is not. Operators who want half an uplink told from a
//! mass outage name anchors, which then decide alone: while their quorum answers the site is never blind, and without
//! it every silence is suspect. Anchors that were dark long before a region fell silent say nothing about that
//! silence; then the failure domains decide as if there were no anchors. With one failure domain and no anchors the
//! site is never blind, because there is nothing to compare with.
//!
//! An *indirect report* is what a program, a Prometheus or an Alertmanager says of a region, or what a target reports
//! by itself. A bad one may come from our own loss as well, so it counts as silence. A region with nothing but
//! indirect reports is a failure domain; but since a good report may have come another way or be old, it confirms
//! silences only where no other region is probed directly, and does not keep the site from being blind.
//!
//! Any answer of a region counts as one: a refused connection or a status 500 came from there. Anchors must pass,
//! since somebody who intercepts our way out may answer in their place. The same may happen to regions, as with a
//! firewall that rejects connections: with anchors, an answered failure counts only once their quorum has passed from
//! before it began until after it. A region that began to fail together with the anchors' quorum is dark, whatever it
//! answered.

mod blindness;
mod confirm;
mod domain;
mod pending;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use self::domain::FailureDomain;
pub use self::pending::{Doubt, Intake, RoundDoubt};
use self::target::{Failing, TargetState};
pub use self::target::{ProbeEcho, Source};
use super::probe_targets::{CONFIRM_MAX, ProbeTargets, TargetOwner};
use pointsman_base::{CheckId, Mono, RegionId};
use pointsman_health::Sample;

/// Losses that are further apart than this are two losses, however slow the targets are.
const TOGETHER_MAX: Duration = Duration::from_secs(120);

/// What the probes of this site brought back, and whether it is blind.
#[derive(Clone, Debug, Default)]
pub struct SelfCheckState {
    targets: ProbeTargets,
    states: BTreeMap<Source, TargetState>,
    /// By the numbers that [`ProbeTargets::domains`] gives them.
    domains: Vec<FailureDomain>,
    /// Since when each failure domain answers without a gap: while one of its targets was silent, others answered.
    /// Domains with a gap are left out, so that in an outage the few that can confirm a silence are found at once.
    clear: BTreeMap<usize, Mono>,
    anchors: Vec<Source>,
    /// Targets with as many answered failures in a row as a verdict takes, which may come from somebody on the way, by
    /// when they began. Kept only with anchors, which they are compared with.
    failing: BTreeSet<(Mono, Source)>,
    /// How far apart losses that happen at once may be noticed: the slowest target's time from one result to the next.
    together: Duration,
    /// How long silences of each failure domain, and of anchors, wait for the others at most.
    patience: BTreeMap<TargetOwner, Duration>,
    pending: PendingFailures,
    blind: Option<Blindness>,
}

/// Why this site takes itself for blind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blindness {
    /// When the site became blind.
    pub since: Mono,
    /// Which failure domains fell silent together, in words.
    pub words: String,
    /// Since when enough of them answer again.
    back: Option<Mono>,
    /// Failure domains of which there are only indirect reports are dark, too.
    all: bool,
}

/// A failure without an answer, or with one that somebody on the way may have given.
#[derive(Clone, Debug)]
struct PendingFailure {
    sample: Sample,
    started: Mono,
    ended: Mono,
}

/// Failures that wait until the answers of other failure domains show whether they count.
#[derive(Clone, Debug, Default)]
struct PendingFailures {
    by_check: BTreeMap<CheckId, VecDeque<PendingFailure>>,
    /// The owners of those that could change a verdict: an answer that settles one of them is acted on at once, and
    /// not at the next tick.
    awaited: BTreeSet<TargetOwner>,
}

impl SelfCheckState {
    /// The state before the first result. `name` gives the names of regions.
    pub fn new<'n>(targets: ProbeTargets, name: impl Fn(RegionId) -> &'n str) -> Self {
        let checks = targets.checks.iter().filter_map(|(id, target)| Some((Source::Check(id), (*target)?)));
        let voters =
            targets.groups.iter().map(|((group, region), target)| (Source::Voters(*group, *region), *target));
        let all = checks.chain(voters);
        let states: BTreeMap<Source, TargetState> =
            all.map(|(source, target)| (source, TargetState::new(target))).collect();
        let names = |regions: &Vec<RegionId>| regions.iter().map(|region| name(*region)).collect::<Vec<_>>();
        let domains = targets.domains.iter().map(|regions| FailureDomain::new(names(regions).join("+")));
        let asked = || states.values().filter(|state| !matches!(state.target.who, TargetOwner::Indirect(_)));
        let mut slowest: BTreeMap<TargetOwner, Duration> = BTreeMap::new();
        for state in asked() {
            let slowest = slowest.entry(state.target.who).or_default();
            *slowest = state.target.patience.max(*slowest);
        }
        let patience = states.values().map(|state| {
            let own = state.target.who;
            let is_other = |who: &TargetOwner| match who {
                TargetOwner::FailureDomain(domain) => targets.has_say(*domain, own),
                who => own != *who,
            };
            let others = slowest.iter().filter(|(who, _)| is_other(who)).map(|(_, patience)| *patience);
            (own, others.max().unwrap_or_default().min(CONFIRM_MAX))
        });
        let together = asked().filter(
            |state| !matches!(state.target.who, TargetOwner::FailureDomain(one) if !targets.is_needed(one)),
        );
        let together = together.map(|state| state.target.pace).max().unwrap_or_default();
        let anchors = states.iter().filter(|(_, state)| state.target.who == TargetOwner::Anchor);
        Self {
            domains: domains.collect(),
            clear: BTreeMap::new(),
            anchors: anchors.map(|(source, _)| *source).collect(),
            failing: BTreeSet::new(),
            together: together.min(TOGETHER_MAX),
            patience: patience.collect(),
            pending: PendingFailures::default(),
            blind: None,
            states,
            targets,
        }
    }

    /// Goes on with the results of another configuration. `before` gives the source that a target had there. Pending
    /// failures are dropped: their targets are probed again soon.
    pub fn resumed(mut self, old: &Self, before: impl Fn(Source) -> Option<Source>) -> Self {
        for (source, state) in &mut self.states {
            let Some(known) = before(*source).and_then(|source| old.states.get(&source)) else { continue };
            *state = TargetState { target: state.target, ..*known };
            if let Some(failing) = state.disputed_failure() {
                self.failing.insert((failing.since, *source));
            }
            let TargetOwner::FailureDomain(id) = state.target.who else { continue };
            let domain = &mut self.domains[id];
            domain.heard = domain.heard.max(known.answered);
            if known.failing.is_none() {
                domain.passed = domain.passed.max(known.asked);
            }
            // If one target has answered every probe since then, so has its failure domain.
            if let (Some(streak), TargetOwner::FailureDomain(before)) = (known.streak, known.target.who)
                && let Some(clear) = old.clear.get(&before)
            {
                let since = streak.max(*clear);
                let clear = self.clear.entry(id).or_insert(since);
                *clear = since.min(*clear);
            }
            if known.silences > 0 {
                domain.silent.insert(*source);
            }
        }
        for domain in &mut self.domains {
            let silent = domain.silent.iter().filter_map(|source| self.states.get(source));
            domain.dark = silent.filter_map(|state| state.dark(domain.heard)).min();
        }
        // With nothing left to compare with the site is not blind; and where nothing is probed directly any more,
        // indirect reports must do to end its blindness.
        let compares = self.targets.anchors.is_some() || self.domains.len() > 1;
        let all = |blind: &Blindness| blind.all || self.targets.asked.is_empty();
        let blind = old.blind.as_ref().filter(|_| compares);
        self.blind = blind.map(|blind| Blindness { all: all(blind), ..blind.clone() });
        self
    }

    /// Takes in what a probe of a target brought back that started at `started` and is over now.
    fn hear(&mut self, source: Source, echo: ProbeEcho, started: Mono, now: Mono) {
        self.weigh(source, echo, started);
        let Some(state) = self.states.get_mut(&source) else { return };
        let who = state.target.who;
        if echo != ProbeEcho::Silence {
            (state.answered, state.asked) = (Some(now), Some(started));
            state.streak.get_or_insert(now);
            (state.silences, state.since, state.silent_voters) = (0, None, None);
            if let TargetOwner::FailureDomain(id) = who {
                self.clear.entry(id).or_insert(now);
                let fails = echo == ProbeEcho::Failure;
                for source in self.domains[id].answer(source, fails, started, now) {
                    if let Some(state) = self.states.get_mut(&source) {
                        (state.silences, state.since) = (0, None);
                    }
                }
            }
            return;
        }
        // A target that was silent before says nothing new about its failure domain.
        let falls = state.streak.take().is_some();
        if let TargetOwner::FailureDomain(id) = who {
            let domain = &self.domains[id];
            let others_answer = domain.heard > Some(started);
            // Of thousands of targets some are silent at any time: that is no gap while others answer.
            let flows = domain.flow.is_some_and(|(since, _)| since <= started);
            if falls && !(others_answer && flows) {
                self.clear.remove(&id);
            }
            if others_answer {
                return;
            }
        }
        state.silences = state.silences.saturating_add(1);
        state.since.get_or_insert(started);
        if let TargetOwner::FailureDomain(id) = who {
            let domain = &mut self.domains[id];
            domain.dark = [domain.dark, state.dark(domain.heard)].into_iter().flatten().min();
            domain.silent.insert(source);
        }
    }

    /// Counts a target's answered failures in a row, to compare their beginning with that of the anchors' failure.
    fn weigh(&mut self, source: Source, echo: ProbeEcho, started: Mono) {
        let Some(TargetState { target, failing, .. }) = self.states.get(&source).copied() else { return };
        if self.targets.anchors.is_none() || target.who == TargetOwner::Anchor {
            return;
        }
        // The silence of a failure domain makes it dark. That of an indirect reporter does not, and is compared here.
        let echo = match (target.who, echo) {
            (TargetOwner::Indirect(_), ProbeEcho::Silence) => ProbeEcho::Failure,
            (_, echo) => echo,
        };
        if let Some(failing) = failing {
            self.failing.remove(&(failing.since, source));
        }
        let failing = match (echo, failing) {
            (ProbeEcho::Answer, _) | (ProbeEcho::Silence, None) => None,
            (_, Some(Failing { since, count, own })) if own || !self.anchors_returned(since) => {
                Some(Failing { since, count: count.saturating_add(1), own: own || self.anchors_vouch(since) })
            }
            // Failures that were answered while the anchors did not pass say nothing.
            _ => Some(Failing { since: started, count: 1, own: false }),
        };
        if let Some(state) = self.states.get_mut(&source) {
            state.failing = failing;
            if let Some(failing) = state.disputed_failure() {
                self.failing.insert((failing.since, source));
            }
        }
    }

    /// Whether an anchor, or the failure domain that a target belongs to, is dark.
    fn is_dark(&self, source: Source) -> bool {
        self.states.get(&source).is_some_and(|state| match state.target.who {
            TargetOwner::FailureDomain(id) => self.domains[id].dark.is_some(),
            TargetOwner::Anchor => state.silences >= state.target.fall,
            TargetOwner::Indirect(_) => false,
        })
    }

    /// Whether others report on the target, so that a bad report is no answer of its own.
    fn is_indirect(&self, source: Source) -> bool {
        self.states.get(&source).is_some_and(|state| state.target.by_others)
    }

    fn is_anchor(&self, source: Source) -> bool {
        self.whose(source) == Some(TargetOwner::Anchor)
    }

    /// Whether the target has ever answered.
    fn was_heard(&self, source: Source) -> bool {
        self.states.get(&source).is_some_and(|state| state.answered.is_some())
    }

    fn whose(&self, source: Source) -> Option<TargetOwner> {
        self.states.get(&source).map(|state| state.target.who)
    }
}
