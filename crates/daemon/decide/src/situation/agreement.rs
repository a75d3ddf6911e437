//! The health of regions for triggers, guards, executions and pages. DNS answers follow this site's
//! own checks instead.

use pointsman_base::{Health, RegionId, ScopeId, ServiceId};
use pointsman_config::Config;
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::Eligibility;
use pointsman_region::{Agreed, RegionState, Why};
use pointsman_routing::{Outside, Traffic};
use pointsman_sites::{Consensus, Sites, spare_sites};

use crate::situation::Situation;

/// What the sites see together. A site that shares no store, or cannot reach it, judges targets by
/// its own checks.
#[derive(Clone, Copy, Debug)]
pub struct Agreement<'a> {
    config: &'a Config,
    sites: Option<&'a Sites>,
    health_tracker: &'a HealthTracker,
    traffic: &'a Traffic,
    outside: &'a Outside,
    scope: Option<ScopeId>,
}

impl<'a> Situation<'a> {
    /// What the sites see together.
    pub fn agreement(&self) -> Agreement<'a> {
        let Self {
            setup,
            sites,
            health_tracker,
            traffic,
            outside,
            scope,
            ..
        } = *self;
        Agreement {
            config: &setup.config,
            sites,
            health_tracker,
            traffic,
            outside,
            scope,
        }
    }

    pub(crate) fn in_scope(self, scope: Option<ScopeId>) -> Self {
        Self { scope, ..self }
    }

    /// The situation in which regions have the health that a workflow's triggers follow.
    #[must_use]
    pub fn for_triggers_of(self, workflow: &str) -> Self {
        self.in_scope(
            self.setup
                .fleet
                .get(workflow)
                .and_then(|it| it.trigger_scope()),
        )
    }

    /// The situation in which regions are judged as a workflow's targets. Its services have a more
    /// lenient rule.
    pub(crate) fn for_targets_of(self, workflow: &str) -> Self {
        self.in_scope(
            self.setup
                .fleet
                .get(workflow)
                .and_then(|it| it.database_scope),
        )
    }

    /// The health of a region by this site's own checks.
    pub fn seen_here(&self, region: RegionId) -> &'a RegionState {
        self.health_tracker.state_in(self.scope, region)
    }

    /// The newest flip of a region that a workflow has run for.
    pub(crate) fn ran(&self, workflow: &str, region: RegionId) -> Option<u64> {
        self.engine
            .ran(workflow, &self.setup.config.health_key(self.scope, region))
    }

    /// The health of a region that starts workflows and ends their executions.
    pub fn agreed(&self, region: RegionId) -> Agreed<'a> {
        match self.sites {
            Some(sites) => sites.agreed(self.scope, region),
            None => Agreed::by_only_site(
                self.seen_here(region),
                self.health_tracker
                    .wavers(&self.setup.config, self.scope, region),
            ),
        }
    }

    /// Why the configured sites can never agree on the loss of a region; `None` if they can.
    pub(crate) fn too_few_voting_sites(&self, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        (self.sites.is_some() && spare_sites(config, region).is_none()).then(|| {
            let outside = config
                .sites
                .iter()
                .filter(|site| config.site_regions.get(*site) != Some(&region));
            let name = config.regions.name(region);
            let needed = config.evidence;
            format!(
                "{needed} sites must agree that {name} is lost, but only {} are outside that \
                 region",
                outside.count()
            )
        })
    }

    /// Whether a region has failed for this service. A region that is only drained still serves the
    /// clients that it has.
    pub(crate) fn is_lost(&self, service: ServiceId, region: RegionId) -> bool {
        self.agreement()
            .fitness_for(service, region)
            .is_some_and(|place| place.known.is_some_and(|known| known.is_bad()))
    }
}

impl<'a> Agreement<'a> {
    pub(crate) fn new(
        config: &'a Config,
        sites: Option<&'a Sites>,
        health_tracker: &'a HealthTracker,
        traffic: &'a Traffic,
        outside: &'a Outside,
    ) -> Self {
        Self {
            config,
            sites,
            health_tracker,
            traffic,
            outside,
            scope: None,
        }
    }

    pub(crate) fn consensus(self, region: RegionId) -> Option<Consensus<'a>> {
        self.sites?.consensus(self.config, self.scope, region)
    }

    /// The last known health of a region.
    pub(crate) fn health(self, region: RegionId) -> Health {
        let health = self.consensus(region).map(|consensus| consensus.health);
        health
            .or(self
                .health_tracker
                .state_in(self.scope, region)
                .known_health())
            .unwrap_or(Health::Unknown)
    }

    pub(crate) fn why(self, region: RegionId) -> Why {
        self.consensus(region).map_or_else(
            || self.health_tracker.state_in(self.scope, region).why(),
            |it| it.why.clone(),
        )
    }

    /// Whether this site sees a region failing, while most sites see it serving.
    pub fn outvotes_this_site(self, region: RegionId) -> bool {
        self.health_tracker
            .state_in(self.scope, region)
            .known_health()
            .is_some_and(Health::is_bad)
            && self
                .consensus(region)
                .is_some_and(|it| it.health.serves() && !it.is_tied)
    }

    /// What decides whether a region may take over.
    pub(crate) fn fitness(self, region: RegionId) -> Option<Eligibility> {
        let mut own = *self.traffic.eligibility_of(region)?;
        if let Some(scope) = self.scope {
            let state = self.health_tracker.scopes.get(scope, region);
            own.known = state.known_health();
            own.unmeasured = !state.measured() || state.unknown_since().is_some();
            own.quarantined |= self.config.scopes.all[scope]
                .databases
                .iter()
                .any(|it| self.outside.unfenced.contains(&(*it, region)));
        }

        Some(self.consensus(region).map_or(own, |it| Eligibility {
            known: Some(it.health),
            unmeasured: false,
            ..own
        }))
    }

    /// The same for one service. Its own checks count as this site sees them.
    pub fn fitness_for(self, service: ServiceId, region: RegionId) -> Option<Eligibility> {
        let own = *self.traffic.place_of(service, region)?;
        let has_address = !self.outside.nameless.contains(&(service, region));
        let Some(Consensus { health, .. }) = self.consensus(region) else {
            return Some(own);
        };
        if !has_address {
            return Some(own);
        }

        let place = self.health_tracker.places.get(&(service, region));
        Some(Eligibility {
            known: Some(health).max(place.and_then(|place| place.known_health())),
            unmeasured: place
                .is_some_and(|place| !place.measured() || place.unknown_since().is_some()),
            ..own
        })
    }

    /// A sentence that names the sites on each side; `None` if they agree on the region.
    pub(crate) fn disagreement(self, region: &str) -> Option<String> {
        self.sites?
            .disagreement(self.config, self.scope, self.config.regions.id(region)?)
    }
}
