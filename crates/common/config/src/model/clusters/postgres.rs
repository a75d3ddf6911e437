//! PostgreSQL: its servers, its promotions, and Patroni.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::SecretRef;

use super::{Access, Monitor};
use crate::model::{HostPort, LagUnit};

/// How to probe PostgreSQL, and how to promote a standby.
#[derive(Clone, PartialEq, Debug)]
pub struct PostgresOptions {
    /// How long Patroni gets to replace a crashed leader within its region, if the default
    /// `time_to_truth` is too short.
    pub local_election: Option<Duration>,
    /// Password of the role that promotes, and that probes unless there is a `monitor`.
    pub password: Option<SecretRef>,
    /// PEM file with the CA certificates to trust.
    pub ca: Option<PathBuf>,
    /// Client certificate and key, as PEM files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// How to reach Patroni, if it runs the servers with a cluster of its own in each region.
    pub patroni: Option<PatroniRest>,
    /// What else runs the servers, and changes their roles.
    pub provider: Option<DatabaseProvider>,
    /// Set if the servers are instances of a cloud service.
    pub cloud: Option<Box<CloudService>>,
    /// Roles are changed by SQL even on servers that a Kubernetes operator seems to manage.
    pub ignore_operator: bool,
    /// What a promotion does when the old writer cannot be reached to be fenced.
    pub unreachable_writer: UnreachableWriter,
    /// What happens when the writer keeps crashing.
    pub crashing_writer: CrashingWriter,
    /// The login with which checks read.
    pub monitor: Option<Monitor>,
    /// The login with which checks commit on the writer.
    pub heartbeat: Option<Heartbeat>,
    /// How much a promotion may lose without asking an operator.
    pub maximum_lag: MaximumLag,
    /// Whether Pointsman makes commits wait for a standby.
    pub replication: ReplicationMode,
    /// What a promotion does if no synchronous standby can follow the new writer.
    pub without_synchronous_standby: WithoutStandby,
    /// The roles that applications write as.
    pub application: Application,
}

/// A system that runs the servers of a database, and would undo a change of roles that it was not
/// asked for.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseProvider {
    /// A distributed topology of CloudNativePG: the `Cluster` of each region, by the region's name.
    CloudnativePg(BTreeMap<String, KubernetesObject>),
}

/// A service such as Amazon RDS. It promotes a replica on request, and leaves the old writer as it
/// is.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct CloudService {
    /// The program that requests a promotion.
    pub program: String,
    /// Its arguments before the verb.
    pub arguments: Vec<String>,
    /// The provider's own roles, which no fence shuts out.
    pub roles: Vec<String>,
}

/// An object in a Kubernetes cluster, and the access to it.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct KubernetesObject {
    /// The kubeconfig file; `None`: the service account of this pod.
    pub kubeconfig: Option<SecretRef>,
    /// The context in that file; `None`: its current one.
    pub context: Option<String>,
    /// The object's namespace.
    pub namespace: String,
    /// The object's name.
    pub name: String,
}

/// The REST API of Patroni, on the host of each server that it runs.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct PatroniRest {
    /// Its port.
    pub port: u16,
    /// It is served over TLS.
    pub tls: bool,
    /// PEM file with the CA certificates to trust; the system's roots by default.
    pub ca: Option<PathBuf>,
    /// Client certificate and key, as PEM files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The user that may change Patroni's configuration, and the password.
    pub login: Option<(String, SecretRef)>,
    /// The servers of all regions are one cluster; otherwise each region has a cluster of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spans_regions: bool,
}

/// How much of an old writer's log a promotion may give up without asking an operator: both bounds
/// hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct MaximumLag {
    /// Length of the log: in bytes, or with MySQL in transactions.
    #[serde(rename = "bytes")]
    pub log: u64,
    /// Time over which the lost part of the log was written.
    pub time: Duration,
}

