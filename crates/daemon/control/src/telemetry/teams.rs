//! The metric that tells alert rules which team owns what.

use std::collections::BTreeMap;

use metrics::{describe_gauge, gauge};
use pointsman_config::Config;
use pointsman_decide::Daemon;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_team_info",
        "1 for each service, check, workflow, cluster, group and channel of a team's included file."
    );
}

pub(super) fn refresh(daemon: &Daemon) {
    let setup = daemon.setup();
    for (team, owned) in setup.teams.iter() {
        for service in &owned.services {
            set(team, "service", service);
            set_checks(&setup.config, team, service);
        }
        for workflow in &owned.workflows {
            set(team, "workflow", workflow);
        }
        for cluster in &owned.clusters {
            set(team, "cluster", cluster);
            set_groups(&setup.config, team, cluster);
        }
        for channel in &owned.channels {
            set(team, "channel", channel);
        }
    }
}

fn set_checks(config: &Config, team: &str, service: &str) {
    let Some(service) = config.services.get(service) else {
        return;
    };

    let layers = service.layers.values().flat_map(BTreeMap::values);
    for &check in layers.flat_map(|layer| &layer.checks) {
        set(team, "check", config.checks.name(check));
    }
}

fn set_groups(config: &Config, team: &str, cluster: &str) {
    let Some(cluster) = config.clusters.get(cluster) else {
        return;
    };

    for &group in &cluster.groups {
        set(team, "group", config.groups.name(group));
    }
}

fn set(team: &str, kind: &'static str, name: &str) {
    let labels = [
        ("team", team.to_owned()),
        ("kind", kind.to_owned()),
        ("name", name.to_owned()),
    ];
    gauge!("pointsman_team_info", &labels).set(1.0);
}
