//! The `database` agent: moves the writer role. `rejoin` has `role: standby`, and `bootstrap` has
//! `role: bootstrap`.

pub(crate) mod bootstrap;
pub(crate) mod op;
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

use self::op::{ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole, MysqlOp};
use self::rejoin::LostCommits;
use super::Spec;
use super::definition::Definition;
use super::reader::Reader;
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
    let region = spec.region.as_ref().map(|name| reader.region(name));
    let (cluster, by_alias) = reader.cluster(&spec.cluster)?;
    let kind = &reader.config.clusters[cluster].kind;
    let role = match spec.role {
        StageRole::Standby => return rejoin::bind(reader, &spec, cluster),
        StageRole::Writer => DatabaseRole::Writer,
        StageRole::Reader => DatabaseRole::Reader,
        StageRole::Bootstrap => DatabaseRole::Bootstrap,
    };
    if let Some(policy) = &spec.lost_commits {
        reader
            .diagnostics
            .error(
                &policy.place,
                "`lost_commits` applies only to `role: standby`",
            )
            .help("the cluster's `maximum_lag_on_failover` bounds the loss of a promotion");
    }

    if role == DatabaseRole::Bootstrap {
        let name = reader.config.clusters.name(cluster);
        let galera = matches!(kind, ClusterKind::Galera(_));
        if !galera {
            reader
                .diagnostics
                .error(
                    &spec.cluster.place,
                    format!("`{name}` is {}, not Galera", kind.as_str()),
                )
                .help(
                    "only a Galera cluster can be bootstrapped; other systems need `role: writer` \
                     or nothing",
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

        return galera.then_some(Spec::Bootstrap(cluster));
    }

    if kind.failover().is_none() {
        let name = reader.config.clusters.name(cluster);
        let system = kind.as_str();
        reader
            .diagnostics
            .error(
                &spec.cluster.place,
                format!("`{name}` is {system}, which chooses its own leader"),
            )
            .help(
                "the database agent moves the writer role of PostgreSQL, MySQL and MariaDB \
                 clusters, and of Redis and Valkey under `redis`, which also takes `sentinels`; \
                 `role: bootstrap` bootstraps a Galera cluster",
            );
        return None;
    }

    let region = match (region, by_alias) {
        (Some(named), None) => Some(named?),
        (Some(Some(named)), Some(alias)) if named != alias => {
            let named = reader.config.regions.name(named);
            let alias = reader.config.regions.name(alias);
            reader.diagnostics.error(
                &spec.cluster.place,
                format!("`cluster` stands for region `{alias}`, and `region` says `{named}`"),
            );
            None
        }
        (_, by_alias) => by_alias,
    };

    let side = match (region, role) {
        (Some(region), _) => Side::Region(region),
        (None, DatabaseRole::Writer) => Side::Activated,
        (None, DatabaseRole::Reader | DatabaseRole::Bootstrap) => Side::Deactivated,
    };
    Some(Spec::Database {
        cluster,
        role,
        region: side,
    })
}

pub(super) fn hashed(
    config: &Config,
    cluster: ClusterId,
    role: DatabaseRole,
    region: Side,
) -> serde_json::Value {
    serde_json::json!({
        "cluster": **config.clusters.name(cluster), "role": role, "region": region.hashed(config),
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

    let mut nodes: Vec<DatabaseNode> = Vec::new();
    for group in cluster.groups.iter().map(|group| &config.groups[*group]) {
        if group.inside.is_some() {
            return Err(Unplannable::new(format!(
                "cluster `{name}` has a primary of its own in each region"
            ))
            .help(
                "the writer role moves only within one group over regions: list its nodes under \
                 `across`",
            ));
        }
        for member in &group.members {
            let Some(target) = target(&cluster.kind, &member.endpoint) else {
                continue;
            };
            let region = config.regions.name(member.region).to_string();
            nodes.push(DatabaseNode { region, target });
        }
    }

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
        patroni: None,
        mysql: None,
        redis: false,
        sentinels: None,
        provider: None,
        cloud: None,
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
    Ok(match &cluster.kind {
        ClusterKind::Postgres(own) => DatabaseOp {
            password: own.password.clone(),
            ca: own.ca.as_deref().map(Box::from),
            identity: own.identity.clone().map(Box::new),
            patroni: own.patroni.clone().map(Box::new),
            provider: own.provider.clone().map(Box::new),
            cloud: own.cloud.clone(),
            ignore_operator: own.ignore_operator,
            may_commit_alone: own.without_synchronous_standby == WithoutStandby::Commit,
            application: ApplicationOp {
                roles: own.application.roles.clone(),
                proof: own.application.proof.clone(),
                database: own.application.database.clone().map(Into::into),
            },
            ..op
        },
        ClusterKind::Mysql(own) => {
            let access = own.login.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: own.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                mysql: Some(Box::new(MysqlOp {
                    replication: own.replication.clone(),
                })),
                application: ApplicationOp {
                    proof: own.proof.clone(),
                    ..ApplicationOp::default()
                },
                ..op
            }
        }
        ClusterKind::Redis(own) => {
            let access = own.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: own.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                redis: true,
                sentinels: own.sentinels.clone(),
                ..op
            }
        }
        _ => op,
    })
}

/// A server of a database whose writer can be moved, and the user to log in as.
fn target(kind: &ClusterKind, endpoint: &Endpoint) -> Option<DatabaseTarget> {
    match (kind, endpoint) {
        (ClusterKind::Postgres(_), Endpoint::Postgres(target)) => Some(target.clone()),
        (ClusterKind::Mysql(own), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: own.login.user.clone(),
            database: String::new(),
            tls: if own.login.tls.is_some() {
                PostgresTls::VerifyFull
            } else {
                PostgresTls::Disable
            },
        }),
        (ClusterKind::Redis(own), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: own.login.user.clone().unwrap_or_default(),
            database: String::new(),
            tls: if own.tls.is_some() {
                PostgresTls::VerifyFull
            } else {
                PostgresTls::Disable
            },
        }),
        _ => None,
    }
}
