//! Builds the operation on a database from the configuration.

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::{
    Config, DatabaseOptions, DatabaseTarget, Endpoint, PostgresTls, WithoutStandby,
};

use crate::op::{ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole};
use crate::product::DatabaseProduct;

/// Why a cluster has no [`DatabaseOp`] for a region.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnmovableWriter {
    /// The cluster is not a database with one writer.
    #[error("cluster `{cluster}` is {system}, whose primary no workflow moves")]
    OtherSystem {
        /// The cluster's name.
        cluster: String,
        /// The key that names its system in the configuration.
        system: &'static str,
    },
    /// The servers are listed under `inside`.
    #[error("cluster `{cluster}` has a primary of its own in each region")]
    PrimaryInEachRegion {
        /// The cluster's name.
        cluster: String,
    },
    /// The region has no server.
    #[error("cluster `{cluster}` has no node in region `{region}`")]
    NoNode {
        /// The cluster's name.
        cluster: String,
        /// The region's name.
        region: String,
    },
}

impl UnmovableWriter {
    /// How to fix it, if that is known.
    pub fn help(&self) -> Option<&'static str> {
        match self {
            Self::PrimaryInEachRegion { .. } => Some(
                "the primary role moves only within one group over regions: list its nodes under \
                 `across`",
            ),
            Self::OtherSystem { .. } | Self::NoNode { .. } => None,
        }
    }
}

impl DatabaseOp {
    /// The operation that gives a role to a region's node.
    ///
    /// # Errors
    /// The cluster is not a database with one writer over all its regions, or has no node there.
    pub fn plan(
        config: &Config,
        id: ClusterId,
        role: DatabaseRole,
        region: RegionId,
    ) -> Result<Self, UnmovableWriter> {
        let name = config.clusters.name(id);
        let cluster = &config.clusters[id];
        let Some(database) = cluster.kind.database() else {
            return Err(UnmovableWriter::OtherSystem {
                cluster: name.to_string(),
                system: cluster.kind.as_str(),
            });
        };

        let nodes = list_nodes(config, id, database)?;
        let region = config.regions.name(region).to_string();
        if !nodes.iter().any(|node| node.region == region) {
            return Err(UnmovableWriter::NoNode {
                cluster: name.to_string(),
                region,
            });
        }

        let failover = database.failover();
        let op = Self {
            cluster: name.to_string(),
            role,
            region,
            nodes,
            password: None,
            ca: None,
            identity: None,
            product: DatabaseProduct::of(database),
            ignore_operator: false,
            application: ApplicationOp::default(),
            unreachable_writer: failover.unreachable_writer,
            maximum_lag: failover.maximum_lag,
            writer_log: None,
            refusing: Vec::new(),
            sighted_writers: Vec::new(),
            lost_writer: None,
            writer_health: None,
            began_as_planned: false,
            may_lose_slots: false,
            context: Box::default(),
            rejoins: Vec::new(),
            poolers: Vec::new(),
            may_commit_alone: false,
            owed: None,
            promoted: None,
        };
        Ok(with_product_settings(op, database))
    }

    /// An operation of which only the servers and the login matter; `None` unless the cluster is a
    /// database with one writer over all its regions.
    pub fn for_inspection(config: &Config, cluster: ClusterId) -> Option<Self> {
        config.clusters[cluster].kind.database()?;
        let region = first_region(config, cluster)?;
        Self::plan(config, cluster, DatabaseRole::Reader, region).ok()
    }
}

/// The region of a cluster's first server. It serves to plan an operation for which only the list
/// of servers and the login matter.
pub fn first_region(config: &Config, id: ClusterId) -> Option<RegionId> {
    let groups = &config.clusters[id].groups;
    let mut members = groups
        .iter()
        .flat_map(|group| &config.groups[*group].members);
    members.next().map(|member| member.region)
}

/// All servers of a cluster, in the order of the configuration.
fn list_nodes(
    config: &Config,
    id: ClusterId,
    database: DatabaseOptions<'_>,
) -> Result<Vec<DatabaseNode>, UnmovableWriter> {
    let name = config.clusters.name(id);
    let cluster = &config.clusters[id];

    let mut nodes = Vec::new();
    for group in cluster.groups.iter().map(|group| &config.groups[*group]) {
        if group.inside.is_some() {
            return Err(UnmovableWriter::PrimaryInEachRegion {
                cluster: name.to_string(),
            });
        }

        for member in &group.members {
            if let Some(target) = target(database, &member.endpoint) {
                let region = config.regions.name(member.region).to_string();
                nodes.push(DatabaseNode { region, target });
            }
        }
    }

    Ok(nodes)
}

/// Adds the login and the other settings that differ between PostgreSQL, MySQL and Redis.
fn with_product_settings(op: DatabaseOp, database: DatabaseOptions<'_>) -> DatabaseOp {
    match database {
        DatabaseOptions::Postgres(settings) => DatabaseOp {
            password: settings.password.clone(),
            ca: settings.ca.as_deref().map(Box::from),
            identity: settings.identity.clone().map(Box::new),
            ignore_operator: settings.ignore_operator,
            may_commit_alone: settings.without_synchronous_standby == WithoutStandby::Commit,
            application: ApplicationOp {
                roles: settings.application.roles.clone(),
                readers: settings.application.readers.clone(),
                monitor: settings.monitor.as_ref().map(|it| it.user.as_str().into()),
                proof: settings.application.proof.clone(),
                database: settings.application.database.clone().map(Into::into),
            },
            ..op
        },
        DatabaseOptions::Mysql(settings) => {
            let access = settings.login.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: settings.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                application: ApplicationOp {
                    proof: settings.proof.clone(),
                    ..ApplicationOp::default()
                },
                ..op
            }
        }
        DatabaseOptions::Redis(settings) => {
            let access = settings.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: settings.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                ..op
            }
        }
    }
}

/// A server of the database, and the user to log in as.
fn target(database: DatabaseOptions<'_>, endpoint: &Endpoint) -> Option<DatabaseTarget> {
    match database {
        DatabaseOptions::Postgres(_) => endpoint.postgres().cloned(),
        DatabaseOptions::Mysql(settings) => Some(DatabaseTarget {
            address: endpoint.port()?.clone(),
            user: settings.login.user.clone(),
            database: String::new(),
            tls: tls_mode(settings.login.tls.is_some()),
        }),
        DatabaseOptions::Redis(settings) => Some(DatabaseTarget {
            address: endpoint.port()?.clone(),
            user: settings.login.user.clone().unwrap_or_default(),
            database: String::new(),
            tls: tls_mode(settings.tls.is_some()),
        }),
    }
}

/// MySQL and Redis either verify the server's certificate, or use no TLS at all.
fn tls_mode(uses_tls: bool) -> PostgresTls {
    if uses_tls {
        PostgresTls::VerifyFull
    } else {
        PostgresTls::Disable
    }
}
