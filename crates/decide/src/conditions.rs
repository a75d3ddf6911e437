//! The part of the daemon's state that decides answers, by name, so that it can be applied to another configuration.

use std::collections::BTreeMap;

use pointsman_base::{Health, RegionId};
use pointsman_region::Choice;
use serde::{Deserialize, Serialize};

use super::daemon::Daemon;

/// Health and orders. Only what is unusual is listed, so the default is a good day.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Conditions {
    /// By the region's name.
    pub regions: BTreeMap<String, RegionCondition>,
    /// By the service's name.
    pub services: BTreeMap<String, ServiceCondition>,
}

/// What is unusual about a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionCondition {
    /// `None`: healthy, or not known yet.
    pub health: Option<Health>,
    /// An operator keeps traffic off the region.
    pub drained: bool,
    /// An operator keeps traffic on the region.
    pub forced: bool,
    /// The region has an open obligation.
    pub quarantined: bool,
}

/// What is unusual about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceCondition {
    /// The regions that are worse for this service than for others, because of its own checks.
    pub health: BTreeMap<String, Health>,
    /// The regions that are fit again and wait for failback.
    pub waiting: Vec<String>,
    /// The regions that are answered, if that matters: a degraded or waiting region keeps the clients that it has.
    pub answered: Vec<String>,
    /// The shares of its dial; empty if the policy decides.
    pub dial: BTreeMap<String, u32>,
}

impl Daemon {
    /// The present conditions.
    pub fn conditions(&self) -> Conditions {
        let (config, traffic) = (&self.setup.config, &self.traffic);
        let name = |region: RegionId| config.regions.name(region).to_string();
        let regions = config.regions.ids().filter_map(|id| {
            let region = traffic.eligibility_of(id)?;
            let condition = RegionCondition {
                health: region.known.filter(|health| *health != Health::Healthy),
                drained: region.drained,
                forced: region.forced,
                quarantined: region.quarantined,
            };
            (condition != RegionCondition::default()).then(|| (name(id), condition))
        });
        let services = config.services.iter().filter_map(|(id, service)| {
            let mut condition = ServiceCondition::default();
            let mut is_degraded = false;
            for &region in &service.regions {
                let health = traffic.place_of(id, region)?.known.filter(|health| *health != Health::Healthy);
                is_degraded |= health == Some(Health::Degraded);
                if let Some(health) =
                    health.filter(|_| health > traffic.eligibility_of(region).and_then(|it| it.known))
                {
                    condition.health.insert(name(region), health);
                }
            }
            let waiting =
                traffic.out_of(id).filter(|region| traffic.place_of(id, *region).is_some_and(|it| it.fit()));
            condition.waiting = waiting.map(name).collect();
            if is_degraded || !condition.waiting.is_empty() {
                condition.answered =
                    traffic.choice(id).into_iter().flat_map(Choice::regions).map(name).collect();
            }
            condition.dial = traffic.dial(id).map(|dial| dial.shares.clone()).unwrap_or_default();
            (condition != ServiceCondition::default())
                .then(|| (config.services.name(id).to_string(), condition))
        });
        Conditions { regions: regions.collect(), services: services.collect() }
    }
}
