//! Facts that one member reported, by family of systems.

pub(crate) mod shards;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{HostId, Ring, Shards};

/// Facts that one member reported, by family of systems.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Facts {
    /// A member of a raft group.
    Raft(RaftFacts),
    /// A server of a database with one writer.
    Database(DatabaseFacts),
    /// A member of a group without a leader.
    Peer(PeerFacts),
    /// The outcome of a canary.
    Canary(CanaryFacts),
    /// A member of a group that agrees on its own membership.
    Component(ComponentFacts),
    /// A Redis Sentinel.
    Sentinel(SentinelFacts),
    /// A Redis server.
    Redis(RedisFacts),
    /// A PostgreSQL server under Patroni.
    Patroni(PatroniFacts),
    /// A node of Cassandra.
    Replica(Box<ReplicaFacts>),
}

impl Facts {
    /// What it reports about the parts of a sharded system; `None` if it reports none.
    pub fn shards(&self) -> Option<&Shards> {
        match self {
            Self::Raft(facts) => facts.shards.as_ref(),
            Self::Peer(facts) => facts.shards.as_ref(),
            Self::Database(_) | Self::Component(_) => None,
            Self::Sentinel(_) | Self::Redis(_) | Self::Patroni(_) | Self::Canary(_) => None,
            // Which token ranges are lost depends on the region that asks: `replicas` counts them.
            Self::Replica(_) => None,
        }
    }

    /// Identifies the server, whatever name it was reached by; `None` if it does not report it.
    pub(super) fn server(&self) -> Option<String> {
        match self {
            Self::Raft(RaftFacts {
                cluster, member, ..
            }) if !cluster.is_empty() && !member.is_empty() => Some(format!("{cluster} {member}")),
            Self::Database(facts) if !facts.name.is_empty() => {
                Some(format!("{} {}", facts.name, facts.host))
            }
            Self::Database(facts) if facts.started > 0 => {
                Some(format!("{} {}", facts.system, facts.started))
            }
            Self::Patroni(facts) if !facts.started.is_empty() => {
                Some(format!("{} {}", facts.system, facts.started))
            }
            Self::Redis(facts) if !facts.run_id.is_empty() => Some(facts.run_id.clone()),
            _ => None,
        }
    }

    /// Cluster that the member belongs to; empty if it does not report it.
    pub(super) fn cluster(&self) -> &str {
        match self {
            Self::Raft(facts) => &facts.cluster,
            Self::Component(facts) => &facts.cluster,
            Self::Peer(facts) => &facts.cluster,
            Self::Replica(facts) => &facts.cluster,
            Self::Patroni(facts) => &facts.system,
            Self::Database(_) | Self::Sentinel(_) | Self::Redis(_) | Self::Canary(_) => "",
        }
    }

    /// Whether this kind of member can report its lag.
    pub(super) fn reports_log(&self) -> bool {
        match self {
            Self::Raft(facts) => facts.reports_log(),
            _ => true,
        }
    }

    /// The member's position in the log that all members share.
    pub(super) fn log(&self) -> LogPlace<'_> {
        let place = |term: u64, position: u64, has: u64| LogPlace {
            term,
            position,
            has,
            ..LogPlace::default()
        };
        match self {
            Self::Raft(facts) => LogPlace {
                leader: facts.leader.as_deref(),
                // A member without a vote may have been cut off with entries that the others never
                // saw.
                ends: !facts.learner,
                counts: facts.reports_log(),
                ..place(facts.term, facts.index.max(facts.applied), facts.applied)
            },
            Self::Database(facts) => LogPlace {
                ends: !facts.standby,
                // A fenced writer may have writes that the others never received.
                counts: facts.standby || !facts.fenced,
                ..place(facts.timeline.into(), facts.received, facts.replayed)
            },
            Self::Component(facts) => LogPlace {
                leader: facts.primary.as_deref(),
                ends: true,
                counts: true,
                ..place(
                    facts.view.as_ref().map_or(0, |view| view.number),
                    facts.committed,
                    facts.committed.saturating_sub(facts.queue),
                )
            },
            Self::Sentinel(facts) => LogPlace {
                leader: Some(&facts.master),
                ..place(facts.epoch, 0, 0)
            },
            Self::Redis(facts) => LogPlace {
                ends: facts.master,
                counts: !facts.loading,
                ..place(0, facts.offset, facts.offset)
            },
            Self::Patroni(facts) => LogPlace {
                ends: facts.primary,
                counts: facts.running,
                ..place(facts.timeline, facts.position, facts.position)
            },
            Self::Peer(_) | Self::Canary(_) | Self::Replica(_) => LogPlace::default(),
        }
    }
}

