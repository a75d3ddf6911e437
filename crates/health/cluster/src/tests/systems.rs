//! What each family of systems reports about the world, with the lies that it is known to tell.

use std::collections::BTreeMap;

use pointsman_config::{
    Canary, CanaryOptions, CassandraCanary, CassandraOptions, ClusterKind, Endpoint, EtcdOptions,
    GaleraOptions, HostPort, Keyspace, Level, LostMax, MongodbOptions, PatroniOptions,
    RabbitmqOptions, RabbitmqPublish, RedisSentinelOptions, RedisTarget,
};

use super::world::{STATES, TERM, Unheard, Voter, World};
use crate::bench::SECOND;
use crate::{
    CanaryFacts, ComponentFacts, ComponentView, Facts, HostId, PatroniFacts, PatroniMember,
    PeerFacts, RaftFacts, RedisFacts, ReplicaFacts, Replication, Ring, RingHost, SentinelFacts,
};

/// One family as the probes see it.
pub struct System {
    pub kind: ClusterKind,
    /// Endpoint of the member with this number, in a group with this many voters.
    pub endpoint: fn(usize, usize) -> Endpoint,
    /// Members for each voter: the first members of all voters come first, then the second ones.
    pub members: usize,
    /// What the member with this number reports if its voter answers.
    pub facts: fn(&World, usize) -> Facts,
    /// Whether it has a probe that needs a quorum.
    pub proofs: bool,
    /// The states that its voters may be in.
    pub states: &'static [Voter],
    pub notion: Notion,
    /// Whether there are two more members, without a vote.
    pub learners: bool,
    /// How many rounds longer than others it takes until the verdict is final.
    pub patience: usize,
}

impl System {
    /// Whether stale claims outlast the time to truth.
    pub fn lasting(&self) -> bool {
        self.states.contains(&Voter::Hung)
    }
}

/// What a quorum is for the system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notion {
    /// A majority of its voters, whose number it reports.
    Voters,
    /// A majority of its members; each of its parts may lie on fewer of them.
    Parts,
    /// One writer, which knows of the members that follow it.
    Writer,
    /// Enough replicas of every range, as seen from each region.
    Replicas,
    /// Whether a write passes; nothing else is known.
    WayIn,
}

/// For systems where the only stale claim that lasts is that of an old leader beside the new one.
const LEASED: [Voter; 6] = [
    Voter::Up,
    Voter::Refused,
    Voter::Silent,
    Voter::Denied,
    Voter::Old,
    Voter::Electing,
];

/// Without the states that differ from others only in the term or the leader that they report, for
/// systems that report neither. Also for groups with members without a vote, whose own states
/// multiply these.
const TERMLESS: [Voter; 6] = [
    Voter::Up,
    Voter::Refused,
    Voter::Silent,
    Voter::Denied,
    Voter::Hung,
    Voter::Electing,
];

/// Without `Lagging`: where there is no leader it reports the same as `Old`.
const LEADERLESS: [Voter; 7] = [
    Voter::Up,
    Voter::Refused,
    Voter::Silent,
    Voter::Denied,
    Voter::Hung,
    Voter::Old,
    Voter::Electing,
];

fn http(n: usize, _: usize) -> Endpoint {
    Endpoint::Http(format!("http://m{n}:1").parse().unwrap())
}

fn port(n: usize, _: usize) -> Endpoint {
    Endpoint::Port(HostPort {
        host: format!("m{n}"),
        port: 1,
    })
}

/// What etcd reports: names and terms. A leader that is none of the members has a name, too.
fn reported(world: &World, n: usize) -> RaftFacts {
    let (leader, term) = match world.names(n) {
        Some((leader, term)) => (
            Some(leader.map_or("gone".to_owned(), |n| n.to_string())),
            term,
        ),
        None => (None, TERM),
    };
    RaftFacts {
        member: n.to_string(),
        leader,
        term,
        index: 50,
        applied: 50,
        ..RaftFacts::default()
    }
}

/// etcd, TiKV, and Consul if it lets us read everything.
pub fn etcd() -> System {
    System {
        kind: ClusterKind::Etcd(EtcdOptions::default()),
        endpoint: http,
        members: 1,
        facts: |world, n| Facts::Raft(reported(world, n)),
        proofs: true,
        states: &STATES,
        notion: Notion::Voters,
        learners: false,
        patience: 0,
    }
}

