//! Explains a service's current choice, including the evidence that the policy does not see: pools,
//! drains of one service, Kubernetes and the service's own checks.

use pointsman_base::{Health, Mono, RegionId, ServiceId};
use pointsman_config::{Config, Service, SwitchedBy};
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::{Audience, Reason, Rule, Scene, describe_rule, reasons};

use super::{Shortcoming, Traffic};

impl Traffic {
    /// The rule behind the answer for a class of a service's clients, and for each region why it is
    /// answered or not.
    pub fn explain(
        &self,
        config: &Config,
        health_tracker: &HealthTracker,
        id: ServiceId,
        audience: &Audience,
        class: u16,
        now: Mono,
    ) -> Option<(String, Vec<Reason>)> {
        let outcome = self.choice(id)?.outcome(class)?;
        let tree = audience.trees().get(usize::from(class))?;
        let service = &config.services[id];
        let scene = self.scene(config, id, now);

        // A region without an address counts as unreachable, but the text should give the health
        // that was measured.
        let mut measured = scene.eligibility.clone();
        for &region in &service.regions {
            if self.shortcoming(id, region) == Some(Shortcoming::NoAddress) {
                measured[region] = self.eligibility[region];
            }
        }
        let measured_scene = Scene {
            eligibility: &measured,
            ..scene
        };

        // A region whose pool is below its minimum counts as unreachable too.
        let cause = |region| {
            let shortage = self.describe_pool_shortage(config, service, region)?;
            Some(match self.eligibility[region].known {
                None | Some(Health::Healthy) => shortage,
                Some(health) => format!("{health}, and {shortage}"),
            })
        };

        let mut reasons = reasons(service, tree, &measured_scene, outcome, cause);
        for (&region, reason) in service.regions.iter().zip(&mut reasons) {
            self.append_details(&mut reason.description, config, health_tracker, id, region);

            // The grade must be the one that decided, and not that of `measured_scene`.
            if self.shortcoming(id, region).is_some() {
                reason.grade = Some(scene.grade(region).as_str().to_owned());
            }
        }

        Some((describe_rule(service, &scene, outcome.rule), reasons))
    }

    /// Appends the evidence against a region that applies only to this service.
    fn append_details(
        &self,
        text: &mut String,
        config: &Config,
        health_tracker: &HealthTracker,
        id: ServiceId,
        region: RegionId,
    ) {
        let service = &config.services[id];

        if config.disabled.contains(&(id, region)) {
            text.push_str("; for this service: `disabled` in the configuration");
        }
        if let Some(order) = self.service_drain(config, id, region) {
            text.push_str(&format!("; for this service: {order}"));
        }

        // For a service that follows health, the text already begins with the shortage.
        if service.switched_by == SwitchedBy::Workflow
            && let Some(shortage) = self.describe_pool_shortage(config, service, region)
        {
            text.push_str(&format!("; {shortage}"));
        }

        if let Some(shortcoming) = self.shortcoming(id, region) {
            text.push_str(&format!("; in Kubernetes: {}", shortcoming.describe()));
        }

        if let Some(place) = health_tracker.places.get(&(id, region))
            && place.health() != Health::Healthy
        {
            text.push_str(&format!(
                "; the service's own checks: {}: {}",
                place.health(),
                place.why()
            ));
        }
    }

    /// Returns `None` unless the service has a pool in the region that is below its minimum.
    fn describe_pool_shortage(
        &self,
        config: &Config,
        service: &Service,
        region: RegionId,
    ) -> Option<String> {
        let pool = service.pools.get(&region)?;
        if !self.pool(pool.id)?.is_short() {
            return None;
        }

        Some(format!(
            "pool {} is below its minimum of {}",
            config.pools.name(pool.id),
            pool.at_least
        ))
    }

    /// One rule of a service's current choice, as text.
    pub fn describe_rule(
        &self,
        config: &Config,
        service: ServiceId,
        rule: Rule,
        now: Mono,
    ) -> String {
        describe_rule(
            &config.services[service],
            &self.scene(config, service, now),
            rule,
        )
    }
}
