//! Drains of single addresses and of a region for one service, and the checks that refuse a harmful
//! drain.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Index as _, Now, PoolId, RegionId, ServiceId, listed};
use pointsman_config::{Config, Pool, SwitchedBy};
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::{
    Audience, DrainTarget, Eligibility, Override, OverrideKind, PoolVerdict, Tree,
};

use super::Traffic;
use super::verdicts::Verdicts;

impl Traffic {
    /// The drains of addresses, and of regions for one service. A drain is kept even if the
    /// configuration no longer has its target.
    pub fn drains(&self) -> &BTreeMap<DrainTarget, Override> {
        &self.drains
    }

    /// Sets or ends the drain of a target. Returns the previous drain.
    pub fn set_drain(&mut self, target: &DrainTarget, order: Option<Override>) -> Option<Override> {
        self.needs_full_step = true;
        self.have_orders_changed = true;

        match order {
            Some(order) => self.drains.insert(target.clone(), order),
            None => self.drains.remove(target),
        }
    }

    /// Lets the regions that a drain has taken from services return without waiting for failback.
    pub fn release_target(&mut self, config: &Config, target: &DrainTarget) {
        for (service, region) in places_of(config, target) {
            let pool = config.services[service].pools.get(&region);
            let verdict = pool.and_then(|pool| self.pool(pool.id));
            let is_out_by_drain = target.place().is_some()
                || verdict.is_some_and(PoolVerdict::is_short_only_by_drains);

            if is_out_by_drain {
                self.services[service]
                    .roster
                    .release(|other| other == region);
            }
        }
    }

    /// Whether `disabled` keeps a service's clients out of a region, because it lists the region or
    /// too many addresses of the service's pool there.
    pub(super) fn is_disabled(&self, config: &Config, id: ServiceId, region: RegionId) -> bool {
        if config.disabled.contains(&(id, region)) {
            return true;
        }

        config.services[id].pools.get(&region).is_some_and(|pool| {
            let verdict = self.pool(pool.id);
            verdict.is_some_and(PoolVerdict::is_short_only_by_drains)
                && pool.members.iter().any(|member| member.is_disabled)
        })
    }

    /// The places that `old` has kept clients out of by `disabled`, and `new` may not, with their
    /// IDs in `new`. They return like regions whose drain has ended.
    pub(super) fn enabled_places(&self, old: &Config, new: &Config) -> Vec<(ServiceId, RegionId)> {
        let mut places = Vec::from_iter(old.disabled.iter().copied());
        for (id, service) in old.services.iter() {
            let regions = service.pools.keys().copied();
            let disabled = regions.filter(|region| self.is_disabled(old, id, *region));
            places.extend(disabled.map(|region| (id, region)));
        }

        let renumbered = places.into_iter().filter_map(|(service, region)| {
            let service = new.services.id(old.services.name(service))?;
            Some((service, new.regions.id(old.regions.name(region))?))
        });
        Vec::from_iter(renumbered.filter(|place| !new.disabled.contains(place)))
    }

    /// The drains that have expired, with their reasons. `now` returns the time by the clock of the
    /// site that set a drain.
    pub fn expired_drains(
        &mut self,
        now: impl Fn(&DrainTarget) -> Now,
    ) -> Vec<(DrainTarget, String)> {
        let mut expired = Vec::new();
        for (target, drain) in &mut self.drains {
            if drain.expires.is_over(now(target)) {
                expired.push((target.clone(), drain.reason.clone()));
            }
        }
        expired
    }

    /// The reason to refuse a new configuration that would end a drain of one service, and so send
    /// clients into the drained region.
    pub fn voided_drain_refusal(&self, old: &Config, new: &Config) -> Option<String> {
        let switched_by = |config: &Config, name: &str| {
            config.services.get(name).map(|service| service.switched_by)
        };
        let becomes_workflow_switched = |name: &str| {
            switched_by(old, name) == Some(SwitchedBy::Health)
                && switched_by(new, name) == Some(SwitchedBy::Workflow)
        };

        let mut drained_places = self.drains.keys().filter_map(DrainTarget::place);
        let (service, region) =
            drained_places.find(|(service, _)| becomes_workflow_switched(service))?;
        Some(format!(
            "{region} is drained for {service}, and `switched_by: workflow` would end that drain: \
             first run `pointsman region release {region} --service {service}`"
        ))
    }

    /// The verdict on a pool; `None` before the first step.
    pub fn pool(&self, id: PoolId) -> Option<&PoolVerdict> {
        self.verdicts.pool(id)
    }

