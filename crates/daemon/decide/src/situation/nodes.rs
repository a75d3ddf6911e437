//! Collects the facts that workflow executions wait for: health of regions, roles of database
//! nodes, and answers of services.

mod facts;

use std::collections::BTreeMap;

use pointsman_base::{Now, RegionId};
use pointsman_cluster::{DatabaseFacts, Facts, LinearizableResult, NodeView, Round};
use pointsman_config::{Config, SystemFamily};
use pointsman_workflow::{NodeRole, SeenDatabase, SeenNode};
use serde::Deserialize;
use serde_json::Value;

/// Prefix of the state keys that hold the roles of database nodes; the cluster's name follows.
const KEY: &str = "nodes/";

/// The roles of the nodes of each database, and since when they have them.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    databases: BTreeMap<String, SeenDatabase>,
    /// Nodes that failed to answer once, by database and region, and when. Only a second failure
    /// changes their role.
    doubtful: BTreeMap<(String, String), Now>,
}

impl Nodes {
    /// Starts from the roles that an earlier process has stored.
    pub(crate) fn new(state: &BTreeMap<String, Value>) -> Self {
        let kept = state.iter().filter_map(|(key, value)| {
            let database = SeenDatabase::deserialize(value).ok()?;
            Some((key.strip_prefix(KEY)?.to_owned(), database))
        });
        Self {
            databases: kept.collect(),
            doubtful: BTreeMap::new(),
        }
    }

    pub(crate) fn of(&self, cluster: &str) -> Option<&SeenDatabase> {
        self.databases.get(cluster)
    }

    /// Whether an earlier process has stored that the writer does not commit, and this one has not
    /// probed it yet.
    pub(crate) fn was_stuck(&self, cluster: &str) -> bool {
        let restored = self.of(cluster).filter(|database| database.asked.is_none());
        restored.is_some_and(|database| {
            database
                .nodes
                .values()
                .any(|node| node.role == NodeRole::Stuck)
        })
    }

    /// Processes a round of a database over regions; returns what must be stored, and under which
    /// key.
    ///
    /// `needs_heartbeat`: a writer that could not commit keeps that role until a heartbeat passes.
    pub(crate) fn take(
        &mut self,
        config: &Config,
        round: &Round,
        needs_heartbeat: bool,
        now: Now,
    ) -> Option<(String, &SeenDatabase)> {
        let group = &config.groups[round.group];
        if group.inside.is_some()
            || !matches!(
                config.clusters[group.cluster].kind.profile().family,
                SystemFamily::Database
            )
        {
            return None;
        }

        let name = config.clusters.name(group.cluster).to_string();
        let database = self.databases.entry(name.clone()).or_default();
        let before = (database.nodes.clone(), database.nobody_since);
        database.asked = now.wall.checked_sub(round.took).ok();
        let mut roles: BTreeMap<RegionId, NodeRole> = BTreeMap::new();
        for (member, view) in group.members.iter().zip(&round.views) {
            let known = database.nodes.get(&**config.regions.name(member.region));
            let has_committed =
                facts(view).is_some_and(|it| it.heartbeat == Some(LinearizableResult::Passed));
            let role = match (known.map(|it| it.role), role(view)) {
                (Some(NodeRole::Stuck), NodeRole::Writer) if needs_heartbeat && !has_committed => {
                    NodeRole::Stuck
                }
                (_, role) => role,
            };
            roles
                .entry(member.region)
                .and_modify(|known| *known = role.max(*known))
                .or_insert(role);
        }

        for (region, role) in roles {
            let region = config.regions.name(region).to_string();
            let place = (name.clone(), region.clone());
            let known = database.nodes.get(&region);
            let absent = matches!(role, NodeRole::Refuses | NodeRole::Silent);
            let mut since = now;
            match (absent, known) {
                (true, Some(known)) if known.role != role => match self.doubtful.get(&place) {
                    Some(first) => since = *first,
                    None => {
                        self.doubtful.insert(place, now);
                        continue;
                    }
                },
                _ => drop(self.doubtful.remove(&place)),
            }

            let node = SeenNode {
                role,
                since: since.wall,
                seen: now.mono,
            };
            let node = match known.filter(|known| known.role == role) {
                Some(known) if known.seen != Default::default() => *known,
                Some(known) => SeenNode {
                    since: known.since,
                    ..node
                },
                None => node,
            };

            database.nodes.insert(region, node);
        }

        let members: Vec<_> = group
            .members
            .iter()
            .map(|member| config.regions.name(member.region).to_string())
            .collect();
        database.nodes.retain(|region, _| members.contains(region));
        let left = database.nodes.values().map(|node| node.since).max();
        let writes = database.writers().next().is_some();
        database.nobody_since = if writes {
            None
        } else {
            // The last writer can only have ended by a change of some node.
            database.nobody_since.or(left)
        };
        ((&database.nodes, database.nobody_since) != (&before.0, before.1))
            .then(|| (format!("{KEY}{name}"), &*database))
    }
}

/// The role of a node for applications. A node that cannot be asked may have any role, whatever the
/// reason.
pub(crate) fn role(view: &NodeView) -> NodeRole {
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

pub(crate) fn facts(view: &NodeView) -> Option<&DatabaseFacts> {
    match view {
        NodeView::Answered(Facts::Database(facts)) => Some(facts),
        _ => None,
    }
}
