//! MySQL and MariaDB: under Galera, under Group Replication, or with one writer and its replicas.

use std::time::Duration;

use pointsman_base::SecretRef;

use super::{Access, CrashingWriter, Heartbeat, MaximumLag, Monitor, UnreachableWriter};

/// How to log in to a MySQL or MariaDB server.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct MysqlLogin {
    /// The user's name.
    pub user: String,
    /// Where the password is kept.
    pub password: Option<SecretRef>,
    /// TLS, with the server's name verified; clear text without it.
    pub tls: Option<Access>,
}

/// How to probe Galera.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct GaleraOptions {
    /// The user that probes log in as.
    pub login: MysqlLogin,
    /// Voters without data (`garbd`) in each group, which cannot be probed.
    pub arbitrators: usize,
    /// Time allowed for a read that waits for the other members.
    pub linearizable_timeout: Duration,
}

/// How to probe MySQL Group Replication.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct MysqlGrOptions {
    /// The user that probes log in as.
    pub login: MysqlLogin,
    /// Time allowed for a read that waits for the other members.
    pub linearizable_timeout: Duration,
}

/// How to probe one writer and its replicas, and how to move the writer.
#[derive(Clone, PartialEq, Debug)]
pub struct MysqlOptions {
    /// The user that workflows log in as, and probes unless there is a `monitor`.
    pub login: MysqlLogin,
    /// What a promotion does when the old writer cannot be reached to be fenced.
    pub unreachable_writer: UnreachableWriter,
    /// What happens when the writer keeps crashing.
    pub crashing_writer: CrashingWriter,
    /// What happens when the writer has restarted, and is therefore read-only.
    pub restarted_writer: RestartedWriter,
    /// The login with which checks read.
    pub monitor: Option<Monitor>,
    /// The login with which checks commit on the writer.
    pub heartbeat: Option<Heartbeat>,
    /// How much a promotion may lose without asking an operator, in transactions.
    pub maximum_lag: MaximumLag,
    /// An application user. A refused write by this user proves that a fence works.
    pub proof: Option<MysqlUser>,
    /// The user as which an old writer replicates from the new one.
    pub replication: Option<MysqlUser>,
}

/// What happens to a writer that is read-only because it has restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartedWriter {
    /// It stays read-only, so the database has no writer.
    #[default]
    KeepReadOnly,
    /// It accepts writes again, if it is proven that no other server has taken over or is ahead.
    Reopen,
}

/// A user of a MySQL or MariaDB server, and the place of its password.
pub type MysqlUser = (String, Option<SecretRef>);
