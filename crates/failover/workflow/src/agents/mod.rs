//! The stage agents. Each has one module, and this file has the enums that dispatch to them.
//!
//! An [`Agent`] reads a stage's keys into a [`Spec`]. For the two regions of a move, a `Spec`
//! becomes an [`Op`], which leaves nothing to look up. Targets are chosen once, at admission, and
//! written to the journal, so that every attempt of every process addresses the same targets.
//! Secrets remain references.

pub(crate) mod approval;
pub(crate) mod capacity;
pub(crate) mod database;
pub(crate) mod dial;
pub(crate) mod exec;
pub(crate) mod http;
pub(crate) mod notify;
pub(crate) mod update;
pub(crate) mod wait;

pub(crate) mod definition;
pub(crate) mod reader;
pub(crate) mod remote;
pub(crate) mod text;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use pointsman_base::{ClusterId, ServiceId};
use pointsman_config::Config;
use pointsman_config::schema::{Shape, shape_of};
use pointsman_database_types::{DatabaseOp, DatabaseRole};
use serde::de::value::StrDeserializer;
use serde::{Deserialize, Serialize};

use self::database::bootstrap;
use self::database::rejoin::{self, LostCommits};
use self::definition::{Definition, Operation, Recovery};
use self::dial::Shares;
use crate::direction::{Direction, Side};
use crate::unplannable::Unplannable;

/// The value of a stage's `agent`.
#[derive(Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Agent {
    Approval,
    Capacity,
    Database,
    Dial,
    Exec,
    Http,
    Notify,
    Update,
    Wait,
}

impl Agent {
    pub fn definition(self) -> &'static Definition {
        match self {
            Self::Approval => &approval::AGENT,
            Self::Capacity => &capacity::AGENT,
            Self::Database => &database::AGENT,
            Self::Dial => &dial::AGENT,
            Self::Exec => &exec::AGENT,
            Self::Http => &http::AGENT,
            Self::Notify => &notify::AGENT,
            Self::Update => &update::AGENT,
            Self::Wait => &wait::AGENT,
        }
    }

    /// All agents with their names. The list is derived from the enum, so it cannot miss one.
    pub fn all() -> impl Iterator<Item = (&'static str, &'static Definition)> {
        static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
            let Shape::Kinds(kinds) = shape_of::<Agent>(|_, _| None) else {
                unreachable!("it is an enum")
            };
            kinds.iter().map(|kind| kind.key).collect()
        });

        NAMES.iter().map(|name| {
            let deserializer = StrDeserializer::<serde::de::value::Error>::new(name);
            let agent = Self::deserialize(deserializer).expect("the name is that of a variant");
            (*name, agent.definition())
        })
    }

    /// The names of the agents that `wanted` selects, as in "exec, http or wait".
    pub fn names(wanted: fn(&Definition) -> bool, conjunction: &str) -> String {
        let names: Vec<_> = Self::all()
            .filter(|(_, agent)| wanted(agent))
            .map(|(name, _)| name)
            .collect();

        match names.split_last() {
            Some((last, rest @ [_, ..])) => format!("{} {conjunction} {last}", rest.join(", ")),
            _ => names.concat(),
        }
    }
}

/// What a stage does, before the regions of the move are known.
#[derive(Clone, PartialEq, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "there is one for each stage of a file"
)]
pub enum Spec {
    /// Requests capacity in a region.
    Capacity {
        /// The region.
        region: Side,
        /// How much capacity the region needs.
        percent: capacity::CapacitySize,
        /// The stage's own hook. Without one, the region's hook or Kubernetes cluster is used.
        hook: Option<capacity::StageHook>,
        /// Further keys, passed on to the hook as they are.
        extra: BTreeMap<String, serde_json::Value>,
    },
    /// Gives the writer role to a region's node, or takes it away.
    Database {
        /// The cluster.
        cluster: ClusterId,
        /// The role that the node gets.
        role: DatabaseRole,
        /// Region of the node.
        region: Side,
    },
    /// Makes the server of the stage's agent follow the writer.
    Rejoin {
        /// The cluster.
        cluster: ClusterId,
        /// What to do about commits that the writer lacks.
        lost_commits: LostCommits,
    },
    /// Bootstraps a Galera cluster.
    Bootstrap(ClusterId),
    /// Sets the shares of the traffic of one or more services, all at once.
    Dial {
        /// The services.
        services: Vec<ServiceId>,
        /// The share of each region.
        shares: Shares,
    },
    /// Anything that depends on the regions only through `${…}` in its texts.
    Fixed(Op),
}