/// A member's position in the log that all members share; 0 for what its system does not report it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogPlace<'a> {
    /// The member that writes the log, as this one names it.
    pub(super) leader: Option<&'a str>,
    /// The term, epoch, view or timeline.
    pub(super) term: u64,
    /// How far it has received the log.
    pub(super) position: u64,
    /// How far it has applied the log.
    pub(super) has: u64,
    /// Whether this member knows where the log ends; of several the highest `position` is the end.
    pub(super) ends: bool,
    /// Whether its position may be used to compute lag, its own or that of others.
    pub(super) counts: bool,
}

/// Outcome of a small write and of reading it back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CanaryFacts {
    /// What was written came back.
    Passed,
    /// A definite answer: the write failed, or the read returned an old value.
    Failed(String),
    /// A definite answer: the member says that it takes no writes.
    ReadOnly(String),
    /// The member accepted the request and did not answer; the write may have been done all the
    /// same.
    Hung,
}

/// What a member of a group that elects one leader per term reports about itself. Names are those
/// that the system itself uses for its members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftFacts {
    /// Cluster that it belongs to; empty where the system does not report it.
    pub cluster: String,
    /// Its own name; empty where it does not report it.
    pub member: String,
    /// The leader that it follows in `term`. Empty: it follows one without naming it. `None`: it
    /// knows of no leader.
    pub leader: Option<String>,
    /// Its term, epoch or view: grows with every election; 0 where the system does not report it.
    pub term: u64,
    /// Index where its log ends; 0 where the system does not report it.
    pub index: u64,
    /// How far it has applied the log; 0 where the system does not report it.
    pub applied: u64,
    /// It has no vote.
    pub learner: bool,
    /// In its present state it does not report whether it has a vote, so its earlier report holds.
    pub vote_unknown: bool,
    /// Names of the voters, as the system last decided. The list counts only once a majority of it
    /// confirms it. Empty where the system does not report it.
    pub electorate: BTreeSet<String>,
    /// It belongs to no group: it was removed, or has not joined yet.
    pub outside: bool,
    /// Names of the members that may lead, in an order that all members share, where a member has
    /// several names and reports the one that fits the asking client. Empty where each member has
    /// one name.
    pub electable: Vec<String>,
    /// Errors that it reports.
    pub errors: Vec<String>,
    /// The leader itself answered through this member, so that the answer counts as the leader's
    /// own.
    pub relayed: bool,
    /// `term` is that of its last log entry; its leader's may be later.
    pub term_of_log: bool,
    /// The last index that a majority has, as reported by a leader that may lead without a majority
    /// of copies.
    pub committed: Option<u64>,
    /// None of the members has a vote: they only pass on what their leader reports.
    pub voters_elsewhere: bool,
    /// The group takes no writes, though it may have a leader; `errors` name the alarm or the
    /// block.
    pub refuses_writes: bool,
    /// The key of this server in `heard` of other members.
    pub server: String,
    /// Number of messages received from each other server, for systems where a follower may keep
    /// naming a leader that it has lost.
    pub heard: BTreeMap<String, u64>,
    /// The probe that needs a quorum works only at the leader, and this member is not the leader.
    pub cannot_prove: bool,
    /// How many members its own configuration has, apart from hidden ones; 0 where the system does
    /// not report it.
    pub listed: usize,
    /// The other members do not list it.
    pub hidden: bool,
    /// It votes, and never holds data.
    pub arbiter: bool,
    /// It votes, but its data does not count for now: it is being brought up to date.
    pub syncing: bool,
    /// What it reports about the parts of a sharded system; `None` if it reports none.
    pub shards: Option<Shards>,
}

impl RaftFacts {
    /// Whether its data counts towards a majority of copies.
    pub fn has_data(&self) -> bool {
        !self.arbiter && !self.syncing
    }

    /// Whether it has a log and reports its position. A member that reports not even a term may
    /// have a log all the same.
    pub(crate) fn reports_log(&self) -> bool {
        !self.arbiter && (self.syncing || (self.term, self.index, self.applied) != (0, 0, 0))
    }

    /// Whether it reports itself as the leader.
    pub fn leads(&self) -> bool {
        self.leader.as_ref() == Some(&self.member)
    }
}

/// What a member of a group without a leader reports about itself and the others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerFacts {
    /// Cluster that it belongs to.
    pub cluster: String,
    /// Its own name.
    pub member: String,
    /// Names of the members that it considers alive and reachable, itself included.
    pub sees: BTreeSet<String>,
    /// Number of live members, where being alive is proved by something that needs a majority; 0 if
    /// this member is not live itself. `None` for other systems.
    pub live: Option<u64>,
    /// Errors that it reports.
    pub errors: Vec<String>,
    /// What it reports about the parts of a sharded system; `None` if it reports none.
    pub shards: Option<Shards>,
}

