//! Executions that the return of a replaced writer has started, and how they give way to a
//! failover.
//!
//! ```text
//!  a failover needs its cluster ──┐
//!                                 ├─► cancel ─► give up its open calls ─► skip `finally` ─► over
//!  a later promotion completes ───┘
//! ```
//! Such an execution moves neither a writer nor clients, so it can end at any point. It uses only
//! records that earlier releases know.

use serde::{Deserialize, Serialize};

use super::{Mark, Plan, PlannedStage};

/// The return of a region whose writer a promotion has replaced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Return {
    /// Name of the database.
    pub cluster: String,
    /// The region that returned.
    pub region: String,
    /// Number of the execution that made the cluster's last promotion. After a move that no
    /// execution has made, it is the index of the journal's last record before that move. A workflow
    /// starts once for each number.
    pub promotion: u64,
}

impl Return {
    /// The mark that keeps a workflow from starting again for this return. It names the cluster
    /// too, which sets it apart from the marks of the region's flips.
    pub fn mark(&self, workflow: &str) -> Mark {
        let region = format!("{}/{}", self.region, self.cluster);
        Mark {
            workflow: workflow.to_owned(),
            region,
            generation: self.promotion,
        }
    }
}

impl Plan {
    /// The first stage that moves a writer or clients. A fence in the target region moves nothing.
    pub fn moving_stage(&self) -> Option<&PlannedStage> {
        self.all_stages().find(|stage| {
            let directed = stage.op.operation().directed();
            directed.is_some_and(|op| op.moves(&self.activate))
        })
    }
}

/// Why the execution of a return must end now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct GivingWay {
    pub why: String,
    /// The failover moves to the region that returned, so it must not start while a call may still
    /// change that region.
    pub awaits_calls: bool,
}
