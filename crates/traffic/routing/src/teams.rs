//! What belongs to each team. A team owns whatever its included file declares.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_config::{Config, Scope};
use pointsman_workflow::Workflow;

/// The names that one team has declared.
#[derive(Clone, Debug, Default)]
pub struct Team {
    /// Its services.
    pub services: BTreeSet<String>,
    /// Its workflows.
    pub workflows: BTreeSet<String>,
    /// Its clusters. A database of another team that its workflows promote is not among them.
    pub clusters: BTreeSet<String>,
    /// Its channels.
    pub channels: BTreeSet<String>,
}

/// The teams that have declared anything, by name.
pub type Teams = BTreeMap<String, Team>;

pub(crate) fn find_teams(config: &Config, workflows: &[Workflow]) -> Teams {
    let mut teams = Teams::new();

    for (id, service) in config.services.iter() {
        if let Some(name) = config.team_of(&service.place) {
            let team = teams.entry(name.to_owned()).or_default();
            team.services.insert(config.services.name(id).to_string());
        }
    }
    for (entry, workflow) in config.workflows.iter().zip(workflows) {
        if let Some(name) = config.team_of(&entry.place) {
            let team = teams.entry(name.to_owned()).or_default();
            team.workflows.insert(workflow.name.clone());
        }
    }
    for (id, cluster) in config.clusters.iter() {
        if let Some(name) = config.team_of(&cluster.place) {
            let team = teams.entry(name.to_owned()).or_default();
            team.clusters.insert(config.clusters.name(id).to_string());
        }
    }
    for (channel, name) in &config.channel_teams {
        let team = teams.entry(name.clone()).or_default();
        team.channels.insert(channel.clone());
    }

    teams
}

/// Gives each role that names a team the services and workflows of that team. The configuration
/// alone cannot do that, because a workflow's name may be in the workflow's file.
pub(crate) fn complete_roles(config: &mut Arc<Config>, teams: &Teams) {
    if config.api.roles.values().all(|role| role.team.is_none()) {
        return;
    }

    for role in Arc::make_mut(config).api.roles.values_mut() {
        if let Some(team) = role.team.as_ref().and_then(|name| teams.get(name)) {
            role.services = Scope::Only(team.services.clone());
            role.workflows = Scope::Only(team.workflows.clone());
        }
    }
}
