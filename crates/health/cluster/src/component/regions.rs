//! The standing of each region in a working group.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::history::ComponentHistory;
use super::part::{Part, has_caught_up};
use crate::absent::standing_without_reports;
use crate::case::Case;
use crate::past::Past;
use crate::{ComponentFacts, Facts, NodeView, Standing};

pub(super) fn stand(
    case: &Case<'_>,
    past: &mut Past,
    notes: &ComponentHistory,
    part: &Part<'_>,
    whole: (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let mut regions = BTreeMap::new();
    for (region, local) in case.group.by_region() {
        let inside = part
            .members
            .iter()
            .filter(|(position, _)| local.contains(position));

        // The most advanced member represents its region.
        let best = inside
            .map(|(_, facts)| *facts)
            .max_by_key(|facts| (facts.ready, facts.synced, facts.committed));
        let facts = |position: &usize| match &case.round.views[*position] {
            NodeView::Answered(Facts::Component(facts)) => Some(facts),
            _ => None,
        };
        let answered = || {
            local
                .iter()
                .copied()
                .filter(|position| facts(position).is_some())
        };
        let heard: Vec<&ComponentFacts> = local.iter().filter_map(facts).collect();
        let standing = if let Some(span) = notes.proofs.fail_among(case, answered()) {
            past.failing_alone(case, (region, &local), &span)
        } else if let Some(best) = best {
            let end = part.members.iter().map(|(_, facts)| facts.committed).max();
            past.back_in_group(case, region, end);
            within(past, region, best, whole)
        } else if heard.iter().any(|facts| facts.view.is_none()) {
            let description = format!("its members are not in membership {}", part.view.number);
            past.out_of_group(case, (region, &local), &description)
        } else if !heard.is_empty() {
            (
                Standing::Unknown,
                "its members answer for another membership; the group is still working".to_owned(),
            )
        } else {
            standing_without_reports(case.views_of(&local))
        };

        regions.insert(region, standing);
    }

    regions
}

/// Standing of a region with a member in the membership that counts: whether that member takes
/// statements, and has caught up.
fn within(
    past: &mut Past,
    region: RegionId,
    facts: &ComponentFacts,
    (verdict, reason): (Standing, &str),
) -> (Standing, String) {
    let ComponentFacts {
        state, committed, ..
    } = facts;
    if !facts.ready {
        return (
            Standing::Recovering,
            format!("its member accepts no statements yet ({state})"),
        );
    }

    if let Some(catch_up) = past.rejoining.get(&region) {
        let target = catch_up.target(*committed);
        if !has_caught_up(facts, target) {
            let description =
                format!("back in the group ({state}); {committed} of {target} transactions");
            return (Standing::Recovering, description);
        }
        past.rejoining.remove(&region);
    }

    (verdict, reason.to_owned())
}
