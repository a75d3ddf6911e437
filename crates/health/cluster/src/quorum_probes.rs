//! Finds members that are cut off: they answer local queries, but operations that need a quorum
//! hang.
//!
//! A member that answers from its own memory is alive. If a read or write that needs a quorum hangs
//! at it, or is refused for lack of one, the member is in no quorum, whatever it reports. An active
//! Vault node that was cut off kept calling itself active for 90 s, and isolated members of every
//! system whose answers were recorded keep answering from memory.
//!
//! 1. The failures must last for longer than the time to truth, from the first to the last: a
//!    single one may be a slow moment.
//! 2. A pass clears the failures of the member that it went through. For the group it proves a
//!    quorum, so that earlier failures no longer count.
//! 3. One member may fail for reasons of its own: the group has lost its quorum only if every
//!    member fails.
//! 4. A probe that was denied or throttled, or did not reach the member, proves nothing, and ends a
//!    series of failures there. A loss that the series has proven stays: see `losses`.
//! 5. A failure at a member that does not answer local queries proves nothing.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, rounded_span};

use super::LinearizableResult;
use super::case::Case;

/// Results of the reads and writes that need a quorum, by the member that they went through.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct QuorumProbes {
    /// By member: the first and the last failure since a probe last passed there.
    failing: BTreeMap<usize, (Mono, Mono)>,
    /// When a probe last passed at any member.
    passed: Option<Mono>,
}

impl QuorumProbes {
    /// Records the newest result. `answers` tells whether a member answers local queries.
    pub(super) fn note(&mut self, case: &Case<'_>, answers: impl Fn(usize) -> bool) {
        self.failing.retain(|member, _| answers(*member));
        let Some(proof) = &case.round.linearizable else {
            return;
        };

        match proof.result {
            LinearizableResult::Passed => {
                self.passed = self.passed.max(Some(proof.at));
                self.failing.remove(&proof.member);
            }
            LinearizableResult::Unmeasured(_) => drop(self.failing.remove(&proof.member)),
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                if answers(proof.member) {
                    self.failing
                        .entry(proof.member)
                        .or_insert((proof.at, proof.at))
                        .1 = proof.at;
                }
            }
        }
    }

    /// `members` without those that are cut off: probes have failed there for longer than the time
    /// to truth.
    pub(super) fn not_cut_off(
        &self,
        case: &Case<'_>,
        members: &BTreeSet<usize>,
    ) -> BTreeSet<usize> {
        members
            .iter()
            .copied()
            .filter(|member| self.fail_among(case, [*member]).is_none())
            .collect()
    }

    /// Whether the last probe through this member failed.
    pub(super) fn fails_at(&self, member: usize) -> bool {
        self.failing.contains_key(&member)
    }

    /// Describes how long probes have failed through each of these members without passing
    /// anywhere; `None` unless that is longer than the time to truth.
    pub(super) fn fail_throughout(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
    ) -> Option<String> {
        self.lasting(case, members, self.passed)
    }

    /// Like [`Self::fail_throughout`], but passes elsewhere do not count: these members are cut off
    /// from there.
    pub(super) fn fail_among(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
    ) -> Option<String> {
        self.lasting(case, members, None)
    }

    fn lasting(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
        passed: Option<Mono>,
    ) -> Option<String> {
        let failing = members.into_iter().map(|member| {
            let (first, last) = self.failing.get(&member)?;
            passed
                .is_none_or(|passed| *last > passed)
                .then_some((passed.max(Some(*first))?, *last))
        });
        let failing = failing.collect::<Option<Vec<_>>>()?;
        let first = failing.iter().map(|(first, _)| *first).min()?;
        let last = failing.iter().map(|(_, last)| *last).max()?;
        let lasted = last.since(first) > case.cluster.time_to_truth;
        if !lasted {
            case.waits_for(first + case.cluster.time_to_truth);
        }

        lasted.then(|| rounded_span(case.ended().since(first)))
    }
}
