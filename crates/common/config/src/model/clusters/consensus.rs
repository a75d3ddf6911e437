//! Systems that elect a leader and are probed over HTTP or a client port: etcd, Consul, Nomad,
//! ZooKeeper, Vault, and others by a description of their HTTP API.

use std::time::Duration;

use pointsman_base::SecretRef;

use super::Access;
use crate::model::StatusRange;

/// How to probe etcd.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct EtcdOptions {
    /// TLS, where the endpoints are `https`.
    pub access: Access,
    /// Time allowed for the linearizable probe. It is apart from the status probe's `timeout`,
    /// because etcd itself takes up to 7 s to give up on a read that has no quorum.
    pub linearizable_timeout: Duration,
    /// The user that reads, where authentication is switched on.
    pub user: Option<EtcdUser>,
}

/// A user of etcd.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct EtcdUser {
    /// The user's name.
    pub name: String,
    /// Where the password is kept.
    pub password: SecretRef,
}

/// How to probe Consul servers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ConsulOptions {
    /// TLS, where the endpoints are `https`, and an ACL token.
    pub access: Access,
    /// Time allowed for the linearizable probe; Consul itself takes up to 7 s to give up on a read
    /// that finds no leader.
    pub linearizable_timeout: Duration,
}

/// How to probe Nomad servers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NomadOptions {
    /// TLS, where the endpoints are `https`, and an ACL token.
    pub access: Access,
    /// Path of the variable that the linearizable probe writes; without it there is no such probe.
    pub variable: Option<String>,
    /// Time allowed for that probe.
    pub linearizable_timeout: Duration,
}

/// How to probe ZooKeeper servers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ZooKeeperOptions {
    /// Whether the client port speaks TLS (`secureClientPort`).
    pub tls: bool,
    /// CA certificates to trust and the client certificate to show, with TLS.
    pub access: Access,
    /// Time allowed for the linearizable probe; a server that is cut off leaves it hanging for
    /// `syncLimit` ticks.
    pub linearizable_timeout: Duration,
}

/// How to probe Vault.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct VaultOptions {
    /// TLS, where the endpoints are `https`.
    pub access: Access,
    /// Token whose cubbyhole the linearizable probe writes to; without it there is no such probe.
    pub token: Option<SecretRef>,
    /// Time allowed for that probe.
    pub linearizable_timeout: Duration,
}

/// How to probe a system that elects a leader and is known only by this description.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RaftHttpOptions {
    /// TLS, and a bearer token.
    pub access: Access,
    /// Path that every member is asked for.
    pub path: String,
    /// Body sent with POST; without it the request is a GET.
    pub body: Option<String>,
    /// Text that the answer must contain.
    pub expect: Option<String>,
    /// Where in the answer each fact is.
    pub pointers: Pointers,
    /// Time allowed for the linearizable probe.
    pub linearizable_timeout: Duration,
    /// The request of the linearizable probe; without it there is no such probe.
    pub linearizable: Option<RaftHttpQuorum>,
}

/// Where in an answer each fact is: JSON pointers (RFC 6901).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pointers {
    /// The cluster's name or id.
    pub cluster: Option<String>,
    /// The member's own name.
    pub member: Option<String>,
    /// The leader that the member names; missing, null, empty or 0 means that it names none.
    pub leader: String,
    /// The term in which that leader was elected.
    pub term: Option<String>,
    /// Index of the last entry in the member's log.
    pub index: Option<String>,
    /// Index of the last log entry that the member has applied.
    pub applied: Option<String>,
    /// True for a member without a vote.
    pub learner: Option<String>,
    /// False for a member without a vote.
    pub voter: Option<String>,
}

/// A request that only a member with a quorum behind it can answer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftHttpQuorum {
    /// Path of the request.
    pub path: String,
    /// Body sent with POST; without it the request is a GET.
    pub body: Option<String>,
    /// Which statuses prove a quorum.
    pub status: Vec<StatusRange>,
    /// Text that the answer must also contain.
    pub expect: Option<String>,
    /// Text that means, in an answer of any status, that there is no quorum.
    pub no_quorum: Option<String>,
}
