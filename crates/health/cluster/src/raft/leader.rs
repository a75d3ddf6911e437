//! Which leader counts, by the reports of the voters that answer.

use std::collections::{BTreeMap, BTreeSet};

use crate::RaftFacts;
use crate::case::Case;

/// A voter that answered, by its position in the group.
pub(super) type Voter<'a> = (usize, &'a RaftFacts);

/// The leader that counts, and the voters that name it.
pub(super) struct Leader {
    pub(super) name: String,
    pub(super) term: u64,
    pub(super) followers: BTreeSet<usize>,
    /// The end of the leader's log, if the leader itself confirms that it leads.
    pub(super) confirmed_index: Option<u64>,
    /// The leader's answer came through members that only pass it on.
    pub(super) relayed: bool,
    /// Names of the voters, as the leader itself reports them; empty if it does not.
    pub(super) electorate: BTreeSet<String>,
}

impl Leader {
    /// The leader of the highest term that any voter names. `proven` is the voter through which a
    /// linearizable read has just passed.
    pub(super) fn of(answered: &[Voter<'_>], proven: Option<usize>) -> Option<Self> {
        let (term, name) = answered
            .iter()
            .filter_map(|(_, facts)| facts.leader.as_deref().map(|leader| (facts.term, leader)))
            // Of equal terms, or without terms: the leader that the proven voter names, or else
            // most voters.
            .max_by_key(|named| {
                let naming = || answered.iter().filter(|voter| names(voter, *named));
                (
                    named.0,
                    naming().any(|(position, _)| Some(*position) == proven),
                    naming().count(),
                )
            })?;
        let naming = || answered.iter().filter(|voter| names(voter, (term, name)));
        let confirmed_index = naming().find(|(_, facts)| facts.relayed || facts.leads());
        Some(Self {
            name: name.to_owned(),
            term,
            followers: naming().map(|(position, _)| *position).collect(),
            relayed: naming().any(|(_, facts)| facts.relayed),
            confirmed_index: confirmed_index.map(|(_, facts)| facts.index),
            electorate: confirmed_index
                .map(|(_, facts)| facts.electorate.clone())
                .unwrap_or_default(),
        })
    }

    /// The leader's own report, if it answers.
    pub(super) fn itself<'a>(&self, answered: &[Voter<'a>]) -> Option<&'a RaftFacts> {
        let named = (self.term, self.name.as_str());
        answered
            .iter()
            .find(|voter| names(voter, named) && voter.1.leads())
            .map(|(_, facts)| *facts)
    }

    /// Whether a member without a vote follows this leader, too. Where leaders are not named, it
    /// follows the same one as the others.
    pub(super) fn leads(&self, learner: &RaftFacts) -> bool {
        let nameless = self.name.is_empty() && learner.leader.as_deref() == Some("");
        nameless || names(&(0, learner), (self.term, &self.name))
    }

    /// The leader's term with a prefix; empty if the system reports no terms.
    pub(super) fn describe_term(&self, description: &str) -> String {
        match self.term {
            0 => String::new(),
            term => format!("{description} {term}"),
        }
    }

    /// The leader's endpoint if the leader answers, else its name.
    pub(super) fn describe(&self, case: &Case<'_>, answered: &[Voter<'_>]) -> String {
        match answered.iter().find(|(_, facts)| facts.member == self.name) {
            Some((position, _)) => case.place(*position).to_string(),
            None if self.name.is_empty() => "an unnamed leader".to_owned(),
            None => self.name.clone(),
        }
    }
}

fn names((_, facts): &Voter<'_>, (term, leader): (u64, &str)) -> bool {
    facts.term == term && facts.leader.as_deref() == Some(leader)
}

/// The reason for a split brain: two voters that each claim to lead in the same term.
pub(super) fn split(answered: &[Voter<'_>]) -> Option<String> {
    let mut claims: BTreeMap<u64, &str> = BTreeMap::new();

    // Without terms there is no telling whether both mean the same one.
    for (_, facts) in answered
        .iter()
        .filter(|(_, facts)| facts.term > 0 && facts.leads())
    {
        if let Some(other) = claims.insert(facts.term, &facts.member) {
            let term = facts.term;
            return Some(format!(
                "{other} and {} both lead in term {term}",
                facts.member
            ));
        }
    }

    None
}
