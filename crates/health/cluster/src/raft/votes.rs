//! Counts the votes of one round: which members may vote, and how many follow the leader.

use std::collections::BTreeSet;

use pointsman_config::Voters;

use super::history::RaftHistory;
use super::leader::{Leader, LeaderId, Voter};
use crate::Facts;
use crate::absent::{Absent, Turnout};
use crate::case::Case;
use crate::same_cluster::retain_largest_cluster;

/// The votes of one round.
pub(super) struct Votes<'a> {
    /// The answers, without those of learners and of other clusters.
    pub(super) answered: Vec<Voter<'a>>,
    /// The leader that counts; `None` if no voter names one.
    pub(super) leader: Option<Leader>,
    /// The positions of the members that have a vote and follow `leader`.
    pub(super) followers: BTreeSet<usize>,
    /// The number of voters, whether they answer or not.
    pub(super) voters: usize,
    /// The number of voters that answered.
    pub(super) reached: usize,
    /// The voters that did not answer.
    pub(super) absent: Absent,
    /// The number of followers that a quorum needs.
    pub(super) majority: usize,
    /// The real voters are, or may be, other machines than the configured members.
    pub(super) are_voters_elsewhere: bool,
    /// A linearizable read has passed in this interval.
    pub(super) has_read_passed: bool,
}

impl<'a> Votes<'a> {
    /// Counts the votes, and updates what `history` knows about who may vote.
    pub(super) fn count(case: &Case<'a>, history: &mut RaftHistory) -> Self {
        let mut answered = case.answers(Facts::as_raft);
        update_learners(case, history, &answered);
        answered.retain(|voter| !history.learners.contains(&voter.position));
        retain_largest_cluster(&mut answered, |voter| &voter.facts.cluster);

        let read_passed_through = case.probe_passed_through(1);
        let leader = Leader::find(&answered, read_passed_through);

        history.electorate.record_names(&answered);
        if let Some(leader) = &leader {
            learn_voters_from_leader(case, history, leader, &answered);
        }
        let voters = history
            .electorate
            .size(case.group.members.len() - history.learners.len());

        // Until a leader reports its voters, they may be other machines than the members.
        let are_voters_elsewhere = history
            .are_voters_elsewhere
            .unwrap_or(case.cluster.kind.profile().voters == Voters::PerhapsElsewhere);

        // A leader whose answer is relayed has confirmed its majority itself, so one member that
        // reaches it is enough.
        let is_relayed = leader.as_ref().is_some_and(|leader| leader.is_relayed);
        let majority = if is_relayed || are_voters_elsewhere {
            1
        } else {
            voters / 2 + 1
        };

        let reached = answered
            .iter()
            .filter(|voter| history.may_vote(voter.position))
            .count();
        let followers = leader
            .iter()
            .flat_map(|leader| leader.followers.iter().copied())
            .filter(|position| history.may_vote(*position))
            .collect();

        Self {
            answered,
            leader,
            followers,
            voters,
            reached,
            absent: count_absent_voters(case, history, voters.saturating_sub(reached)),
            majority,
            are_voters_elsewhere,
            has_read_passed: read_passed_through.is_some(),
        }
    }

    /// Whether enough voters for a quorum name the same leader in the same term.
    pub(super) fn has_majority(&self) -> bool {
        self.followers.len() >= self.majority
    }

    /// Whether the leader itself reports that it leads, directly or through a relaying member.
    pub(super) fn is_leader_confirmed(&self) -> bool {
        self.leader.as_ref().is_some_and(Leader::is_confirmed)
    }

    pub(super) fn leader_id(&self) -> Option<&LeaderId> {
        self.leader.as_ref().map(|leader| &leader.id)
    }

    pub(super) fn turnout(&self) -> Turnout {
        Turnout {
            voters: self.voters,
            majority: self.majority,
            answered: self.reached,
        }
    }
}

/// Records which members have no vote, by the configuration and by their own reports.
fn update_learners(case: &Case<'_>, history: &mut RaftHistory, answers: &[Voter<'_>]) {
    let voters = case.cluster.kind.profile().voters;
    for (position, member) in case.group.members.iter().enumerate() {
        if !voters.may_include(&member.endpoint) {
            history.learners.insert(position);
        }
    }

    for answer in answers {
        if answer.facts.learner {
            history.learners.insert(answer.position);
        } else if !answer.facts.vote_unknown {
            history.learners.remove(&answer.position);
        }
    }
}

/// Records what the leader reports about the voters of its group.
fn learn_voters_from_leader(
    case: &Case<'_>,
    history: &mut RaftHistory,
    leader: &Leader,
    answered: &[Voter<'_>],
) {
    exclude_removed_members(case, history, leader, answered);

    if leader.is_confirmed() {
        history
            .electorate
            .confirm(&leader.electorate, &leader.followers);
    }

    if leader.is_relayed {
        let are_elsewhere = answered
            .iter()
            .any(|voter| voter.facts.relayed && voter.facts.voters_elsewhere);
        history.are_voters_elsewhere = Some(are_elsewhere);
    }
}

/// Takes the vote from members that were removed from the group, as by a forced reconfiguration of
/// MongoDB.
///
/// The members that do not answer count as removed if the leader's own configuration is complete
/// without them, and the leader could not lead otherwise. A member gets its vote back when it
/// answers as a voter.
fn exclude_removed_members(
    case: &Case<'_>,
    history: &mut RaftHistory,
    leader: &Leader,
    answered: &[Voter<'_>],
) {
    let listed = leader.own_report(answered).map_or(0, |facts| facts.listed);
    if listed == 0 {
        return;
    }

    let following = case
        .round
        .raft_facts()
        .filter(|facts| !facts.hidden && leader.is_followed_by(facts))
        .count();
    let configured_voters = case.group.members.len() - history.learners.len();
    let lacks_configured_majority = leader.followers.len() <= configured_voters / 2;

    if following >= listed && lacks_configured_majority {
        for (position, view) in case.round.views.iter().enumerate() {
            if !view.is_answered() {
                history.learners.insert(position);
            }
        }
    }
}

/// Counts the absent members that may have a vote. `missing` voters are known not to have answered.
fn count_absent_voters(case: &Case<'_>, history: &RaftHistory, missing: usize) -> Absent {
    let views = case
        .round
        .views
        .iter()
        .enumerate()
        .filter(|(position, _)| history.may_vote(*position))
        .map(|(_, view)| view);
    let mut absent = Absent::count(views);

    // A member that has never answered may turn out to have no vote. No more voters can be dead
    // than are missing.
    absent.refused = absent.refused.min(missing);
    absent
}