/// NATS before 2.11, Vault: no terms.
pub fn without_terms() -> System {
    System {
        facts: |world, n| {
            Facts::Raft(RaftFacts {
                term: 0,
                ..reported(world, n)
            })
        },
        ..etcd()
    }
}

/// Consul if some servers do not let us read everything, NATS while it is upgraded: every other
/// voter reports neither its term nor how far its log goes. The first leader is one of them over
/// two regions, and not over one or three.
pub fn some_terms() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let regions = world
            .regions
            .last()
            .map_or(0, |last| usize::from(*last) + 1);
        let facts = reported(world, n);
        Facts::Raft(if (world.first_leader() - n + regions).is_multiple_of(2) {
            RaftFacts {
                term: 0,
                index: 0,
                applied: 0,
                ..facts
            }
        } else {
            facts
        })
    }
    System { facts, ..etcd() }
}

/// ZooKeeper: followers do not name their leader.
pub fn anonymous() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let mut facts = reported(world, n);
        if !facts.leads() {
            facts.leader = facts.leader.map(|_| String::new());
        }
        Facts::Raft(facts)
    }
    System { facts, ..etcd() }
}

/// Elasticsearch: members also report the system's own list of voters.
pub fn listed() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let electorate = (0..world.voters.len()).map(|n| n.to_string()).collect();
        Facts::Raft(RaftFacts {
            electorate,
            ..reported(world, n)
        })
    }
    System { facts, ..etcd() }
}

/// etcd, Consul, Elasticsearch: members without a vote report that they have none.
pub fn learners() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        Facts::Raft(RaftFacts {
            learner: n >= world.voters.len(),
            ..reported(world, n)
        })
    }
    System {
        facts,
        learners: true,
        states: &TERMLESS,
        ..etcd()
    }
}

/// ZooKeeper: observers, which do not name their leader either.
pub fn observers() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        match (anonymous().facts)(world, n) {
            Facts::Raft(facts) => Facts::Raft(RaftFacts {
                learner: n >= world.voters.len(),
                ..facts
            }),
            other => other,
        }
    }
    System {
        facts,
        learners: true,
        states: &TERMLESS,
        ..etcd()
    }
}

/// YugabyteDB, Kafka: the leader proves its majority in every round.
pub fn leased() -> System {
    System {
        proofs: false,
        states: &LEASED,
        ..without_terms()
    }
}

/// MongoDB without a login: followers report the term of their last write.
pub fn mongodb() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let facts = reported(world, n);
        let leads = facts.leads();
        let term = if leads { facts.term } else { TERM - 1 };
        Facts::Raft(RaftFacts {
            term,
            term_of_log: !leads,
            committed: leads.then_some(50),
            ..facts
        })
    }

    let options = MongodbOptions {
        set: None,
        login: None,
        without_vote: Vec::new(),
        majority_writes: true,
        tls: None,
        linearizable_timeout: std::time::Duration::from_secs(5),
    };
    let kind = ClusterKind::Mongodb(options);
    System {
        kind,
        endpoint: port,
        facts,
        proofs: false,
        states: &LEASED,
        ..etcd()
    }
}

/// Galera, MySQL Group Replication: members that are cut off continue in the previous membership.
pub fn component() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let view = |number, size| {
            Some(ComponentView {
                number,
                name: String::new(),
                size,
            })
        };

        let all = world.voters.len();
        let view = match world.voters[n] {
            Voter::Up if world.takes_part(n) => {
                let size = (0..all).filter(|n| world.takes_part(*n)).count();
                view(if size == all { 7 } else { 8 }, size)
            }
            Voter::Hung => view(7, all),
            Voter::Lagging | Voter::Old => view(6, all),
            _ => None,
        };

        Facts::Component(ComponentFacts {
            member: n.to_string(),
            ready: view.is_some(),
            synced: view.is_some(),
            view,
            committed: 50,
            ..ComponentFacts::default()
        })
    }

    let kind = ClusterKind::Galera(GaleraOptions::default());
    System {
        kind,
        endpoint: port,
        facts,
        states: &LEADERLESS,
        ..etcd()
    }
}

