//! The role of each region in a database, and since when it has that role.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Now};
use pointsman_cluster::{LinearizableResult, NodeView, Round};
use pointsman_config::Config;
use pointsman_database_types::{NodeRole, SeenDatabase, SeenNode};

use crate::role::{facts, highest_by_region, role};

/// Prefix of the state keys; the cluster's name follows.
pub(crate) const KEY: &str = "nodes/";

/// The roles that executions wait for. Unlike a single round, they ignore one lost probe.
#[derive(Debug, Default)]
pub(crate) struct Regions {
    seen: SeenDatabase,
    /// Regions that have failed to answer once, and when. Only a second failure changes their role.
    doubtful: BTreeMap<String, Now>,
}

impl Regions {
    pub(crate) fn restored(seen: SeenDatabase) -> Self {
        Self {
            seen,
            doubtful: BTreeMap::new(),
        }
    }

    pub(crate) fn seen(&self) -> &SeenDatabase {
        &self.seen
    }

    /// Whether this process has probed every region.
    pub(crate) fn are_probed(&self) -> bool {
        self.seen.nodes.values().all(is_probed)
    }

    /// Whether an earlier process has stored that the writer does not commit, and this process has
    /// not probed it yet.
    pub(crate) fn was_stuck(&self) -> bool {
        let is_stuck = |node: &SeenNode| node.role == NodeRole::Stuck;
        self.seen.asked.is_none() && self.seen.nodes.values().any(is_stuck)
    }

    /// Records a round, and returns whether the stored value has changed.
    ///
    /// `needs_heartbeat`: a writer that could not commit keeps that role until a heartbeat passes.
    pub(crate) fn record_round(
        &mut self,
        config: &Config,
        round: &Round,
        needs_heartbeat: bool,
        now: Now,
    ) -> bool {
        let nodes_before = self.seen.nodes.clone();
        let nobody_since_before = self.seen.nobody_since;
        self.seen.asked = now.wall.checked_sub(round.took).ok();

        let members = &config.groups[round.group].members;
        let servers = members.iter().zip(&round.views).map(|(member, view)| {
            let region = config.regions.name(member.region);
            (member.region, self.role_of(region, view, needs_heartbeat))
        });
        for (region, role) in highest_by_region(servers) {
            self.set_role(config.regions.name(region), role, now);
        }

        self.seen.nodes.retain(|region, _| {
            members
                .iter()
                .any(|member| **config.regions.name(member.region) == **region)
        });

        // The last writer can only have ended by a change of some region's role.
        let last_change = self.seen.nodes.values().map(|node| node.since).max();
        self.seen.nobody_since = if self.seen.writers().next().is_some() {
            None
        } else {
            self.seen.nobody_since.or(last_change)
        };

        self.seen.nodes != nodes_before || self.seen.nobody_since != nobody_since_before
    }

    fn role_of(&self, region: &str, view: &NodeView, needs_heartbeat: bool) -> NodeRole {
        let known = self.seen.nodes.get(region);
        let was_stuck = known.is_some_and(|node| node.role == NodeRole::Stuck);
        let has_committed =
            facts(view).is_some_and(|facts| facts.heartbeat == Some(LinearizableResult::Passed));

        match role(view) {
            NodeRole::Writer if was_stuck && needs_heartbeat && !has_committed => NodeRole::Stuck,
            role => role,
        }
    }

    fn set_role(&mut self, region: &str, role: NodeRole, now: Now) {
        let known = self.seen.nodes.get(region).copied();

        let mut since = now.wall;
        if !role.answers() && known.is_some_and(|known| known.role != role) {
            let Some(first_failure) = self.doubtful.get(region) else {
                self.doubtful.insert(region.to_owned(), now);
                return;
            };
            since = first_failure.wall;
        } else {
            self.doubtful.remove(region);
        }

        let node = match known.filter(|known| known.role == role) {
            Some(known) if is_probed(&known) => known,
            Some(known) => SeenNode {
                seen: now.mono,
                ..known
            },
            None => SeenNode {
                role,
                since,
                seen: now.mono,
            },
        };
        self.seen.nodes.insert(region.to_owned(), node);
    }
}

/// The time `seen` is not stored, so a role that an earlier process has left lacks it.
fn is_probed(node: &SeenNode) -> bool {
    node.seen != Mono::default()
}
