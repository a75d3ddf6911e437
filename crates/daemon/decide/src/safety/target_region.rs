//! Chooses the region to which a workflow moves. [`TARGET_TIERS`] is the policy.

use pointsman_base::{ClusterId, RegionId};
use pointsman_cluster::DatabaseFacts;
use pointsman_database::facts;
use pointsman_failover::{Repair, unfit};
use pointsman_workflow::{Direction, RequestedDirection, Workflow};

use crate::situation::Situation;

/// The tiers of target regions, the best first. The target comes from the first tier that has a
/// region. Within a tier, the workflow's own order of regions decides.
///
/// Among the regions that serve, the caller's preference counts most, then having the newest
/// commits of a lost writer, and then health. If the caller prefers none of them, only health
/// counts. A region that fails for lack of a writer is the last resort.
const TARGET_TIERS: [(TargetHealth, Requirement); 8] = [
    (TargetHealth::Healthy, Requirement::PreferredAndUpToDate),
    (TargetHealth::Serving, Requirement::PreferredAndUpToDate),
    (TargetHealth::Healthy, Requirement::Preferred),
    (TargetHealth::Serving, Requirement::Preferred),
    (TargetHealth::Healthy, Requirement::Nothing),
    (TargetHealth::Serving, Requirement::Nothing),
    (TargetHealth::LacksWriter, Requirement::PreferredAndUpToDate),
    (TargetHealth::LacksWriter, Requirement::Nothing),
];

/// The health that a tier requires of a region.
#[derive(Clone, Copy)]
enum TargetHealth {
    /// The region is fit, and is known to be healthy or is forced by an operator.
    Healthy,
    /// The region is fit to take over, even if it is degraded.
    Serving,
    /// The region fails only because a database has no writer, and the workflow promotes one there.
    LacksWriter,
}

/// What a tier requires of a region in addition to its health.
#[derive(Clone, Copy)]
enum Requirement {
    /// The caller prefers the region, and no other region has more of a lost writer's log.
    PreferredAndUpToDate,
    /// The caller prefers the region.
    Preferred,
    Nothing,
}

impl Situation<'_> {
    /// Chooses the source and target regions of a workflow. If neither the request nor the workflow
    /// fixes the target, [`TARGET_TIERS`] decides. A trigger uses `is_preferred` to avoid regions
    /// that are in their cooldown.
    ///
    /// # Errors
    /// Why the source or the target cannot be determined, for operators.
    pub(crate) fn direction(
        &self,
        workflow: &Workflow,
        requested: RequestedDirection,
        is_preferred: &dyn Fn(RegionId) -> bool,
    ) -> Result<Direction, String> {
        let situation = if self.scope.is_some() {
            *self
        } else {
            self.for_targets_of(&workflow.name)
        };
        let choose_from = |(health, requirement)| {
            workflow.direction(&self.setup.config, requested, &|region| {
                situation.has_target_health(workflow, region, health)
                    && match requirement {
                        Requirement::PreferredAndUpToDate => {
                            is_preferred(region) && situation.is_up_to_date(workflow, region)
                        }
                        Requirement::Preferred => is_preferred(region),
                        Requirement::Nothing => true,
                    }
            })
        };

        let [better_tiers @ .., last_tier] = TARGET_TIERS;
        for tier in better_tiers {
            if let Ok(direction) = choose_from(tier) {
                return Ok(direction);
            }
        }

        choose_from(last_tier).map_err(|error| error.to_string())
    }

    fn has_target_health(
        &self,
        workflow: &Workflow,
        region: RegionId,
        required: TargetHealth,
    ) -> bool {
        let Some(eligibility) = self.agreement().fitness(region) else {
            return false;
        };
        let unfitness = unfit(self.setup.config.regions.name(region), &eligibility);

        match required {
            // A healthy region is still unfit while an operator holds it out.
            TargetHealth::Healthy => unfitness.is_none() && eligibility.fully_fit(),
            TargetHealth::Serving => unfitness.is_none(),
            TargetHealth::LacksWriter => {
                unfitness.is_some_and(|reason| reason.is_by_health())
                    && matches!(
                        self.repair_by(workflow, region),
                        Some(Repair::Application(_))
                    )
            }
        }
    }

    /// Whether a region is not behind in any of the workflow's databases.
    fn is_up_to_date(&self, workflow: &Workflow, region: RegionId) -> bool {
        let mut clusters = workflow.clusters().into_iter();
        !clusters.any(|cluster| self.is_behind(cluster, region))
    }

    /// Whether a standby in another region has more of a lost writer's log than every standby that
    /// could be promoted in this region. No region is behind while the writer works.
    pub(crate) fn is_behind(&self, cluster: ClusterId, region: RegionId) -> bool {
        let config = &self.setup.config;
        let Some(group) = self.servers(cluster) else {
            return false;
        };
        let Some(round) = &self.health_tracker.groups[group].round else {
            return false;
        };

        let responding = config.groups[group]
            .members
            .iter()
            .zip(&round.views)
            .filter_map(|(member, view)| Some((member, facts(view)?)));
        if has_working_writer(responding.clone().map(|(_, server)| server)) {
            return false;
        }

        let mut furthest_here = None;
        let mut furthest_elsewhere = None;
        for (member, server) in responding {
            let has_diverged =
                self.has_diverged(config.clusters.name(cluster), &member.endpoint.to_string());
            let can_be_promoted =
                server.standby && !server.no_failover && !server.replays_late && !has_diverged;
            if !can_be_promoted {
                continue;
            }

            let position = Some((server.timeline, server.received));
            if member.region == region {
                furthest_here = furthest_here.max(position);
            } else {
                furthest_elsewhere = furthest_elsewhere.max(position);
            }
        }

        furthest_here < furthest_elsewhere
    }
}

/// Whether one of the servers is a writer on the newest timeline, and can commit.
fn has_working_writer<'a>(mut servers: impl Iterator<Item = &'a DatabaseFacts> + Clone) -> bool {
    let newest_timeline = servers.clone().map(|server| server.timeline).max();
    servers.any(|server| {
        !server.standby && Some(server.timeline) == newest_timeline && !server.cannot_commit()
    })
}
