//! The eligibility of regions for services that have checks of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Named, RegionId, ServiceId};
use pointsman_config::Config;
use pointsman_policy::{Eligibility, EndpointReadiness};

use super::{Traffic, Verdicts};
use crate::Outside;
use pointsman_health_tracker::HealthTracker;

/// What Kubernetes reports against a region, for one service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shortcoming {
    /// It is ready only by memory, for this reason.
    Remembered(&'static str),
    /// It has no ready endpoint, for this reason.
    Unready(&'static str),
    /// The object has no address in the region.
    NoAddress,
}

/// The shortcomings of all services and regions that have one.
pub type Shortcomings = BTreeMap<(ServiceId, RegionId), Shortcoming>;

impl Shortcoming {
    /// For operators.
    pub fn describe(self) -> String {
        match self {
            Self::Remembered(why) => format!("last seen ready, but {why}"),
            Self::Unready(why) => why.to_owned(),
            Self::NoAddress => "no object or no address".to_owned(),
        }
    }
}

/// The inputs from which the services' own eligibility was last computed.
#[derive(Clone, Debug, Default)]
pub(super) struct Basis {
    health_revision: u64,
    quarantined_for: BTreeSet<(ServiceId, RegionId)>,
    nameless: BTreeSet<(ServiceId, RegionId)>,
}

impl Traffic {
    /// Returns whether the eligibility of any region has changed, for any service.
    pub(super) fn update_eligibility(
        &mut self,
        config: &Config,
        health_tracker: &HealthTracker,
        outside: &Outside,
    ) -> bool {
        let same = |old: &Named<RegionId, Eligibility>, new: &Named<RegionId, Eligibility>| {
            old.values().eq(new.values())
        };
        let eligibility = config
            .regions
            .map(|region, _| self.eligibility(config, health_tracker, outside, region));
        let verdicts = Verdicts::new(config, |id| &health_tracker.pools[id], self.drains.keys());
        self.touched |= self.verdicts != verdicts;
        let is_current = !self.touched
            && same(&self.eligibility, &eligibility)
            && self.basis.health_revision == health_tracker.revision()
            && self.basis.quarantined_for == outside.quarantined_for
            && self.basis.nameless == outside.nameless;

        // Tests compute it anyway, to find an input that `Basis` lacks.
        if is_current && !cfg!(debug_assertions) {
            return false;
        }

        let mut own = own_eligibility(
            config,
            health_tracker,
            outside,
            &self.shortcomings,
            &eligibility,
        );
        for (service, region) in verdicts.places(config) {
            let regions = own.entry(service).or_insert_with(|| eligibility.clone());
            verdicts.apply(config, service, region, &mut regions[region]);
        }

        let is_unchanged = same(&self.eligibility, &eligibility)
            && self.own_eligibility.len() == own.len()
            && self
                .own_eligibility
                .iter()
                .zip(&own)
                .all(|(old, new)| old.0 == new.0 && same(old.1, new.1));
        debug_assert!(
            is_unchanged || !is_current,
            "an eligibility has changed, but none of its inputs"
        );
        self.eligibility = eligibility;
        self.own_eligibility = own;
        self.verdicts = verdicts;
        self.basis = Basis {
            health_revision: health_tracker.revision(),
            quarantined_for: outside.quarantined_for.clone(),
            nameless: outside.nameless.clone(),
        };
        !is_unchanged
    }
}

/// What decides about regions for services that have layers of their own: the worse of the region's
/// health and of the health that the service's own layers give it. Where a service has no address,
/// the region counts as unreachable for it.
fn own_eligibility(
    config: &Config,
    health_tracker: &HealthTracker,
    outside: &Outside,
    shortcomings: &Shortcomings,
    eligibility: &Named<RegionId, Eligibility>,
) -> BTreeMap<ServiceId, Named<RegionId, Eligibility>> {
    let mut own: BTreeMap<ServiceId, Named<RegionId, Eligibility>> = BTreeMap::new();
    for (&(service, region), state) in &health_tracker.places {
        let eligibility = own.entry(service).or_insert_with(|| eligibility.clone());
        let eligibility = &mut eligibility[region];

        // A region without checks of its own has the health that the service's checks report.
        let unchecked = config.regions[region].layers.is_empty();

        // If only one of the two is known, it counts if it is bad.
        eligibility.known = match (eligibility.known, state.known_health()) {
            (None, place) if unchecked => place,
            (Some(region), Some(place)) => Some(region.max(place)),
            (one, other) => one.or(other).filter(|health| health.is_bad()),
        };
        eligibility.unmeasured = (eligibility.unmeasured && !unchecked)
            || state.unknown_since().is_some()
            || !state.measured();
        let span = health_tracker.place_could_change_in(config, service, region);
        eligibility.could_change_in = eligibility
            .could_change_in
            .min(span.unwrap_or(Duration::MAX));
        if eligibility.known.is_some_and(Health::is_bad) {
            let layers = std::iter::once(&config.regions[region].layers)
                .chain(config.services[service].layers.get(&region));
            eligibility.fault = layers
                .map(|layers| health_tracker.fault(layers))
                .max()
                .unwrap_or_default();
        }
    }

    for &(service, region) in &outside.quarantined_for {
        own.entry(service).or_insert_with(|| eligibility.clone())[region].quarantined = true;
    }

    for &(service, region) in &outside.nameless {
        let eligibility = &mut own.entry(service).or_insert_with(|| eligibility.clone())[region];
        // The target's last addresses are still known, so the region can be forced.
        *eligibility = Eligibility {
            forced: eligibility.forced,
            ..eligibility.without_address()
        };
    }

    for (&(service, region), shortcoming) in shortcomings {
        let eligibility = &mut own.entry(service).or_insert_with(|| eligibility.clone())[region];
        match shortcoming {
            Shortcoming::Remembered(_) => eligibility.readiness = EndpointReadiness::Remembered,
            Shortcoming::Unready(_) => eligibility.readiness = EndpointReadiness::Unready,
            Shortcoming::NoAddress => *eligibility = eligibility.without_address(),
        }
    }

    own
}
