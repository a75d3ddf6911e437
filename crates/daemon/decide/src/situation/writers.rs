//! Answers questions about where writers are, and which regions they have left.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, GroupId, RegionId, ServiceId, Timestamp};
use pointsman_config::Trigger;
use pointsman_database::{DatabaseModel, Databases, region_roles};
use pointsman_failover::LostHosts;
use pointsman_routing::{Setup, Traffic};
use pointsman_workflow::{Departures, NodeRole, Promotion, Workflow};

use crate::situation::Situation;

/// How a list of services and writers names the writer of a database.
pub(crate) fn name_of_writer(database: &str) -> String {
    format!("the primary of {database}")
}

/// The region in which the writer of a cluster was last seen.
pub(crate) fn writer_of(
    setup: &Setup,
    databases: &Databases,
    cluster: ClusterId,
) -> Option<RegionId> {
    let database = databases.get(setup.config.clusters.name(cluster))?;
    setup.config.regions.id(database.writer_region()?)
}

/// The group of a cluster's servers that spans regions; `None` if there is none.
pub(crate) fn servers_of(setup: &Setup, cluster: ClusterId) -> Option<GroupId> {
    let config = &setup.config;
    config.clusters[cluster]
        .groups
        .iter()
        .copied()
        .find(|group| config.groups[*group].inside.is_none())
}

/// The departures of all services and writers.
fn all_departures<'a>(
    setup: &'a Setup,
    traffic: &'a Traffic,
    databases: &'a Databases,
) -> impl Iterator<Item = &'a Departures> {
    let services = setup.config.services.ids();
    services
        .map(|service| traffic.departures(service))
        .chain(databases.departures())
}

/// Whether a service or a writer has left a region so recently that a trigger may not move it back.
pub(crate) fn has_cooldown(
    setup: &Setup,
    traffic: &Traffic,
    databases: &Databases,
    region: RegionId,
    now: Timestamp,
) -> bool {
    let name = &**setup.config.regions.name(region);
    let longest = |is_own: bool| {
        let triggers = setup
            .config
            .workflows
            .iter()
            .flat_map(|workflow_entry| &workflow_entry.when);
        triggers
            .filter(|trigger| trigger.has_own_cooldown == is_own)
            .max_by_key(|trigger| trigger.cooldown)
    };

    let mut triggers = [longest(false), longest(true)].into_iter().flatten();
    triggers.any(|trigger| {
        all_departures(setup, traffic, databases)
            .any(|departures| departures.cooldown_since(name, trigger, now).is_some())
    })
}

impl<'a> Situation<'a> {
    /// What is known about a database; `None` for any other cluster.
    pub(crate) fn database(&self, cluster: ClusterId) -> Option<&'a DatabaseModel> {
        self.databases.get(self.setup.config.clusters.name(cluster))
    }

    /// The last promotion of a cluster; `None` if there was none, or it is superseded.
    pub(crate) fn last_promotion(&self, cluster: &str) -> Option<&'a Promotion> {
        self.databases.last_promotion(self.engine, cluster)
    }

    /// Whether a rewind separates the server with this address from the last writer.
    pub(crate) fn has_diverged(&self, cluster: &str, server: &str) -> bool {
        self.databases
            .get(cluster)
            .is_some_and(|database| database.has_diverged(server))
    }
}

