//! One row for each clustered system: what configuration, probes and judges must know of it.

use std::time::Duration;

use super::{Canary, CassandraOptions, ClusterKind, DatabaseOptions, Endpoint, LostMax, Member};
use crate::model::{HostPort, LagUnit};

/// What the rest of the program must know of a system, besides how to talk to it.
///
/// It has no default, so that the compiler asks for every property of a new system.
#[derive(Clone, Copy, Debug)]
pub struct Profile<'a> {
    /// The key that names the system in the configuration.
    pub name: &'static str,
    /// Which judge puts the answers of its members together.
    pub family: SystemFamily<'a>,
    /// Which members count towards a majority.
    pub voters: Voters<'a>,
    /// The unit in which members report how far they are behind; `None` if they do not report it.
    pub lag: Option<LagUnit>,
    /// What the parts of a sharded system are called, and how many of them may be lost.
    pub parts: Option<(&'static str, LostMax)>,
    /// Time allowed for the probe that only a member with a quorum can answer; `None` if there is
    /// no such probe.
    pub linearizable_timeout: Option<Duration>,
    /// How long the system takes to detect unresponsive members, if that delay precedes the time to
    /// truth.
    pub misses_silence: Option<&'static str>,
    /// Whether all regions may share one endpoint, which routes requests to the data.
    pub has_one_endpoint: bool,
}

impl<'a> Profile<'a> {
    fn of_database(database: DatabaseOptions<'a>) -> Self {
        let product = database.properties();
        Self {
            name: product.key,
            family: SystemFamily::Database(database),
            voters: Voters::Uncounted,
            lag: Some(product.lag_unit),
            parts: None,
            linearizable_timeout: None,
            misses_silence: None,
            has_one_endpoint: false,
        }
    }
}

/// Systems that are judged alike, because their members report the same facts.
#[derive(Clone, Copy, Debug)]
pub enum SystemFamily<'a> {
    /// The members elect one leader per term, and are judged by which leader they name.
    Raft,
    /// The members agree on who belongs to the group.
    Component,
    /// Each member reports which others it sees.
    Peers,
    /// Sentinels elect the master of servers that have no vote.
    Sentinel,
    /// Patroni names the primary, and its members report one another.
    Patroni,
    /// One writer and its standbys, without an election.
    Database(DatabaseOptions<'a>),
    /// Every token range has replicas of its own, and needs enough of them for the consistency
    /// level in these options.
    Replicas(&'a CassandraOptions),
    /// A write and a read back succeed or fail.
    Canary,
}

impl SystemFamily<'_> {
    /// Whether any majority of the members keeps the system working, and each member reports
    /// whether it is in one.
    pub fn decides_by_majority(self) -> bool {
        matches!(self, Self::Raft | Self::Component | Self::Peers)
    }
}

/// Which members of a group count towards a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Voters<'a> {
    /// None: the group does not decide by a majority of its members, so that their number does not
    /// matter.
    Uncounted,
    /// Every member.
    Members,
    /// Every member at first; once a leader reports its voters, they may turn out to be other
    /// machines.
    PerhapsElsewhere,
    /// Every member, plus this many arbitrators per group, which cannot be probed.
    WithArbitrators(usize),
    /// Every member apart from these.
    Without(&'a [HostPort]),
}

impl Voters<'_> {
    /// Whether a member may have a vote, as far as that is known before it is probed.
    pub fn may_include(self, endpoint: &Endpoint) -> bool {
        !matches!((self, endpoint), (Self::Without(voteless), Endpoint::Port(at)) if voteless.contains(at))
    }

    /// Voters of each group that cannot be probed.
    pub fn arbitrators(self) -> usize {
        match self {
            Self::WithArbitrators(count) => count,
            Self::Uncounted | Self::Members | Self::PerhapsElsewhere | Self::Without(_) => 0,
        }
    }

    /// How many voters a group with these members has; `None` where their number does not matter.
    pub fn count(self, members: &[Member]) -> Option<usize> {
        let voting = members
            .iter()
            .filter(|member| self.may_include(&member.endpoint))
            .count();
        (self != Self::Uncounted).then_some(voting + self.arbitrators())
    }
}

impl ClusterKind {
    /// Whether the probe was tested only against imitations of the system.
    pub fn is_experimental(&self) -> bool {
        match self {
            Self::Canary(canary) => matches!(**canary, Canary::Spanner(_) | Canary::Dynamodb(_)),
            other => matches!(
                other,
                Self::Cockroachdb(_) | Self::Yugabytedb(_) | Self::Tikv(_)
            ),
        }
    }

