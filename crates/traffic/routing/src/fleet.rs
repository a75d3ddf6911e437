//! How the workflows of a configuration relate: their scopes, shared databases and dependencies.

mod lint;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use pointsman_base::{ClusterId, ScopeId, ServiceId};
use pointsman_config::{CheckKind, Config, LayerChecks, ScopeKind, ScopeParts};
use pointsman_workflow::{DatabaseUsers, Workflow};

/// All workflows, by their position in the configuration.
#[derive(Debug, Default)]
pub struct Fleet {
    members: Vec<FleetMember>,
    positions: HashMap<String, usize>,
    /// The positions of the workflows that promote each database.
    promoters: BTreeMap<ClusterId, Vec<usize>>,
    /// The positions of the workflows that dial each service.
    diallers: BTreeMap<ServiceId, Vec<usize>>,
    /// The services that use each database.
    users: BTreeMap<ClusterId, BTreeSet<ServiceId>>,
    confined: Arc<DatabaseUsers>,
}

/// One workflow. If one of its scopes is `None`, the health of the whole region applies instead.
#[derive(Debug, Default)]
pub struct FleetMember {
    /// The services that the workflow dials.
    pub services: BTreeSet<ServiceId>,
    /// The databases that the workflow promotes.
    pub promoted: BTreeSet<ClusterId>,
    /// The promoted databases that other services use too.
    pub shared: BTreeSet<ClusterId>,
    /// The scope with the checks of the workflow's services and databases.
    pub own_scope: Option<ScopeId>,
    /// The scope with the checks of the workflow's databases only.
    pub database_scope: Option<ScopeId>,
    /// The positions of the workflows that this one comes after.
    after: Vec<usize>,
}

impl FleetMember {
    /// The scope that the workflow's triggers follow. If the workflow shares a database, only the
    /// databases count, because the failure of one service must not move the database of others.
    pub fn trigger_scope(&self) -> Option<ScopeId> {
        if self.shared.is_empty() {
            self.own_scope
        } else {
            self.database_scope
        }
    }
}

impl std::ops::Index<usize> for Fleet {
    type Output = FleetMember;

    fn index(&self, position: usize) -> &FleetMember {
        &self.members[position]
    }
}

impl Fleet {
    /// Relates the workflows to each other, and adds their scopes to the configuration.
    pub(crate) fn new(config: &mut Arc<Config>, workflows: &[Workflow]) -> Self {
        let mut fleet = Self::default();
        for (position, workflow) in workflows.iter().enumerate() {
            fleet.positions.insert(workflow.name.clone(), position);
        }
        for (position, workflow) in workflows.iter().enumerate() {
            fleet.add_member(config, position, workflow);
        }
        fleet.add_checking_users(config);

        for member in &mut fleet.members {
            let has_other_users =
                |cluster: &ClusterId| !fleet.users[cluster].is_subset(&member.services);
            member.shared = member
                .promoted
                .iter()
                .copied()
                .filter(has_other_users)
                .collect();
        }

        fleet.confined = Arc::new(fleet.find_confined(config));
        fleet
    }

    fn add_member(&mut self, config: &mut Arc<Config>, position: usize, workflow: &Workflow) {
        let entry = &config.workflows[position];
        let after = entry
            .after
            .iter()
            .filter_map(|(name, _)| self.position(name))
            .collect();
        let mut member = FleetMember {
            services: workflow.services(),
            promoted: workflow.promoted(),
            after,
            ..FleetMember::default()
        };

        if entry.scope == ScopeKind::Own {
            let mut add_scope = |services| {
                let parts = ScopeParts {
                    services,
                    databases: workflow.clusters(),
                };
                Arc::make_mut(config).add_scope(&workflow.name, parts)
            };
            member.database_scope = add_scope(BTreeSet::new());
            member.own_scope = add_scope(member.services.clone());
        }

        for cluster in workflow.clusters() {
            self.users
                .entry(cluster)
                .or_default()
                .extend(&member.services);
        }
        for &cluster in &member.promoted {
            self.promoters.entry(cluster).or_default().push(position);
        }
        for &service in &member.services {
            self.diallers.entry(service).or_default().push(position);
        }
        self.members.push(member);
    }