/// RabbitMQ: members that are cut off keep seeing all others.
pub fn peers() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let sees = |other: &usize| match world.voters[n] {
            _ if *other == n => true,
            Voter::Hung | Voter::Lagging | Voter::Old => true,
            Voter::Up => world.takes_part(n) && world.takes_part(*other),
            _ => false,
        };
        let sees = (0..world.voters.len())
            .filter(sees)
            .map(|n| n.to_string())
            .collect();
        Facts::Peer(PeerFacts {
            member: n.to_string(),
            sees,
            ..PeerFacts::default()
        })
    }

    let publish = RabbitmqPublish {
        queue: "pointsman".to_owned(),
        vhost: "/".to_owned(),
        port: 1,
        tls: false,
        timeout: SECOND,
    };
    let kind = ClusterKind::Rabbitmq(RabbitmqOptions {
        publish: Some(publish),
        ..RabbitmqOptions::default()
    });
    System {
        kind,
        endpoint: http,
        facts,
        states: &TERMLESS,
        notion: Notion::Parts,
        ..etcd()
    }
}

/// CockroachDB: members that are cut off keep calling themselves live for as long as a record is
/// valid.
pub fn live() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let live = match world.voters[n] {
            Voter::Up => u64::from(world.takes_part(n)) * world.count(Voter::Up) as u64,
            Voter::Hung | Voter::Lagging | Voter::Old => world.voters.len() as u64,
            _ => 0,
        };
        Facts::Peer(PeerFacts {
            member: n.to_string(),
            live: Some(live),
            ..PeerFacts::default()
        })
    }
    System { facts, ..peers() }
}

/// Patroni: replicas that are cut off keep following, and an old primary stays in `stopping`.
pub fn patroni() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        let part: Vec<usize> = (0..world.voters.len())
            .filter(|n| world.takes_part(*n))
            .collect();
        let writes = part.contains(&n) && world.leader().0 == n;
        let stopping = match world.voters[n] {
            Voter::Old => true,
            Voter::Hung => n == world.first_leader(),
            _ => false,
        };
        let member = |n: &usize| PatroniMember {
            place: format!("m{n}:1"),
            running: true,
        };
        let knows_of_a_lease = match world.voters[n] {
            Voter::Up => part.contains(&n),
            voter => voter != Voter::Electing,
        };
        Facts::Patroni(PatroniFacts {
            primary: writes || stopping,
            running: !stopping,
            state: if stopping { "stopping" } else { "running" }.to_owned(),
            unlocked: !knows_of_a_lease,
            // A member that is cut off knows of the old lease.
            holder: knows_of_a_lease.then(|| {
                if part.contains(&n) {
                    member(&world.leader().0).place
                } else {
                    member(&world.first_leader()).place
                }
            }),
            streaming: if writes { part.len() - 1 } else { 0 },
            members: if writes {
                part.iter().map(member).collect()
            } else {
                Vec::new()
            },
            ..PatroniFacts::default()
        })
    }

    let kind = ClusterKind::Patroni(PatroniOptions::default());
    System {
        kind,
        facts,
        proofs: false,
        notion: Notion::Writer,
        ..etcd()
    }
}

