//! Finds the leader that counts, from the reports of the voters that answer.

use std::collections::{BTreeMap, BTreeSet};

use crate::RaftFacts;
use crate::case::Case;
use crate::view::Answer;

/// The answer of one voter.
pub(super) type Voter<'a> = Answer<'a, RaftFacts>;

/// A leader in one term. Ordered by term first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LeaderId {
    /// 0 if the system reports no terms.
    pub(super) term: u64,
    /// Empty if the followers do not name their leader.
    pub(super) name: String,
}

/// The leader that counts, and the voters that name it.
pub(super) struct Leader {
    pub(super) id: LeaderId,
    pub(super) followers: BTreeSet<usize>,
    /// The end of the leader's log, if the leader itself confirms that it leads.
    pub(super) confirmed_index: Option<u64>,
    /// The leader's answer came through members that only pass it on.
    pub(super) is_relayed: bool,
    /// Names of the voters, as the leader itself reports them; empty if it does not.
    pub(super) electorate: BTreeSet<String>,
}

/// Ranks the leaders that voters name. The greatest wins, and the fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeaderRank {
    term: u64,
    has_read_passed_through_follower: bool,
    follower_count: usize,
}

impl Leader {
    /// The highest-ranking leader that any voter names. `read_passed_through` is the voter through
    /// which a linearizable read has just passed.
    pub(super) fn find(answered: &[Voter<'_>], read_passed_through: Option<usize>) -> Option<Self> {
        let (term, name) = answered
            .iter()
            .filter_map(|voter| Some((voter.facts.term, voter.facts.leader.as_deref()?)))
            .max_by_key(|&(term, name)| LeaderRank {
                term,
                has_read_passed_through_follower: followers_of(answered, term, name)
                    .any(|voter| Some(voter.position) == read_passed_through),
                follower_count: followers_of(answered, term, name).count(),
            })?;

        let followers = || followers_of(answered, term, name);
        let confirmation = followers()
            .map(|voter| voter.facts)
            .find(|facts| facts.relayed || facts.leads());

        Some(Self {
            id: LeaderId {
                term,
                name: name.to_owned(),
            },
            followers: followers().map(|voter| voter.position).collect(),
            confirmed_index: confirmation.map(|facts| facts.index),
            is_relayed: followers().any(|voter| voter.facts.relayed),
            electorate: confirmation
                .map(|facts| facts.electorate.clone())
                .unwrap_or_default(),
        })
    }

    /// Whether the leader itself reports that it leads, directly or through a relaying member.
    pub(super) fn is_confirmed(&self) -> bool {
        self.confirmed_index.is_some()
    }

    /// The leader's own report, if it answers.
    pub(super) fn own_report<'a>(&self, answered: &[Voter<'a>]) -> Option<&'a RaftFacts> {
        followers_of(answered, self.id.term, &self.id.name)
            .map(|voter| voter.facts)
            .find(|facts| facts.leads())
    }

    /// Whether a member, with or without a vote, follows this leader. Where leaders are not named,
    /// every follower is taken to follow the same leader.
    pub(super) fn is_followed_by(&self, member: &RaftFacts) -> bool {
        let is_unnamed = self.id.name.is_empty() && member.leader.as_deref() == Some("");
        is_unnamed || names_leader(member, self.id.term, &self.id.name)
    }

    /// The leader's term after `prefix`; empty if the system reports no terms.
    pub(super) fn describe_term(&self, prefix: &str) -> String {
        match self.id.term {
            0 => String::new(),
            term => format!("{prefix} {term}"),
        }
    }

    /// The leader's endpoint if the leader answers, and otherwise its name.
    pub(super) fn describe(&self, case: &Case<'_>, answered: &[Voter<'_>]) -> String {
        match answered
            .iter()
            .find(|voter| voter.facts.member == self.id.name)
        {
            Some(voter) => case.endpoint(voter.position).to_string(),
            None if self.id.name.is_empty() => "an unnamed leader".to_owned(),
            None => self.id.name.clone(),
        }
    }
}

/// The voters that name `leader` in `term`, including the leader itself.
fn followers_of<'a>(
    answered: &[Voter<'a>],
    term: u64,
    leader: &str,
) -> impl Iterator<Item = Voter<'a>> {
    answered
        .iter()
        .copied()
        .filter(move |voter| names_leader(voter.facts, term, leader))
}

fn names_leader(facts: &RaftFacts, term: u64, leader: &str) -> bool {
    facts.term == term && facts.leader.as_deref() == Some(leader)
}

/// The reason for a split brain, if two voters each claim to lead in the same term.
pub(super) fn describe_split_brain(answered: &[Voter<'_>]) -> Option<String> {
    let mut leaders_by_term: BTreeMap<u64, &str> = BTreeMap::new();
    for voter in answered {
        // Without terms, one of two leaders may be an old leader that has not noticed yet.
        let RaftFacts { term, member, .. } = voter.facts;
        if *term == 0 || !voter.facts.leads() {
            continue;
        }

        if let Some(other) = leaders_by_term.insert(*term, member) {
            return Some(format!("{other} and {member} both lead in term {term}"));
        }
    }

    None
}
