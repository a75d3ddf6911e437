//! Adds what the daemon knows about a database to an operation, before an agent receives it.

use pointsman_routing::Setup;
use pointsman_workflow::{DatabaseOp, Engine, ExecutionId, triggered_rejoins};

use super::Oversight;

impl Oversight {
    /// Directs the restoration of synchronous replication to the writer, if its address has
    /// changed. A fence keeps its address, because the replaced server may still run there.
    pub(crate) fn update_restoration_address(&self, op: &mut DatabaseOp) {
        let Some((address, _)) = op.owed.as_mut().and_then(|owed| owed.restores.as_mut()) else {
            return;
        };
        let Some(database) = self.databases.get(&op.cluster) else {
            return;
        };
        let Some(writer) = database.topology().only_writer() else {
            return;
        };

        let configured = &database.scope.op.nodes;
        let writer = &configured[writer];
        let was_in_writer_region = op
            .nodes
            .iter()
            .any(|node| node.target.address == *address && node.region == writer.region);
        let is_still_configured = configured
            .iter()
            .any(|node| node.target.address == *address);

        if was_in_writer_region && !is_still_configured {
            address.clone_from(&writer.target.address);
            op.nodes.clone_from(configured);
        }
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
        if let Some(execution) = execution {
            op.rejoins.extend(engine.rejoins_of(execution, &op.cluster));
        }
    }
}
