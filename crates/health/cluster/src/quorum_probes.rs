//! Finds members that are cut off: they answer local queries, but operations that need a quorum
//! hang.
//!
//! A member that answers from its own memory is alive. If a read or write that needs a quorum hangs
//! at that member, or is refused for lack of a quorum, the member is in no quorum, whatever it
//! reports. For example, a Vault node that was cut off kept calling itself active for 90 s.
//! Isolated members keep answering from memory in every system whose answers were recorded.
//!
//! 1. The failures must last for longer than `time_to_truth`, from the first to the last, because a
//!    single failure may be a slow moment.
//! 2. A pass clears the failures of the member that it went through. It also proves that the group
//!    has a quorum, so earlier failures no longer count against the group.
//! 3. One member may fail for reasons of its own. The group has lost its quorum only if every
//!    member fails.
//! 4. A probe that was denied or throttled, or did not reach the member, proves nothing. It ends
//!    the member's series of failures, but a loss that the series has proven stays: see `losses`.
//! 5. A failure at a member that does not answer local queries proves nothing.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, rounded_span};

use super::LinearizableResult;
use super::case::Case;

/// Results of the reads and writes that need a quorum, by the member that they went through.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct QuorumProbes {
    /// The current series of failures of each member.
    failures: BTreeMap<usize, FailureSeries>,
    /// When a probe last passed at any member.
    last_pass: Option<Mono>,
}

/// The times of the first and the last of a member's consecutive failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FailureSeries {
    first: Mono,
    last: Mono,
}

impl QuorumProbes {
    /// Records the newest result. `is_answering` tells whether a member answers local queries.
    pub(super) fn record(&mut self, case: &Case<'_>, is_answering: impl Fn(usize) -> bool) {
        self.failures.retain(|member, _| is_answering(*member));

        let Some(probe) = &case.round.linearizable else {
            return;
        };
        match probe.result {
            LinearizableResult::Passed => {
                self.last_pass = self.last_pass.max(Some(probe.at));
                self.failures.remove(&probe.member);
            }
            LinearizableResult::Unmeasured(_) => {
                self.failures.remove(&probe.member);
            }
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                if is_answering(probe.member) {
                    let new_series = FailureSeries {
                        first: probe.at,
                        last: probe.at,
                    };
                    self.failures.entry(probe.member).or_insert(new_series).last = probe.at;
                }
            }
        }
    }

    /// `members` without those through which probes have failed for longer than `time_to_truth`.
    pub(super) fn not_cut_off(
        &self,
        case: &Case<'_>,
        members: &BTreeSet<usize>,
    ) -> BTreeSet<usize> {
        members
            .iter()
            .copied()
            .filter(|member| self.members_failing_for(case, [*member]).is_none())
            .collect()
    }

    /// Whether the last probe through this member failed.
    pub(super) fn fails_at(&self, member: usize) -> bool {
        self.failures.contains_key(&member)
    }

    /// How long probes have failed through all `members` without passing anywhere in the group, as
    /// text. `None` unless that is longer than `time_to_truth`.
    pub(super) fn group_failing_for(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
    ) -> Option<String> {
        self.failing_for(case, members, self.last_pass)
    }

    /// Like [`Self::group_failing_for`], but ignores passes through other members, because
    /// `members` may be cut off from those.
    pub(super) fn members_failing_for(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
    ) -> Option<String> {
        self.failing_for(case, members, None)
    }

    /// How long probes have failed through all `members`, counting only the time after `last_pass`.
    /// If that is not longer than `time_to_truth` yet, requests a recheck and returns `None`.
    fn failing_for(
        &self,
        case: &Case<'_>,
        members: impl IntoIterator<Item = usize>,
        last_pass: Option<Mono>,
    ) -> Option<String> {
        let mut all_series = Vec::new();
        for member in members {
            let mut series = *self.failures.get(&member)?;
            if let Some(last_pass) = last_pass {
                if series.last <= last_pass {
                    return None;
                }
                series.first = series.first.max(last_pass);
            }
            all_series.push(series);
        }

        let first = all_series.iter().map(|series| series.first).min()?;
        let last = all_series.iter().map(|series| series.last).max()?;
        if last.since(first) <= case.cluster.time_to_truth {
            case.recheck_at(first + case.cluster.time_to_truth);
            return None;
        }

        Some(rounded_span(case.round_end().since(first)))
    }
}
