//! The fence records in which database nodes store the last move of their writer. They survive the
//! loss of a state directory.

use pointsman_base::{Timestamp, Token};

/// The fence record of one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeFenceRecord {
    /// The cluster's name.
    pub cluster: String,
    /// The region of the node.
    pub region: String,
    /// The last move, `None` if the writer was never moved, or the reason why the node could not be
    /// read.
    pub last_move: Result<Option<Fence>, String>,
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
