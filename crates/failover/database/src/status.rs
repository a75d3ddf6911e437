//! The servers of a database as `pointsman database status` shows them.

use pointsman_base::Timestamp;
use pointsman_cluster::{DatabaseFacts, NodeView};
use pointsman_config::LagUnit;
use pointsman_database_types::NodeRole;
use serde::{Deserialize, Serialize};

use crate::{DatabaseModel, Topology};

/// One database, as this site has last probed it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DatabaseStatus {
    /// The name of the cluster.
    pub name: String,
    /// When the servers were probed; `None` before the first round.
    pub probed: Option<Timestamp>,
    /// The servers, in the order of the configuration; none before the first round.
    pub servers: Vec<ServerStatus>,
}

/// One server of a database.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The server's region.
    pub region: String,
    /// Its configured address.
    pub address: String,
    /// Its role.
    pub role: ServerRole,
    /// What it does in that role.
    pub state: ServerState,
    /// The server's own explanation of its state, or why it did not answer.
    pub detail: Option<String>,
    /// The address that a standby replicates from, or last did.
    pub upstream: Option<String>,
    /// How much of the writer's log a standby has not applied: PostgreSQL and Redis.
    pub lag_bytes: Option<u64>,
    /// The same for MySQL and MariaDB, which count transactions.
    pub lag_transactions: Option<u64>,
    /// For how long the standby has lacked a part of that log.
    pub lag_seconds: Option<f64>,
    /// The guards in the server's region; `None` if there are none.
    pub guard: Option<GuardState>,
}

/// The role of a server in replication.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerRole {
    /// It follows no other server.
    Primary,
    /// It follows another server, or is set up to.
    Standby,
    /// It has not reported its role.
    #[serde(other)]
    Unknown,
}

/// What a server does in its role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerState {
    /// A primary that accepts the writes of applications.
    Writing,
    /// A primary that admits applications, but is read-only by default.
    ReadOnly,
    /// A primary whose commits fail, hang or wait for a synchronous standby.
    NotCommitting,
    /// A primary that lets no application write.
    Fenced,
    /// A standby that gets its upstream's log.
    Streaming,
    /// A standby whose replay is paused, delayed or filtered on purpose.
    Delayed,
    /// A standby that has no connection to its upstream, or does not apply the log.
    NotStreaming,
    /// A standby whose upstream is no longer the writer, and does not follow the writer either.
    FollowsFormerWriter,
    /// A standby that may have other data than the writer, whose log went backwards.
    Diverged,
    /// The server refuses connections.
    Down,
    /// The server does not respond.
    Silent,
    /// The check has failed for another reason, such as a wrong password.
    #[serde(other)]
    Unknown,
}

/// The state of the guards in one region. A guard's keys do not say which server it guards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuardState {
    /// Every server has a guard that holds a lease.
    Active,
    /// The writer is in another region, so the guards let only standbys run.
    Barred,
    /// A guard's lease has expired.
    NoLease,
    /// A guard has stood down, so no promotion relies on it.
    StoodDown,
    /// Only some servers have a guard.
    Incomplete,
    /// The guards do not watch the server that commits, so no promotion relies on them.
    Mismatched,
    /// This site cannot read the guards' keys.
    #[serde(other)]
    Unknown,
}

impl DatabaseModel {
    /// The state of every server; `None` if the configuration no longer has the database.
    /// `guards_in` takes a region and the number of its servers.
    pub fn status(
        &self,
        guards_in: impl Fn(&str, usize) -> Option<GuardState>,
    ) -> Option<DatabaseStatus> {
        let topology = self.topology()?;

        let mut servers = Vec::new();
        for server in topology.servers() {
            let region = topology.region(server);
            let guard = guards_in(region, topology.in_region(region).count());
            servers.push(self.server_status(topology, server, guard));
        }

        Some(DatabaseStatus {
            name: topology.op.cluster.clone(),
            probed: self.probed_at.map(|at| at.wall),
            servers,
        })
    }

    fn server_status(
        &self,
        topology: Topology<'_>,
        server: usize,
        guard: Option<GuardState>,
    ) -> ServerStatus {
        let role = match topology.role(server) {
            NodeRole::Writer | NodeRole::Stuck | NodeRole::Fenced => ServerRole::Primary,
            NodeRole::Standby => ServerRole::Standby,
            NodeRole::Refuses | NodeRole::Silent => ServerRole::Unknown,
        };
        let mut status = ServerStatus {
            region: topology.region(server).to_owned(),
            address: topology.address(server),
            role,
            state: self.server_state(topology, server),
            detail: detail(topology, server),
            upstream: None,
            lag_bytes: None,
            lag_transactions: None,
            lag_seconds: None,
            guard,
        };

        if let Some(standby) = topology.facts(server).filter(|facts| facts.standby) {
            status.upstream = self.upstream_address(topology, server, standby);

            // The positions of another history cannot be compared with the writer's.
            if !matches!(
                status.state,
                ServerState::Diverged | ServerState::FollowsFormerWriter
            ) {
                self.add_lag(&mut status, standby, topology.op.unit());
            }
        }

        status
    }

    fn server_state(&self, topology: Topology<'_>, server: usize) -> ServerState {
        let Some(facts) = topology.facts(server) else {
            return match topology.view(server) {
                NodeView::Refused(_) => ServerState::Down,
                NodeView::Silent(_) => ServerState::Silent,
                _ => ServerState::Unknown,
            };
        };

        match topology.role(server) {
            NodeRole::Writer => ServerState::Writing,
            NodeRole::Stuck if facts.read_only => ServerState::ReadOnly,
            NodeRole::Stuck => ServerState::NotCommitting,
            NodeRole::Fenced => ServerState::Fenced,
            _ if self.has_diverged(&topology.address(server)) => ServerState::Diverged,
            _ if self.former_writer_followed_by(server).is_some() => {
                ServerState::FollowsFormerWriter
            }
            _ if facts.replays_late => ServerState::Delayed,
            _ if facts.streaming => ServerState::Streaming,
            _ => ServerState::NotStreaming,
        }
    }

    fn upstream_address(
        &self,
        topology: Topology<'_>,
        server: usize,
        standby: &DatabaseFacts,
    ) -> Option<String> {
        if let Some(upstream) = self.succession.last_upstream(topology, server) {
            return Some(topology.address(upstream));
        }

        // The sender is not in the configuration, or is there under another name.
        let (host, port) = standby.sender.as_ref()?;
        Some(format!("{host}:{port}"))
    }

    /// Measures against the writer's last known position, so that it also works while the writer is
    /// lost.
    fn add_lag(&self, status: &mut ServerStatus, standby: &DatabaseFacts, unit: LagUnit) {
        let Some(log) = self.writer_log().filter(|log| log.system == standby.system) else {
            return;
        };
        // A standby without `pg_monitor` reports an earlier timeline while it streams.
        if standby.timeline != log.timeline && !standby.streaming {
            return;
        }

        let gap = log.lacked_by(standby.replayed);
        status.lag_seconds = Some(gap.behind.as_secs_f64());
        if unit == LagUnit::Entries {
            status.lag_transactions = Some(gap.bytes);
        } else {
            status.lag_bytes = Some(gap.bytes);
        }
    }
}

fn detail(topology: Topology<'_>, server: usize) -> Option<String> {
    match topology.view(server) {
        NodeView::Denied(why) | NodeView::Malformed(why) | NodeView::Unmeasured(why) => {
            Some(why.clone())
        }
        _ => topology.facts(server)?.trouble.clone(),
    }
}
