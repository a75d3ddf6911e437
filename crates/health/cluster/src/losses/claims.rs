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
    unclaimed: BTreeMap<usize, Mono>,
    /// Members at which a probe has failed while they claimed to be connected.
    pub(super) disproved: BTreeSet<usize>,
}

impl Claims {
    pub(super) fn note(&mut self, case: &Case<'_>) {
        let Some(budget) = case.cluster.kind.profile().linearizable_timeout else {
            return;
        };

        for (position, view) in case.round.views.iter().enumerate() {
            if reports_connection(case, view) {
                continue;
            }
            self.unclaimed.insert(position, case.now);
            if matches!(view, NodeView::Answered(_)) {
                self.disproved.remove(&position);
            }
        }

        let Some(probe) = &case.round.linearizable else {
            return;
        };

        match probe.result {
            LinearizableResult::Passed => drop(self.disproved.remove(&probe.member)),
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                // The probe may have begun while the member was still cut off or frozen.
                let unclaimed = self.unclaimed.get(&probe.member);
                if unclaimed.is_none_or(|unclaimed| probe.at.since(*unclaimed) > budget) {
                    self.disproved.insert(probe.member);
                }
            }
            LinearizableResult::Unmeasured(_) => {}
        }
    }
}

/// Whether a member reports a connection to the rest of its group. A region can have the group's
/// standing without one.
pub(super) fn reports_connection(case: &Case<'_>, view: &NodeView) -> bool {
    match view {
        NodeView::Answered(Facts::Raft(facts)) => facts.leader.is_some(),
        NodeView::Answered(Facts::Peer(facts)) => match facts.live {
            Some(live) => live > 0,
            None => facts.sees.len() >= case.group.majority(),
        },
        NodeView::Answered(Facts::Component(facts)) => facts.view.is_some(),
        NodeView::Answered(Facts::Sentinel(facts)) => facts.reaches,
        NodeView::Answered(Facts::Redis(facts)) => facts.linked || facts.good_replicas > 0,
        view => matches!(view, NodeView::Answered(_)),
    }
}
