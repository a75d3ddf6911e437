//! The `database` agent: moves the writer role. `rejoin` has `role: standby`, and `bootstrap` has
//! `role: bootstrap`.

pub(crate) mod bootstrap;
pub(crate) mod op;
pub(crate) mod product;
pub(crate) mod rejoin;
pub(crate) mod request;

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::shape_of;
use pointsman_config::yaml::Node;
use pointsman_config::{
    Carried, ClusterKind, Config, DatabaseTarget, Endpoint, PostgresTls, WithoutStandby,
};
use serde::Deserialize;

use self::op::{ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole};
use self::product::DatabaseProduct;
use self::rejoin::LostCommits;
use super::Spec;
use super::definition::Definition;
use super::reader::{NamedCluster, Reader};
use crate::direction::Side;
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Database>(|_, _| None),
    unquoted_keys: &[],
    remote: Some(Carried::Database),
    may_clean_up: false,
};

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Database {
    cluster: Placed<String>,
    role: StageRole,
    region: Option<Placed<String>>,
    lost_commits: Option<Placed<LostCommits>>,
}

/// The `role` of a `database` stage, as a file names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StageRole {
    Writer,
    Reader,
    Standby,
    Bootstrap,
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Database = read(node, reader.diagnostics)?;
    let named_region = spec.region.as_ref().and_then(|name| reader.region(name));
    let cluster = reader.cluster(&spec.cluster)?;

    if spec.role != StageRole::Standby
        && let Some(policy) = &spec.lost_commits
    {
        reader
            .diagnostics
            .error(
                &policy.place,
                "`lost_commits` applies only to `role: standby`",
            )
            .help("the cluster's `maximum_lag_on_failover` bounds the loss of a promotion");
    }

    let (role, default_side) = match spec.role {
        StageRole::Standby => return rejoin::bind(reader, &spec, cluster.id),
        StageRole::Bootstrap => return bind_bootstrap(reader, &spec, cluster.id),
        StageRole::Writer => (DatabaseRole::Writer, Side::Activated),
        StageRole::Reader => (DatabaseRole::Reader, Side::Deactivated),
    };

    if reader.config.clusters[cluster.id].kind.failover().is_none() {
        report_unmovable_writer(reader, &spec, cluster.id);
        return None;
    }

    let region = bind_side(reader, &spec, &cluster, named_region, default_side)?;
    Some(Spec::Database {
        cluster: cluster.id,
        role,
        region,
    })
}

/// The region whose role changes. The stage may name it with `region`, with an alias in `cluster`,
/// or with both.
fn bind_side(
    reader: &mut Reader<'_>,
    spec: &Database,
    cluster: &NamedCluster,
    named_region: Option<RegionId>,
    default_side: Side,
) -> Option<Side> {
    match (named_region, cluster.alias_region) {
        (Some(named), Some(by_alias)) if named != by_alias => {
            reader.report_region_mismatch(&spec.cluster.place, by_alias, named);
            Some(default_side)
        }
        (Some(region), _) | (None, Some(region)) => Some(Side::Region(region)),
        // `region` names an unknown region, which was reported already.
        (None, None) if spec.region.is_some() => None,
        (None, None) => Some(default_side),
    }
}

fn report_unmovable_writer(reader: &mut Reader<'_>, spec: &Database, cluster: ClusterId) {
    let name = reader.config.clusters.name(cluster);
    let system = reader.config.clusters[cluster].kind.as_str();
    reader
        .diagnostics
        .error(
            &spec.cluster.place,
            format!("`{name}` is {system}, which chooses its own leader"),
        )
        .help(
            "the database agent moves the writer role of PostgreSQL, MySQL and MariaDB clusters, \
             and of Redis and Valkey under `redis`, which also takes `sentinels`; \
             `role: bootstrap` bootstraps a Galera cluster",
        );
}

fn bind_bootstrap(reader: &mut Reader<'_>, spec: &Database, cluster: ClusterId) -> Option<Spec> {
    let kind = &reader.config.clusters[cluster].kind;
    let is_galera = matches!(kind, ClusterKind::Galera(_));
    if !is_galera {
        let name = reader.config.clusters.name(cluster);
        reader
            .diagnostics
            .error(
                &spec.cluster.place,
                format!("`{name}` is {}, not Galera", kind.as_str()),
            )
            .help(
                "only a Galera cluster can be bootstrapped; other systems need `role: writer` or \
                 nothing",
            );
    }

    if let Some(region) = &spec.region {
        reader
            .diagnostics
            .error(
                &region.place,
                "the most advanced member is chosen when the stage runs",
            )
            .help("leave out `region`");
    }

    is_galera.then_some(Spec::Bootstrap(cluster))
}

pub(super) fn hashed(
    config: &Config,
    cluster: ClusterId,
    role: DatabaseRole,
    region: Side,
) -> serde_json::Value {
    serde_json::json!({
        "cluster": **config.clusters.name(cluster),
        "role": role,
        "region": region.hashed(config),
    })
}

