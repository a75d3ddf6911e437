//! Databases and search engines with replicas or shards: Redis, Cassandra, MongoDB, CockroachDB,
//! YugabyteDB, TiKV, Elasticsearch, OpenSearch.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::SecretRef;

use super::{
    Access, CrashingWriter, EtcdOptions, LostMax, MaximumLag, Monitor, RedisLogin, RedisSentinels,
    UnreachableWriter,
};
use crate::model::HostPort;

/// How to probe one Redis or Valkey primary and its replicas, and how to move the primary.
#[derive(Clone, PartialEq, Debug)]
pub struct RedisOptions {
    /// The user that workflows log in as, and probes unless there is a `monitor`.
    pub login: RedisLogin,
    /// The login with which checks read.
    pub monitor: Option<Box<Monitor>>,
    /// TLS, with the servers' names verified; clear text without it.
    pub tls: Option<Access>,
    /// What a promotion does when the old primary cannot be reached to be fenced.
    pub unreachable_writer: UnreachableWriter,
    /// What happens when the writer keeps crashing.
    pub crashing_writer: CrashingWriter,
    /// How much of the replication stream a promotion may lose without asking an operator.
    pub maximum_lag: MaximumLag,
    /// The Sentinels that a move stops and starts.
    pub sentinels: Option<Box<RedisSentinels>>,
}

/// How to probe Redis and its Sentinels.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RedisSentinelOptions {
    /// The name that the Sentinels have for the master.
    pub master: String,
    /// Login to the servers.
    pub servers: RedisLogin,
    /// Login to the Sentinels.
    pub sentinels: RedisLogin,
    /// TLS, with the servers' names verified; clear text without it.
    pub tls: Option<Access>,
}

/// How to probe a Redis Cluster or a Valkey Cluster.
#[derive(Clone, PartialEq, Debug)]
pub struct RedisClusterOptions {
    /// Login to the nodes.
    pub login: RedisLogin,
    /// TLS, with the nodes' names verified; clear text without it.
    pub tls: Option<Access>,
    /// How many slots may be lost.
    pub parts_lost_max: LostMax,
}

/// How to probe Cassandra, and which of its keyspaces matter.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CassandraOptions {
    /// CA certificates to trust over TLS; user and password for `PasswordAuthenticator`.
    pub access: Access,
    /// Whether to connect over TLS.
    pub tls: bool,
    /// The keyspaces that matter, each with the consistency that its clients ask for.
    pub keyspaces: BTreeMap<String, Keyspace>,
    /// How many token ranges of these keyspaces may lack the replicas for that consistency.
    pub parts_lost_max: LostMax,
    /// The table that the linearizable probe reads; without it there is no such probe.
    pub canary: Option<CassandraCanary>,
    /// Time allowed for that read.
    pub linearizable_timeout: Duration,
}

/// The consistency that clients ask of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Keyspace {
    /// How many replicas must take part.
    pub level: Level,
    /// The datacenter that counts at the local levels; by default that of a region's own members.
    pub datacenter: Option<String>,
    /// Replicas in each datacenter; by default as in the schema that a majority of the members
    /// reports.
    pub replication: Option<BTreeMap<String, u32>>,
}

/// A small table that is read at a consistency level.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CassandraCanary {
    /// The table's keyspace.
    pub keyspace: String,
    /// The table's name.
    pub table: String,
    /// The table's primary key, one column of type `int`.
    pub column: String,
    /// The consistency level of the read.
    pub level: Level,
}

/// How many replicas must take part in a read or write (CQL native protocol, §3 `[consistency]`).
/// `ANY` is not among them: it is satisfied by a hint on a coordinator that reaches no replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// One, in any datacenter.
    One,
    /// Two, in any datacenter.
    Two,
    /// Three, in any datacenter.
    Three,
    /// A majority of all replicas, whatever their datacenter.
    Quorum,
    /// All replicas.
    All,
    /// A majority of the replicas in the datacenter.
    #[default]
    LocalQuorum,
    /// A majority in every datacenter.
    EachQuorum,
    /// As `quorum`, by Paxos.
    Serial,
    /// As `local_quorum`, by Paxos.
    LocalSerial,
    /// One in the datacenter.
    LocalOne,
}

