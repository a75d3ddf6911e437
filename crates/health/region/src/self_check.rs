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
//!             none answers at all ─────────────────────────► counts: nothing to compare with
//!
//!             all failure domains dark, two of them together;
//!             or the anchors' quorum and a failure domain together
//!    ┌──────┐ ───────────────────────────────────────────► ┌───────┐
//!    │ sees │                                              │ blind │
//!    └──────┘ ◄─────────────────────────────────────────── └───────┘
//!             a failure domain (with anchors: their quorum)
//!             has answered for as long as it takes to probe every target
//! ```
//!
//! A *failure domain* is a region, or several regions that are probed at one address. It is *dark*
//! once one of its targets was silent `fall` times in a row, while none of its other targets
//! answered. Two domains go dark *together* if the two moments are no further apart than two
//! results of the slowest target. A region that has been dead for days therefore says nothing about
//! the next region that dies.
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
//! Any response of a region counts as an answer, even a refused connection or a status 500.
//! Anchors must pass, since a middlebox may answer in their place. The same may happen to regions,
//! as with a firewall that rejects connections: with anchors, an answered failure counts only once
//! their quorum has passed from before it began until after it. A region that began to fail
//! together with the anchors' quorum is dark, whatever it answered.

mod anchors;
mod blindness;
mod confirm;
mod contact;
mod domain;
mod pending;
mod record;
mod reload;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, RegionId};

pub use self::blindness::Blindness;
pub use self::contact::LastContact;
use self::domain::FailureDomain;
use self::pending::PendingFailures;
pub use self::pending::{ConfirmationRequest, DecidedSample, RoundDoubt, SampleDecision};
use self::target::TargetState;
pub use self::target::{ProbeEcho, ProbeSource};
use super::probe_targets::{CONFIRM_MAX, ProbeTargets, TargetOwner};

/// Outages that begin further apart than this are unrelated, however slow the targets are.
const TOGETHER_MAX: Duration = Duration::from_secs(120);

/// The recent probe results of this site, and whether the site is blind.
#[derive(Clone, Debug, Default)]
pub struct SelfCheckState {
    targets: ProbeTargets,
    states: BTreeMap<ProbeSource, TargetState>,
    /// Indexed like [`ProbeTargets::domains`].
    domains: Vec<FailureDomain>,
    /// Since when each failure domain has answered without a gap. A silent target is no gap while
    /// other targets of its domain answer. Domains with a gap are left out, so that during an
    /// outage the few that can confirm a silence are found quickly.
    answering_domains: BTreeMap<usize, Mono>,
    anchors: Vec<ProbeSource>,
    /// Targets with enough consecutive answered failures for a verdict, ordered by the first
    /// failure. A middlebox may have sent these answers. Empty unless there are anchors to compare
    /// with.
    disputed_failures: BTreeSet<(Mono, ProbeSource)>,
    /// Outages that are noticed at most this far apart may have begun together.
    together_within: Duration,
    /// For each owner of targets, the longest time that a silence waits for confirmation.
    confirm_within: BTreeMap<TargetOwner, Duration>,
    pending: PendingFailures,
    blindness: Option<Blindness>,
}

impl SelfCheckState {
    /// The state before the first result.
    pub fn new<'n>(targets: ProbeTargets, region_name: impl Fn(RegionId) -> &'n str) -> Self {
        let mut states = BTreeMap::new();
        for (id, target) in targets.checks.iter() {
            if let Some(target) = target {
                states.insert(ProbeSource::Check(id), TargetState::new(*target));
            }
        }
        for (&(group, region), target) in &targets.groups {
            states.insert(
                ProbeSource::Voters(group, region),
                TargetState::new(*target),
            );
        }

        let mut domains = Vec::new();
        for regions in &targets.domains {
            let names: Vec<&str> = regions.iter().map(|region| region_name(*region)).collect();
            domains.push(FailureDomain::new(names.join("+")));
        }

        let anchors = states
            .iter()
            .filter(|(_, state)| state.target.owner == TargetOwner::Anchor)
            .map(|(source, _)| *source)
            .collect();

        Self {
            states,
            domains,
            answering_domains: BTreeMap::new(),
            anchors,
            disputed_failures: BTreeSet::new(),
            together_within: together_within(&targets),
            confirm_within: confirmation_limits(&targets),
            pending: PendingFailures::default(),
            blindness: None,
            targets,
        }
    }

    /// Whether an anchor, or the failure domain that a target belongs to, is dark.
    fn is_dark(&self, source: ProbeSource) -> bool {
        let Some(state) = self.states.get(&source) else {
            return false;
        };

        match state.target.owner {
            TargetOwner::FailureDomain(id) => self.domains[id].dark_since.is_some(),
            TargetOwner::Anchor => state.has_failed_by_silence(),
            TargetOwner::Indirect(_) => false,
        }
    }

    /// Whether two outages that were noticed at these times may have begun together.
    fn began_together(&self, first: Mono, second: Mono) -> bool {
        let distance = first.since(second).max(second.since(first));
        distance <= self.together_within
    }

    /// Whether a third party reports on the target, so that a bad report does not count as a
    /// response.
    fn is_reported_by_third_party(&self, source: ProbeSource) -> bool {
        self.states
            .get(&source)
            .is_some_and(|state| state.target.is_reported_by_third_party)
    }

    fn is_anchor(&self, source: ProbeSource) -> bool {
        self.owner_of(source) == Some(TargetOwner::Anchor)
    }

    fn has_ever_answered(&self, source: ProbeSource) -> bool {
        self.states
            .get(&source)
            .is_some_and(|state| state.last_answer.is_some())
    }

    fn owner_of(&self, source: ProbeSource) -> Option<TargetOwner> {
        self.states.get(&source).map(|state| state.target.owner)
    }
}

/// How far apart this site may notice two simultaneous outages: the longest time from one result to
/// the next, among the targets that can confirm a silence.
fn together_within(targets: &ProbeTargets) -> Duration {
    let slowest = targets
        .targets()
        .filter(|target| match target.owner {
            TargetOwner::FailureDomain(domain) => targets.can_ever_confirm(domain),
            TargetOwner::Anchor => true,
            TargetOwner::Indirect(_) => false,
        })
        .map(|target| target.result_interval)
        .max();

    slowest.unwrap_or_default().min(TOGETHER_MAX)
}

/// For each owner, how long a silence of its targets waits for confirmation at most: until the
/// slowest target that could confirm it would have failed too.
fn confirmation_limits(targets: &ProbeTargets) -> BTreeMap<TargetOwner, Duration> {
    let mut time_to_fail: BTreeMap<TargetOwner, Duration> = BTreeMap::new();
    for target in targets.targets() {
        let slowest = time_to_fail.entry(target.owner).or_default();
        *slowest = target.time_to_fail.max(*slowest);
    }

    let mut limits = BTreeMap::new();
    for &silent in time_to_fail.keys() {
        let slowest = time_to_fail
            .iter()
            .filter(|(other, _)| match other {
                TargetOwner::FailureDomain(domain) => targets.can_confirm(*domain, silent),
                TargetOwner::Anchor => silent != TargetOwner::Anchor,
                TargetOwner::Indirect(_) => false,
            })
            .map(|(_, time)| *time)
            .max();
        limits.insert(silent, slowest.unwrap_or_default().min(CONFIRM_MAX));
    }

    limits
}
