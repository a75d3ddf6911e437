//! The database products whose writer a workflow can move, with one table of properties for each.
//!
//! Code that serves all products reads a property, or matches on the product without a wildcard. It
//! never tests for one product and takes the rest for another.

use super::{MysqlOptions, PostgresOptions, RedisOptions};
use crate::model::LagUnit;

/// A database product.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DatabaseKind {
    /// PostgreSQL, also under Patroni, an operator or a cloud service.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
    /// Redis or Valkey.
    Redis,
}

impl DatabaseKind {
    /// The product's table.
    pub fn properties(self) -> &'static ProductProperties {
        match self {
            Self::Postgres => &POSTGRES,
            Self::Mysql => &MYSQL,
            Self::Redis => &REDIS,
        }
    }
}

/// A database product, with the options of one cluster.
#[derive(Clone, Copy, Debug)]
pub enum DatabaseOptions<'a> {
    /// See [`DatabaseKind::Postgres`].
    Postgres(&'a PostgresOptions),
    /// See [`DatabaseKind::Mysql`].
    Mysql(&'a MysqlOptions),
    /// See [`DatabaseKind::Redis`].
    Redis(&'a RedisOptions),
}

impl DatabaseOptions<'_> {
    /// The product.
    pub fn kind(self) -> DatabaseKind {
        match self {
            Self::Postgres(_) => DatabaseKind::Postgres,
            Self::Mysql(_) => DatabaseKind::Mysql,
            Self::Redis(_) => DatabaseKind::Redis,
        }
    }

    /// The product's table.
    pub fn properties(self) -> &'static ProductProperties {
        self.kind().properties()
    }
}

/// How a database product differs from the others, apart from how to talk to its servers.
///
/// It has no default, so that the compiler asks for every property of a new product.
#[derive(Debug)]
pub struct ProductProperties {
    /// The key that names the product in the configuration.
    pub key: &'static str,
    /// A login and the queries of a check take so many round trips that checks get a longer default
    /// timeout.
    pub has_slow_login: bool,
    /// Checks can commit on the writer, if the cluster has a `heartbeat`.
    pub supports_heartbeat: bool,
    /// The agent can try a write as an application, if the cluster has a login for that.
    pub supports_write_proof: bool,

    /// The unit in which the servers count their log.
    pub lag_unit: LagUnit,
    /// Positions in the log are shown as LSNs.
    pub has_lsn: bool,
    /// A position in the log can stand for different data after a rewind. This is false if a server
    /// begins a new stream whenever it starts.
    pub reuses_positions: bool,
    /// A server's timeline is the number of promotions in its data, which Pointsman records.
    /// Otherwise the servers number their timelines themselves.
    pub timelines_count_promotions: bool,

    /// The server's setting that limits how long a standby waits for a silent writer.
    pub receiver_timeout: &'static str,
    /// A standby reports the ID of the primary whose log it gets, even through other standbys.
    pub standbys_name_primary: bool,
    /// A writer that is meant to wait for standbys commits alone until one has connected and caught
    /// up.
    pub is_semi_synchronous: bool,
    /// A writer is read-only after a restart, so that it looks like a fenced primary.
    pub restarts_read_only: bool,

    /// `role: standby` acts on a whole region, and needs no agent on the servers' hosts.
    pub rejoins_by_region: bool,
    /// A promotion points cascading standbys at the new writer, so a rejoin must restore the
    /// cascade even though no server returns.
    pub rejoins_to_restore_cascades: bool,
    /// If a server with commits of its own is told to follow the new writer, it saves them instead.
    pub saves_diverged_data: bool,
    /// A standby that stays with the old writer may need `pg_rewind` to follow the new one.
    pub may_need_pg_rewind: bool,

    /// Guards can watch the servers.
    pub supports_guards: bool,
    /// A guard asks its server for the role, so it cannot tell the role of a server that is down,
    /// and is named after the server's address. Otherwise it reads the data directory.
    pub guard_logs_in: bool,
    /// A guard lets a barred primary run while it is read-only.
    pub guard_spares_read_only: bool,

    /// A statement for an operator must be run in a certain database of the server.
    pub statements_name_database: bool,
    /// Statements for an operator are commands of Redis, and not SQL.
    pub uses_redis_commands: bool,
}

const POSTGRES: ProductProperties = ProductProperties {
    key: "postgres",
    has_slow_login: true,
    supports_heartbeat: true,
    supports_write_proof: true,

    lag_unit: LagUnit::Bytes,
    has_lsn: true,
    reuses_positions: true,
    timelines_count_promotions: false,

    receiver_timeout: "wal_receiver_timeout",
    standbys_name_primary: false,
    is_semi_synchronous: false,
    restarts_read_only: false,

    rejoins_by_region: false,
    rejoins_to_restore_cascades: false,
    saves_diverged_data: false,
    may_need_pg_rewind: true,

    supports_guards: true,
    guard_logs_in: false,
    guard_spares_read_only: false,

    statements_name_database: true,
    uses_redis_commands: false,
};

const MYSQL: ProductProperties = ProductProperties {
    key: "mysql",
    has_slow_login: true,
    supports_heartbeat: true,
    supports_write_proof: true,

    lag_unit: LagUnit::Entries,
    has_lsn: false,
    reuses_positions: true,
    timelines_count_promotions: true,

    receiver_timeout: "slave_net_timeout",
    standbys_name_primary: false,
    is_semi_synchronous: true,
    restarts_read_only: true,

    rejoins_by_region: false,
    rejoins_to_restore_cascades: true,
    saves_diverged_data: false,
    may_need_pg_rewind: false,

    supports_guards: true,
    guard_logs_in: true,
    guard_spares_read_only: true,

    statements_name_database: false,
    uses_redis_commands: false,
};

const REDIS: ProductProperties = ProductProperties {
    key: "redis",
    has_slow_login: false,
    supports_heartbeat: false,
    supports_write_proof: false,

    lag_unit: LagUnit::Bytes,
    has_lsn: false,
    reuses_positions: false,
    timelines_count_promotions: true,

    receiver_timeout: "repl-timeout",
    standbys_name_primary: true,
    is_semi_synchronous: false,
    restarts_read_only: false,

    rejoins_by_region: true,
    rejoins_to_restore_cascades: false,
    saves_diverged_data: true,
    may_need_pg_rewind: false,

    supports_guards: false,
    guard_logs_in: false,
    guard_spares_read_only: false,

    statements_name_database: false,
    uses_redis_commands: true,
};
