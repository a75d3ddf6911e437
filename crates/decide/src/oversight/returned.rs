//! Determines whether a region whose writer was replaced has returned, and still has to follow the new writer.

use pointsman_workflow::{NodeRole, ObligationId, Plan, Return};

use crate::Daemon;

/// The state of a region after the last promotion of a database elsewhere.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AfterPromotion {
    /// All of its servers follow the writer.
    Follows(Return),
    /// One of its servers answers and does not follow the writer.
    Returned {
        returned: Return,
        /// The region of the only writer.
        writer: String,
        /// An obligation to fence one of its servers.
        unfenced: Option<ObligationId>,
    },
}

impl Daemon {
    /// The return that an operator handles by starting this plan; `None` if no trigger with `returns` has such a plan.
    pub(crate) fn return_of(&self, plan: &Plan) -> Option<Return> {
        let cluster =
            self.setup.config.clusters.name(self.setup.return_trigger_of(plan)?.cluster).to_string();
        let last = self.engine.last_promotion(&cluster).or(self.oversight.history.stored(&cluster));
        let promotion = last.and_then(|last| last.execution.number()).unwrap_or_default();
        Some(Return { cluster, region: plan.activate.clone(), promotion })
    }

    /// What the newest round says about a region; `None` if it has not returned, or the promoted region does not have
    /// the only writer.
    pub(crate) fn after_promotion(&self, cluster: &str, region: &str) -> Option<AfterPromotion> {
        let database = self.oversight.databases.get(cluster)?;
        let last = self.oversight.history.last(&self.engine, cluster).filter(|last| last.region != region)?;
        let round = database.replication();
        let writer = round.only_writer().filter(|writer| round.region(*writer) == last.region)?;
        let promotion = last.execution.number()?;
        let returned = Return { cluster: cluster.to_owned(), region: region.to_owned(), promotion };
        let detached: Vec<usize> = round.in_region(region).filter(|at| !round.follows(*at, writer)).collect();
        if detached.is_empty() {
            return Some(AfterPromotion::Follows(returned));
        }
        let has = |role| detached.iter().any(|at| round.role(*at) == role);
        let unfenced =
            round.in_region(region).find_map(|at| self.engine.fence_owed(cluster, &round.op.nodes[at]));
        // A fenced primary was a writer. A standby may be a former writer too, but while an obligation is open it is
        // more likely the neighbour of a writer that is still down.
        let was_left = || self.engine.source_of(&last.execution) == Some(region);
        let has_returned =
            has(NodeRole::Fenced) || (has(NodeRole::Standby) && unfenced.is_none() && was_left());
        has_returned.then(|| AfterPromotion::Returned { returned, writer: last.region.clone(), unfenced })
    }
}
