//! The ID of a workflow's execution.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Id of one execution: the workflow's name, the journal index of the execution's first record, and
/// a random tag, as in `petstore-failover-417-k3fq`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ExecutionId(pub String);

impl ExecutionId {
    /// Joins the three parts.
    pub fn new(workflow: &str, number: u64, tag: &str) -> Self {
        Self(format!("{workflow}-{number}-{tag}"))
    }

    /// Journal index of the execution's first record; `None` if this is not a valid id.
    pub fn number(&self) -> Option<u64> {
        self.0.rsplit('-').nth(1)?.parse().ok()
    }

    /// The name of its workflow.
    pub fn workflow(&self) -> Option<&str> {
        self.0.rsplitn(3, '-').nth(2)
    }
}

impl fmt::Display for ExecutionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
