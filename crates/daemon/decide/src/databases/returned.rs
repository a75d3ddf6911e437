//! Determines whether a region is reachable after a promotion elsewhere, and still has to follow
//! the new writer.

use pointsman_database::Databases;
use pointsman_routing::Setup;
use pointsman_workflow::{Engine, NodeRole, ObligationId, Plan, Return};

use crate::databases::Oversight;
use crate::situation::Situation;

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

/// The return that an operator handles by starting this plan; `None` if no trigger with `returns`
/// has such a plan.
pub(crate) fn return_handled_by(
    setup: &Setup,
    engine: &Engine,
    databases: &Databases,
    plan: &Plan,
) -> Option<Return> {
    let trigger = setup.return_trigger_of(plan)?;
    let cluster = setup.config.clusters.name(trigger.cluster).to_string();

    let last_promotion = engine
        .last_promotion(&cluster)
        .or(databases.stored_promotion(&cluster));
    let promotion = last_promotion
        .and_then(|promotion| promotion.execution.number())
        .unwrap_or_default();

    Some(Return {
        cluster,
        region: plan.activate.clone(),
        promotion,
    })
}

impl Oversight {
    /// Whether the newest round shows the only writer of a database in this region.
    pub(crate) fn has_writer(&self, cluster: &str, region: &str) -> bool {
        self.databases
            .get(cluster)
            .is_some_and(|database| database.topology().only_writer_region() == Some(region))
    }

    /// What the newest round shows about a region; `None` if the region has not returned, or the
    /// promoted region does not have the only writer. With `even_if_stopped`, a server that refuses
    /// connections counts as returned.
    pub(crate) fn after_promotion(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        region: &str,
        even_if_stopped: bool,
    ) -> Option<AfterPromotion> {
        let topology = self.databases.get(cluster)?.topology();
        let engine = situation.engine;
        let promotion = situation.last_promotion(cluster)?;
        let waiting_writer = topology.waiting_writer();
        let writer = topology.only_writer().or(waiting_writer)?;
        if promotion.region == region || promotion.region != topology.region(writer) {
            return None;
        }

        let returned = Return {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            promotion: promotion.execution.number()?,
        };

        // Only a standby that is connected directly can confirm commits.
        let must_be_direct = waiting_writer.is_some() && engine.awaits_standbys(cluster);
        let follows_writer = |server: usize| {
            topology.follows(server, writer)
                && !(must_be_direct && topology.cascades(server, writer))
        };
        let detached_roles: Vec<NodeRole> = topology
            .in_region(region)
            .filter(|&server| !follows_writer(server))
            .map(|server| topology.role(server))
            .collect();
        if detached_roles.is_empty() {
            return Some(AfterPromotion::Follows(returned));
        }

        // A stopped server cannot be fenced. The rejoin starts it as a standby, which meets the
        // obligation.
        let is_stopped_but_back = |role: NodeRole| even_if_stopped && role == NodeRole::Refuses;
        let unfenced = topology
            .in_region(region)
            .filter(|&server| !is_stopped_but_back(topology.role(server)))
            .find_map(|server| engine.fence_owed(cluster, &topology.op.nodes[server]));

        let has_returned = detached_roles.into_iter().any(|role| match role {
            NodeRole::Fenced => true,
            // While an obligation is open, a standby is probably the neighbour of a writer that is
            // still down.
            NodeRole::Standby => unfenced.is_none(),
            _ => is_stopped_but_back(role),
        });
        if !has_returned {
            return None;
        }

        Some(AfterPromotion::Returned {
            returned,
            writer: promotion.region.clone(),
            unfenced,
            is_awaited: waiting_writer.is_some(),
        })
    }

    /// The return of a host whose writer an operator has replaced, and which its guard keeps
    /// stopped. Also returns the new writer's region.
    pub(crate) fn after_promotion_by_hand(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        region: &str,
    ) -> Option<(Return, String)> {
        let topology = self.databases.get(cluster)?.topology();
        let writer_region = topology.only_writer_region()?;
        let record = situation.sites?.writer_record(cluster)?;
        if record.region != writer_region
            || writer_region == region
            || situation.engine.holder(cluster).is_some()
        {
            return None;
        }

        let mut stopped = topology
            .in_region(region)
            .filter(|&server| topology.role(server) == NodeRole::Refuses);
        let obligation = stopped.find_map(|server| {
            let node = &topology.op.nodes[server];
            situation.engine.fence_owed_by_hand(cluster, node)
        })?;

        // Like an execution, an obligation is numbered by its place in the journal.
        let returned = Return {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            promotion: obligation.0,
        };
        Some((returned, writer_region.to_owned()))
    }

    /// The move that has left a region's standbys behind, if Pointsman did not make it and they may
    /// be pointed at the new writer without an operator. Also returns the new writer's region.
    ///
    /// Suppose that Sentinel replaces a dead primary within its region. Nothing tells the replicas
    /// in the other regions, so they wait for the dead server and protect nothing.
    pub(crate) fn after_outside_move(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        region: &str,
    ) -> Option<(Return, String)> {
        let database = self.databases.get(cluster)?;
        let model = situation.databases.get(cluster)?;
        let topology = database.topology();
        let op = topology.op;

        let last_move = model.last_move().filter(|last| !last.is_relapse)?;
        let writer = topology.only_writer()?;
        let writer_region = topology.region(writer);

        // A manager such as Patroni points its standbys at the new writer itself.
        if op.is_managed() || writer_region == region || situation.engine.holder(cluster).is_some()
        {
            return None;
        }

        // A promotion that is still enforced has either made this move, or forbids this writer.
        if let Some(promotion) = situation.last_promotion(cluster)
            && !(last_move.is_within_region && promotion.region == writer_region)
        {
            return None;
        }

        // The rejoin acts on the whole region, so it must find nothing else to repair there. It
        // would start a server that an operator has stopped, for example.
        let mut left_behind = topology
            .in_region(region)
            .filter(|&server| !topology.follows(server, writer))
            .peekable();
        left_behind.peek()?;

        // The former writer may work for everybody but this site, and the new one may be a standby
        // that an operator has split off. Sentinels have agreed on the loss. Otherwise the standby
        // must have lost its connection too.
        let is_elected = op.sentinels().is_some() && last_move.is_within_region;
        for server in left_behind {
            let former = model.former_writer_followed_by(server)?;
            let is_connected = topology.is_streaming(server) && !topology.cascades(server, former);
            let may_still_write = !topology.role(former).answers()
                && (database.writes_for_other_sites() || (is_connected && !is_elected));
            if may_still_write || situation.engine.owes_fence(cluster, &op.nodes[server]) {
                return None;
            }
        }

        // Executions are numbered by their place in the journal. So this number is above that of
        // every earlier promotion, and below that of every later one.
        let returned = Return {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            promotion: last_move.journal_index,
        };
        Some((returned, writer_region.to_owned()))
    }
}
