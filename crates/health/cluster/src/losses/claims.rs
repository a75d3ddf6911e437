//! Compares what members claim about their connection to the group with the quorum probes that go
//! through them.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Mono;

use crate::case::Case;
use crate::{Facts, LinearizableResult, NodeView};

/// Finds the members whose claims a quorum probe has disproved.
///
/// A probe also fails at a member that admits to being cut off. That adds nothing to the member's
/// report, so its later report of a connection can be believed without a probe. This matters if the
/// probe never passes: with a wrong password, for example, it hangs while there is no quorum and is
/// denied otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Claims {
    /// When each member last admitted to being cut off, or did not answer.
    disconnected_at: BTreeMap<usize, Mono>,
    /// Members at which a probe has failed while they claimed to be connected.
    disproved: BTreeSet<usize>,
}

impl Claims {
    /// Records the members' claims in this round, and the newest quorum probe.
    pub(super) fn record(&mut self, case: &Case<'_>) {
        let Some(probe_timeout) = case.cluster.kind.profile().linearizable_timeout else {
            return;
        };

        for (position, view) in case.round.views.iter().enumerate() {
            if reports_connection(case, view) {
                continue;
            }

            self.disconnected_at.insert(position, case.now);
            if view.is_answered() {
                // The member now admits that it is cut off.
                self.disproved.remove(&position);
            }
        }

        let Some(probe) = &case.round.linearizable else {
            return;
        };
        match probe.result {
            LinearizableResult::Passed => {
                self.disproved.remove(&probe.member);
            }
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                // A probe that began while the member was still cut off or frozen says nothing
                // about the member's later claim.
                let disconnected_at = self.disconnected_at.get(&probe.member);
                if disconnected_at.is_none_or(|moment| probe.at.since(*moment) > probe_timeout) {
                    self.disproved.insert(probe.member);
                }
            }
            LinearizableResult::Unmeasured(_) => {}
        }
    }

    /// Whether a probe has disproved the claim of a member that `is_relevant` selects.
    pub(super) fn is_any_disproved(&self, is_relevant: impl Fn(usize) -> bool) -> bool {
        self.disproved.iter().copied().any(is_relevant)
    }
}

/// Whether a member reports a connection to the rest of its group. A region can have the group's
/// standing without such a report.
pub(super) fn reports_connection(case: &Case<'_>, view: &NodeView) -> bool {
    match view.facts() {
        Some(Facts::Raft(facts)) => facts.leader.is_some(),
        Some(Facts::Peer(facts)) => facts.claims_quorum(case.group.majority()),
        Some(Facts::Component(facts)) => facts.view.is_some(),
        Some(Facts::Sentinel(facts)) => facts.reaches,
        Some(Facts::Redis(facts)) => facts.linked || facts.good_replicas > 0,
        Some(_) => true,
        None => false,
    }
}
