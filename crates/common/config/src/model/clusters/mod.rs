//! Clustered systems: what each one is, its groups of voters, and how to talk to its members.
//!
//! [`ClusterKind::profile`] holds what the rest of the program must know of each system, and
//! [`ProductProperties`] what it must know of each database whose writer it can move.

mod access;
mod canaries;
mod consensus;
mod databases;
mod failover_after;
mod messaging;
mod monitor;
mod mysql;
mod parts;
mod postgres;
mod products;
mod profile;
mod sentinels;
mod voters;

use std::time::Duration;

pub use access::*;
pub use canaries::*;
pub use consensus::*;
pub use databases::*;
pub use failover_after::*;
pub use messaging::*;
pub use monitor::*;
pub use mysql::*;
pub use parts::*;
pub use postgres::*;
pub use products::*;
pub use profile::*;
pub use sentinels::*;
pub use voters::*;

use pointsman_base::{GroupId, SourceSpan};

use super::{LagBound, LagUnit, Schedule};

/// A stateful system that checks watch and database stages act on, declared once by name.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Which system it is, with the options that its probes need.
    pub kind: ClusterKind,
    /// Its groups of voters.
    pub groups: Vec<GroupId>,
    /// When its members are probed.
    pub schedule: Schedule,
    /// How long a system that elects may be without a leader before its quorum counts as lost.
    pub time_to_truth: Duration,
    /// Set if the timers of this database follow from one setting.
    pub failover_after: Option<FailoverAfter>,
    /// What to conclude of a group whose voters are all silent while lower layers pass, and of a
    /// silent writer. If it is unset, only other evidence makes a silent writer count as lost.
    pub silent_means: Option<SilentMeans>,
    /// How far a region may be behind if the cluster is in its `replication` layer.
    pub lag: Option<LagBound>,
    /// Where the configuration declares it.
    pub place: SourceSpan,
}

impl Cluster {
    /// See [`PostgresOptions::local_election`].
    pub fn local_election(&self) -> Option<Duration> {
        match &self.kind {
            ClusterKind::Postgres(options) => options.local_election,
            _ => None,
        }
    }

    /// Whether Pointsman manages the synchronous replication of this database.
    pub fn is_synchronous(&self) -> bool {
        matches!(&self.kind, ClusterKind::Postgres(it) if it.replication == ReplicationMode::Synchronous)
    }

    /// How long a restart of the writer is expected to take at most.
    pub fn restart_time(&self) -> Duration {
        self.failover_after
            .map_or(self.time_to_truth, FailoverAfter::for_routine_events)
    }

    /// The length of the guards' leases, unless `guard --lease` sets another one.
    pub fn guard_lease(&self, stop_time: Duration) -> Duration {
        self.failover_after
            .map_or(DEFAULT_GUARD_LEASE, |it| it.guard_lease(stop_time))
    }

    /// The longest time without a leader before the cluster counts as lost.
    pub fn time_to_truth_max(&self) -> Duration {
        self.local_election().unwrap_or(self.time_to_truth)
    }
}

/// What to conclude of a group whose voters are all silent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SilentMeans {
    /// The group could not be measured; nothing changes.
    #[default]
    Unknown,
    /// The group is gone.
    NoQuorum,
}

/// A clustered system, with the options that its probes need.
#[derive(Clone, PartialEq, Debug)]
pub enum ClusterKind {
    /// etcd 3.4 and later, over its JSON gateway.
    Etcd(EtcdOptions),
    /// Consul servers, over their HTTP API.
    Consul(ConsulOptions),
    /// Nomad servers, over their HTTP API.
    Nomad(NomadOptions),
    /// ZooKeeper servers, over their client port.
    ZooKeeper(ZooKeeperOptions),
    /// NATS JetStream servers, over their monitoring port.
    Nats(NatsOptions),
    /// Any system that elects a leader and reports it in JSON over HTTP.
    RaftHttp(Box<RaftHttpOptions>),
    /// PostgreSQL: one primary, streaming standbys.
    Postgres(Box<PostgresOptions>),
    /// RabbitMQ 3.10 and later: quorum queues, over its management API.
    Rabbitmq(RabbitmqOptions),
    /// Kafka 3.3 and later in KRaft mode, in its own protocol.
    Kafka(KafkaOptions),
    /// Any system that takes a small write and returns it to a read.
    Canary(Box<Canary>),
    /// Galera: MariaDB, Percona XtraDB Cluster, MySQL with Codership's patch.
    Galera(GaleraOptions),
    /// MySQL Group Replication, InnoDB Cluster.
    MysqlGr(MysqlGrOptions),
    /// MySQL or MariaDB: one writer, replicas that follow it by GTID.
    Mysql(Box<MysqlOptions>),
    /// Redis or Valkey: one primary and its replicas, which a workflow can move.
    Redis(RedisOptions),
    /// Redis under Sentinels.
    RedisSentinel(RedisSentinelOptions),
    /// Redis Cluster or Valkey Cluster.
    RedisCluster(RedisClusterOptions),
    /// PostgreSQL under Patroni.
    Patroni(PatroniOptions),
    /// Cassandra 3.0 and later, in its native protocol.
    Cassandra(CassandraOptions),
    /// Elasticsearch or OpenSearch, over their REST API.
    Search(SearchOptions),
    /// Vault with integrated storage, over its HTTP API.
    Vault(VaultOptions),
    /// A MongoDB replica set.
    Mongodb(MongodbOptions),
    /// CockroachDB, by its metrics and a read over SQL.
    Cockroachdb(Box<CockroachdbOptions>),
    /// YugabyteDB, by its masters.
    Yugabytedb(YugabytedbOptions),
    /// TiKV, by its placement drivers.
    Tikv(TikvOptions),
}

