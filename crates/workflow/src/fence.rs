//! What database nodes remember of the last move of their writer. It outlives a lost state directory.

use pointsman_base::{Timestamp, Token};

/// What one node remembers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Memory {
    /// The cluster's name.
    pub cluster: String,
    /// The region of the node.
    pub region: String,
    /// The last move; `None` if the writer was never moved; or why the node could not be asked.
    pub says: Result<Option<Fence>, String>,
}

/// The last move of the writer role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fence {
    /// Fencing token of the move: the node refuses older ones.
    pub token: Token,
    /// Execution and stage that made the move.
    pub by: String,
    /// Region that became the writer; `None` if the move got no further than a fence.
    pub writer: Option<String>,
    /// When the move was made.
    pub since: Timestamp,
}
