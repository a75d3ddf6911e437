//! Decides whether this site is cut off, and which silences (probes without a response) count.
//!
//! A site whose own uplink is lost finds every region dead. So a silence counts only
//! if a target of another failure domain has answered since.
//!
//! ```text
//!                     a target is silent
//!                             │
//!         no other failure domain is probed at all ────────► counts at once
//!                             │
//!         another one has answered every probe from
//!         before it until after it ────────────────────────► counts: our uplink worked
//!                             │
//!         none did, and all are silent by now ─────────────► blind: not measured
//!                             │
//!         none did for `confirm_within` of the slowest:
//!             those that answer now were silent, too ──────► not measured: our uplink came back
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
//! A *failure domain* is a region, or several regions that are probed at one address. It is *dark*
//! once one of its targets was silent as often in a row as it takes to fail, while none of its
//! other targets answered. Two domains fall dark *together* if that lies no further apart than the
//! slowest target takes to notice. A region that has been dead for days says nothing about the next
//! one that dies.
//!
//! Blindness requires all failure domains to be dark, not just most of them. Suppose that two of
//! three regions are dark and the third answers. If that is a mass outage, clients must be moved
//! now; if half of our uplink is lost, they are moved to a region that works too. Not moving them
//! in the first case prolongs an outage; moving them in the second is harmless. To distinguish the
//! two cases, operators configure anchors, which then decide alone: while their quorum answers the
//! site is never blind, and without it every silence is suspect. Anchors that were dark long before
//! a region fell silent say nothing about that silence; then the failure domains decide as if there
//! were no anchors. With one failure domain and no anchors the site is never blind, because there
//! is nothing to compare with.
//!
//! An *indirect report* is what a program, a Prometheus or an Alertmanager says of a region, or
//! what a target pushes. A bad one may also be caused by our own network, so it counts as silence.
//! A region with nothing but indirect reports is a failure domain; but since a good report may be
//! old or have taken another route, it confirms silences only where no other region is probed
//! directly, and does not keep the site from being blind.
//!
//! Any answer of a region counts as one: a refused connection or a status 500 came from there.
//! Anchors must pass, since a middlebox may answer in their place. The same may happen to regions,
//! as with a firewall that rejects connections: with anchors, an answered failure counts only once
//! their quorum has passed from before it began until after it. A region that began to fail
//! together with the anchors' quorum is dark, whatever it answered.

mod blindness;
mod confirm;
mod contact;
mod domain;
mod pending;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub use self::contact::LastContact;
use self::domain::FailureDomain;
pub use self::pending::{Doubt, Intake, RoundDoubt};
use self::target::{Failing, TargetState};
pub use self::target::{ProbeEcho, ProbeSource};
use super::probe_targets::{CONFIRM_MAX, ProbeTargets, TargetOwner};
use pointsman_base::{CheckId, Mono, RegionId};
use pointsman_check::Sample;

/// Outages that begin further apart than this are unrelated, however slow the targets are.
const TOGETHER_MAX: Duration = Duration::from_secs(120);

/// The recent probe results of this site, and whether the site is blind.
#[derive(Clone, Debug, Default)]
pub struct SelfCheckState {
    targets: ProbeTargets,
    states: BTreeMap<ProbeSource, TargetState>,
    /// Indexed like [`ProbeTargets::domains`].
    domains: Vec<FailureDomain>,
    /// Since when each failure domain has answered without a gap (while one target was silent,
    /// others answered). Domains with a gap are left out, so that during an outage the few that can
    /// confirm a silence are found quickly.
    clear: BTreeMap<usize, Mono>,
    anchors: Vec<ProbeSource>,
    /// Targets with enough consecutive answered failures for a verdict, ordered by the first
    /// failure. A middlebox may have sent these answers. Kept only if there are anchors to compare
    /// with.
    failing: BTreeSet<(Mono, ProbeSource)>,
    /// The longest time between noticing two simultaneous outages: the slowest target's time from
    /// one result to the next.
    together: Duration,
    /// For each failure domain and for the anchors: how long a silence waits for confirmation at
    /// most.
    confirm_within: BTreeMap<TargetOwner, Duration>,
    pending: PendingFailures,
    blind: Option<Blindness>,
}