pub(crate) fn plan(
    config: &Config,
    id: ClusterId,
    role: DatabaseRole,
    region: RegionId,
) -> Result<DatabaseOp, Unplannable> {
    let name = config.clusters.name(id);
    let cluster = &config.clusters[id];
    let Some(failover) = cluster.kind.failover() else {
        let why = format!(
            "cluster `{name}` is {}, whose writer no workflow moves",
            cluster.kind.as_str()
        );
        return Err(Unplannable::new(why));
    };

    let nodes = list_nodes(config, id)?;
    let region = config.regions.name(region).to_string();
    if !nodes.iter().any(|node| node.region == region) {
        return Err(Unplannable::new(format!(
            "cluster `{name}` has no node in region `{region}`"
        )));
    }

    let op = DatabaseOp {
        cluster: name.to_string(),
        role,
        region,
        nodes,
        password: None,
        ca: None,
        identity: None,
        product: DatabaseProduct::of(&cluster.kind),
        ignore_operator: false,
        application: ApplicationOp::default(),
        unreachable_writer: failover.unreachable_writer,
        maximum_lag: failover.maximum_lag,
        writer_log: None,
        refusing: Vec::new(),
        sighted_writers: Vec::new(),
        lost_writer: None,
        writer_health: None,
        context: Box::default(),
        rejoins: Vec::new(),
        poolers: Vec::new(),
        may_commit_alone: false,
        owed: None,
        promoted: None,
    };
    Ok(with_product_settings(op, &cluster.kind))
}

impl DatabaseOp {
    /// An operation of which only the servers and the login matter; `None` unless the cluster is a
    /// database with one writer over all its regions.
    pub fn for_inspection(config: &Config, cluster: ClusterId) -> Option<Self> {
        config.clusters[cluster].kind.failover()?;
        let region = first_region(config, cluster)?;
        plan(config, cluster, DatabaseRole::Reader, region).ok()
    }
}

/// The region of a cluster's first server. It serves to plan an operation for which only the list
/// of servers and the login matter.
pub(crate) fn first_region(config: &Config, id: ClusterId) -> Option<RegionId> {
    let groups = &config.clusters[id].groups;
    let mut members = groups
        .iter()
        .flat_map(|group| &config.groups[*group].members);
    members.next().map(|member| member.region)
}

/// All servers of a cluster, in the order of the configuration.
fn list_nodes(config: &Config, id: ClusterId) -> Result<Vec<DatabaseNode>, Unplannable> {
    let name = config.clusters.name(id);
    let cluster = &config.clusters[id];

    let mut nodes = Vec::new();
    for group in cluster.groups.iter().map(|group| &config.groups[*group]) {
        if group.inside.is_some() {
            let message = format!("cluster `{name}` has a primary of its own in each region");
            return Err(Unplannable::new(message).help(
                "the writer role moves only within one group over regions: list its nodes under \
                 `across`",
            ));
        }

        for member in &group.members {
            if let Some(target) = target(&cluster.kind, &member.endpoint) {
                let region = config.regions.name(member.region).to_string();
                nodes.push(DatabaseNode { region, target });
            }
        }
    }

    Ok(nodes)
}

/// Adds the login and the other settings that differ between PostgreSQL, MySQL and Redis.
fn with_product_settings(op: DatabaseOp, kind: &ClusterKind) -> DatabaseOp {
    match kind {
        ClusterKind::Postgres(settings) => DatabaseOp {
            password: settings.password.clone(),
            ca: settings.ca.as_deref().map(Box::from),
            identity: settings.identity.clone().map(Box::new),
            ignore_operator: settings.ignore_operator,
            may_commit_alone: settings.without_synchronous_standby == WithoutStandby::Commit,
            application: ApplicationOp {
                roles: settings.application.roles.clone(),
                proof: settings.application.proof.clone(),
                database: settings.application.database.clone().map(Into::into),
            },
            ..op
        },
        ClusterKind::Mysql(settings) => {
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
        ClusterKind::Redis(settings) => {
            let access = settings.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: settings.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                ..op
            }
        }
        _ => op,
    }
}

/// A server of a database whose writer can be moved, and the user to log in as.
fn target(kind: &ClusterKind, endpoint: &Endpoint) -> Option<DatabaseTarget> {
    match (kind, endpoint) {
        (ClusterKind::Postgres(_), Endpoint::Postgres(target)) => Some(target.clone()),
        (ClusterKind::Mysql(settings), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: settings.login.user.clone(),
            database: String::new(),
            tls: tls_mode(settings.login.tls.is_some()),
        }),
        (ClusterKind::Redis(settings), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: settings.login.user.clone().unwrap_or_default(),
            database: String::new(),
            tls: tls_mode(settings.tls.is_some()),
        }),
        _ => None,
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
