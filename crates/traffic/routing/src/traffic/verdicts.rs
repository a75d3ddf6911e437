//! Applies pools, and drains of one service, to the regions of each service. The daemon and `diff`
//! both use this.

use std::collections::BTreeSet;

use pointsman_base::{Index as _, Named, PoolId, RegionId, ServiceId};
use pointsman_config::{Config, Service, SwitchedBy};
use pointsman_policy::{DrainTarget, Eligibility, PoolAddresses, PoolHealth, PoolVerdict};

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
        let addresses: BTreeSet<_> = drains.clone().filter_map(DrainTarget::address).collect();
        let places = drains
            .filter_map(DrainTarget::place)
            .filter_map(|(service, region)| {
                config.services.id(service).zip(config.regions.id(region))
            });
        Self {
            pools: config
                .pools
                .iter()
                .map(|(id, pool)| PoolVerdict::of(pool, health(id), |it| addresses.contains(it)))
                .collect(),
            drained: places
                .filter(|(id, _)| config.services[*id].switched_by == SwitchedBy::Health)
                .collect(),
        }
    }

    pub fn pool(&self, id: PoolId) -> Option<&PoolVerdict> {
        self.pools.get(id.position())
    }

    /// The services and regions for which [`Self::apply`] may change anything.
    pub fn places(&self, config: &Config) -> impl Iterator<Item = (ServiceId, RegionId)> {
        let services = config
            .services
            .iter()
            .take_while(|_| !self.pools.is_empty());
        services
            .flat_map(|(id, it)| it.pools.keys().map(move |region| (id, *region)))
            .chain(self.drained.iter().copied())
    }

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

        // The narrower order wins.
        eligibility.forced &= !eligibility.drained;
    }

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
