//! Chooses the region to which a workflow moves. [`TARGET_TIERS`] is the policy.

use pointsman_base::RegionId;
use pointsman_config::Config;
use pointsman_policy::Eligibility;
use pointsman_workflow::{Direction, RequestedDirection, Workflow};

use crate::{Repair, unfit};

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

/// What the choice of a target depends on, for one workflow.
pub trait TargetFacts {
    /// The health and the overrides of a region.
    fn eligibility(&self, region: RegionId) -> Option<Eligibility>;

    /// How the workflow's promotions would end the region's failure; `None` if they would not.
    fn repair(&self, region: RegionId) -> Option<Repair>;

    /// Whether another region has more of a lost writer's log.
    fn is_behind(&self, region: RegionId) -> bool;

    /// Whether the caller would like to move there. A trigger avoids regions in their cooldown.
    fn is_preferred(&self, region: RegionId) -> bool;
}

/// Chooses the source and the target region of a workflow, as far as neither the request nor the
/// workflow fixes them.
///
/// # Errors
/// The source is not known, or no region can be the target.
pub fn choose_direction(
    config: &Config,
    workflow: &Workflow,
    requested: RequestedDirection,
    facts: &dyn TargetFacts,
) -> Result<Direction, String> {
    let choose_from = |(health, requirement)| {
        workflow.direction(config, requested, &|region| {
            has_health(config, facts, region, health) && meets(facts, region, requirement)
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

fn has_health(
    config: &Config,
    facts: &dyn TargetFacts,
    region: RegionId,
    required: TargetHealth,
) -> bool {
    let Some(eligibility) = facts.eligibility(region) else {
        return false;
    };
    let unfitness = unfit(config.regions.name(region), &eligibility);

    match required {
        // A healthy region is still unfit while an operator holds it out.
        TargetHealth::Healthy => unfitness.is_none() && eligibility.fully_fit(),
        TargetHealth::Serving => unfitness.is_none(),
        TargetHealth::LacksWriter => {
            unfitness.is_some_and(|reason| reason.is_by_health())
                && matches!(facts.repair(region), Some(Repair::Application(_)))
        }
    }
}

fn meets(facts: &dyn TargetFacts, region: RegionId, requirement: Requirement) -> bool {
    match requirement {
        Requirement::PreferredAndUpToDate => facts.is_preferred(region) && !facts.is_behind(region),
        Requirement::Preferred => facts.is_preferred(region),
        Requirement::Nothing => true,
    }
}
