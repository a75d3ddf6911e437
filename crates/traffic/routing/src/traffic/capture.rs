//! Captures the daemon's present state as [`TrafficConditions`].

use pointsman_base::{Health, Index as _, Mono, RegionId, ServiceId};
use pointsman_config::{Config, SwitchedBy};
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::{Eligibility, EndpointReadiness, Portion};

use super::conditions::is_usual;
use super::{
    PlaceCondition, RegionCondition, ServiceCondition, StoredAbsence, Traffic, TrafficConditions,
};

impl Traffic {
    /// The conditions as of the last step.
    pub fn conditions(&self, config: &Config, health_tracker: &HealthTracker) -> TrafficConditions {
        let mut conditions = TrafficConditions::default();
        let Some(now) = self.stepped else {
            return conditions;
        };

        conditions.drains = self.drains.keys().cloned().collect();
        for (id, health) in health_tracker.pools.iter() {
            if !health.failed.is_empty() || !health.unknown.is_empty() {
                let name = config.pools.name(id).to_string();
                conditions.pools.insert(name, health.clone());
            }
        }

        for region in self.eligibility.ids() {
            self.capture_region(config, region, &mut conditions);
        }

        for id in config.services.ids() {
            let condition = self.service_condition(config, id, now.mono);
            if !is_usual(&condition.history) {
                conditions.at = Some(now.wall);
            }
            if !is_usual(&condition) {
                let name = config.services.name(id).to_string();
                conditions.services.insert(name, condition);
            }
        }

        conditions
    }

    /// Adds a region's condition and its allowance, as far as they are unusual.
    fn capture_region(
        &self,
        config: &Config,
        region: RegionId,
        conditions: &mut TrafficConditions,
    ) {
        let name = config.regions.name(region);

        let condition = RegionCondition::of(&self.eligibility[region]);
        if !is_usual(&condition) {
            conditions.regions.insert(name.to_string(), condition);
        }

        let Some(allowance) = self.allowances.get(region.position()) else {
            return;
        };
        if allowance.keep < Portion::ALL {
            conditions.keeps.insert(name.to_string(), allowance.keep);
        }
        if let Some(keeps) = &allowance.frozen {
            let region_names = config.regions.names().map(str::to_owned);
            let by_name = region_names.zip(keeps.iter().copied()).collect();
            conditions.frozen.insert(name.to_string(), by_name);
        }
    }

    fn service_condition(&self, config: &Config, id: ServiceId, now: Mono) -> ServiceCondition {
        let name = |region: RegionId| config.regions.name(region).to_string();
        let state = &self.services[id];
        let follows_health = config.services[id].switched_by == SwitchedBy::Health;

        let mut condition = ServiceCondition::default();
        for (&region, membership) in state.roster.members() {
            let general = &self.eligibility[region];
            let for_service = &self.eligibility_in(id)[region];

            if let Some(health) = worse_health(for_service, general) {
                condition.health.insert(name(region), health);
            }

            let place = PlaceCondition::of(for_service);
            let differs = for_service.known.is_some() && place != PlaceCondition::of(general);
            if differs || place.readiness != EndpointReadiness::Ready {
                condition.places.insert(name(region), place);
            }

            // The reload that enables a region also ends its wait for failback.
            let mut membership = membership.clone();
            if self.is_disabled(config, id, region) {
                membership.release();
            }

            if let Some(absence) = StoredAbsence::of(&membership, now) {
                if follows_health {
                    condition.absent.insert(name(region), absence);
                }
                if absence.was_member && for_service.fit() {
                    condition.waiting.push(name(region));
                }
            }
        }

        if follows_health {
            condition.history = state.history(config);
        }

        // A degraded region keeps its clients, so the answer then depends on where they are.
        let is_degraded =
            |region: &RegionId| self.eligibility[*region].known == Some(Health::Degraded);
        if !is_usual(&condition) || state.roster.members().keys().any(is_degraded) {
            condition.answered = state.answered().into_iter().map(name).collect();
        }

        condition.lacks_orders = state.outside.lacks_orders && !follows_health;
        if let Some(dial) = state.dial() {
            condition.dial = dial.shares.clone();
        }

        condition
    }
}

/// A region's health for one service, if that is worse than its health in general.
fn worse_health(for_service: &Eligibility, general: &Eligibility) -> Option<Health> {
    // A failure that only a pool causes follows from `TrafficConditions::pools`.
    if for_service.pool_grade.is_some() || for_service.known <= general.known {
        return None;
    }

    for_service
        .known
        .filter(|health| *health != Health::Healthy)
}