impl Level {
    /// The level's name in Cassandra.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::One => "ONE",
            Self::Two => "TWO",
            Self::Three => "THREE",
            Self::Quorum => "QUORUM",
            Self::All => "ALL",
            Self::LocalQuorum => "LOCAL_QUORUM",
            Self::EachQuorum => "EACH_QUORUM",
            Self::Serial => "SERIAL",
            Self::LocalSerial => "LOCAL_SERIAL",
            Self::LocalOne => "LOCAL_ONE",
        }
    }
}

/// How to probe MongoDB.
#[derive(Clone, PartialEq, Debug)]
pub struct MongodbOptions {
    /// The replica set's name; any by default.
    pub set: Option<String>,
    /// The login; without it only commands that need none are sent.
    pub login: Option<MongodbLogin>,
    /// Members with `votes: 0`.
    pub without_vote: Vec<HostPort>,
    /// Whether writes must reach a majority of the members with data, as with `w: "majority"`.
    pub majority_writes: bool,
    /// TLS, with the servers' names verified; clear text without it.
    pub tls: Option<Access>,
    /// Time allowed for a linearizable read.
    pub linearizable_timeout: Duration,
}

/// A login to MongoDB.
#[derive(Clone, PartialEq, Debug)]
pub struct MongodbLogin {
    /// The user's name; `None` where a client certificate names the user.
    pub user: Option<String>,
    /// Where the password is kept; `None` where a client certificate replaces it.
    pub password: Option<SecretRef>,
    /// The database that the user is defined in.
    pub database: String,
    /// The mechanism; by default the best that the server has for this user.
    pub mechanism: Option<MongodbMechanism>,
}

/// Authentication mechanism of a login to MongoDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MongodbMechanism {
    /// SCRAM-SHA-256.
    #[serde(rename = "scram_sha_256")]
    ScramSha256,
    /// SCRAM-SHA-1.
    #[serde(rename = "scram_sha_1")]
    ScramSha1,
    /// By the client certificate of the connection.
    X509,
}

/// How to probe CockroachDB.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CockroachdbOptions {
    /// TLS, where the endpoints are `https`.
    pub access: Access,
    /// How many ranges may be lost.
    pub parts_lost_max: LostMax,
    /// The read of the linearizable probe; without it there is no such probe.
    pub sql: Option<CockroachdbSql>,
}

/// A read over SQL.
#[derive(Clone, PartialEq, Debug)]
pub struct CockroachdbSql {
    /// SQL port, on the host of the metrics.
    pub port: u16,
    /// The user's name.
    pub user: String,
    /// Where the password is kept.
    pub password: Option<SecretRef>,
    /// The database to connect to.
    pub database: String,
    /// The statement that reads.
    pub read: String,
    /// Whether to connect over TLS.
    pub tls: bool,
    /// Time allowed for login and read together.
    pub timeout: Duration,
}

/// How to probe YugabyteDB's masters.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct YugabytedbOptions {
    /// TLS, where the endpoints are `https`.
    pub access: Access,
    /// How many tablets may be lost.
    pub parts_lost_max: LostMax,
}

/// How to probe TiKV's placement drivers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TikvOptions {
    /// A placement driver embeds etcd, and is probed as etcd.
    pub pd: EtcdOptions,
    /// How many of TiKV's regions may be lost.
    pub parts_lost_max: LostMax,
}

/// How to probe Elasticsearch or OpenSearch.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SearchOptions {
    /// Which of the two it is.
    pub dialect: SearchDialect,
    /// TLS, where the endpoints are `https`, and the credential.
    pub access: Access,
    /// Only shards of these indices count; a name that ends in `*` stands for all that begin so.
    pub indices: Vec<String>,
    /// How many of their primaries may be lost.
    pub parts_lost_max: LostMax,
    /// Index whose mapping the linearizable probe changes; without it there is no such probe.
    pub proof_index: Option<String>,
    /// Time allowed for that probe.
    pub linearizable_timeout: Duration,
}

/// Two systems with the same REST API, apart from the name of the elected node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SearchDialect {
    /// Elects a master.
    #[default]
    Elasticsearch,
    /// Elects a cluster manager.
    Opensearch,
}

impl SearchDialect {
    /// The key that names it in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Elasticsearch => "elasticsearch",
            Self::Opensearch => "opensearch",
        }
    }
}
