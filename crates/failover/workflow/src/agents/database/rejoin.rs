//! `role: standby`: makes a server follow the writer.

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::{ClusterKind, Config};
use serde::{Deserialize, Serialize};

use super::Database;
use super::op::{DatabaseOp, DatabaseRole};
use crate::agents::definition::{Directed, Operation, Recovery};
use crate::agents::reader::Reader;
use crate::agents::{Op, Spec};
use crate::unplannable::Unplannable;

pub(super) fn bind(reader: &mut Reader<'_>, spec: &Database, cluster: ClusterId) -> Option<Spec> {
    if reader.config.clusters[cluster].kind.rejoins_by_region() {
        return bind_for_region(reader, spec, cluster);
    }

    if let Some(region) = &spec.region {
        reader
            .diagnostics
            .error(
                &region.place,
                "the stage acts on the server of the agent that runs it",
            )
            .help("leave out `region`, and name that agent in `runs_on`");
    }

    if let ClusterKind::Mysql(own) = &reader.config.clusters[cluster].kind {
        if own.replication.is_none() {
            reader
                .diagnostics
                .error(
                    &spec.cluster.place,
                    "`role: standby` needs the login that replicas use",
                )
                .help("add `replication: {user: NAME, password: {file: FILE}}` to the cluster");
            return None;
        }
    } else if !matches!(
        &reader.config.clusters[cluster].kind,
        ClusterKind::Postgres(_)
    ) {
        let name = reader.config.clusters.name(cluster);
        reader
            .diagnostics
            .error(
                &spec.cluster.place,
                format!(
                    "`role: standby` needs PostgreSQL, MySQL, MariaDB, Redis or Valkey, and \
                     `{name}` is not"
                ),
            )
            .help("name a `postgres`, `mysql` or `redis` cluster");
        return None;
    }

    let lost_commits = spec
        .lost_commits
        .as_ref()
        .map(|policy| policy.value)
        .unwrap_or_default();
    Some(Spec::Rejoin {
        cluster,
        lost_commits,
    })
}

fn bind_for_region(reader: &mut Reader<'_>, spec: &Database, cluster: ClusterId) -> Option<Spec> {
    if let Some(policy) = spec.lost_commits.as_ref()
        && reader.config.clusters[cluster].kind.has_provider()
    {
        reader
            .diagnostics
            .error(
                &policy.place,
                "with `cloudnative_pg` or `promote_with`, the stage never gives up commits",
            )
            .help("leave out `lost_commits`");
    }

    if let Some(region) = &spec.region {
        reader
            .diagnostics
            .error(
                &region.place,
                "the stage acts on the servers of the workflow's target region",
            )
            .help("leave out `region`");
        return None;
    }

    let lost_commits = spec
        .lost_commits
        .as_ref()
        .map(|policy| policy.value)
        .unwrap_or_default();
    Some(Spec::Rejoin {
        cluster,
        lost_commits,
    })
}

pub(in crate::agents) fn hashed(
    config: &Config,
    cluster: ClusterId,
    lost_commits: LostCommits,
) -> serde_json::Value {
    serde_json::json!({ "rejoin": **config.clusters.name(cluster), "lost_commits": lost_commits })
}

pub(in crate::agents) fn plan(
    config: &Config,
    id: ClusterId,
    lost_commits: LostCommits,
    target: RegionId,
    runs_on: Option<&str>,
) -> Result<Op, Unplannable> {
    let rejoin = |database| {
        Op::Rejoin(Box::new(RejoinOp {
            database,
            lost_commits,
        }))
    };
    if config.clusters[id].kind.rejoins_by_region() {
        return super::plan(config, id, DatabaseRole::Reader, target).map(rejoin);
    }

    if runs_on.is_none() {
        return Err(Unplannable::new(
            "`role: standby` changes the files of a server, so it needs an agent on its host",
        )
        .help("start `pointsman agent run --database FILE` there, and name it in `runs_on`"));
    }

    let mut members = config.clusters[id]
        .groups
        .iter()
        .flat_map(|group| &config.groups[*group].members);
    let Some(any) = members.next() else {
        return Err(Unplannable::new(format!(
            "cluster `{}` has no servers",
            config.clusters.name(id)
        )));
    };

    let database = super::plan(config, id, DatabaseRole::Reader, any.region)?;
    Ok(rejoin(DatabaseOp {
        region: String::new(),
        ..database
    }))
}

/// Makes the server on an agent's host follow the writer. The agent's own configuration names the
/// server.
///
/// This moves no writer, so it does not claim the cluster: a copy that takes hours must not block a
/// failover.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RejoinOp {
    /// The servers and the login. If it has a `region`, all servers of that region follow.
    pub database: DatabaseOp,
    /// What to do about commits that the writer lacks.
    pub lost_commits: LostCommits,
}

/// What to do about commits that a server must give up. They are saved in either case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LostCommits {
    /// Wait for approval.
    #[default]
    Ask,
    /// Continue without approval.
    Save,
}

impl Operation for RejoinOp {
    fn agent(&self) -> &'static str {
        "database"
    }

    fn describe(&self) -> String {
        let DatabaseOp {
            cluster, region, ..
        } = &self.database;
        if region.is_empty() {
            format!("makes the agent's server of `{cluster}` follow the writer")
        } else {
            format!("makes the servers of `{cluster}` in {region} follow the writer")
        }
    }

    fn each_text(&mut self, _visit: &mut dyn FnMut(&mut String)) {}

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        // Each attempt starts from what it finds, and the agent runs one at a time.
        Recovery::Redo
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        Some(&self.database.cluster)
    }

    fn undone(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