/// What a server of a database with one writer reports about itself: PostgreSQL, MySQL, MariaDB,
/// Redis.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DatabaseFacts {
    /// The database system identifier: equal on a primary and its standbys; 0 where the system has
    /// none.
    pub system: u64,
    /// When this server was started, in microseconds since 1970, which tells it from other servers
    /// of its system; 0 if unknown.
    pub started: u64,
    /// What its standbys call it; empty where the system has no such names.
    pub name: String,
    /// The host and port that it gives itself, or the run ID of a Redis server; empty if it does
    /// not report it.
    pub host: String,
    /// A standby, or still in recovery after a crash.
    pub standby: bool,
    /// `default_transaction_read_only` is on.
    pub read_only: bool,
    /// It is no standby, and lets no application write: a promotion elsewhere has fenced it, or a
    /// restart has.
    pub fenced: bool,
    /// Its commits wait for synchronous standbys, too few of which are connected.
    pub commits_wait: bool,
    /// The recent result of a commit by this site.
    pub heartbeat: Option<LinearizableResult>,
    /// The timeline it is on: grows with every promotion.
    pub timeline: u32,
    /// Writer: the end of its log. Standby: how far it has received the log. In bytes or
    /// transactions.
    pub received: u64,
    /// Standby: how far it has replayed the log. Writer: the end of its log.
    pub replayed: u64,
    /// Standby: it streams from its writer. Writer: at least one standby streams from it, if it can
    /// tell.
    pub streaming: bool,
    /// Standby: it receives the log, but does not count as streaming, because it has stopped
    /// applying it.
    pub only_receives: bool,
    /// The `name` of the server that it replicates from, where the system has such names.
    pub source: Option<String>,
    /// The host and port that it replicates from, where the system has no such names.
    pub sender: Option<(String, u16)>,
    /// Standby: its replay is paused, delayed or filtered on purpose, so that it is a poor choice
    /// for a promotion.
    pub replays_late: bool,
    /// Standby: an operator has marked it as not to be promoted.
    pub no_failover: bool,
    /// Why the server cannot write or replicate; `None` if no problem is known.
    pub trouble: Option<String>,
    /// Standby: the end of the sender's log, as the sender last reported it.
    pub writer_end: Option<LogEnd>,
    /// PostgreSQL primary: how much of its log is not on disk yet.
    pub unflushed: u64,
    /// Primary: where its log ended when this process began to write it, if that is still known.
    pub resumed_at: Option<u64>,
    /// PostgreSQL standby: the replication slots that keep log files and have no consumer.
    pub idle_slots: Vec<String>,
    /// MySQL: the transactions that it has received.
    pub gtids: Option<crate::GtidSet>,
    /// MySQL writer: its semi-synchronous replication, if that could be read.
    pub semi_sync: Option<crate::SemiSync>,
}

/// Where the log of a server ended some time ago.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogEnd {
    /// Position in the log.
    pub position: u64,
    /// Age of this information.
    pub ago: Duration,
}

/// The report of a member whose group agrees on its own membership, and lets only the part with a
/// majority of the previous membership continue: Galera's primary component, a view of MySQL Group
/// Replication.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ComponentFacts {
    /// Cluster that it belongs to; empty while it belongs to none.
    pub cluster: String,
    /// Its own name.
    pub member: String,
    /// The membership that it is part of, if it reports that this membership may commit.
    pub view: Option<ComponentView>,
    /// It takes statements.
    pub ready: bool,
    /// It reports that it has everything that the others have.
    pub synced: bool,
    /// Its state, as the system names it.
    pub state: String,
    /// The member that takes writes, as this one names it; `None` where all members do.
    pub primary: Option<String>,
    /// It takes writes in general, and refuses them for now.
    pub read_only: bool,
    /// Flow control holds up commits: the others wait for this member, or it for them.
    pub stalled: bool,
    /// Number of transactions that it has.
    pub committed: u64,
    /// Number of transactions that it has received and not applied.
    pub queue: u64,
}

/// A membership that the members have agreed on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ComponentView {
    /// Grows with every change of the membership.
    pub number: u64,
    /// Tells memberships with the same number apart.
    pub name: String,
    /// Number of members in it, including those that cannot be asked.
    pub size: usize,
}