/// Why this site assumes that its own network has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blindness {
    /// When the site became blind.
    pub since: Mono,
    /// Describes which failure domains fell silent together.
    pub description: String,
    /// Since when enough targets have been answering again.
    back: Option<Mono>,
    /// Failure domains that have only indirect reports are dark too.
    all: bool,
}

/// A timeout, or a failure whose answer may have come from a middlebox.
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
    /// The owners of pending failures that could change a verdict. An answer that confirms one of
    /// them is acted on at once, without waiting for the next tick.
    awaited: BTreeSet<TargetOwner>,
}

impl SelfCheckState {
    /// The state before the first result. `name` gives the names of regions.
    pub fn new<'n>(targets: ProbeTargets, name: impl Fn(RegionId) -> &'n str) -> Self {
        let checks = targets
            .checks
            .iter()
            .filter_map(|(id, target)| Some((ProbeSource::Check(id), (*target)?)));
        let voters = targets
            .groups
            .iter()
            .map(|((group, region), target)| (ProbeSource::Voters(*group, *region), *target));
        let all = checks.chain(voters);
        let states: BTreeMap<ProbeSource, TargetState> = all
            .map(|(source, target)| (source, TargetState::new(target)))
            .collect();
        let names = |regions: &Vec<RegionId>| {
            regions
                .iter()
                .map(|region| name(*region))
                .collect::<Vec<_>>()
        };
        let domains = targets
            .domains
            .iter()
            .map(|regions| FailureDomain::new(names(regions).join("+")));
        let asked = || {
            states
                .values()
                .filter(|state| !matches!(state.target.who, TargetOwner::Indirect(_)))
        };
        let mut slowest: BTreeMap<TargetOwner, Duration> = BTreeMap::new();
        for state in asked() {
            let slowest = slowest.entry(state.target.who).or_default();
            *slowest = state.target.confirm_within.max(*slowest);
        }

        let confirm_within = states.values().map(|state| {
            let own = state.target.who;
            let is_other = |who: &TargetOwner| match who {
                TargetOwner::FailureDomain(domain) => targets.can_confirm(*domain, own),
                who => own != *who,
            };
            let others = slowest
                .iter()
                .filter(|(who, _)| is_other(who))
                .map(|(_, confirm_within)| *confirm_within);
            (own, others.max().unwrap_or_default().min(CONFIRM_MAX))
        });
        let together = asked().filter(
            |state| !matches!(state.target.who, TargetOwner::FailureDomain(one) if !targets.is_needed(one)),
        );
        let together = together
            .map(|state| state.target.pace)
            .max()
            .unwrap_or_default();
        let anchors = states
            .iter()
            .filter(|(_, state)| state.target.who == TargetOwner::Anchor);
        Self {
            domains: domains.collect(),
            clear: BTreeMap::new(),
            anchors: anchors.map(|(source, _)| *source).collect(),
            failing: BTreeSet::new(),
            together: together.min(TOGETHER_MAX),
            confirm_within: confirm_within.collect(),
            pending: PendingFailures::default(),
            blind: None,
            states,
            targets,
        }
    }

    /// Carries the results over a reload. `before` maps a source to its id in the old
    /// configuration. Pending failures are dropped, because their targets are probed again soon.
    pub fn resumed(
        mut self,
        old: &Self,
        before: impl Fn(ProbeSource) -> Option<ProbeSource>,
    ) -> Self {
        for (source, state) in &mut self.states {
            let Some(known) = before(*source).and_then(|source| old.states.get(&source)) else {
                continue;
            };

            *state = TargetState {
                target: state.target,
                ..*known
            };
            if let Some(failing) = state.disputed_failure() {
                self.failing.insert((failing.since, *source));
            }
            let TargetOwner::FailureDomain(id) = state.target.who else {
                continue;
            };

            let domain = &mut self.domains[id];
            domain.heard = domain.heard.max(known.answered);
            if known.failing.is_none() {
                domain.passed = domain.passed.max(known.asked);
            }

            // If one target has answered every probe since then, so has its failure domain.
            if let (Some(streak), TargetOwner::FailureDomain(before)) =
                (known.streak, known.target.who)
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
            let silent = domain
                .silent
                .iter()
                .filter_map(|source| self.states.get(source));
            domain.dark = silent.filter_map(|state| state.dark(domain.heard)).min();
        }

        // A site with nothing left to compare with is not blind. If no target is probed directly
        // any more, indirect reports are enough to end the blindness.
        let compares = self.targets.anchors.is_some() || self.domains.len() > 1;
        let all = |blind: &Blindness| blind.all || self.targets.asked.is_empty();
        let blind = if compares { old.blind.as_ref() } else { None };
        self.blind = blind.map(|blind| Blindness {
            all: all(blind),
            ..blind.clone()
        });
        self
    }

    /// Records the outcome of a probe that started at `started` and has just ended.
    fn record(&mut self, source: ProbeSource, echo: ProbeEcho, started: Mono, now: Mono) {
        self.count_failure(source, echo, started);
        let Some(state) = self.states.get_mut(&source) else {
            return;
        };

        let who = state.target.who;
        if echo != ProbeEcho::Silence {
            state.answered = Some(now);
            state.asked = Some(started);
            state.streak.get_or_insert(now);
            state.silences = 0;
            state.since = None;
            state.silent_voters = None;
            if let TargetOwner::FailureDomain(id) = who {
                self.clear.entry(id).or_insert(now);
                let fails = echo == ProbeEcho::Failure;
                for source in self.domains[id].answer(source, fails, started, now) {
                    if let Some(state) = self.states.get_mut(&source) {
                        state.silences = 0;
                        state.since = None;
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

            // Of thousands of targets some are silent at any time: that is no gap while others
            // answer.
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
            domain.dark = [domain.dark, state.dark(domain.heard)]
                .into_iter()
                .flatten()
                .min();
            domain.silent.insert(source);
        }
    }

    /// Counts a target's answered failures in a row, to compare their beginning with that of the
    /// anchors' failure.
    fn count_failure(&mut self, source: ProbeSource, echo: ProbeEcho, started: Mono) {
        let Some(TargetState {
            target, failing, ..
        }) = self.states.get(&source).copied()
        else {
            return;
        };

        if self.targets.anchors.is_none() || target.who == TargetOwner::Anchor {
            return;
        }

        // A direct silence makes the failure domain dark. An indirect one does not, so it is
        // counted here as a failure.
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
                Some(Failing {
                    since,
                    count: count.saturating_add(1),
                    own: own || self.anchors_confirm(since),
                })
            }
            // Failures that were answered while the anchors did not pass prove nothing, so restart
            // the count.
            _ => Some(Failing {
                since: started,
                count: 1,
                own: false,
            }),
        };

        if let Some(state) = self.states.get_mut(&source) {
            state.failing = failing;
            if let Some(failing) = state.disputed_failure() {
                self.failing.insert((failing.since, source));
            }
        }
    }

    /// Whether an anchor, or the failure domain that a target belongs to, is dark.
    fn is_dark(&self, source: ProbeSource) -> bool {
        self.states
            .get(&source)
            .is_some_and(|state| match state.target.who {
                TargetOwner::FailureDomain(id) => self.domains[id].dark.is_some(),
                TargetOwner::Anchor => state.silences >= state.target.fall,
                TargetOwner::Indirect(_) => false,
            })
    }

    /// Whether a third party reports on the target, so that a bad report does not count as a
    /// response.
    fn is_indirect(&self, source: ProbeSource) -> bool {
        self.states
            .get(&source)
            .is_some_and(|state| state.target.by_others)
    }

    fn is_anchor(&self, source: ProbeSource) -> bool {
        self.owner_of(source) == Some(TargetOwner::Anchor)
    }

    /// Whether the target has ever answered.
    fn was_heard(&self, source: ProbeSource) -> bool {
        self.states
            .get(&source)
            .is_some_and(|state| state.answered.is_some())
    }

    fn owner_of(&self, source: ProbeSource) -> Option<TargetOwner> {
        self.states.get(&source).map(|state| state.target.who)
    }
}
