//! Fills in the leader or the term that followers leave out, where only one can be meant.
//!
//! A follower that does not name its leader (ZooKeeper) follows the one that reports itself as the
//! leader in the highest term. The follower's own term is that of its last log entry, which after
//! an election is still the previous one; and it follows only once it has all entries of that term.
//! A follower with a higher term follows a leader that does not answer.
//!
//! A follower that names its leader but not the term (MongoDB without a login) is in the term that
//! this leader claims, unless it has an entry of a later term. Followers that name a leader which
//! does not answer are in the latest term in which any of them has seen it.
//!
//! The same goes for a member that reports no term at all beside others that do: a Consul server
//! that lets us read no more than the leader's name, a NATS server that is not upgraded yet. It
//! does not report how far its log goes either, which does not mean that the log is empty. If it
//! names a leader that no member names in any term, there is no telling which leader is newer: then
//! all members are judged as in systems without terms.

use std::collections::BTreeMap;

use crate::{Facts, NodeView, RaftFacts, Round};

/// The round with leaders and terms filled in; `None` where nothing is left out.
pub(super) fn resolved(round: &Round) -> Option<Round> {
    let terms = facts(round).any(|facts| facts.term > 0);
    let left_out = |facts: &RaftFacts| {
        facts.leader.as_deref() == Some("") || facts.term_of_log || terms && termless(facts)
    };
    if !facts(round).any(left_out) {
        return None;
    }

    let claims: Vec<(u64, String)> = facts(round)
        .filter(|facts| facts.leads())
        .map(|facts| (facts.term, facts.member.clone()))
        .collect();
    let mut seen: BTreeMap<String, u64> = BTreeMap::new();
    for facts in facts(round) {
        if let Some(leader) = &facts.leader {
            let latest = seen.entry(leader.clone()).or_default();
            *latest = (*latest).max(facts.term);
        }
    }

    let newest = claims.iter().max();
    let end = facts(round).map(|facts| facts.index).max().unwrap_or(0);
    let mut round = round.clone();
    for view in &mut round.views {
        let NodeView::Answered(Facts::Raft(facts)) = view else {
            continue;
        };
        let Some(followed) = &facts.leader else {
            continue;
        };

        if facts.term_of_log || termless(facts) {
            let claim = claims
                .iter()
                .find(|(term, leader)| *term > 0 && leader == followed);
            let term = claim
                .map(|(term, _)| *term)
                .or_else(|| seen.get(followed).copied())
                .unwrap_or(0);
            if termless(facts) && !facts.reports_log() {
                facts.index = end;
                facts.applied = end;
            }

            facts.term = facts.term.max(term);
        } else if let Some((term, leader)) = newest.filter(|(term, _)| facts.term <= *term)
            && followed.is_empty()
        {
            if facts.term < *term {
                facts.index = 0;
                facts.applied = 0;
            }
            facts.term = *term;
            facts.leader = Some(leader.clone());
        }
    }

    if facts(&round).any(termless) {
        for view in &mut round.views {
            if let NodeView::Answered(Facts::Raft(facts)) = view {
                facts.term = 0;
            }
        }
    }

    Some(round)
}

/// Whether it names a leader, and no term.
fn termless(facts: &RaftFacts) -> bool {
    facts.term == 0
        && !facts.term_of_log
        && facts
            .leader
            .as_ref()
            .is_some_and(|leader| !leader.is_empty())
}

fn facts(round: &Round) -> impl Iterator<Item = &RaftFacts> {
    round.views.iter().filter_map(|view| match view {
        NodeView::Answered(Facts::Raft(facts)) => Some(facts),
        _ => None,
    })
}
