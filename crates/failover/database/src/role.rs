//! Classifies the answer of a server.

use std::collections::BTreeMap;

use pointsman_base::RegionId;
use pointsman_cluster::{DatabaseFacts, Facts, NodeView};
use pointsman_config::Group;
use pointsman_database_types::NodeRole;

/// The role of a server for applications. A server that cannot be asked may have any role, whatever
/// the reason.
pub fn role(view: &NodeView) -> NodeRole {
    match view {
        NodeView::Answered(Facts::Database(facts)) => match facts {
            DatabaseFacts { standby: true, .. } => NodeRole::Standby,
            DatabaseFacts { fenced: true, .. } => NodeRole::Fenced,
            _ if facts.read_only || facts.commits_wait || facts.cannot_commit() => NodeRole::Stuck,
            _ => NodeRole::Writer,
        },
        NodeView::Refused(_) => NodeRole::Refuses,
        _ => NodeRole::Silent,
    }
}

/// What a server has reported; `None` if it has not answered.
pub fn facts(view: &NodeView) -> Option<&DatabaseFacts> {
    match view {
        NodeView::Answered(Facts::Database(facts)) => Some(facts),
        _ => None,
    }
}

/// The role of each region of a group: the highest role of its servers.
pub fn region_roles(group: &Group, views: &[NodeView]) -> BTreeMap<RegionId, NodeRole> {
    let roles = views.iter().map(role);
    highest_by_region(group.members.iter().map(|member| member.region).zip(roles))
}

pub(crate) fn highest_by_region(
    servers: impl Iterator<Item = (RegionId, NodeRole)>,
) -> BTreeMap<RegionId, NodeRole> {
    let mut roles = BTreeMap::new();
    for (region, role) in servers {
        let highest = roles.entry(region).or_insert(role);
        *highest = role.max(*highest);
    }

    roles
}