impl Spec {
    /// The agent's name, as in the file.
    pub fn agent(&self) -> &'static str {
        match self {
            Self::Capacity { .. } => "capacity",
            Self::Database { .. } | Self::Rejoin { .. } | Self::Bootstrap(_) => "database",
            Self::Dial { .. } => "dial",
            Self::Fixed(op) => op.agent(),
        }
    }

    /// The services whose shares the stage sets.
    pub fn services(&self) -> &[ServiceId] {
        match self {
            Self::Dial { services, .. } => services,
            Self::Capacity { .. }
            | Self::Database { .. }
            | Self::Rejoin { .. }
            | Self::Bootstrap(_)
            | Self::Fixed(_) => &[],
        }
    }

    /// The cluster whose roles the stage changes.
    pub fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Database { cluster, .. } => Some(*cluster),
            Self::Capacity { .. }
            | Self::Rejoin { .. }
            | Self::Bootstrap(_)
            | Self::Dial { .. }
            | Self::Fixed(_) => None,
        }
    }

    /// The cluster in which the stage promotes a server.
    pub(crate) fn promoted_cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Database {
                cluster,
                role: DatabaseRole::Writer,
                ..
            } => Some(*cluster),
            _ => None,
        }
    }

    /// The cluster in which the stage fences a region's servers.
    pub(crate) fn demoted_cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Database {
                cluster,
                role: DatabaseRole::Reader,
                ..
            } => Some(*cluster),
            _ => None,
        }
    }

    /// Whether the stage scales workloads down.
    pub(crate) fn removes_capacity(&self) -> bool {
        matches!(
            self,
            Self::Capacity {
                percent: capacity::CapacitySize::Previous,
                ..
            }
        )
    }

    /// What the stage adds to the workflow's hash. Journals store the hash, so this form must not
    /// change.
    pub(crate) fn hashed(&self, config: &Config) -> serde_json::Value {
        match self {
            Self::Capacity {
                region,
                percent,
                hook,
                extra,
            } => capacity::hashed(config, *region, *percent, hook.as_ref(), extra),
            Self::Database {
                cluster,
                role,
                region,
            } => database::hashed(config, *cluster, *role, *region),
            Self::Rejoin {
                cluster,
                lost_commits,
            } => rejoin::hashed(config, *cluster, *lost_commits),
            Self::Bootstrap(cluster) => bootstrap::hashed(config, *cluster),
            Self::Dial { services, shares } => dial::hashed(config, services, shares),
            Self::Fixed(op) => serde_json::json!(op),
        }
    }

    /// The operation for a move, before its placeholders are filled in.
    pub(crate) fn plan(
        &self,
        config: &Config,
        direction: Direction,
        runs_on: Option<&str>,
    ) -> Result<Op, Unplannable> {
        match self {
            Self::Capacity {
                region,
                percent,
                hook,
                extra,
            } => capacity::plan(config, region.of(direction), *percent, hook.as_ref(), extra),
            Self::Database {
                cluster,
                role,
                region,
            } => database::plan(config, *cluster, *role, region.of(direction)).map(Op::Database),
            Self::Rejoin {
                cluster,
                lost_commits,
            } => rejoin::plan(config, *cluster, *lost_commits, direction.activate, runs_on),
            Self::Bootstrap(cluster) => bootstrap::plan(config, *cluster),
            Self::Dial { services, shares } => dial::plan(config, services, shares, direction),
            Self::Fixed(op) => Ok(op.clone()),
        }
    }
}

