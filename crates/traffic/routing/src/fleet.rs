//! How the workflows of a configuration relate: their scopes, shared databases and dependencies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use pointsman_base::{ClusterId, Diagnostics, ScopeId, ServiceId, no_such};
use pointsman_config::{CheckKind, Config, LayerChecks, ScopeKind, ScopeParts};
use pointsman_workflow::{DatabaseUsers, Workflow};

/// All workflows, by their position in the configuration.
#[derive(Debug, Default)]
pub struct Fleet {
    members: Vec<FleetMember>,
    positions: HashMap<String, usize>,
    promoters: BTreeMap<ClusterId, Vec<usize>>,
    users: BTreeMap<ClusterId, BTreeSet<ServiceId>>,
    confined: Arc<DatabaseUsers>,
}

/// One workflow. A scope of `None` is the region itself.
#[derive(Debug, Default)]
pub struct FleetMember {
    /// The services that it dials.
    pub services: BTreeSet<ServiceId>,
    /// The databases that it promotes.
    pub promoted: BTreeSet<ClusterId>,
    /// Those of them that other services use too.
    pub shared: BTreeSet<ClusterId>,
    /// Its services and databases.
    pub own_scope: Option<ScopeId>,
    /// Only its databases.
    pub database_scope: Option<ScopeId>,
    after: Vec<usize>,
}

impl FleetMember {
    /// The scope that its triggers follow. One service's failure must not move the database of
    /// others.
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
    /// Also adds the scopes to the configuration.
    pub(crate) fn new(config: &mut Arc<Config>, workflows: &[Workflow]) -> Self {
        let positions = workflows
            .iter()
            .enumerate()
            .map(|(at, it)| (it.name.clone(), at))
            .collect();
        let mut fleet = Self {
            positions,
            ..Self::default()
        };
        for (at, workflow) in workflows.iter().enumerate() {
            let after = config.workflows[at]
                .after
                .iter()
                .filter_map(|(name, _)| fleet.position(name))
                .collect();
            let mut member = FleetMember {
                services: workflow.services(),
                promoted: workflow.promoted(),
                after,
                ..FleetMember::default()
            };
            if config.workflows[at].scope == ScopeKind::Own {
                let mut add = |services| {
                    Arc::make_mut(config).add_scope(
                        &workflow.name,
                        ScopeParts {
                            services,
                            databases: workflow.clusters(),
                        },
                    )
                };

                member.database_scope = add(BTreeSet::new());
                member.own_scope = add(member.services.clone());
            }

            for cluster in workflow.clusters() {
                fleet
                    .users
                    .entry(cluster)
                    .or_default()
                    .extend(&member.services);
            }

            member
                .promoted
                .iter()
                .for_each(|id| fleet.promoters.entry(*id).or_default().push(at));
            fleet.members.push(member);
        }

        fleet.add_checking_users(config);
        for member in &mut fleet.members {
            member.shared = member
                .promoted
                .iter()
                .copied()
                .filter(|id| !fleet.users[id].is_subset(&member.services))
                .collect();
        }

        fleet.confined = Arc::new(fleet.confine(config));
        fleet
    }

    /// A service also uses the databases in its own layers.
    fn add_checking_users(&mut self, config: &Config) {
        for (id, service) in config.services.iter() {
            for check in service
                .layers
                .values()
                .flat_map(BTreeMap::values)
                .flat_map(LayerChecks::deciding)
            {
                if let CheckKind::Cluster(cluster) = config.checks[check].kind
                    && let Some(users) = self.users.get_mut(&cluster)
                {
                    users.insert(id);
                }
            }
        }
    }

    /// Any service may use a database that is in a region's layers.
    fn confine(&self, config: &Config) -> DatabaseUsers {
        let mut scoped =
            BTreeSet::from_iter(config.scopes.all.values().flat_map(|it| &it.databases));
        scoped.retain(|id| !self.users[id].is_empty() && !is_regional(config, **id));
        let names = |id| {
            self.users(id)
                .map(|it| config.services.name(it).to_string())
                .collect()
        };
        scoped
            .into_iter()
            .map(|id| (config.clusters.name(*id).to_string(), names(*id)))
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

    /// The databases that several workflows promote for different services.
    pub fn shared_databases(&self) -> impl Iterator<Item = ClusterId> {
        let shared = self.promoters.iter().filter(|(id, all)| {
            all.len() > 1 && all.iter().any(|at| self[*at].shared.contains(id))
        });
        shared.map(|(id, _)| *id)
    }

    /// These databases, and all that move with them because some workflow promotes both.
    pub fn linked(&self, mut found: BTreeSet<ClusterId>) -> BTreeSet<ClusterId> {
        let mut ahead = Vec::from_iter(found.clone());
        while let Some(cluster) = ahead.pop() {
            let others = self
                .promoters(cluster)
                .iter()
                .flat_map(|at| &self[*at].promoted);
            ahead.extend(others.filter(|it| found.insert(**it)));
        }

        found
    }

    /// The services that use a database.
    pub fn users(&self, cluster: ClusterId) -> impl Iterator<Item = ServiceId> {
        self.users.get(&cluster).into_iter().flatten().copied()
    }

    /// The databases whose open fences quarantine a region only for their users.
    pub fn confined(&self) -> &Arc<DatabaseUsers> {
        &self.confined
    }

    /// Applies `find` to the workflows that one comes after. Where it finds nothing, it continues
    /// with their dependencies.
    pub fn dependencies<T>(
        &self,
        workflow: usize,
        mut find: impl FnMut(usize) -> Option<T>,
    ) -> Vec<T> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut ahead = self[workflow].after.clone();
        while let Some(next) = ahead.pop() {
            match seen.insert(next).then(|| find(next)) {
                Some(Some(it)) => found.push(it),
                Some(None) => ahead.extend(&self[next].after),
                None => {}
            }
        }

        found
    }

    /// Errors in `after`, and warnings about scopes that cannot fail alone.
    pub fn lint(&self, config: &Config) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        for (at, use_) in config.workflows.iter().enumerate() {
            for (name, place) in &use_.after {
                match self.position(name) {
                    None => {
                        diagnostics.error(
                            place,
                            no_such(
                                "workflow",
                                name,
                                &Vec::from_iter(BTreeSet::from_iter(self.positions.keys())),
                            ),
                        );
                    }
                    Some(other)
                        if !self
                            .dependencies(other, |it| (it == at).then_some(()))
                            .is_empty() =>
                    {
                        diagnostics
                            .error(
                                place,
                                format!(
                                    "`{name}` itself comes after this workflow, so neither could \
                                     start"
                                ),
                            )
                            .help("remove one `after` of the cycle");
                    }
                    Some(_) => {}
                }
            }
        }

        let scoped = || {
            self.members
                .iter()
                .zip(&config.workflows)
                .filter(|(_, it)| it.scope == ScopeKind::Own)
        };
        for &cluster in self.promoters.keys().filter(|id| is_regional(config, **id)) {
            if let Some((_, use_)) = scoped().find(|(it, _)| !it.promoted.contains(&cluster)) {
                let name = config.clusters.name(cluster);
                diagnostics
                    .warn(
                        &use_.place,
                        format!(
                            "the loss of `{name}` starts this workflow \
                     too, because that database is in a region's layers"
                        ),
                    )
                    .help(format!(
                        "give the workflows of `{name}` `scope: own`, and remove it from \
                         the regions' layers"
                    ));
            }
        }

        diagnostics
    }
}

fn is_regional(config: &Config, cluster: ClusterId) -> bool {
    config
        .regions
        .values()
        .any(|region| config.check_in(&region.layers, cluster).is_some())
}