impl MaximumLag {
    /// The length of the log as it is configured: `1MiB`, in the largest unit that divides it, or
    /// `1000 transactions`.
    pub fn size(self, unit: LagUnit) -> String {
        const UNITS: [(&str, u32); 3] = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
        if unit != LagUnit::Bytes {
            return format!("{} transactions", self.log);
        }

        let whole = UNITS
            .iter()
            .find(|(_, shift)| self.log > 0 && self.log.is_multiple_of(1 << shift));
        whole.map_or_else(
            || format!("{}B", self.log),
            |(unit, shift)| format!("{}{unit}", self.log >> shift),
        )
    }
}

/// The size is Patroni's default `maximum_lag_on_failover`. Small writes take hours to reach that
/// size, so time is bounded too: if a standby lags by more than the duration of a restart, its
/// replication is broken.
impl Default for MaximumLag {
    fn default() -> Self {
        Self {
            log: 1 << 20,
            time: Duration::from_secs(10),
        }
    }
}

/// What a promotion does when the old writer cannot be reached to be fenced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnreachableWriter {
    /// Pauses for an operator's approval.
    #[default]
    Ask,
    /// Promotes: the operator who configures this accepts that two nodes may be writable for a
    /// while.
    Promote,
}

/// What happens when a writer keeps crashing, although it returns each time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CrashingWriter {
    /// Operators are notified.
    #[default]
    Alert,
    /// The writer's region also counts as `no_quorum`.
    FailOver,
}

/// An unprivileged login, which a fence stops like that of an application.
#[derive(Clone, PartialEq, Debug)]
pub struct Heartbeat {
    /// The user's name.
    pub user: String,
    /// Where the password is kept.
    pub password: Option<SecretRef>,
}

/// Who sets `synchronous_standby_names`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationMode {
    /// The operator does, if anybody.
    #[default]
    Asynchronous,
    /// Pointsman names a standby in another region for as long as one keeps up.
    Synchronous,
}

impl std::str::FromStr for ReplicationMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "asynchronous" => Ok(Self::Asynchronous),
            "synchronous" => Ok(Self::Synchronous),
            _ => Err("write `synchronous` or `asynchronous`"),
        }
    }
}

/// What a promotion does if the new writer's commits would wait for a synchronous standby, and none
/// can follow it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WithoutStandby {
    /// Refuses a planned move, and asks an operator in a failover.
    #[default]
    Ask,
    /// Lets the writer commit alone until a standby has caught up.
    Commit,
}

/// The roles that applications write as, which a fence shuts out.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Application {
    /// Names of the roles. Empty: every role that can log in, apart from superusers, replication
    /// roles, the readers and the role that the daemon connects as.
    pub roles: Vec<String>,
    /// The roles that only read. They keep their login, so that replicas keep serving them.
    pub readers: Vec<String>,
    /// A role and its password: a refused login as this role proves that the fence holds.
    pub proof: Option<(String, Option<SecretRef>)>,
    /// The database that applications write to.
    pub database: Option<String>,
}

/// How to probe Patroni.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PatroniOptions {
    /// TLS, where the endpoints are `https`.
    pub access: Access,
}

/// A database server and the role to log in as; the password is kept elsewhere.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct DatabaseTarget {
    /// Host and port.
    pub address: HostPort,
    /// The role to log in as.
    pub user: String,
    /// The database to connect to; empty for MySQL, where a session needs none.
    pub database: String,
    /// Whether to connect over TLS.
    pub tls: PostgresTls,
}

/// `sslmode`, as libpq defines it (PostgreSQL, libpq "SSL Support").
///
/// The store keeps the names of the first release, where `require` stands for `verify-full`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PostgresTls {
    /// Clear text.
    #[default]
    Disable,
    /// Clear text; TLS if that is refused.
    Allow,
    /// TLS; clear text if the server has none, or refuses it.
    Prefer,
    /// TLS, without verifying the server.
    #[serde(rename = "encrypt")]
    Require,
    /// TLS with a server certificate of a trusted CA.
    VerifyCa,
    /// As `VerifyCa`, and the certificate must be for the server's name.
    #[serde(rename = "require")]
    VerifyFull,
}
