//! What a caller's parameters change about the services and databases that a workflow entry
//! affects.
//!
//! Many teams can share one workflow file. Its parameters are then the only boundary between them.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, ServiceId, listed};
use pointsman_config::{CheckKind, Config, LayerChecks, Layers};

use crate::Setup;

/// How a run with a caller's parameters differs from a run with the configured ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ParameterChanges {
    /// The databases that only the caller's parameters select.
    pub added_databases: BTreeSet<ClusterId>,
    /// The parameters that the entry sets and the caller has changed, if that selects another
    /// service or database.
    pub replaced: Vec<String>,
}

/// The services that a change of a database's roles affects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DatabaseServices {
    /// The configuration names none, so the database may belong to anybody.
    Unknown,
    /// The database is in a region's layers, so any service may use it.
    All,
    /// These services use it.
    Only(BTreeSet<ServiceId>),
}

impl Setup {
    /// Compares a workflow with these parameters to the workflow as it is configured.
    ///
    /// # Errors
    /// There is no such workflow, or the parameters are not valid.
    pub fn parameter_changes(
        &self,
        workflow: &str,
        given: &BTreeMap<String, String>,
    ) -> Result<ParameterChanges, String> {
        let position = self
            .fleet
            .position(workflow)
            .ok_or("there is no such workflow")?;
        let configured = &self.workflows[position];
        let entry = &self.config.workflows[position];
        let changed = configured.with(given, entry, &self.config)?;

        let replaces_entry_value = |name: &String, value: &String| {
            entry
                .parameters
                .get(name)
                .is_some_and(|entry_value| entry_value != value)
        };
        let (replaced, others): (BTreeMap<_, _>, BTreeMap<_, _>) = given
            .clone()
            .into_iter()
            .partition(|(name, value)| replaces_entry_value(name, value));

        // A caller may replace values of the entry, such as a percentage, as long as the workflow
        // still selects the same services and databases.
        let selects_the_same = replaced.is_empty()
            || configured
                .with(&others, entry, &self.config)
                .is_ok_and(|unreplaced| unreplaced.selects_same_targets(&changed));
        let replaced = if selects_the_same {
            Vec::new()
        } else {
            replaced.into_keys().collect()
        };

        Ok(ParameterChanges {
            added_databases: &changed.affected_clusters() - &configured.affected_clusters(),
            replaced,
        })
    }

    /// Why the holder of a workflow's token may not give these parameters; `None` if it may.
    pub fn token_refusal(&self, workflow: &str, changes: &ParameterChanges) -> Option<String> {
        if !changes.replaced.is_empty() {
            let names: Vec<String> = changes
                .replaced
                .iter()
                .map(|name| format!("`{name}`"))
                .collect();
            return Some(format!(
                "the token of `{workflow}` cannot replace a service or database that this entry \
                 sets: leave out {}, or use the entry of that service",
                listed(&names)
            ));
        }

        let mut added = changes.added_databases.iter().copied();
        let unused =
            added.find(|cluster| self.services_of(*cluster) == DatabaseServices::Unknown)?;
        let database = self.config.clusters.name(unused);
        Some(format!(
            "the token of `{workflow}` cannot select `{database}`, because no service uses that \
             database: give it a workflow entry of its own"
        ))
    }

    /// The services that use a database.
    pub fn services_of(&self, cluster: ClusterId) -> DatabaseServices {
        let config = &self.config;
        let checks_database = |layers: &Layers| checks_cluster(config, layers, cluster);

        let mut services: BTreeSet<ServiceId> = self.fleet.users(cluster).collect();
        for (id, service) in config.services.iter() {
            if service.layers.values().any(checks_database) {
                services.insert(id);
            }
        }
        if services.is_empty() {
            return DatabaseServices::Unknown;
        }

        let is_regional = config
            .regions
            .values()
            .any(|region| checks_database(&region.layers));
        if is_regional {
            DatabaseServices::All
        } else {
            DatabaseServices::Only(services)
        }
    }
}

/// Whether a check of this cluster decides the health of any of the layers.
fn checks_cluster(config: &Config, layers: &Layers, cluster: ClusterId) -> bool {
    layers
        .values()
        .flat_map(LayerChecks::deciding)
        .any(|check| matches!(config.checks[check].kind, CheckKind::Cluster(id) if id == cluster))
}
