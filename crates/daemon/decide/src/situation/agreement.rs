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

    /// The situation in which each region has the health that `scope` has there.
    pub(crate) fn in_scope(self, scope: Option<ScopeId>) -> Self {
        Self { scope, ..self }
    }

    /// The situation in which regions have the health that a workflow's triggers follow.
    #[must_use]
    pub fn for_triggers_of(self, workflow: &str) -> Self {
        let member = self.setup.fleet.get(workflow);
        self.in_scope(member.and_then(|member| member.trigger_scope()))
    }

    /// The situation in which regions are judged as a workflow's targets. The scope has only the
    /// workflow's databases. Its services are judged by a more lenient rule
    /// ([`pointsman_failover::service_against_move`]), so that one broken service does not keep the
    /// others in a lost region.
    pub(crate) fn for_targets_of(self, workflow: &str) -> Self {
        let member = self.setup.fleet.get(workflow);
        self.in_scope(member.and_then(|member| member.database_scope))
    }

    /// The health of a region by this site's own checks.
    pub fn local_region_state(&self, region: RegionId) -> &'a RegionState {
        self.health_tracker.state_in(self.scope, region)
    }

    /// The newest flip of a region that a workflow has run for.
    pub(crate) fn ran(&self, workflow: &str, region: RegionId) -> Option<u64> {
        self.engine
            .ran(workflow, &self.setup.config.health_key(self.scope, region))
    }

    /// The health of a region that starts workflows and ends their executions.
    pub fn agreed(&self, region: RegionId) -> Agreed<'a> {
        if let Some(sites) = self.sites {
            return sites.agreed(self.scope, region);
        }

        let wavers = self
            .health_tracker
            .wavers(&self.setup.config, self.scope, region);
        Agreed::by_only_site(self.local_region_state(region), wavers)
    }

    /// Why the configured sites can never agree on the loss of a region; `None` if they can.
    pub(crate) fn too_few_voting_sites(&self, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        if self.sites.is_none() || spare_sites(config, region).is_some() {
            return None;
        }

        let name = config.regions.name(region);
        let needed = config.evidence;
        let sites_outside = config
            .sites
            .iter()
            .filter(|site| config.site_regions.get(*site) != Some(&region))
            .count();
        Some(format!(
            "{needed} sites must agree that {name} is lost, but only {sites_outside} are outside \
             that region"
        ))
    }

    /// Whether a region has failed for this service. A region that is only drained still serves the
    /// clients that it has.
    pub(crate) fn is_lost(&self, service: ServiceId, region: RegionId) -> bool {
        self.agreement()
            .fitness_for(service, region)
            .and_then(|eligibility| eligibility.known)
            .is_some_and(Health::is_bad)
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

    /// The health on which the sites agree; `None` if this site must judge the region alone.
    pub(crate) fn consensus(self, region: RegionId) -> Option<Consensus<'a>> {
        self.sites?.consensus(self.config, self.scope, region)
    }

    /// The state of a region by this site's own checks.
    fn local_state(self, region: RegionId) -> &'a RegionState {
        self.health_tracker.state_in(self.scope, region)
    }

    /// The last known health of a region.
    pub(crate) fn health(self, region: RegionId) -> Health {
        match self.consensus(region) {
            Some(consensus) => consensus.health,
            None => self
                .local_state(region)
                .known_health()
                .unwrap_or(Health::Unknown),
        }
    }

    /// The reason for [`Self::health`].
    pub(crate) fn why(self, region: RegionId) -> Why {
        match self.consensus(region) {
            Some(consensus) => consensus.why.clone(),
            None => self.local_state(region).why(),
        }
    }

    /// Whether this site sees a region failing, while most sites see it serving.
    pub fn outvotes_this_site(self, region: RegionId) -> bool {
        let fails_here = self
            .local_state(region)
            .known_health()
            .is_some_and(Health::is_bad);
        fails_here
            && self
                .consensus(region)
                .is_some_and(|consensus| consensus.health.serves() && !consensus.is_tied)
    }

    /// The health and the operators' orders that decide whether a region may take over. The scope's
    /// health replaces the region's, and the sites' consensus replaces both.
    pub(crate) fn fitness(self, region: RegionId) -> Option<Eligibility> {
        let mut eligibility = *self.traffic.eligibility_of(region)?;

        if let Some(scope) = self.scope {
            let state = self.health_tracker.scopes.get(scope, region);
            let owes_fence = self.config.scopes.all[scope]
                .databases
                .iter()
                .any(|cluster| self.outside.unfenced.contains(&(*cluster, region)));
            eligibility.known = state.known_health();
            eligibility.unmeasured = is_unmeasured(state);
            eligibility.quarantined |= owes_fence;
        }

        if let Some(consensus) = self.consensus(region) {
            eligibility.known = Some(consensus.health);
            eligibility.unmeasured = false;
        }

        Some(eligibility)
    }

    /// What decides whether a region may take over one service. Its health is the worse of the
    /// sites' consensus on the region and this site's results for the service's own checks.
    pub fn fitness_for(self, service: ServiceId, region: RegionId) -> Option<Eligibility> {
        let local = *self.traffic.eligibility_for(service, region)?;
        let Some(consensus) = self.consensus(region) else {
            return Some(local);
        };

        // A healthy region cannot serve a service that has no address there.
        if self.outside.nameless.contains(&(service, region)) {
            return Some(local);
        }

        let place = self.health_tracker.places.get(&(service, region));
        let service_health = place.and_then(RegionState::known_health);
        Some(Eligibility {
            known: Some(consensus.health).max(service_health),
            unmeasured: place.is_some_and(is_unmeasured),
            ..local
        })
    }

    /// A sentence that names the sites on each side; `None` if they agree on the region.
    pub(crate) fn disagreement(self, region: &str) -> Option<String> {
        self.sites?
            .disagreement(self.config, self.scope, self.config.regions.id(region)?)
    }
}

/// Whether this process has not measured a region yet, or cannot measure it now.
fn is_unmeasured(state: &RegionState) -> bool {
    !state.measured() || state.unknown_since().is_some()
}
