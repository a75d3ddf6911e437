//! What an execution has moved, as the journal and the API record it.

use pointsman_base::Timestamp;
use pointsman_config::HostPort;
use serde::{Deserialize, Serialize};

use super::call::Shut;
use super::{ExecutionId, Token};

/// What an execution moves, and what all its attempts have achieved so far.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Move {
    /// The database or service that is moved.
    pub what: Moved,
    /// The target regions.
    pub to: Vec<String>,
    /// When the move was done; `None` if it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done: Option<Timestamp>,
    /// Applications that an attempt has shut out of a database and that were not let in again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shut: Option<Shut>,
    /// The region whose old writer could not be fenced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfenced: Option<String>,
    /// For how many seconds writes were unavailable, as the agent reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
    /// The last promotion that was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
}

/// What is moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Moved {
    /// The writer role of a database.
    Database(String),
    /// The traffic of a service.
    Service(String),
}

/// A completed promotion. For a promotion by release 0.1, only the execution and the region are
/// known.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Promotion {
    /// The execution that made it.
    pub execution: ExecutionId,
    /// Name of the stage.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The region of the new writer.
    pub region: String,
    /// The server that was promoted; `None` under Patroni, which chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<HostPort>,
    /// The token under which the database records it; `None` if no agent has reported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// Why it was made; `None` if its release did not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub occasion: Option<Occasion>,
}

impl Promotion {
    /// Whether this promotion was made after `other`, in the same cluster. Only one execution holds
    /// a cluster at a time, so the numbers of the executions give the order.
    pub fn follows(&self, other: &Self) -> bool {
        if self.execution == other.execution {
            self.stage != other.stage
        } else {
            self.execution.number() > other.execution.number()
        }
    }
}

/// Why a database was promoted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Occasion {
    /// A trigger has fired, or the source region had failed.
    Failover,
    /// An operator or a schedule has moved the writer out of a healthy region. Earlier releases
    /// read this as `Planned`.
    Routine,
    /// Any other move of a writer that worked.
    #[serde(other)]
    Planned,
}
