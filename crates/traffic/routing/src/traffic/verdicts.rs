//! Applies pools, and drains of one service, to the regions of each service. The daemon and `diff`
//! both use this.

use std::collections::BTreeSet;
use std::net::IpAddr;

use pointsman_base::{Index as _, Named, PoolId, RegionId, ServiceId};
use pointsman_config::{Config, Service, SwitchedBy};
use pointsman_policy::{DrainTarget, Eligibility, PoolAddresses, PoolHealth, PoolVerdict};

/// The verdicts on all pools, and the regions that are drained for one service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Verdicts {
    pools: Vec<PoolVerdict>,
    drained: BTreeSet<(ServiceId, RegionId)>,
}

impl Verdicts {
    pub fn new<'a>(
        config: &Config,
        health: impl Fn(PoolId) -> &'a PoolHealth,
        drains: impl Iterator<Item = &'a DrainTarget> + Clone,
    ) -> Self {
        let drained_addresses: BTreeSet<_> =
            drains.clone().filter_map(DrainTarget::address).collect();
        let is_drained = |address: &IpAddr| drained_addresses.contains(address);
        let pools = config
            .pools
            .iter()
            .map(|(id, pool)| PoolVerdict::of(pool, health(id), is_drained))
            .collect();

        let mut drained = config.disabled.clone();
        for (service, region) in drains.filter_map(DrainTarget::place) {
            if let Some(service) = config.services.id(service)
                && let Some(region) = config.regions.id(region)
                && config.services[service].switched_by == SwitchedBy::Health
            {
                drained.insert((service, region));
            }
        }

        Self { pools, drained }
    }

    pub fn pool(&self, id: PoolId) -> Option<&PoolVerdict> {
        self.pools.get(id.position())
    }

    /// The services and regions for which [`Self::apply`] may change anything.
    pub fn affected_places(&self, config: &Config) -> impl Iterator<Item = (ServiceId, RegionId)> {
        // Without any pool, there is no need to visit the services.
        let service_count = if self.pools.is_empty() {
            0
        } else {
            config.services.len()
        };
        let with_pools = config
            .services
            .iter()
            .take(service_count)
            .flat_map(|(id, service)| service.pools.keys().map(move |region| (id, *region)));

        with_pools.chain(self.drained.iter().copied())
    }

    /// Adds a service's pool in a region, and the service's drain of that region, to the region's
    /// eligibility.
    pub fn apply(
        &self,
        config: &Config,
        id: ServiceId,
        region: RegionId,
        eligibility: &mut Eligibility,
    ) {
        let service = &config.services[id];
        if let Some(pool) = service.pools.get(&region) {
            let is_only_evidence =
                config.regions[region].layers.is_empty() && !service.layers.contains_key(&region);
            self.pools[pool.id.position()].apply(
                eligibility,
                service.switched_by == SwitchedBy::Health,
                is_only_evidence,
            );
        }

        eligibility.drained |= self.drained.contains(&(id, region));

        // The narrower order wins: a drain for one service overrules a force on the whole region.
        eligibility.forced &= !eligibility.drained;
    }

    /// The addresses that a service answers from its pools.
    pub fn addresses(
        &self,
        service: &Service,
        eligibility: &Named<RegionId, Eligibility>,
    ) -> PoolAddresses {
        PoolAddresses::new(service, |pool| {
            let must_stay =
                service.switched_by == SwitchedBy::Workflow || eligibility[pool.region].forced;
            self.pools[pool.id.position()].answered(must_stay)
        })
    }
}
