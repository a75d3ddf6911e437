//! Relates the checks of a cluster to the groups whose rounds give them their results.

use pointsman_base::{CheckId, GroupId};
use pointsman_config::{Check, CheckKind, Config, Group};

/// The checks that get their results from the rounds of this group.
pub(crate) fn checks_of_group(
    config: &Config,
    group: GroupId,
) -> impl Iterator<Item = (CheckId, &Check)> {
    let group = &config.groups[group];

    config.checks.iter().filter(move |(_, check)| {
        matches!(check.kind, CheckKind::Cluster(cluster) if cluster == group.cluster)
            && covers_region_of(group, check)
    })
}

/// The groups whose rounds give this check its results; none unless it is a cluster's check.
pub(crate) fn groups_of_check(config: &Config, check: CheckId) -> impl Iterator<Item = GroupId> {
    let check = &config.checks[check];
    let groups: &[GroupId] = match check.kind {
        CheckKind::Cluster(cluster) => &config.clusters[cluster].groups,
        _ => &[],
    };

    groups
        .iter()
        .copied()
        .filter(move |group| covers_region_of(&config.groups[*group], check))
}

/// A group inside one region covers only that region. A group across regions covers all of them.
fn covers_region_of(group: &Group, check: &Check) -> bool {
    group
        .inside
        .is_none_or(|inside| check.region == Some(inside))
}