/// Redis: a Sentinel and a server on each machine. A master that is cut off stays one for ever.
pub fn sentinel() -> System {
    fn facts(world: &World, member: usize) -> Facts {
        let n = member % world.voters.len();
        let part = (0..world.voters.len())
            .filter(|n| world.takes_part(*n))
            .count();
        let inside = world.takes_part(n);
        let (leader, epoch) = world.leader();
        let both_up = [n, leader].iter().all(|n| world.voters[*n] == Voter::Up);
        if member < world.voters.len() {
            return Facts::Sentinel(SentinelFacts {
                reaches: inside,
                description: "NOQUORUM".to_owned(),
                master: format!("h{leader}:1"),
                run_id: leader.to_string(),
                epoch,
                down: !inside && leader != n && !both_up,
            });
        }

        let left_behind = !inside && (n == world.first_leader() || world.voters[n] == Voter::Old);
        Facts::Redis(RedisFacts {
            run_id: n.to_string(),
            master: left_behind || (inside && leader == n),
            good_replicas: if inside && leader == n { part - 1 } else { 0 },
            // As with `min-replicas-to-write`.
            refuses_writes: left_behind,
            linked: inside && leader != n,
            ..RedisFacts::default()
        })
    }

    fn endpoint(member: usize, voters: usize) -> Endpoint {
        let address = HostPort {
            host: format!("h{}", member % voters),
            port: 1,
        };
        Endpoint::Redis(RedisTarget {
            address,
            sentinel: member < voters,
        })
    }

    let kind = ClusterKind::RedisSentinel(RedisSentinelOptions::default());
    System {
        kind,
        endpoint,
        members: 2,
        facts,
        proofs: false,
        states: &LEASED,
        notion: Notion::Writer,
        ..etcd()
    }
}

/// Cassandra: every range on every node, at a level that needs a majority of them. Nodes that are
/// cut off hear no other.
pub fn cassandra() -> System {
    const KEYSPACE: &str = "orders";
    fn facts(world: &World, n: usize) -> Facts {
        let datacenter = |n: usize| format!("dc{}", world.regions[n]);
        let voters = 0..world.voters.len();
        let mut sizes: BTreeMap<String, u32> = BTreeMap::new();
        voters
            .clone()
            .for_each(|n| *sizes.entry(datacenter(n)).or_default() += 1);
        let host = |n: usize| {
            let tokens = vec![n as i128 * 100];
            (
                n as HostId,
                RingHost {
                    datacenter: datacenter(n),
                    rack: "r".to_owned(),
                    tokens,
                },
            )
        };

        let along = matches!(world.unheard, Unheard::Along | Unheard::Ahead);
        let heard = |other: usize| {
            other == n
                || world.voters[n] == Voter::Up
                    && match world.voters[other] {
                        Voter::Up => true,
                        Voter::Silent | Voter::Denied => along,
                        _ => false,
                    }
        };

        let beat = |other: usize| {
            (
                other as HostId,
                (1, if heard(other) { world.round as i64 } else { 0 }),
            )
        };
        let replication = Replication::ByDatacenter(sizes);
        Facts::Replica(Box::new(ReplicaFacts {
            cluster: "orders".to_owned(),
            host: Some(n as HostId),
            datacenter: datacenter(n),
            ring: Some(Ring {
                hosts: voters.clone().map(host).collect(),
                keyspaces: BTreeMap::from([(KEYSPACE.to_owned(), replication)]),
            }),
            beats: Some(voters.map(beat).collect()),
            ..ReplicaFacts::default()
        }))
    }

    let keyspace = Keyspace {
        level: Level::Quorum,
        ..Keyspace::default()
    };
    let canary = CassandraCanary {
        keyspace: KEYSPACE.to_owned(),
        table: "canary".to_owned(),
        column: "id".to_owned(),
        level: Level::Quorum,
    };
    let options = CassandraOptions {
        canary: Some(canary),
        keyspaces: BTreeMap::from([(KEYSPACE.to_owned(), keyspace)]),
        parts_lost_max: LostMax::Count(0),
        ..CassandraOptions::default()
    };
    let kind = ClusterKind::Cassandra(options);

    // A heartbeat is old after ten seconds.
    System {
        kind,
        endpoint: port,
        facts,
        states: &TERMLESS,
        notion: Notion::Replicas,
        patience: 8,
        ..etcd()
    }
}

/// A write canary through each member: it only tells whether the write came back.
pub fn canary() -> System {
    fn facts(world: &World, n: usize) -> Facts {
        Facts::Canary(match world.voters[n] {
            Voter::Up if world.takes_part(n) => CanaryFacts::Passed,
            Voter::Up | Voter::Electing => CanaryFacts::Failed("503".to_owned()),
            _ => CanaryFacts::Hung,
        })
    }

    let kind = ClusterKind::Canary(Box::new(Canary::Http(CanaryOptions::default())));
    System {
        kind,
        facts,
        proofs: false,
        states: &TERMLESS,
        notion: Notion::WayIn,
        ..etcd()
    }
}
