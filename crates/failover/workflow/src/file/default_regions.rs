//! The source and the target region of a workflow whose start does not name them.

use pointsman_base::RegionId;
use pointsman_config::{Config, WorkflowUse};

use crate::direction::other_region;
use crate::{Shares, Side, Spec, Stage, TargetChoice};

/// How the target region is chosen.
pub(super) fn target(stages: &[Stage], entry: &WorkflowUse, config: &Config) -> TargetChoice {
    if let Some(region) = entry.activate {
        return TargetChoice::Named(region);
    }
    if config.regions.len() == 2 {
        return TargetChoice::Other;
    }

    let mut services = stages
        .iter()
        .filter(|stage| dials_to_target(&stage.spec))
        .flat_map(|stage| stage.spec.services())
        .map(|service| &config.services[*service]);

    // The first service that is dialled to the target gives the order of the candidates. Only a
    // `failover` policy has an order.
    let Some(mut candidates) = services.next().and_then(|service| service.policy.order()) else {
        return TargetChoice::Asked;
    };

    // The target must also serve all the other services.
    for service in services {
        candidates.retain(|region| service.regions.contains(region));
    }

    TargetChoice::FirstFit(candidates)
}

/// Whether a stage sends all clients to the target region, whichever region that is.
fn dials_to_target(spec: &Spec) -> bool {
    matches!(
        spec,
        Spec::Dial {
            shares: Shares::All(Side::Activated),
            ..
        }
    )
}

/// The source region: the configured one, or else the one whose flip starts the workflow, or else
/// the one of two regions that is not the configured target.
pub(super) fn source(entry: &WorkflowUse, config: &Config) -> Option<RegionId> {
    if let Some(region) = entry.deactivate {
        return Some(region);
    }

    if let Some(region) = common_trigger_region(entry)
        && Some(region) != entry.activate
    {
        return Some(region);
    }

    other_region(config, entry.activate?)
}

/// The region of the triggers, if all of them watch the same region.
fn common_trigger_region(entry: &WorkflowUse) -> Option<RegionId> {
    let region = entry.when.first()?.region;
    let is_common = entry.when.iter().all(|trigger| trigger.region == region);
    is_common.then_some(region)
}
