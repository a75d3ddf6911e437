//! The standing of each region in a working group.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::history::RaftHistory;
use super::leader::{Leader, Voter};
use crate::absent::{Absent, standing_without_reports};
use crate::case::Case;
use crate::past::{CatchUp, Past};
use crate::{Facts, NodeView, RaftFacts, Standing};

pub(super) fn stand(
    case: &Case<'_>,
    past: &mut Past,
    notes: &RaftHistory,
    answered: &[Voter<'_>],
    leader: &Leader,
    whole: (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let mut regions = BTreeMap::new();
    for (region, all) in case.group.by_region() {
        let has_vote = |position: &usize| !notes.learners.contains(position);
        let local: Vec<usize> = all.iter().copied().filter(has_vote).collect();
        if local.is_empty() {
            regions.insert(
                region,
                without_vote(case, past, (region, &all), answered, leader, whole),
            );
            continue;
        }

        let within = local
            .iter()
            .find(|position| leader.followers.contains(position));
        let heard = answered
            .iter()
            .map(|(position, _)| *position)
            .filter(|position| local.contains(position));
        let standing = if let Some(span) = notes.proofs.fail_among(case, heard) {
            past.failing_alone(case, (region, &local), &span)
        } else if let Some(position) = within {
            past.back_in_group(case, region, leader.confirmed_index);
            rejoined(past, region, &case.round.views[*position], whole)
        } else if answered
            .iter()
            .any(|(position, _)| local.contains(position))
        {
            let description = format!(
                "its voters are cut off from the leader{}",
                leader.describe_term(" of term")
            );
            past.out_of_group(case, (region, &local), &description)
        } else if case
            .views_of(&local)
            .any(|view| matches!(view, NodeView::Answered(_)))
        {
            (
                Standing::Unknown,
                "its voters answer for another cluster; the group is still working".to_owned(),
            )
        } else if leader.relayed
            && past.seen_well
            && Absent::count(case.views_of(&local)).refused == local.len()
        {
            // These members serve clients, and do not vote: without them nothing is served in their
            // region.
            past.out_of_group(case, (region, &local), "all its members refuse connections")
        } else {
            standing_without_reports(case.views_of(&local))
        };

        regions.insert(region, standing);
    }

    regions
}

/// Standing of a region none of whose members has a vote: it depends on whether they hear the
/// leader.
fn without_vote(
    case: &Case<'_>,
    past: &mut Past,
    (region, local): (RegionId, &[usize]),
    answered: &[Voter<'_>],
    leader: &Leader,
    whole: (Standing, &str),
) -> (Standing, String) {
    let reported = |position: &usize| match &case.round.views[*position] {
        NodeView::Answered(Facts::Raft(facts)) => Some((*position, facts)),
        _ => None,
    };
    let foreign = |facts: &RaftFacts| {
        let known = answered
            .iter()
            .map(|(_, voter)| &voter.cluster)
            .find(|cluster| !cluster.is_empty());
        !facts.cluster.is_empty() && known.is_some_and(|known| *known != facts.cluster)
    };

    let heard: Vec<(usize, &RaftFacts)> = local.iter().filter_map(reported).collect();
    if heard.is_empty() {
        return standing_without_reports(case.views_of(local));
    }

    if heard.iter().all(|(_, facts)| foreign(facts)) {
        return (
            Standing::Unknown,
            "its members answer for another cluster; the group is still working".to_owned(),
        );
    }

    if heard.iter().all(|(_, facts)| facts.outside) {
        // They were removed, or have not joined yet: that does not tell whether the region reaches
        // the others.
        let description = "its members belong to no group: add them to the group, or remove them \
                           from the configuration";
        return (
            Standing::Unknown,
            format!("{description}; the group is still working"),
        );
    }

    match heard
        .iter()
        .find(|(_, facts)| !foreign(facts) && leader.leads(facts))
    {
        Some((position, _)) => {
            past.back_in_group(case, region, leader.confirmed_index);
            rejoined(past, region, &case.round.views[*position], whole)
        }
        None => {
            let term = leader.describe_term(" of term");
            let description =
                format!("its members, none with a vote, are cut off from the leader{term}");
            past.out_of_group(case, (region, local), &description)
        }
    }
}

/// Standing of a region whose voter follows the leader: if the region was out of the group, it must
/// catch up first.
fn rejoined(
    past: &mut Past,
    region: RegionId,
    view: &NodeView,
    (verdict, reason): (Standing, &str),
) -> (Standing, String) {
    let NodeView::Answered(Facts::Raft(facts)) = view else {
        return (verdict, reason.to_owned());
    };

    if let Some(catch_up) = past.rejoining.get_mut(&region) {
        let target = catch_up.target(facts.index);
        if facts.applied < target && !facts.arbiter {
            *catch_up = CatchUp::To(target);
            let description = format!("back in the group; applied {} of {target}", facts.applied);
            return (Standing::Recovering, description);
        }
        past.rejoining.remove(&region);
    }

    (verdict, reason.to_owned())
}
