//! A completed promotion, and the journal that records it.

use pointsman_base::{ExecutionId, Token};
use pointsman_config::HostPort;
use serde::{Deserialize, Serialize};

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

/// What the journal of the workflows says about the promotions of each cluster.
pub trait PromotionJournal {
    /// The last promotion of a cluster.
    fn last_promotion(&self, cluster: &str) -> Option<&Promotion>;

    /// Whether an open execution holds a cluster, and so may promote one of its servers.
    fn is_held(&self, cluster: &str) -> bool;
}
