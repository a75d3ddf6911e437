//! The health of regions for triggers, guards, executions and pages. DNS answers follow this site's own checks instead.

use pointsman_base::{Health, RegionId, ServiceId};
use pointsman_config::Config;
use pointsman_region::{Agreed, Eligibility, Why};
use pointsman_routing::{HealthTracker, Outside, Traffic};
use pointsman_sites::{Consensus, Sites};

use crate::situation::Situation;
use crate::traffic_editor::TrafficEditor;

/// What the sites see together. A site that shares no store, or cannot reach it, judges targets by its own checks.
#[derive(Clone, Copy, Debug)]
pub struct Agreement<'a> {
    config: &'a Config,
    sites: Option<&'a Sites>,
    senses: &'a HealthTracker,
    traffic: &'a Traffic,
    outside: &'a Outside,
}

impl<'a> Situation<'a> {
    /// What the sites see together.
    pub fn agreement(&self) -> Agreement<'a> {
        let Self { setup, sites, senses, traffic, outside, .. } = *self;
        Agreement { config: &setup.config, sites, senses, traffic, outside }
    }

    /// The health of a region that starts workflows and ends their executions.
    pub fn agreed(&self, region: RegionId) -> Agreed<'a> {
        match self.sites {
            Some(sites) => sites.agreed(region),
            None => Agreed::by_only_site(
                &self.senses.regions[region],
                self.senses.wavers(&self.setup.config, region),
            ),
        }
    }
}

impl TrafficEditor<'_> {
    pub(crate) fn agreement(&self) -> Agreement<'_> {
        let Self { setup, storage, senses, traffic, outside, .. } = self;
        Agreement { config: &setup.config, sites: storage.sites(), senses, traffic, outside }
    }
}

impl<'a> Agreement<'a> {
    pub(crate) fn consensus(self, region: RegionId) -> Option<Consensus<'a>> {
        self.sites?.consensus(self.config, region)
    }

    /// The last known health of a region.
    pub(crate) fn health(self, region: RegionId) -> Health {
        let health = self.consensus(region).map(|consensus| consensus.health);
        health.or(self.senses.regions[region].known_health()).unwrap_or(Health::Unknown)
    }

    pub(crate) fn why(self, region: RegionId) -> Why {
        self.consensus(region).map_or_else(|| self.senses.regions[region].why(), |it| it.why.clone())
    }

    /// Whether this site sees a region failing, while most sites see it serving.
    pub fn outvotes_this_site(self, region: RegionId) -> bool {
        self.senses.regions[region].known_health().is_some_and(Health::is_bad)
            && self.consensus(region).is_some_and(|it| it.health.serves() && !it.is_tied)
    }

    /// What decides whether a region may take over.
    pub(crate) fn fitness(self, region: RegionId) -> Option<Eligibility> {
        let own = *self.traffic.eligibility_of(region)?;
        Some(self.consensus(region).map_or(own, |it| Eligibility {
            known: Some(it.health),
            unmeasured: false,
            ..own
        }))
    }

    /// The same for one service. The sites do not exchange the results of its own checks, so this site's apply.
    pub fn fitness_for(self, service: ServiceId, region: RegionId) -> Option<Eligibility> {
        let own = *self.traffic.place_of(service, region)?;
        let has_address = !self.outside.nameless.contains(&(service, region));
        let Some(Consensus { health, .. }) = self.consensus(region).filter(|_| has_address) else {
            return Some(own);
        };
        let place = self.senses.places.get(&(service, region));
        Some(Eligibility {
            known: Some(health).max(place.and_then(|place| place.known_health())),
            unmeasured: place.is_some_and(|place| !place.measured() || place.unknown_since().is_some()),
            ..own
        })
    }

    /// A sentence that names the sites on each side; `None` if they agree on the region.
    pub(crate) fn disagreement(self, region: &str) -> Option<String> {
        self.sites?.disagreement(self.config, self.config.regions.id(region)?)
    }
}