    /// The reason to refuse a drain that would take the last addresses or the last region from
    /// clients; `None` if the drain is harmless.
    pub fn drain_blocker(
        &self,
        config: &Config,
        audiences: &[Arc<Audience>],
        health_tracker: &HealthTracker,
        target: &DrainTarget,
    ) -> Option<String> {
        if self.drains.contains_key(target) {
            return None;
        }

        if let Some(address) = target.address() {
            let pools = self.pools_that_need(address, config, health_tracker);
            if pools.is_empty() {
                return None;
            }

            return Some(format!(
                "without {address} there would be fewer addresses than `at_least` in {}",
                listed(&pools)
            ));
        }

        let (service, region) = places_of(config, target).next()?;
        if !self
            .would_empty(config, audiences, region)
            .contains(&service)
        {
            return None;
        }

        Some(format!(
            "without {} there would be no fit region for {}",
            config.regions.name(region),
            config.services.name(service)
        ))
    }

    /// The names of the pools that use an address, and would be below their minimum without it.
    fn pools_that_need<'c>(
        &self,
        address: IpAddr,
        config: &'c Config,
        health_tracker: &HealthTracker,
    ) -> Vec<&'c str> {
        let target = DrainTarget::of_address(address);
        let drains = self.drains.keys().chain([&target]);
        let after_drain = Verdicts::new(config, |id| &health_tracker.pools[id], drains);

        let mut names = Vec::new();
        for (id, pool) in config.pools.iter() {
            if !pool.has(address) {
                continue;
            }

            // A pool does not need a failed address, unless no other address of that family is
            // left.
            let has_failed = health_tracker.pools[id].failed.contains(&address);
            let is_needed = !has_failed || self.is_last_of_family(address, pool);
            if is_needed && after_drain.pool(id).is_some_and(PoolVerdict::is_short) {
                names.push(&**config.pools.name(id));
            }
        }

        names
    }

    /// Whether all other addresses of the pool that have the same family are drained.
    fn is_last_of_family(&self, address: IpAddr, pool: &Pool) -> bool {
        pool.members
            .iter()
            .map(|member| member.address)
            .filter(|other| *other != address && other.is_ipv4() == address.is_ipv4())
            .all(|other| self.is_address_drained(pool, other))
    }

    /// Whether an order or the configuration takes an address out of a pool.
    pub fn is_address_drained(&self, pool: &Pool, address: IpAddr) -> bool {
        pool.has_disabled(address) || self.drains.contains_key(&DrainTarget::of_address(address))
    }

    /// The drain that keeps one service off a region. Such drains do not apply to a service that a
    /// workflow switches.
    pub fn service_drain(
        &self,
        config: &Config,
        service: ServiceId,
        region: RegionId,
    ) -> Option<&Override> {
        if self.drains.is_empty() || config.services[service].switched_by == SwitchedBy::Workflow {
            return None;
        }

        self.drains.get(&DrainTarget::of_place(
            config.services.name(service),
            config.regions.name(region),
        ))
    }

    /// Services that follow health and would have no fit region left without this one, even if only
    /// for some of their clients.
    pub fn would_empty(
        &self,
        config: &Config,
        audiences: &[Arc<Audience>],
        region: RegionId,
    ) -> Vec<ServiceId> {
        let mut emptied = Vec::new();
        for (id, service) in config.services.iter() {
            if service.switched_by != SwitchedBy::Health || !service.regions.contains(&region) {
                continue;
            }

            let is_alternative = |other: &RegionId| {
                *other != region && self.is_fit_and_undrained(config, id, *other)
            };
            let depends_on_region = |tree: &Tree| {
                let regions = tree.regions();
                regions.contains(&region) && !regions.iter().any(is_alternative)
            };
            if audiences[id.position()]
                .trees()
                .iter()
                .any(depends_on_region)
            {
                emptied.push(id);
            }
        }

        emptied
    }

    /// Whether a region was fit for a service in the last step, and has not been drained since.
    fn is_fit_and_undrained(&self, config: &Config, service: ServiceId, region: RegionId) -> bool {
        let is_region_drained = self
            .override_of(region)
            .is_some_and(|order| order.kind == OverrideKind::Drain);
        let is_drained = is_region_drained || self.service_drain(config, service, region).is_some();

        !is_drained
            && self
                .eligibility_for(service, region)
                .is_some_and(Eligibility::fit)
    }
}

/// The services that a drain affects, each with the region in which it does.
pub fn places_of(
    config: &Config,
    target: &DrainTarget,
) -> impl Iterator<Item = (ServiceId, RegionId)> {
    let address = target.address();

    config.services.iter().flat_map(move |(id, service)| {
        let is_affected = move |region: &RegionId| match address {
            Some(address) => service
                .pools
                .get(region)
                .is_some_and(|pool| pool.has(address)),
            None => {
                target.place() == Some((config.services.name(id), config.regions.name(*region)))
            }
        };

        service
            .regions
            .iter()
            .copied()
            .filter(is_affected)
            .map(move |region| (id, region))
    })
}
