//! Finds the authoritative membership, and memberships that contradict it.

use std::collections::{BTreeMap, BTreeSet};

use super::history::ComponentHistory;
use crate::case::Case;
use crate::{ComponentFacts, ComponentView};

pub(super) type Member<'a> = (usize, &'a ComponentFacts);

/// A contradicted claim to commit may just be stale for this multiple of the time to truth.
const RIVAL_GRACE_FACTOR: u32 = 2;

/// The membership that counts, and the members in it that answer.
pub(super) struct Part<'a> {
    pub(super) view: &'a ComponentView,
    pub(super) members: Vec<Member<'a>>,
}

impl<'a> Part<'a> {
    /// The membership that most members are in; of equally large ones the newest. One where
    /// operations that need a quorum fail at every member (`fails_at`) ranks below one where they
    /// do not.
    pub(super) fn biggest(
        answered: &[Member<'a>],
        fails_at: impl Fn(usize) -> bool,
    ) -> Option<Self> {
        let mut parts: BTreeMap<&ComponentView, Vec<Member<'a>>> = BTreeMap::new();
        for (position, facts) in answered {
            if let Some(view) = &facts.view {
                parts.entry(view).or_default().push((*position, facts));
            }
        }

        let not_cut_off =
            |members: &[Member<'_>]| members.iter().any(|(position, _)| !fails_at(*position));
        let most = parts
            .into_iter()
            .max_by_key(|(view, members)| (not_cut_off(members), members.len(), view.number));
        most.map(|(view, members)| Self { view, members })
    }

    pub(super) fn holds(&self, position: usize) -> bool {
        self.members.iter().any(|(member, _)| *member == position)
    }

    /// Whether more than half of this membership answers. If so, it has shrunk in an orderly way
    /// and is not a stale claim of isolated members; a read can prove that.
    pub(super) fn has_shrunk(&self) -> bool {
        2 * self.members.len() > self.view.size
    }

    /// The member that takes writes, or the membership where all do.
    pub(super) fn leader(&self, case: &Case<'_>) -> String {
        let primary = self
            .members
            .iter()
            .find_map(|(_, facts)| facts.primary.clone());
        let Some(primary) = primary else {
            return format!("membership {}", self.view.number);
        };

        match self
            .members
            .iter()
            .find(|(_, facts)| facts.member == primary)
        {
            Some((position, _)) => case.place(*position).to_string(),
            None => primary,
        }
    }

    /// The reason for a split brain, if two parts both keep claiming the right to commit.
    pub(super) fn split(
        &self,
        case: &Case<'_>,
        notes: &mut ComponentHistory,
        answered: &[Member<'_>],
    ) -> Option<String> {
        let ComponentView { number, size, .. } = self.view;
        let names: BTreeSet<&str> = self
            .members
            .iter()
            .map(|(_, facts)| facts.member.as_str())
            .collect();
        if names.len() > *size {
            let found = names.len();
            return Some(format!(
                "{found} members each claim to be in membership {number}, which has {size}"
            ));
        }

        let other = answered
            .iter()
            // A member at which operations that need a quorum fail is no rival: it is cut off, and
            // has not noticed yet.
            .filter(|(position, _)| !self.holds(*position) && !notes.proofs.fails_at(*position))
            .find_map(|(position, facts)| Some((position, facts.view.as_ref()?)));
        let Some((position, view)) = other else {
            notes.rival.0 = None;
            return None;
        };

        let since = case.now.since(*notes.rival.0.get_or_insert(case.now));
        (since > case.cluster.time_to_truth * RIVAL_GRACE_FACTOR).then(|| {
            let place = case.place(*position);
            let theirs = view.number;
            let n = self.members.len();
            format!(
                "{place} continues separately in membership {theirs}, and {n} others in {number}"
            )
        })
    }
}

pub(super) fn has_caught_up(facts: &ComponentFacts, target: u64) -> bool {
    facts.synced && facts.committed >= target
}