/// What a stage does, by agent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(clippy::large_enum_variant, reason = "a plan has few operations")]
pub enum Op {
    /// Waits for approval.
    Approval(approval::ApprovalOp),
    /// Bootstraps a Galera cluster that has lost its quorum.
    Bootstrap(Box<bootstrap::BootstrapOp>),
    /// Requests capacity in a region.
    #[serde(alias = "previous_capacity")]
    Capacity(capacity::CapacityOp),
    /// Gives a database's writer role to a region, or takes it away.
    #[serde(
        alias = "redis_database",
        alias = "provided_database",
        alias = "diverged_database"
    )]
    Database(DatabaseOp),
    /// Sets the shares of traffic in the daemon's own table. Done by the daemon itself, not by an
    /// agent.
    Dial(dial::DialOp),
    /// Runs a program.
    Exec(exec::ExecOp),
    /// Sends an HTTP request.
    Http(http::HttpOp),
    /// Sends a notification.
    Notify(notify::NotifyOp),
    /// Makes a database server follow the writer.
    #[serde(alias = "diverged_rejoin")]
    Rejoin(Box<rejoin::RejoinOp>),
    /// Delegates an operation to a remote agent.
    Remote(remote::RemoteOp),
    /// Changes records of a zone that is served elsewhere.
    Update(update::UpdateOp),
    /// Waits for a time, or until a condition holds.
    Wait(wait::WaitOp),
}

impl Op {
    /// The operation, through the interface that all agents implement.
    pub(crate) fn operation(&self) -> &dyn Operation {
        match self {
            Self::Approval(op) => op,
            Self::Bootstrap(op) => op.as_ref(),
            Self::Capacity(op) => op,
            Self::Database(op) => op,
            Self::Dial(op) => op,
            Self::Exec(op) => op,
            Self::Http(op) => op,
            Self::Notify(op) => op,
            Self::Rejoin(op) => op.as_ref(),
            Self::Remote(op) => op,
            Self::Update(op) => op,
            Self::Wait(op) => op,
        }
    }

    pub(crate) fn operation_mut(&mut self) -> &mut dyn Operation {
        match self {
            Self::Approval(op) => op,
            Self::Bootstrap(op) => op.as_mut(),
            Self::Capacity(op) => op,
            Self::Database(op) => op,
            Self::Dial(op) => op,
            Self::Exec(op) => op,
            Self::Http(op) => op,
            Self::Notify(op) => op,
            Self::Rejoin(op) => op.as_mut(),
            Self::Remote(op) => op,
            Self::Update(op) => op,
            Self::Wait(op) => op,
        }
    }

    /// The agent's name, as in workflow files.
    pub fn agent(&self) -> &'static str {
        self.operation().agent()
    }

    /// Describes the operation for operators, as in "makes us-east the writer of `petstore-db`".
    pub fn describe(&self) -> String {
        self.operation().describe()
    }

    /// Whether the target itself refuses a call with an older fencing token, or a late call is
    /// harmless. If so, a new owner need not wait for earlier calls to time out.
    pub fn refuses_old_tokens(&self) -> bool {
        self.operation().refuses_old_tokens()
    }

    /// What the operation changes outside the daemon. A bus keeps the calls for one resource in
    /// order.
    pub fn resource(&self) -> Option<&str> {
        self.operation().resource()
    }

    /// The operation, without the wrapper that delegates it to a remote agent.
    pub fn inner(&self) -> &Self {
        match self {
            Self::Remote(remote) => remote.op.inner(),
            op => op,
        }
    }

    /// The database operation, if this is one, whether local or remote.
    pub fn database(&self) -> Option<&DatabaseOp> {
        match self.inner() {
            Self::Database(database) => Some(database),
            _ => None,
        }
    }

    /// Like [`Self::inner`], but mutable.
    pub fn inner_mut(&mut self) -> &mut Self {
        match self {
            Self::Remote(remote) => remote.op.inner_mut(),
            op => op,
        }
    }
}

/// What to do about an unknown outcome of an operation.
pub fn recovery(op: &Op) -> Recovery {
    op.operation().recovery()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn carries_names_each_agent_as_workflow_files_do() {
        for (name, agent) in Agent::all() {
            assert!(
                agent.remote.is_none_or(|carried| carried.as_str() == name),
                "{name}"
            );
        }
    }
}
