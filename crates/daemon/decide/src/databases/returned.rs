//! Determines whether a region is reachable after a promotion elsewhere, and still has to follow
//! the new writer.

use pointsman_routing::Setup;
use pointsman_workflow::{
    DatabaseOp, Engine, ExecutionId, NodeRole, ObligationId, Plan, Return, triggered_rejoins,
};

use crate::databases::Oversight;

/// The state of a region after the last promotion of a database elsewhere.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AfterPromotion {
    /// All of its servers follow the writer.
    Follows(Return),
    /// One of its servers is back and does not follow the writer.
    Returned {
        returned: Return,
        /// The region of the only writer.
        writer: String,
        /// An obligation to fence one of its servers that may run.
        unfenced: Option<ObligationId>,
        /// The writer's commits wait for a synchronous standby.
        is_awaited: bool,
    },
}

impl Oversight {
    /// The return that an operator handles by starting this plan; `None` if no trigger with
    /// `returns` has such a plan.
    pub(crate) fn return_of(&self, setup: &Setup, engine: &Engine, plan: &Plan) -> Option<Return> {
        let cluster = setup
            .config
            .clusters
            .name(setup.return_trigger_of(plan)?.cluster)
            .to_string();
        let last = engine
            .last_promotion(&cluster)
            .or(self.history.stored(&cluster));
        let promotion = last
            .and_then(|last| last.execution.number())
            .unwrap_or_default();
        Some(Return {
            cluster,
            region: plan.activate.clone(),
            promotion,
        })
    }

    /// Whether the newest round shows the only writer of a database in this region.
    pub(crate) fn has_writer(&self, cluster: &str, region: &str) -> bool {
        self.databases
            .get(cluster)
            .map(|database| database.replication())
            .is_some_and(|round| {
                round
                    .only_writer()
                    .is_some_and(|writer| round.region(writer) == region)
            })
    }

    /// What the newest round says about a region; `None` if it has not returned, or the promoted
    /// region does not have the only writer.
    pub(crate) fn after_promotion(
        &self,
        engine: &Engine,
        cluster: &str,
        region: &str,
        even_if_stopped: bool,
    ) -> Option<AfterPromotion> {
        let database = self.databases.get(cluster)?;
        let last = self
            .history
            .last(engine, cluster)
            .filter(|last| last.region != region)?;
        let round = database.replication();
        let waiting = round.waiting_writer();
        let writer = round
            .only_writer()
            .or(waiting)
            .filter(|writer| round.region(*writer) == last.region)?;
        let promotion = last.execution.number()?;
        let returned = Return {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            promotion,
        };

        // Only a standby that is connected directly can confirm commits.
        let needs_direct = waiting.is_some() && engine.awaits_standbys(cluster);
        let follows =
            |at: usize| round.follows(at, writer) && !(needs_direct && round.cascades(at, writer));
        let detached: Vec<usize> = round.in_region(region).filter(|at| !follows(*at)).collect();
        if detached.is_empty() {
            return Some(AfterPromotion::Follows(returned));
        }

        let has = |role| detached.iter().any(|at| round.role(*at) == role);

        // A stopped server cannot be fenced. The rejoin starts it as a standby, which meets the
        // obligation.
        let counts_as_back = |at: &usize| even_if_stopped && round.role(*at) == NodeRole::Refuses;
        let mut running = round.in_region(region).filter(|at| !counts_as_back(at));
        let unfenced = running.find_map(|at| engine.fence_owed(cluster, &round.op.nodes[at]));

        // While an obligation is open, a standby is probably the neighbour of a writer that is
        // still down.
        let has_returned = has(NodeRole::Fenced)
            || (has(NodeRole::Standby) && unfenced.is_none())
            || detached.iter().any(counts_as_back);
        let writer = last.region.clone();
        let is_awaited = waiting.is_some();
        has_returned.then_some(AfterPromotion::Returned {
            returned,
            writer,
            unfenced,
            is_awaited,
        })
    }
}

/// Adds to an operation the rejoins that will follow a promotion: by triggers, or as stages of this
/// execution. Also adds the agents that pause PgBouncer.
pub(crate) fn add_rejoins(
    setup: &Setup,
    engine: &Engine,
    op: &mut DatabaseOp,
    execution: Option<&ExecutionId>,
) {
    op.poolers = engine.poolers(&setup.config, op, execution);
    if op.is_plain_postgres() && op.owed.is_none() {
        op.rejoins = triggered_rejoins(&setup.config, &setup.workflows, op);
        op.rejoins.extend(
            execution
                .into_iter()
                .flat_map(|id| engine.rejoins_of(id, &op.cluster)),
        );
    }
}
