//! Evidence and orders that concern a part of a region: the addresses of pools, and the drain of
//! one service.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Now, PoolId, RegionId, ServiceId, listed};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::{Audience, DrainTarget, Override, PoolVerdict};

use super::Traffic;
use super::verdicts::Verdicts;
use pointsman_health_tracker::HealthTracker;

impl Traffic {
    /// The drains of addresses, and of regions for one service. They outlast a configuration that
    /// lacks their target.
    pub fn drains(&self) -> &BTreeMap<DrainTarget, Override> {
        &self.drains
    }

    /// Sets or ends such a drain. Returns the earlier one.
    pub fn set_drain(&mut self, target: &DrainTarget, order: Option<Override>) -> Option<Override> {
        self.touched = true;
        self.ordered = true;
        match order {
            Some(order) => self.drains.insert(target.clone(), order),
            None => self.drains.remove(target),
        }
    }

    /// Lets the regions that a drain has taken from services return without waiting for failback.
    pub fn release_target(&mut self, config: &Config, target: &DrainTarget) {
        for (service, region) in places_of(config, target) {
            let pool = config.services[service]
                .pools
                .get(&region)
                .and_then(|pool| self.pool(pool.id));
            if target.place().is_some() || pool.is_some_and(PoolVerdict::is_short_by_order) {
                self.services[service]
                    .roster
                    .release(|other| other == region);
            }
        }
    }

    /// The drains that have expired, with their reasons. `now`: the time by the clock of a drain's
    /// site.
    pub fn expired_drains(
        &mut self,
        now: impl Fn(&DrainTarget) -> Now,
    ) -> Vec<(DrainTarget, String)> {
        let drains = self.drains.iter_mut();
        drains
            .filter_map(|(target, it)| {
                it.expires
                    .is_over(now(target))
                    .then(|| (target.clone(), it.reason.clone()))
            })
            .collect()
    }

    /// Why a new configuration would end a drain of one service, and so send clients into that
    /// region.
    pub fn against_voiding_drains(&self, old: &Config, new: &Config) -> Option<String> {
        let is = |config: &Config, service, by| {
            config
                .services
                .get(service)
                .is_some_and(|it| it.switched_by == by)
        };
        let (service, region) =
            self.drains
                .keys()
                .filter_map(DrainTarget::place)
                .find(|(it, _)| {
                    is(old, *it, SwitchedBy::Health) && is(new, *it, SwitchedBy::Workflow)
                })?;
        Some(format!(
            "{region} is drained for {service}, and `switched_by: workflow` would end that drain: \
             first run `pointsman region release {region} --service {service}`"
        ))
    }

    /// The verdict on a pool; `None` before the first step.
    pub fn pool(&self, id: PoolId) -> Option<&PoolVerdict> {
        self.verdicts.pool(id)
    }

    /// Why a drain would take the last addresses or the last region from clients; `None` if it
    /// would not.
    pub fn against_drain(
        &self,
        config: &Config,
        audiences: &[Arc<Audience>],
        health_tracker: &HealthTracker,
        target: &DrainTarget,
    ) -> Option<String> {
        if self.drains.contains_key(target) {
            return None;
        }

        let Some(address) = target.address() else {
            let (service, region) = places_of(config, target).next()?;
            let is_last = self
                .would_empty(config, audiences, region)
                .contains(&service);
            return is_last.then(|| {
                format!(
                    "without {} there would be no fit region for {}",
                    config.regions.name(region),
                    config.services.name(service)
                )
            });
        };

        let after = Verdicts::new(
            config,
            |id| &health_tracker.pools[id],
            self.drains.keys().chain([target]),
        );
        let short = config.pools.iter().filter(|(id, pool)| {
            let mut family = pool
                .members
                .iter()
                .map(|it| it.address)
                .filter(|it| it.is_ipv4() == address.is_ipv4());
            let is_last = family
                .all(|it| it == address || self.drains.contains_key(&DrainTarget::of_address(it)));
            let is_needed = is_last || !health_tracker.pools[*id].failed.contains(&address);
            pool.has(address) && is_needed && after.pool(*id).is_some_and(PoolVerdict::is_short)
        });
        let short: Vec<&str> = short.map(|(id, _)| &**config.pools.name(id)).collect();
        (!short.is_empty()).then(|| {
            format!(
                "without {address} there would be fewer addresses than `at_least` in {}",
                listed(&short)
            )
        })
    }
}

/// The services that a drain concerns, each with the region.
pub fn places_of(
    config: &Config,
    target: &DrainTarget,
) -> impl Iterator<Item = (ServiceId, RegionId)> {
    let address = target.address();
    config.services.iter().flat_map(move |(id, service)| {
        let regions = service.regions.iter().filter(move |region| match address {
            Some(address) => service
                .pools
                .get(region)
                .is_some_and(|pool| pool.has(address)),
            None => {
                target.place() == Some((config.services.name(id), config.regions.name(**region)))
            }
        });
        regions.map(move |region| (id, *region))
    })
}
