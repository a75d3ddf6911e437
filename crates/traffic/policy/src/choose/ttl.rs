//! The TTL of a service's answers.
//!
//! The TTL is the time in which the answer cannot change, within the service's bounds. A cache that
//! honours it therefore never adds more delay than detection itself takes. gdnsd's monitors work
//! the same way.

use std::time::Duration;

use pointsman_base::RegionId;
use pointsman_config::{Failback, Service, SwitchedBy};

use crate::ramp::step_interval;
use crate::{Choice, Membership, SPILL_ROUND, Scene};

/// The TTL of a choice. It falls below the service's minimum only before a workflow moves the
/// service.
pub(super) fn in_seconds(service: &Service, scene: &Scene<'_>, choice: &Choice) -> u32 {
    let bounds = &service.ttl;
    let ttl = match scene.change_ahead {
        Some(until_dial) => until_dial.clamp(bounds.before_move, bounds.min),
        None => earliest_change(service, scene, choice).clamp(bounds.min, bounds.max),
    };

    ttl.as_secs() as u32
}

/// The shortest time in which health, a failback, a ramp or spill could change the choice.
fn earliest_change(service: &Service, scene: &Scene<'_>, choice: &Choice) -> Duration {
    // A re-admitted region is withdrawn as soon as one of its probes gets no reply.
    if !scene.steer.readmitted.is_empty() {
        return Duration::ZERO;
    }

    let mut earliest = Duration::MAX;
    if let Some(ramp) = service.steering.ramp
        && scene.steer.returns.any_ramps()
    {
        earliest = step_interval(ramp);
    }
    if service.steering.spill {
        earliest = earliest.min(SPILL_ROUND);
    }

    for &region in &service.regions {
        earliest = earliest.min(earliest_change_by(region, service, scene, choice));
    }

    earliest
}

/// The shortest time in which one region could leave the choice or return to it; `Duration::MAX` if
/// it can do neither automatically.
fn earliest_change_by(
    region: RegionId,
    service: &Service,
    scene: &Scene<'_>,
    choice: &Choice,
) -> Duration {
    let until_flip = scene.eligibility[region].could_change_in;
    if choice.has(region) || scene.steer.outages.is_brief(region) {
        return until_flip;
    }

    // If the region is a member but another one is preferred, its flips do not affect the answer.
    let Some(membership @ Membership::Out { .. }) = scene.members.get(&region) else {
        return Duration::MAX;
    };
    if service.switched_by != SwitchedBy::Health {
        return Duration::MAX;
    }

    let failback = scene.steer.returns.failback(service, region);
    if let Some(until_return) = membership.returns_in(failback, scene.now) {
        return until_return;
    }

    match failback {
        Failback::Auto { after } => until_flip.saturating_add(after),
        Failback::Manual => Duration::MAX,
    }
}