/// What a workflow may do when it moves the writer of a database.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// What it does when the old writer cannot be reached to be fenced.
    pub unreachable_writer: UnreachableWriter,
    /// What happens when the writer keeps crashing.
    pub crashing_writer: CrashingWriter,
    /// How much data may be lost without an operator's approval.
    pub maximum_lag: MaximumLag,
    /// The unit in which the log is measured.
    pub unit: LagUnit,
    /// The server's setting that limits how long a standby waits for a silent writer; 60 s by
    /// default.
    pub receiver_timeout: &'static str,
}

impl DatabaseOptions<'_> {
    /// What a workflow may do when it moves the writer.
    pub fn failover(self) -> Failover {
        let (unreachable_writer, crashing_writer, maximum_lag) = match self {
            Self::Postgres(own) => (own.unreachable_writer, own.crashing_writer, own.maximum_lag),
            Self::Mysql(own) => (own.unreachable_writer, own.crashing_writer, own.maximum_lag),
            Self::Redis(own) => (own.unreachable_writer, own.crashing_writer, own.maximum_lag),
        };

        let product = self.properties();
        Failover {
            unreachable_writer,
            crashing_writer,
            maximum_lag,
            unit: product.lag_unit,
            receiver_timeout: product.receiver_timeout,
        }
    }
}

impl ClusterKind {
    /// The key that names the system in the configuration.
    pub fn as_str(&self) -> &'static str {
        self.profile().name
    }

    /// The unit in which members report how far they are behind; `None` if they do not report it.
    pub fn lag(&self) -> Option<LagUnit> {
        self.profile().lag
    }

    /// The product and its options; `None` unless a workflow can move the writer.
    pub fn database(&self) -> Option<DatabaseOptions<'_>> {
        match self.profile().family {
            SystemFamily::Database(database) => Some(database),
            _ => None,
        }
    }

    /// The properties of the product; `None` unless a workflow can move the writer.
    pub fn product(&self) -> Option<&'static ProductProperties> {
        self.database().map(DatabaseOptions::properties)
    }

    /// What a workflow may do when it moves the writer; `None` if no workflow can move it.
    pub fn failover(&self) -> Option<Failover> {
        self.database().map(DatabaseOptions::failover)
    }

    /// The login with which checks read, unless that is the login of the workflows.
    pub fn monitor(&self) -> Option<&Monitor> {
        match self.database()? {
            DatabaseOptions::Postgres(own) => own.monitor.as_ref(),
            DatabaseOptions::Mysql(own) => own.monitor.as_ref(),
            DatabaseOptions::Redis(own) => own.monitor.as_deref(),
        }
    }

    /// The login with which checks commit on the writer.
    pub fn heartbeat(&self) -> Option<&Heartbeat> {
        match self.database()? {
            DatabaseOptions::Postgres(own) => own.heartbeat.as_ref(),
            DatabaseOptions::Mysql(own) => own.heartbeat.as_ref(),
            DatabaseOptions::Redis(_) => None,
        }
    }

    /// Whether the daemon lets a writer accept writes again after its restart.
    pub fn reopens_restarted_writer(&self) -> bool {
        match self.database() {
            Some(DatabaseOptions::Mysql(own)) => own.restarted_writer == RestartedWriter::Reopen,
            Some(DatabaseOptions::Postgres(_) | DatabaseOptions::Redis(_)) | None => false,
        }
    }

    /// Whether it is PostgreSQL under one Patroni cluster over all regions, which replaces a lost
    /// writer automatically.
    pub fn is_spanning_patroni(&self) -> bool {
        matches!(self, Self::Postgres(own) if own.patroni.as_ref().is_some_and(|rest| rest.spans_regions))
    }

    /// Whether a [`DatabaseProvider`] or a [`CloudService`] runs the servers.
    pub fn has_provider(&self) -> bool {
        matches!(self, Self::Postgres(own) if own.provider.is_some() || own.cloud.is_some())
    }

    /// Whether `pointsman guard` can watch the servers.
    pub fn supports_guards(&self) -> bool {
        self.product().is_some_and(|it| it.supports_guards)
            && !self.has_provider()
            && !self.is_spanning_patroni()
    }

    /// Whether a program requests its promotions.
    pub fn is_cloud_service(&self) -> bool {
        matches!(self, Self::Postgres(own) if own.cloud.is_some())
    }

    /// Whether `role: standby` acts on a whole region, and needs no agent on the servers' hosts.
    pub fn rejoins_by_region(&self) -> bool {
        self.product().is_some_and(|it| it.rejoins_by_region) || self.has_provider()
    }

    /// What the parts of a sharded system are called, and how many of them may be lost.
    pub fn parts(&self) -> Option<(&'static str, LostMax)> {
        self.profile().parts
    }
}
