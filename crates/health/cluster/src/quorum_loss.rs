//! Judges a group in which the voters that we can see have no quorum.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::absent::{Absent, Turnout, lost_unless_hidden, may_have_hidden_quorum};
use super::case::Case;
use super::past::Past;
use super::{NodeView, Standing};

/// Judges a group whose answering and refusing voters have no quorum. The group is lost, unless the
/// other voters may have a quorum that we cannot see. In that case the group is unknown, and only
/// the regions whose own members report the loss are lost.
pub(super) fn without_quorum(
    case: &Case<'_>,
    past: &mut Past,
    absent: &Absent,
    turnout: Turnout,
    description: String,
) -> (Standing, String, BTreeMap<RegionId, (Standing, String)>) {
    without_quorum_among(case, past, absent, turnout, |_| true, description)
}

/// Like [`without_quorum`], for groups with non-voting members, which may be cut off while the
/// voters keep their quorum.
pub(super) fn without_quorum_among(
    case: &Case<'_>,
    past: &mut Past,
    absent: &Absent,
    turnout: Turnout,
    may_vote: impl Fn(usize) -> bool,
    description: String,
) -> (Standing, String, BTreeMap<RegionId, (Standing, String)>) {
    let mut regions = BTreeMap::new();
    if !may_have_hidden_quorum(case, absent, turnout) {
        return (Standing::NoQuorum, description, regions);
    }

    let unknown = format!("{description}; the others may still have a quorum");
    if case.group.inside.is_some() {
        return (Standing::Unknown, unknown, regions);
    }

    for (region, mut local) in case.group.by_region() {
        local.retain(|position| may_vote(*position));
        if local.is_empty() {
            continue;
        }

        let there = Absent::count(case.views_of(&local));
        let standing = if case
            .views_of(&local)
            .any(|view| matches!(view, NodeView::Answered(_)))
        {
            past.cut_off.entry(region).or_insert(case.now);
            lost_unless_hidden(&there, description.clone())
        } else {
            let there = there.describe();
            (
                Standing::Unknown,
                format!(
                    "its voters: {there}; the voters that answer elsewhere are too few for a \
                     majority"
                ),
            )
        };

        regions.insert(region, standing);
    }

    (Standing::Unknown, unknown, regions)
}
