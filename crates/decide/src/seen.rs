//! Collects the facts that workflow executions wait for: health of regions, roles of database nodes, and answers of
//! services.

use std::collections::BTreeMap;

use pointsman_base::{Now, RegionId};
use pointsman_cluster::{DatabaseFacts, Facts, NodeView, Round};
use pointsman_config::{Config, SystemFamily};
use pointsman_region::UNKNOWN;
use pointsman_workflow::{
    ExecutionView, Moved, NodeRole, Seen, SeenDatabase, SeenNode, SeenRegion, SeenService, headline,
};
use serde_json::Value;

use super::Daemon;

/// Prefix of the state keys that hold the roles of database nodes; the cluster's name follows.
const KEY: &str = "nodes/";

/// The roles of the nodes of each database, and since when they have them.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    databases: BTreeMap<String, SeenDatabase>,
    /// Nodes that failed to answer once, by database and region, and when. Only a second failure changes their role.
    doubtful: BTreeMap<(String, String), Now>,
}

impl Nodes {
    /// Starts from the roles that an earlier process has stored.
    pub(super) fn new(state: &BTreeMap<String, Value>) -> Self {
        let kept = state.iter().filter_map(|(key, value)| {
            let database: SeenDatabase = serde_json::from_value(value.clone()).ok()?;
            Some((key.strip_prefix(KEY)?.to_owned(), database))
        });
        Self { databases: kept.collect(), doubtful: BTreeMap::new() }
    }

    /// Takes in a round of a database over regions; returns what must be stored, and under which key.
    pub(super) fn take(
        &mut self,
        config: &Config,
        round: &Round,
        now: Now,
    ) -> Option<(String, &SeenDatabase)> {
        let group = &config.groups[round.group];
        if group.inside.is_some()
            || !matches!(config.clusters[group.cluster].kind.profile().family, SystemFamily::Database)
        {
            return None;
        }
        let name = config.clusters.name(group.cluster).to_string();
        let database = self.databases.entry(name.clone()).or_default();
        let before = (database.nodes.clone(), database.nobody_since);
        database.asked = now.wall.checked_sub(round.took).ok();
        let mut roles: BTreeMap<RegionId, NodeRole> = BTreeMap::new();
        for (member, view) in group.members.iter().zip(&round.views) {
            let role = role(view);
            roles.entry(member.region).and_modify(|known| *known = role.max(*known)).or_insert(role);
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
            let node = SeenNode { role, since: since.wall, seen: now.mono };
            let node = match known.filter(|known| known.role == role) {
                Some(known) if known.seen != Default::default() => *known,
                Some(known) => SeenNode { since: known.since, ..node },
                None => node,
            };
            database.nodes.insert(region, node);
        }
        let members: Vec<_> =
            group.members.iter().map(|member| config.regions.name(member.region).to_string()).collect();
        database.nodes.retain(|region, _| members.contains(region));
        let left = database.nodes.values().map(|node| node.since).max();
        let writes = database.writers().next().is_some();
        database.nobody_since = match writes {
            true => None,
            // The last writer can only have ended by a change of some node.
            false => database.nobody_since.or(left),
        };
        ((&database.nodes, database.nobody_since) != (&before.0, before.1))
            .then(|| (format!("{KEY}{name}"), &*database))
    }
}

/// The role of a node for applications. A node that cannot be asked may have any role, whatever the reason.
pub(super) fn role(view: &NodeView) -> NodeRole {
    match view {
        NodeView::Answered(Facts::Database(facts)) => match facts {
            DatabaseFacts { standby: true, .. } => NodeRole::Standby,
            DatabaseFacts { fenced: true, .. } => NodeRole::Fenced,
            DatabaseFacts { read_only: true, .. } | DatabaseFacts { commits_wait: true, .. } => {
                NodeRole::Stuck
            }
            _ => NodeRole::Writer,
        },
        NodeView::Refused(_) => NodeRole::Refuses,
        _ => NodeRole::Silent,
    }
}

impl Daemon {
    /// Hands the engine the facts that its executions wait for.
    pub(super) fn show_engine(&mut self, now: Now) {
        self.note_who_serves();
        if self.engine.wants_to_see() {
            let services: Vec<String> = self.engine.dials().map(str::to_owned).collect();
            let seen = self.seen(services.iter().map(String::as_str));
            self.engine.look(seen, now.mono);
        }
    }

    /// Adds a headline to each execution that says how things are right now.
    pub(super) fn show_what_is_so(&self, views: &mut [ExecutionView]) {
        let moves = views.iter().flat_map(|view| &view.moves);
        let services = moves.filter_map(|each| match &each.what {
            Moved::Service(name) => Some(name.as_str()),
            Moved::Database(_) => None,
        });
        let seen = self.seen(services);
        for view in views.iter_mut() {
            view.headline = headline(view, &seen);
        }
        self.show_losses(views);
    }

    /// The present facts about every region, every database, and these services.
    pub(super) fn seen<'a>(&self, services: impl IntoIterator<Item = &'a str>) -> Seen {
        let config = &self.setup.config;
        let regions = config.regions.ids().filter_map(|id| {
            let state = &self.senses.regions[id];
            let known = state.known().filter(|_| state.measured() && state.unknown_since().is_none())?;
            let wavers = self.senses.mends(config, id) || self.senses.may_be_deaf(id);
            let (health, since, episode) = (known.health, known.since, known.episode);
            Some((config.regions.name(id).to_string(), SeenRegion { health, since, episode, wavers }))
        });
        let seen = |node: &SeenNode| node.seen != Default::default();
        let databases = self.nodes.databases.iter().filter(|(_, database)| database.nodes.values().all(seen));
        let services = services.into_iter().filter_map(|name| {
            let id = config.services.id(name)?;
            let outcome = self.traffic.choice(id)?.outcome(UNKNOWN)?;
            let regions = outcome.pick.regions();
            let regions = regions.into_iter().map(|region| config.regions.name(region).to_string());
            let dialled_by = self.traffic.dial(id).map(|dial| dial.by.clone());
            Some((name.to_owned(), SeenService { regions: regions.collect(), dialled_by }))
        });
        Seen {
            regions: regions.collect(),
            databases: databases.map(|(name, database)| (name.clone(), database.clone())).collect(),
            services: services.collect(),
        }
    }
}