/// What a Redis Sentinel reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SentinelFacts {
    /// It reaches both the quorum and the majority that a failover takes (`CKQUORUM`).
    pub reaches: bool,
    /// Sentinel's own text about `reaches`.
    pub description: String,
    /// The address of the master, as it knows it.
    pub master: String,
    /// Run id of the master.
    pub run_id: String,
    /// Epoch of the configuration that names this master: grows with every failover.
    pub epoch: u64,
    /// It considers the master down.
    pub down: bool,
}

/// What a Redis server reports about itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RedisFacts {
    /// Run id of this server process.
    pub run_id: String,
    /// It reports that it is a master.
    pub master: bool,
    /// Number of replicas that it has recently heard from.
    pub good_replicas: usize,
    /// It is a master that refuses writes for lack of replicas (`min-replicas-to-write`).
    pub refuses_writes: bool,
    /// It is a replica that follows its master.
    pub linked: bool,
    /// It is still loading its data.
    pub loading: bool,
    /// End of its replication log, in bytes.
    pub offset: u64,
}

/// What Patroni reports about its PostgreSQL server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PatroniFacts {
    /// It is the primary, or the leader of a standby cluster.
    pub primary: bool,
    /// PostgreSQL runs: it neither starts nor stops nor has crashed.
    pub running: bool,
    /// The state of PostgreSQL, as Patroni names it.
    pub state: String,
    /// It reports that nobody holds the leader's lease.
    pub unlocked: bool,
    /// REST API address, as `host:port`, of the member that holds the leader's lease according to
    /// the store. A member that is cut off from the store keeps reporting the last holder it knew.
    pub holder: Option<String>,
    /// Failsafe mode: it continues without its store, because every member still reaches the
    /// primary.
    pub failsafe: bool,
    /// Patroni is paused: it leaves PostgreSQL alone.
    pub paused: bool,
    /// The database system identifier.
    pub system: String,
    /// When PostgreSQL was started, to the microsecond, which tells this server from the others;
    /// empty while it does not run.
    pub started: String,
    /// The timeline it is on.
    pub timeline: u64,
    /// Number of replicas that stream from it.
    pub streaming: usize,
    /// It is a primary whose commits wait for a synchronous standby while there is none
    /// (`synchronous_mode_strict`).
    pub commits_wait: bool,
    /// It is a primary without a synchronous standby, and its configuration could not be read.
    pub commits_may_wait: bool,
    /// Primary: the end of its log, in bytes. Replica: how far it has replayed the log.
    pub position: u64,
    /// Members that have a key of their own in the store.
    pub members: Vec<PatroniMember>,
}

/// A member as the store lists it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PatroniMember {
    /// REST API address, as `host:port`.
    pub place: String,
    /// Its PostgreSQL runs.
    pub running: bool,
}

/// What a Cassandra node reports about itself, and what has reached it from the others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaFacts {
    /// Cluster that it belongs to.
    pub cluster: String,
    /// Its own id in the ring; `None` where the node lets nobody log in.
    pub host: Option<HostId>,
    /// Its datacenter.
    pub datacenter: String,
    /// The ring as it knows it.
    pub ring: Option<Ring>,
    /// Address of each host of the ring, as this node reports it.
    pub places: BTreeMap<HostId, String>,
    /// The newest heartbeat that has reached it from each host, as generation and number. Only the
    /// host itself can produce one, so this is evidence and no opinion. `None`: the node does not
    /// report it.
    pub beats: Option<BTreeMap<HostId, (i64, i64)>>,
    /// Number of hint files that it keeps for each other host: writes that the host has missed.
    pub hints: BTreeMap<HostId, u64>,
    /// The node answers, but cannot authenticate us because replicas of the roles are missing; the
    /// error text.
    pub locked_out: Option<String>,
    /// Errors that it reports.
    pub errors: Vec<String>,
}

/// Whether applications can write there. Timelines are no help: while the new writer does not
/// answer, a fenced old one would be on the newest known timeline, and would hide the loss.
pub(super) fn accepts_writes(facts: &DatabaseFacts) -> bool {
    !facts.standby && !facts.fenced
}

/// How a read or write that needs a quorum ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinearizableResult {
    /// It succeeded: there is a quorum, whatever else is reported.
    Passed,
    /// A definite answer: no leader, or the system's own timeout for lack of a quorum.
    NoQuorum(String),
    /// No answer within its budget.
    Hung,
    /// Denied, invalid or unreachable: says nothing about the quorum.
    Unmeasured(String),
}

/// The variables `rpl_semi_sync_*` of a server. It has none without the plug-ins.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SemiSync(pub(crate) BTreeMap<String, String>);
