//! Finds the rejoins that will follow a promotion, so that the promotion can rely on them.

use pointsman_base::RegionId;
use pointsman_config::Config;

use super::{DatabaseOp, Direction, Only, Op, Plan, PlannedRejoin, Workflow};

impl Plan {
    /// The agents through which this plan rejoins a server of `cluster`. Stages that are left out
    /// or have a condition do not count, because they may not run.
    pub fn rejoins(&self, cluster: &str) -> Vec<PlannedRejoin> {
        let mut rejoins = Vec::new();

        for stage in &self.stages {
            let is_unconditional = stage.left_out.is_none() && stage.only == Only::default();
            if is_unconditional
                && let Op::Remote(remote) = &stage.op
                && let Op::Rejoin(op) = stage.op.inner()
                && op.database.cluster == cluster
            {
                for agent in remote.agents() {
                    rejoins.push(PlannedRejoin {
                        agent,
                        region: None,
                        is_immediate: false,
                    });
                }
            }
        }

        rejoins
    }

    fn needs_approval(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| matches!(stage.op, Op::Approval(_)))
    }
}

/// The rejoins that triggers with `returns` will start without an operator, after a promotion in
/// the cluster of `op`.
pub fn triggered_rejoins(
    config: &Config,
    workflows: &[Workflow],
    op: &DatabaseOp,
) -> Vec<PlannedRejoin> {
    let mut rejoins = Vec::new();

    for (workflow, settings) in workflows.iter().zip(&config.workflows) {
        for trigger in &settings.returns {
            if **config.clusters.name(trigger.cluster) == *op.cluster
                && let Some(plan) = plan_return(config, workflow, trigger.region, op)
                && !plan.needs_approval()
            {
                rejoins.extend(rejoins_on_return(&plan, &op.cluster));
            }
        }
    }

    rejoins
}

/// Plans a workflow for the return of a region. The source is the region that `op` promotes or, if
/// that is the returning region, another region of the database.
fn plan_return(
    config: &Config,
    workflow: &Workflow,
    returning: RegionId,
    op: &DatabaseOp,
) -> Option<Plan> {
    let node_regions = op.nodes.iter().map(|node| &node.region);
    let source = std::iter::once(&op.region)
        .chain(node_regions)
        .filter_map(|name| config.regions.id(name))
        .find(|region| *region != returning)?;

    let direction = Direction {
        activate: returning,
        deactivate: source,
    };
    workflow.plan(config, direction).ok()
}

/// The rejoins in the plan of a return, each with the returning region.
fn rejoins_on_return(plan: &Plan, cluster: &str) -> Vec<PlannedRejoin> {
    // A plan that changes roles waits until the promotion's execution has released the cluster.
    let is_immediate = !plan.changes_roles();

    let mut rejoins = plan.rejoins(cluster);
    for rejoin in &mut rejoins {
        rejoin.region = Some(plan.activate.clone());
        rejoin.is_immediate = is_immediate;
    }

    rejoins
}