    /// The system's row.
    pub fn profile(&self) -> Profile<'_> {
        match self {
            Self::Etcd(options) => Profile {
                name: "etcd",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: Some(options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Consul(options) => Profile {
                name: "consul",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: Some(options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Nomad(options) => Profile {
                name: "nomad",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: options
                    .variable
                    .as_ref()
                    .map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::ZooKeeper(options) => Profile {
                name: "zookeeper",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: None,
                linearizable_timeout: Some(options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Nats(options) => Profile {
                name: "nats",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: options
                    .streams_lost_max
                    .map(|lost_max| ("streams", lost_max)),
                linearizable_timeout: options
                    .publish
                    .as_ref()
                    .map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::RaftHttp(options) => Profile {
                name: "raft_http",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: None,
                linearizable_timeout: options
                    .linearizable
                    .as_ref()
                    .map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Postgres(options) => Profile::of_database(DatabaseOptions::Postgres(options)),
            Self::Rabbitmq(options) => Profile {
                name: "rabbitmq",
                family: SystemFamily::Peers,
                voters: Voters::Members,
                lag: None,
                parts: Some(("quorum queues", options.parts_lost_max)),
                linearizable_timeout: options.publish.as_ref().map(|publish| publish.timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Kafka(options) => Profile {
                name: "kafka",
                family: SystemFamily::Raft,
                voters: Voters::PerhapsElsewhere,
                lag: None,
                parts: Some(("partitions", options.parts_lost_max)),
                linearizable_timeout: None,
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Canary(canary) => Profile {
                name: canary.as_str(),
                family: SystemFamily::Canary,
                voters: Voters::Uncounted,
                lag: None,
                parts: None,
                // Every round writes already.
                linearizable_timeout: None,
                misses_silence: None,
                has_one_endpoint: matches!(**canary, Canary::Spanner(_)),
            },
            Self::Galera(options) => Profile {
                name: "galera",
                family: SystemFamily::Component,
                voters: Voters::WithArbitrators(options.arbitrators),
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: Some(options.linearizable_timeout),
                misses_silence: Some("the others drop them after about 7s (`evs.suspect_timeout`)"),
                has_one_endpoint: false,
            },
            Self::MysqlGr(options) => Profile {
                name: "mysql_gr",
                family: SystemFamily::Component,
                voters: Voters::Members,
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: Some(options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Mysql(options) => Profile::of_database(DatabaseOptions::Mysql(options)),
            Self::Redis(options) => Profile::of_database(DatabaseOptions::Redis(options)),
            Self::RedisSentinel(_) => Profile {
                name: "redis_sentinel",
                family: SystemFamily::Sentinel,
                // Servers are members too; the Sentinels are counted where the configuration is
                // bound.
                voters: Voters::Uncounted,
                lag: Some(LagUnit::Bytes),
                parts: None,
                linearizable_timeout: None,
                misses_silence: Some(
                    "Sentinels detect the loss after `down-after-milliseconds`, 30s by default",
                ),
                has_one_endpoint: false,
            },
            Self::RedisCluster(options) => Profile {
                name: "redis_cluster",
                family: SystemFamily::Peers,
                // Only masters vote, and the nodes report which those are.
                voters: Voters::Uncounted,
                lag: None,
                parts: Some(("slots", options.parts_lost_max)),
                linearizable_timeout: None,
                misses_silence: Some(
                    "the others wait for `cluster-node-timeout`, 15s by default, also if a master \
                     has died",
                ),
                has_one_endpoint: false,
            },
            Self::Patroni(_) => Profile {
                name: "patroni",
                family: SystemFamily::Patroni,
                voters: Voters::Uncounted,
                lag: Some(LagUnit::Bytes),
                parts: None,
                linearizable_timeout: None,
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Cassandra(options) => Profile {
                name: "cassandra",
                family: SystemFamily::Replicas(options),
                // Every token range has voters of its own.
                voters: Voters::Uncounted,
                lag: None,
                parts: Some(("token ranges", options.parts_lost_max)),
                linearizable_timeout: options
                    .canary
                    .as_ref()
                    .map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Search(options) => Profile {
                name: options.dialect.as_str(),
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: Some(("shards", options.parts_lost_max)),
                linearizable_timeout: options
                    .proof_index
                    .as_ref()
                    .map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Vault(options) => Profile {
                name: "vault",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: Some(LagUnit::Entries),
                parts: None,
                linearizable_timeout: options.token.as_ref().map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Mongodb(options) => Profile {
                name: "mongodb",
                family: SystemFamily::Raft,
                voters: Voters::Without(&options.without_vote),
                // The oplog is numbered by time.
                lag: Some(LagUnit::Time),
                parts: None,
                linearizable_timeout: options.login.as_ref().map(|_| options.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Cockroachdb(options) => Profile {
                name: "cockroachdb",
                family: SystemFamily::Peers,
                // Each range has voters of its own, at least three.
                voters: Voters::Members,
                lag: None,
                parts: Some(("ranges", options.parts_lost_max)),
                linearizable_timeout: options.sql.as_ref().map(|sql| sql.timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Yugabytedb(options) => Profile {
                name: "yugabytedb",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: Some(("tablets", options.parts_lost_max)),
                // The leader's lease proves a quorum, and every round asks for it.
                linearizable_timeout: None,
                misses_silence: None,
                has_one_endpoint: false,
            },
            Self::Tikv(options) => Profile {
                name: "tikv",
                family: SystemFamily::Raft,
                voters: Voters::Members,
                lag: None,
                parts: Some(("regions of TiKV", options.parts_lost_max)),
                linearizable_timeout: Some(options.pd.linearizable_timeout),
                misses_silence: None,
                has_one_endpoint: false,
            },
        }
    }
}
