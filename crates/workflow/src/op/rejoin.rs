//! What a `database` stage with `role: standby` does.

use serde::{Deserialize, Serialize};

use super::{DatabaseOp, RemoteAgent};

/// Makes the server on an agent's host follow the writer. The agent's own configuration names the server.
///
/// This moves no writer, so it does not claim the cluster: a copy that takes hours must not block a failover.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RejoinOp {
    /// The servers and the login. Its `region` is empty, except for Redis: all servers of that region then follow.
    pub database: DatabaseOp,
    /// What to do about commits that the writer lacks.
    pub lost_commits: LostCommits,
}

/// What to do about commits that a server must give up. They are saved in either case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LostCommits {
    /// Wait for approval.
    #[default]
    Ask,
    /// Continue without approval.
    Save,
}

/// A rejoin that will follow a promotion.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlannedRejoin {
    /// The agent on the server's host.
    pub agent: RemoteAgent,
    /// The region whose trigger starts it; `None` if it is a stage of the promotion's own workflow.
    pub region: Option<String>,
    /// It starts even while the promotion waits for a synchronous standby.
    pub is_immediate: bool,
}
