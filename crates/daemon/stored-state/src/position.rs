//! How far the log of a guarded primary has got.

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

/// The end of a server's log.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GuardedLog {
    /// PostgreSQL's system identifier; 0 for MySQL and MariaDB.
    pub system: u64,
    /// PostgreSQL's timeline; 0 for MySQL and MariaDB.
    pub timeline: u32,
    /// In bytes, or in transactions.
    pub position: u64,
    /// MySQL and MariaDB: the transactions, in the server's own notation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gtids: Option<String>,
}

/// What a guard publishes while its server is a primary.
///
/// The key outlives the guard's lease. The guard deletes it once its server is a standby of another
/// recorded writer, so the key also shows that a server may have accepted writes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GuardPosition {
    /// `None` if the guard cannot read the log.
    pub log: Option<GuardedLog>,
    /// When the log reached that position, by the clock of the server's host.
    pub at: Timestamp,
    /// Earlier positions, oldest first: how far before the end each is, and how many seconds before
    /// `at` it was reached. They show for how long a standby has been behind, without comparing the
    /// clocks of two hosts.
    pub earlier: Vec<(u64, u64)>,
    /// A revision of etcd from just after the server became a primary.
    pub primary_since: i64,
    /// A revision of etcd from just before the log reached its end.
    pub written_after: i64,
    /// What has become of the primary.
    pub state: PrimaryState,
}

/// What has become of a MySQL or MariaDB primary since its guard last saw it accept writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PrimaryState {
    /// The guard has not seen it read-only since.
    #[default]
    Open,
    /// It is read-only because it has restarted, while its host kept running.
    Restarted,
    /// It is read-only because it has restarted, and its host may have crashed.
    Rebooted,
    /// It was made read-only while it ran.
    #[serde(other)]
    Closed,
}

impl GuardPosition {
    /// Whether this server has written after another one had become a primary.
    pub fn has_written_beside(&self, other: &Self) -> bool {
        self.written_after > other.primary_since
    }
}