    /// Counts a service as a user of each database that its own layers check.
    fn add_checking_users(&mut self, config: &Config) {
        for (id, service) in config.services.iter() {
            let layers = service.layers.values().flat_map(BTreeMap::values);
            for check in layers.flat_map(LayerChecks::deciding) {
                if let CheckKind::Cluster(cluster) = config.checks[check].kind
                    && let Some(users) = self.users.get_mut(&cluster)
                {
                    users.insert(id);
                }
            }
        }
    }

    /// The databases of scopes whose users are all known, each with the names of those users. That
    /// excludes a database in a region's layers, because any service may use it.
    fn find_confined(&self, config: &Config) -> DatabaseUsers {
        let scoped: BTreeSet<ClusterId> = config
            .scopes
            .all
            .values()
            .flat_map(|scope| &scope.databases)
            .copied()
            .collect();
        let user_names = |cluster| {
            self.users(cluster)
                .map(|service| config.services.name(service).to_string())
                .collect()
        };

        scoped
            .into_iter()
            .filter(|cluster| !self.users[cluster].is_empty() && !is_regional(config, *cluster))
            .map(|cluster| {
                (
                    config.clusters.name(cluster).to_string(),
                    user_names(cluster),
                )
            })
            .collect()
    }

    /// The position of a workflow.
    pub fn position(&self, workflow: &str) -> Option<usize> {
        self.positions.get(workflow).copied()
    }

    /// A workflow by its name.
    pub fn get(&self, workflow: &str) -> Option<&FleetMember> {
        Some(&self.members[self.position(workflow)?])
    }

    /// The workflows that promote a database.
    pub fn promoters(&self, cluster: ClusterId) -> &[usize] {
        self.promoters.get(&cluster).map_or(&[], Vec::as_slice)
    }

    /// The workflows that dial a service.
    pub fn diallers(&self, service: ServiceId) -> &[usize] {
        self.diallers.get(&service).map_or(&[], Vec::as_slice)
    }

    /// The databases that several workflows promote for different services.
    pub fn shared_databases(&self) -> impl Iterator<Item = ClusterId> {
        self.promoters.iter().filter_map(|(cluster, promoters)| {
            let has_other_users = |position: &usize| self[*position].shared.contains(cluster);
            let is_shared = promoters.len() > 1 && promoters.iter().any(has_other_users);
            is_shared.then_some(*cluster)
        })
    }

    /// These databases, and all that move with them because some workflow promotes both.
    pub fn linked(&self, mut databases: BTreeSet<ClusterId>) -> BTreeSet<ClusterId> {
        let mut pending: Vec<ClusterId> = databases.iter().copied().collect();
        while let Some(cluster) = pending.pop() {
            for &position in self.promoters(cluster) {
                for &other in &self[position].promoted {
                    if databases.insert(other) {
                        pending.push(other);
                    }
                }
            }
        }

        databases
    }

    /// The services that use a database.
    pub fn users(&self, cluster: ClusterId) -> impl Iterator<Item = ServiceId> {
        self.users.get(&cluster).into_iter().flatten().copied()
    }

    /// The databases whose open fences quarantine a region only for their users.
    pub fn confined(&self) -> &Arc<DatabaseUsers> {
        &self.confined
    }

    /// Calls `find` for each workflow that `workflow` comes after, and returns the results. Where
    /// `find` returns `None`, the search continues with the workflows that this one comes after.
    pub fn dependencies<T>(
        &self,
        workflow: usize,
        mut find: impl FnMut(usize) -> Option<T>,
    ) -> Vec<T> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending = self[workflow].after.clone();
        while let Some(next) = pending.pop() {
            if !seen.insert(next) {
                continue;
            }

            match find(next) {
                Some(result) => found.push(result),
                None => pending.extend(&self[next].after),
            }
        }

        found
    }
}

/// Whether a database is checked in the layers of any region.
fn is_regional(config: &Config, cluster: ClusterId) -> bool {
    config
        .regions
        .values()
        .any(|region| config.check_in(&region.layers, cluster).is_some())
}
