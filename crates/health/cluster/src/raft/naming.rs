//! Fills in the leader or the term that followers leave out, where only one can be meant.
//!
//! A ZooKeeper follower does not name its leader. MongoDB without a login names the leader, but
//! reports only the term of its last log entry. Some members report no term although the others do:
//! a Consul server that lets us read no more than the leader's name, or a NATS server that is not
//! upgraded yet.

use std::collections::BTreeMap;

use super::leader::LeaderId;
use crate::{RaftFacts, Round};

/// A copy of the round with leaders and terms filled in; `None` if no report lacks them.
pub(super) fn fill_in_leaders_and_terms(round: &Round) -> Option<Round> {
    let has_terms = round.raft_facts().any(|facts| facts.term > 0);
    let is_incomplete = |facts: &RaftFacts| {
        lacks_leader_name(facts) || facts.term_of_log || (has_terms && lacks_term(facts))
    };
    if !round.raft_facts().any(is_incomplete) {
        return None;
    }

    let leaders = KnownLeaders::collect(round);
    let mut completed = round.clone();
    for facts in completed.raft_facts_mut() {
        if facts.term_of_log || lacks_term(facts) {
            leaders.fill_in_term(facts);
        } else if lacks_leader_name(facts) {
            leaders.fill_in_leader(facts);
        }
    }

    // If a follower's leader has no known term, we cannot tell which leader is newer. All members
    // are then judged as in a system without terms.
    if completed.raft_facts().any(lacks_term) {
        for facts in completed.raft_facts_mut() {
            facts.term = 0;
        }
    }

    Some(completed)
}

/// What all reports of a round together say about leaders.
struct KnownLeaders {
    /// The members that report themselves as the leader.
    claims: Vec<LeaderId>,
    /// The latest term in which any member names each leader.
    latest_terms: BTreeMap<String, u64>,
    /// The end of the longest log.
    log_end: u64,
}

impl KnownLeaders {
    fn collect(round: &Round) -> Self {
        let mut known = Self {
            claims: Vec::new(),
            latest_terms: BTreeMap::new(),
            log_end: 0,
        };
        for facts in round.raft_facts() {
            if facts.leads() {
                known.claims.push(LeaderId {
                    term: facts.term,
                    name: facts.member.clone(),
                });
            }
            if let Some(leader) = &facts.leader {
                let latest = known.latest_terms.entry(leader.clone()).or_default();
                *latest = (*latest).max(facts.term);
            }
            known.log_end = known.log_end.max(facts.index);
        }

        known
    }

    /// The term that `leader` claims itself, or else the latest term in which any member names it.
    fn term_of(&self, leader: &str) -> u64 {
        match self
            .claims
            .iter()
            .find(|claim| claim.term > 0 && claim.name == leader)
        {
            Some(claim) => claim.term,
            None => self.latest_terms.get(leader).copied().unwrap_or(0),
        }
    }

    /// Gives a follower the term of the leader that it names, unless the follower has an entry of a
    /// later term.
    fn fill_in_term(&self, follower: &mut RaftFacts) {
        let Some(leader) = &follower.leader else {
            return;
        };
        let leader_term = self.term_of(leader);

        // A member without a term does not report the end of its log either. That does not mean
        // that its log is empty.
        if lacks_term(follower) && !follower.reports_log() {
            follower.index = self.log_end;
            follower.applied = self.log_end;
        }

        follower.term = follower.term.max(leader_term);
    }

    /// Gives a follower that does not name its leader the leader with the highest term.
    ///
    /// Such a follower reports the term of its last log entry, which after an election is still the
    /// previous term. It follows the new leader only once it has all entries of that term.
    fn fill_in_leader(&self, follower: &mut RaftFacts) {
        let Some(newest) = self.claims.iter().max() else {
            return;
        };

        // A follower with a higher term follows a leader that does not answer us.
        if follower.term > newest.term {
            return;
        }

        // The follower has no entry of the new term yet.
        if follower.term < newest.term {
            follower.index = 0;
            follower.applied = 0;
        }

        follower.term = newest.term;
        follower.leader = Some(newest.name.clone());
    }
}

/// Whether the member follows a leader without naming it.
fn lacks_leader_name(facts: &RaftFacts) -> bool {
    facts.leader.as_deref() == Some("")
}

/// Whether the member names a leader, but reports no term at all.
fn lacks_term(facts: &RaftFacts) -> bool {
    let names_leader = facts
        .leader
        .as_ref()
        .is_some_and(|leader| !leader.is_empty());
    names_leader && facts.term == 0 && !facts.term_of_log
}
