//! Finds the authoritative membership, and memberships that contradict it.

use std::collections::{BTreeMap, BTreeSet};

use super::history::ComponentHistory;
use crate::case::Case;
use crate::quorum_probes::QuorumProbes;
use crate::view::{Answer, includes_member};
use crate::{ComponentFacts, ComponentView};

/// The answer of one member.
pub(super) type Member<'a> = Answer<'a, ComponentFacts>;

/// For this multiple of `time_to_truth`, a second claim to commit may only be stale.
const RIVAL_GRACE_FACTOR: u32 = 2;

/// A membership that claims the right to commit, and those of its members that answer.
pub(super) struct Membership<'a> {
    pub(super) view: &'a ComponentView,
    pub(super) members: Vec<Member<'a>>,
}

/// Ranks memberships. The greatest wins, and the fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MembershipRank {
    /// At some member, the last quorum probe did not fail.
    may_be_connected: bool,
    answering_members: usize,
    number: u64,
}

impl<'a> Membership<'a> {
    /// The highest-ranking membership that any member reports.
    pub(super) fn find_authoritative(
        answered: &[Member<'a>],
        probes: &QuorumProbes,
    ) -> Option<Self> {
        let mut members_by_view: BTreeMap<&ComponentView, Vec<Member<'a>>> = BTreeMap::new();
        for member in answered {
            if let Some(view) = &member.facts.view {
                members_by_view.entry(view).or_default().push(*member);
            }
        }

        members_by_view
            .into_iter()
            .map(|(view, members)| Self { view, members })
            .max_by_key(|membership| MembershipRank {
                may_be_connected: membership
                    .positions()
                    .any(|position| !probes.fails_at(position)),
                answering_members: membership.members.len(),
                number: membership.view.number,
            })
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = usize> {
        self.members.iter().map(|member| member.position)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &'a ComponentFacts> {
        self.members.iter().map(|member| member.facts)
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        includes_member(&self.members, position)
    }

    /// The highest number of transactions that any member has.
    pub(super) fn log_end(&self) -> Option<u64> {
        self.reports().map(|facts| facts.committed).max()
    }

    /// Whether more than half of this membership answers. If so, it has shrunk in an orderly way
    /// and is not a stale claim of isolated members. A read can then prove its quorum.
    pub(super) fn has_own_majority(&self) -> bool {
        2 * self.members.len() > self.view.size
    }

    /// The member that takes writes, or the number of the membership if all members do.
    pub(super) fn describe_leader(&self, case: &Case<'_>) -> String {
        let Some(primary) = self.reports().find_map(|facts| facts.primary.as_ref()) else {
            return format!("membership {}", self.view.number);
        };

        match self
            .members
            .iter()
            .find(|member| member.facts.member == *primary)
        {
            Some(member) => case.endpoint(member.position).to_string(),
            None => primary.clone(),
        }
    }

    /// The reason for a split brain, if two sets of members both keep claiming the right to commit.
    /// Also records since when they have done so.
    pub(super) fn check_split_brain(
        &self,
        case: &Case<'_>,
        history: &mut ComponentHistory,
        answered: &[Member<'_>],
    ) -> Option<String> {
        let ComponentView { number, size, .. } = self.view;

        let names: BTreeSet<&str> = self.reports().map(|facts| facts.member.as_str()).collect();
        if names.len() > *size {
            let found = names.len();
            return Some(format!(
                "{found} members each claim to be in membership {number}, which has {size}"
            ));
        }

        // A member at which quorum probes fail is no rival: it is cut off, and has not noticed yet.
        let rival = answered
            .iter()
            .filter(|member| {
                !self.contains(member.position) && !history.probes.fails_at(member.position)
            })
            .find_map(|member| Some((member.position, member.facts.view.as_ref()?)));
        let Some((rival_position, rival_view)) = rival else {
            history.rival_since = None;
            return None;
        };

        // The rival's claim may be stale. Galera drops such a claim after about 6.5 s, and a Group
        // Replication primary repeats its claim for 3 s after a partition has healed.
        let rival_for = case.now.since(*history.rival_since.get_or_insert(case.now));
        if rival_for <= case.cluster.time_to_truth * RIVAL_GRACE_FACTOR {
            return None;
        }

        Some(format!(
            "{} continues separately in membership {}, and {} others in {number}",
            case.endpoint(rival_position),
            rival_view.number,
            self.members.len()
        ))
    }
}

/// Whether a member is in sync with the others and has at least `target` transactions.
pub(super) fn has_caught_up(facts: &ComponentFacts, target: u64) -> bool {
    facts.synced && facts.committed >= target
}

/// The distinct states of these members, as the system names them.
pub(super) fn describe_states(members: &[Member<'_>]) -> String {
    let states: BTreeSet<&str> = members
        .iter()
        .map(|member| member.facts.state.as_str())
        .collect();
    Vec::from_iter(states).join(", ")
}
