//! The standing of each region in a working raft group.

use pointsman_base::RegionId;

use super::history::RaftHistory;
use super::leader::{Leader, Voter};
use crate::absent::standing_without_reports;
use crate::case::Case;
use crate::past::{CatchUp, Past};
use crate::standing::RegionStandings;
use crate::{Facts, Judgement, NodeView, RaftFacts, Standing};

/// Judges each region of a group that has a quorum. `group` is the judgement of the group.
pub(super) fn judge(
    case: &Case<'_>,
    past: &mut Past,
    history: &RaftHistory,
    answered: &[Voter<'_>],
    leader: &Leader,
    group: &Judgement,
) -> RegionStandings {
    let judge = RegionJudge {
        case,
        history,
        answered,
        leader,
        group,
    };

    let mut regions = RegionStandings::new();
    for (region, members) in case.group.by_region() {
        let voters: Vec<usize> = members
            .iter()
            .copied()
            .filter(|position| !history.learners.contains(position))
            .collect();
        let standing = if voters.is_empty() {
            judge.standing_without_voters(past, region, &members)
        } else {
            judge.standing_with_voters(past, region, &voters)
        };
        regions.insert(region, standing);
    }

    regions
}

/// The inputs that are the same for all regions.
struct RegionJudge<'a> {
    case: &'a Case<'a>,
    history: &'a RaftHistory,
    answered: &'a [Voter<'a>],
    leader: &'a Leader,
    group: &'a Judgement,
}

impl RegionJudge<'_> {
    /// The standing of a region whose voters are at the positions `local`.
    fn standing_with_voters(
        &self,
        past: &mut Past,
        region: RegionId,
        local: &[usize],
    ) -> (Standing, String) {
        let Self { case, leader, .. } = self;
        let mut answering = self
            .answered
            .iter()
            .filter(|voter| local.contains(&voter.position));

        let positions = answering.clone().map(|voter| voter.position);
        if let Some(span) = self.history.probes.members_failing_for(case, positions) {
            return past.standing_with_failing_probes(case, region, local, &span);
        }

        if let Some(follower) = answering
            .clone()
            .find(|voter| leader.followers.contains(&voter.position))
        {
            return self.standing_in_group(past, region, follower.facts);
        }

        if answering.next().is_some() {
            let description = format!(
                "its voters are cut off from the leader{}",
                leader.describe_term(" of term")
            );
            return past.standing_out_of_group(case, region, local, &description);
        }

        // Any answer that is left was not counted, because it comes from another cluster.
        if case.views_of(local).any(NodeView::is_answered) {
            let reason = "its voters answer for another cluster; the group is still working";
            return (Standing::Unknown, reason.to_owned());
        }

        // Members that relay the leader's answer serve clients, and do not vote. Without them,
        // nothing is served in their region.
        if leader.is_relayed
            && past.was_seen_working
            && case.views_of(local).all(NodeView::is_refused)
        {
            let description = "all its members refuse connections";
            return past.standing_out_of_group(case, region, local, description);
        }

        standing_without_reports(case, local)
    }

    /// The standing of a region in which no member has a vote. It depends on whether the members
    /// follow the leader.
    fn standing_without_voters(
        &self,
        past: &mut Past,
        region: RegionId,
        local: &[usize],
    ) -> (Standing, String) {
        let Self { case, leader, .. } = self;
        let reports: Vec<&RaftFacts> = case
            .answers_of(local, Facts::as_raft)
            .map(|answer| answer.facts)
            .collect();
        if reports.is_empty() {
            return standing_without_reports(case, local);
        }

        if reports.iter().all(|facts| self.is_of_other_cluster(facts)) {
            let reason = "its members answer for another cluster; the group is still working";
            return (Standing::Unknown, reason.to_owned());
        }

        // The members were removed, or have not joined yet. That does not tell whether their region
        // reaches the others.
        if reports.iter().all(|facts| facts.outside) {
            let reason = "its members belong to no group: add them to the group, or remove them \
                          from the configuration; the group is still working";
            return (Standing::Unknown, reason.to_owned());
        }

        let follower = reports
            .iter()
            .find(|facts| !self.is_of_other_cluster(facts) && leader.is_followed_by(facts));
        if let Some(follower) = follower {
            return self.standing_in_group(past, region, follower);
        }

        let term = leader.describe_term(" of term");
        let description =
            format!("its members, none with a vote, are cut off from the leader{term}");
        past.standing_out_of_group(case, region, local, &description)
    }

    /// The standing of a region with a member that follows the leader. It is the group's standing,
    /// unless the region was out of the group and must catch up first.
    fn standing_in_group(
        &self,
        past: &mut Past,
        region: RegionId,
        follower: &RaftFacts,
    ) -> (Standing, String) {
        past.mark_in_group(self.case, region, self.leader.confirmed_index);

        if let Some(catch_up) = past.rejoining.get_mut(&region) {
            // An arbiter has no data, and so nothing to catch up with.
            let target = catch_up.target(follower.index);
            if follower.applied < target && !follower.arbiter {
                *catch_up = CatchUp::To(target);
                let reason = format!(
                    "back in the group; applied {} of {target}",
                    follower.applied
                );
                return (Standing::Recovering, reason);
            }
            past.rejoining.remove(&region);
        }

        self.group.group_standing()
    }

    /// Whether a member names another cluster than the voters do.
    fn is_of_other_cluster(&self, member: &RaftFacts) -> bool {
        let voters_cluster = self
            .answered
            .iter()
            .map(|voter| &voter.facts.cluster)
            .find(|cluster| !cluster.is_empty());
        !member.cluster.is_empty()
            && voters_cluster.is_some_and(|cluster| *cluster != member.cluster)
    }
}
