//! Finds the rejoins that will follow a promotion, so that the promotion can rely on them.

use pointsman_config::Config;

use super::{DatabaseOp, Direction, Only, Op, Plan, PlannedRejoin, Workflow};

impl Plan {
    /// The agents that this plan has rejoin a server of `cluster`, unless an operator or a
    /// condition decides about that.
    pub fn rejoins(&self, cluster: &str) -> Vec<PlannedRejoin> {
        let certain = self
            .stages
            .iter()
            .filter(|stage| stage.left_out.is_none() && stage.only == Only::default());
        let remotes = certain.filter_map(|stage| match (&stage.op, stage.op.inner()) {
            (Op::Remote(remote), Op::Rejoin(op)) if op.database.cluster == cluster => Some(remote),
            _ => None,
        });
        let agents = remotes.flat_map(|remote| remote.agents());
        agents
            .map(|agent| PlannedRejoin {
                agent,
                region: None,
                is_immediate: false,
            })
            .collect()
    }
}

/// The rejoins that the triggers with `returns` start after a promotion in the cluster of `op`.
pub fn triggered_rejoins(
    config: &Config,
    workflows: &[Workflow],
    op: &DatabaseOp,
) -> Vec<PlannedRejoin> {
    let uses = workflows.iter().zip(&config.workflows);
    let triggers = uses
        .flat_map(|(workflow, use_)| use_.returns.iter().map(move |trigger| (workflow, trigger)));
    let own =
        triggers.filter(|(_, trigger)| **config.clusters.name(trigger.cluster) == *op.cluster);
    let plans = own.filter_map(|(workflow, trigger)| {
        let writers = std::iter::once(&op.region).chain(op.nodes.iter().map(|node| &node.region));
        let deactivate = writers
            .filter_map(|name| config.regions.id(name))
            .find(|id| *id != trigger.region)?;
        workflow
            .plan(
                config,
                Direction {
                    activate: trigger.region,
                    deactivate,
                },
            )
            .ok()
    });
    let unattended = plans.filter(|plan| {
        !plan
            .stages
            .iter()
            .any(|stage| matches!(stage.op, Op::Approval(_)))
    });
    let each = unattended.flat_map(|plan| {
        // A plan that changes roles waits until the promotion's execution has released the cluster.
        let region = Some(plan.activate.clone());
        let is_immediate = plan.clusters().next().is_none();
        let rejoins = plan.rejoins(&op.cluster).into_iter();
        rejoins.map(move |rejoin| PlannedRejoin {
            region: region.clone(),
            is_immediate,
            ..rejoin
        })
    });
    each.collect()
}
