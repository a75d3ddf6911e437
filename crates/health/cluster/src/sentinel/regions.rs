//! The standing of each region.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::named::{Named, is_sentinel};
use crate::absent::{Absent, standing_without_reports};
use crate::case::Case;
use crate::past::{CatchUp, Past};
use crate::{Facts, NodeView, Standing};

pub(super) fn stand(
    case: &Case<'_>,
    past: &mut Past,
    agreed: Option<&Named<'_>>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let mut regions = BTreeMap::new();
    for (region, local) in case.group.by_region() {
        let views = || {
            local
                .iter()
                .map(|position| (*position, &case.round.views[*position]))
        };
        let servers = || {
            views().filter_map(|(position, view)| match view {
                NodeView::Answered(Facts::Redis(facts)) => Some((position, facts)),
                _ => None,
            })
        };
        let heard = views().any(|(_, view)| matches!(view, NodeView::Answered(_)));
        let (Some(named), true) = (agreed, verdict.is_measured()) else {
            // The group is lost as a whole, or unknown: nothing is known of a region where no
            // member answers.
            let absent = Absent::count(case.views_of(&local));
            if !heard && absent.refused < local.len() && verdict != Standing::Unreachable {
                let description = format!("its members: {}", absent.describe());
                regions.insert(region, (Standing::Unknown, description));
            }
            continue;
        };

        let left_behind = servers().find(|(position, facts)| {
            let meant = facts.run_id == named.run_id || named.position(case) == Some(*position);
            facts.master && !facts.refuses_writes && !meant
        });
        let apart = views().any(|(position, view)| {
            matches!(view, NodeView::Answered(Facts::Sentinel(_))) && !named.by.contains(&position)
        });
        let inside = views().any(|(position, _)| named.by.contains(&position));
        let sentinels: Vec<usize> = local
            .iter()
            .copied()
            .filter(|position| is_sentinel(&case.group.members[*position].endpoint))
            .collect();
        let standing = if let Some((position, _)) = left_behind {
            past.cut_off.entry(region).or_insert(case.now);
            let description = format!("{} still takes writes as a master", case.place(position));
            (
                Standing::SplitBrain,
                format!("{description}, but the master is {}", named.address),
            )
        } else if apart && !inside {
            past.out_of_group(
                case,
                (region, &sentinels),
                "its Sentinels are cut off from the majority",
            )
        } else if heard {
            if past.cut_off.remove(&region).is_some() {
                past.rejoining.insert(region, CatchUp::ToBeSeen);
            }

            let behind = servers().find(|(_, facts)| !facts.master && !facts.linked);
            match behind {
                Some((position, _)) if past.rejoining.contains_key(&region) => {
                    let place = case.place(position);
                    (
                        Standing::Recovering,
                        format!("back; {place} does not follow the master yet"),
                    )
                }
                _ => {
                    past.rejoining.remove(&region);
                    (verdict, reason.to_owned())
                }
            }
        } else {
            standing_without_reports(case.views_of(&local))
        };

        regions.insert(region, standing);
    }

    regions
}
