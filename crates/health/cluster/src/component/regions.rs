//! The standing of each region in a working group.

use pointsman_base::RegionId;

use super::history::ComponentHistory;
use super::membership::{Membership, has_caught_up};
use crate::absent::standing_without_reports;
use crate::case::Case;
use crate::past::Past;
use crate::standing::RegionStandings;
use crate::{ComponentFacts, Facts, Judgement, Standing};

/// Judges each region of a group that has a quorum. `group` is the judgement of the group.
pub(super) fn judge(
    case: &Case<'_>,
    past: &mut Past,
    history: &ComponentHistory,
    membership: &Membership<'_>,
    group: &Judgement,
) -> RegionStandings {
    let mut regions = RegionStandings::new();
    for (region, local) in case.group.by_region() {
        let answering = case
            .answers_of(&local, Facts::as_component)
            .map(|answer| answer.position);

        let standing = if let Some(span) = history.probes.members_failing_for(case, answering) {
            // The failures have proved the loss, so no further time passes once the members have
            // noticed it. Their own report is the better reason.
            match describe_departure(case, &local, membership) {
                Some(description) => past.standing_when_cut_off(case, region, &local, &description),
                None => past.standing_with_failing_probes(case, region, &local, &span),
            }
        } else if let Some(member) = most_advanced(membership, &local) {
            past.mark_in_group(case, region, membership.log_end());
            standing_in_membership(past, region, member, group)
        } else {
            standing_outside_membership(case, past, region, &local, membership)
        };
        regions.insert(region, standing);
    }

    regions
}

/// The member that represents a region: the most advanced of its members in `membership`.
fn most_advanced<'a>(membership: &Membership<'a>, local: &[usize]) -> Option<&'a ComponentFacts> {
    membership
        .members
        .iter()
        .filter(|member| local.contains(&member.position))
        .map(|member| member.facts)
        .max_by_key(|facts| (facts.ready, facts.synced, facts.committed))
}

/// The standing of a region with a member in the authoritative membership. It is the group's
/// standing once that member accepts statements and has caught up.
fn standing_in_membership(
    past: &mut Past,
    region: RegionId,
    member: &ComponentFacts,
    group: &Judgement,
) -> (Standing, String) {
    let ComponentFacts {
        state, committed, ..
    } = member;
    if !member.ready {
        let reason = format!("its member accepts no statements yet ({state})");
        return (Standing::Recovering, reason);
    }

    if let Some(catch_up) = past.rejoining.get(&region) {
        let target = catch_up.target(*committed);
        if !has_caught_up(member, target) {
            let reason =
                format!("back in the group ({state}); {committed} of {target} transactions");
            return (Standing::Recovering, reason);
        }
        past.rejoining.remove(&region);
    }

    group.group_standing()
}

/// The standing of a region in which no member reports being in the authoritative membership.
fn standing_outside_membership(
    case: &Case<'_>,
    past: &mut Past,
    region: RegionId,
    local: &[usize],
    membership: &Membership<'_>,
) -> (Standing, String) {
    if case.answers_of(local, Facts::as_component).next().is_none() {
        return standing_without_reports(case, local);
    }

    if let Some(description) = describe_departure(case, local, membership) {
        return past.standing_out_of_group(case, region, local, &description);
    }

    let reason = "its members answer for another membership; the group is still working";
    (Standing::Unknown, reason.to_owned())
}

/// Says that a region has left `membership`. `None` if one of its members `local` is still in it,
/// or if none of them reports that it cannot commit.
fn describe_departure(
    case: &Case<'_>,
    local: &[usize],
    membership: &Membership<'_>,
) -> Option<String> {
    let is_inside = local.iter().any(|member| membership.contains(*member));
    let mut answers = case.answers_of(local, Facts::as_component);
    if is_inside || answers.all(|answer| answer.facts.view.is_some()) {
        return None;
    }

    let number = membership.view.number;
    Some(format!("its members are not in membership {number}"))
}
