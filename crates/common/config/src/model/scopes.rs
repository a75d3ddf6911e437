//! Scopes: a region as the services and databases of a workflow experience it.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{CheckId, ClusterId, Named, RegionId, ScopeId, ServiceId};

use super::{Check, CheckKind, Config, Layer, LayerChecks, Layers};

/// The health that a workflow's triggers follow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScopeKind {
    /// The region's layers.
    #[default]
    Region,
    /// Those, and the checks of the workflow's own services and databases.
    Own,
}

/// What a scope adds to the layers of each region.
#[derive(Clone, Debug)]
pub struct ScopeParts {
    /// Services with layers of their own.
    pub services: BTreeSet<ServiceId>,
    /// Databases that are not in the layers of all their regions.
    pub databases: BTreeSet<ClusterId>,
}

/// All scopes. They depend on the workflow files, so they are added after those are read.
#[derive(Clone, Debug, Default)]
pub struct Scopes {
    /// By a name that is the same at all sites and after a reload.
    pub all: Named<ScopeId, ScopeParts>,
    database_layers: BTreeMap<(ClusterId, RegionId), Layers>,
}

impl Config {
    /// Adds a scope, and a check for each of its databases. `None` if it would not differ from the
    /// regions.
    pub fn add_scope(&mut self, workflow: &str, mut parts: ScopeParts) -> Option<ScopeId> {
        parts
            .services
            .retain(|id| !self.services[*id].layers.is_empty());
        parts.databases.retain(|id| self.add_database_checks(*id));
        let databases =
            BTreeSet::from_iter(parts.databases.iter().map(|id| &**self.clusters.name(*id)));
        let name = match (parts.services.is_empty(), databases.is_empty()) {
            (true, true) => return None,
            (true, false) => format!("database:{}", Vec::from_iter(databases).join("+")),
            (false, _) => format!("workflow:{workflow}"),
        };
        self.scopes
            .all
            .id(&name)
            .or_else(|| self.scopes.all.push(&name, parts).ok())
    }

    /// Returns whether any region has a server of the database and no check for it.
    fn add_database_checks(&mut self, cluster: ClusterId) -> bool {
        let members = self.clusters[cluster]
            .groups
            .iter()
            .flat_map(|id| &self.groups[*id].members);
        let mut regions = BTreeSet::from_iter(members.map(|member| member.region));
        regions.retain(|id| self.check_in(&self.regions[*id].layers, cluster).is_none());
        for &region in &regions {
            let name = format!(
                "database:{}/{}/quorum",
                self.clusters.name(cluster),
                self.regions.name(region)
            );
            let check = Check {
                region: Some(region),
                pool: None,
                layer: Layer::Quorum,
                monitoring_only: false,
                kind: CheckKind::Cluster(cluster),
                schedule: self.clusters[cluster].schedule,
            };
            if let Some(id) = self
                .checks
                .id(&name)
                .or_else(|| self.checks.push(&name, check).ok())
            {
                let layer = LayerChecks {
                    checks: vec![id],
                    votes: vec![(id, 1)],
                    needed: 1,
                };
                self.scopes
                    .database_layers
                    .insert((cluster, region), [(Layer::Quorum, layer)].into());
            }
        }

        !regions.is_empty()
    }

    /// The check by which the loss of a cluster fails these layers.
    pub fn check_in(&self, layers: &Layers, cluster: ClusterId) -> Option<CheckId> {
        let mut checks = layers
            .range(..Layer::Replication)
            .flat_map(|(_, it)| it.deciding());
        checks.find(|id| matches!(self.checks[*id].kind, CheckKind::Cluster(it) if it == cluster))
    }

    /// The check of a database in a region: the one that scopes use, or else the region's.
    pub fn database_check(&self, cluster: ClusterId, region: RegionId) -> Option<CheckId> {
        self.check_in(
            self.scopes
                .database_layers
                .get(&(cluster, region))
                .unwrap_or(&self.regions[region].layers),
            cluster,
        )
    }

    /// The layers that decide on a region for a scope, from the bottom up. A layer may occur
    /// several times.
    pub fn layers_in(
        &self,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Vec<(&Layer, &LayerChecks)> {
        let mut layers = Vec::from_iter(self.layer_sets(scope, region).flatten());
        layers.sort_by_key(|(layer, _)| **layer);
        layers
    }

    /// The layers of a region, then those of each service and database of a scope.
    pub fn layer_sets(
        &self,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> impl Iterator<Item = &Layers> {
        let own = scope.into_iter().flat_map(move |id| {
            let ScopeParts {
                services,
                databases,
            } = &self.scopes.all[id];
            let services = services
                .iter()
                .filter_map(move |id| self.services[*id].layers.get(&region));
            services.chain(
                databases
                    .iter()
                    .filter_map(move |id| self.scopes.database_layers.get(&(*id, region))),
            )
        });
        std::iter::once(&self.regions[region].layers).chain(own)
    }

    /// The [`health_key`] of a region for a scope.
    pub fn health_key(&self, scope: Option<ScopeId>, region: RegionId) -> String {
        health_key(
            scope.map(|id| &**self.scopes.all.name(id)),
            self.regions.name(region),
        )
    }

    /// The inverse of [`Self::health_key`]; `None` if the configuration lacks the region or the
    /// scope.
    pub fn read_health_key(&self, key: &str) -> Option<(Option<ScopeId>, RegionId)> {
        match key.split_once('/') {
            Some((region, scope)) => {
                Some((Some(self.scopes.all.id(scope)?), self.regions.id(region)?))
            }
            None => Some((None, self.regions.id(key)?)),
        }
    }
}

/// The name under which a health and its flips are stored. Each scope counts its own flips, and
/// releases without scopes see a region that they do not have.
pub fn health_key(scope: Option<&str>, region: &str) -> String {
    scope.map_or_else(|| region.to_owned(), |scope| format!("{region}/{scope}"))
}