impl Situation<'_> {
    /// Whether workflows may not move back to a region yet.
    pub fn has_cooldown(&self, region: RegionId, now: Timestamp) -> bool {
        has_cooldown(self.setup, self.traffic, self.databases, region, now)
    }

    /// Whether a region has a cooldown, or would have one if a routine move began one.
    pub(crate) fn was_left_recently(&self, region: RegionId, now: Timestamp) -> bool {
        let config = &self.setup.config;
        let triggers = config
            .workflows
            .iter()
            .flat_map(|workflow_entry| &workflow_entry.when);
        let cooldown = triggers
            .map(|trigger| trigger.cooldown)
            .max()
            .unwrap_or_default();

        let mut all = all_departures(self.setup, self.traffic, self.databases);
        all.any(|departures| {
            departures
                .left_within(config.regions.name(region), cooldown, now)
                .is_some()
        })
    }

    /// The region in which the writer of a cluster was last seen.
    pub fn writer_of(&self, cluster: ClusterId) -> Option<RegionId> {
        writer_of(self.setup, self.databases, cluster)
    }

    /// The region of the only server that accepts writes now.
    pub(crate) fn sole_writer(&self, cluster: ClusterId) -> Option<RegionId> {
        let database = self.database(cluster)?;
        if database.was_just_promoted() {
            return self.writer_of(cluster);
        }

        let mut writers = database.regions()?.writers();
        let (region, _) = writers.next()?;
        if writers.next().is_some() {
            return None;
        }

        self.setup.config.regions.id(region)
    }

    /// When the writer of a cluster has come to its region; `None` if it was never seen elsewhere.
    pub(crate) fn writer_moved(&self, cluster: ClusterId) -> Option<Timestamp> {
        self.database(cluster)?.writer_moved()
    }

    /// The things that a workflow moves and that are in a region, as text: services with clients
    /// there, and writers. `None`: the workflow moves nothing whose place is known, so it always
    /// has something to do.
    pub fn still_in(&self, workflow: &Workflow, region: RegionId) -> Option<Vec<String>> {
        let config = &self.setup.config;
        let services = workflow.services();
        let clusters = workflow.clusters();
        if services.is_empty() && clusters.is_empty() {
            return None;
        }

        // A writer that was never seen is assumed to be where the clients are.
        let writes = |cluster: &ClusterId| match self.writer_of(*cluster) {
            Some(writer) => writer == region,
            None => services.is_empty(),
        };
        let dialled = services
            .iter()
            .filter(|service| self.traffic.is_dialled_to(config, **service, region));
        let dialled = dialled.map(|service| config.services.name(*service).to_string());
        let writers = clusters.iter().filter(|cluster| writes(cluster));
        let writers = writers.map(|cluster| name_of_writer(config.clusters.name(*cluster)));
        Some(dialled.chain(writers).collect())
    }

    /// When something that the workflow moves last left a region.
    pub(crate) fn last_left(&self, workflow: &Workflow, region: RegionId) -> Option<Timestamp> {
        let region = self.setup.config.regions.name(region);
        self.departures_of(workflow)
            .filter_map(|departures| departures.left(region))
            .max()
    }

    /// When the cooldown began that keeps a trigger from moving to a region; `None` if there is
    /// none.
    pub(crate) fn cooldown_since(
        &self,
        workflow: &Workflow,
        trigger: &Trigger,
        region: RegionId,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let region = self.setup.config.regions.name(region);
        self.departures_of(workflow)
            .filter_map(|it| it.cooldown_since(region, trigger, now))
            .max()
    }

    /// The writers that a workflow would move out of a region, if all their servers there are silent.
    pub(crate) fn lost_hosts(&self, workflow: &Workflow, region: RegionId) -> Option<LostHosts> {
        let name: &str = self.setup.config.regions.name(region);

        let mut absences = Vec::new();
        for cluster in workflow.clusters() {
            if self.writer_of(cluster) != Some(region) {
                continue;
            }

            let database = self.database(cluster)?;
            if database.regions()?.nodes.get(name)?.role != NodeRole::Silent {
                return None;
            }
            absences.push(database.writer_came_back_after());
        }

        (!absences.is_empty()).then(|| LostHosts {
            came_back_after: absences.into_iter().flatten().min(),
        })
    }

    fn departures_of(&self, workflow: &Workflow) -> impl Iterator<Item = &Departures> {
        let services = workflow
            .services()
            .into_iter()
            .map(|service| self.traffic.departures(service));
        let writers = workflow
            .clusters()
            .into_iter()
            .filter_map(|cluster| self.database(cluster)?.departures());
        services.chain(writers)
    }

    /// The clusters whose writer moves along with a service: those that are changed by a workflow
    /// which dials it.
    pub fn clusters_of(&self, service: ServiceId) -> BTreeSet<ClusterId> {
        self.databases.moved_with(service)
    }

    /// Why clients that write to a cluster must not be sent to a region: its server there takes no
    /// writes, as far as is known. `None` if it does, or if the cluster has no server there.
    pub(crate) fn takes_no_writes(&self, cluster: ClusterId, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        let name = config.clusters.name(cluster);
        let here = config.regions.name(region);
        let group = self.servers(cluster)?;
        config.groups[group]
            .members
            .iter()
            .find(|member| member.region == region)?;
        if let Some(writer) = self.writer_of(cluster)
            && self
                .database(cluster)
                .is_some_and(DatabaseModel::was_just_promoted)
        {
            let there = config.regions.name(writer);
            return (writer != region).then(|| {
                format!("`{name}` in {here} takes no writes: its primary has just moved to {there}")
            });
        }

        if self.health_tracker.groups[group].round.is_none()
            && self.writer_of(cluster) != Some(region)
        {
            return Some(format!(
                "`{name}` in {here} may be a standby: no server has been asked yet since the \
                 daemon started"
            ));
        }

        let roles = self.roles(cluster);
        let writer = roles
            .iter()
            .find(|(_, role)| role.admits_applications())
            .map(|(there, _)| *there);
        let stands = match roles.get(&region)? {
            NodeRole::Writer | NodeRole::Stuck => return None,
            NodeRole::Standby => "is a standby",
            NodeRole::Fenced => "is fenced",
            NodeRole::Silent | NodeRole::Refuses if writer.is_some() => "does not answer",
            NodeRole::Silent | NodeRole::Refuses => return None,
        };

        let writer =
            writer.map(|writer| format!("; its primary is in {}", config.regions.name(writer)));
        Some(format!(
            "`{name}` in {here} {stands}{}",
            writer.unwrap_or_default()
        ))
    }

    /// The group of a cluster's servers that spans regions; `None` if there is none.
    pub fn servers(&self, cluster: ClusterId) -> Option<GroupId> {
        servers_of(self.setup, cluster)
    }

    /// The role that each region has in a database over regions, as of its newest round.
    pub(crate) fn roles(&self, cluster: ClusterId) -> BTreeMap<RegionId, NodeRole> {
        let Some(group) = self.servers(cluster) else {
            return BTreeMap::new();
        };

        match &self.health_tracker.groups[group].round {
            Some(round) => region_roles(&self.setup.config.groups[group], &round.views),
            None => BTreeMap::new(),
        }
    }
}
