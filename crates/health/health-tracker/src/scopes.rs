//! The health of each region for each scope: by the region's checks, and by those of the services
//! and databases that the scope's workflows move.

use pointsman_base::{CheckId, IdSet, Named, Now, RegionId, ScopeId};
use pointsman_check::Verdict;
use pointsman_config::Config;
use pointsman_region::{Assessment, Known, RegionState, assess};

use super::HealthTracker;
use super::assessment::contains_any_check;

/// The health of each region for each scope, as one site sees it or as the sites agree on it.
#[derive(Clone, Debug, Default)]
pub struct ScopeStates(Named<ScopeId, Named<RegionId, RegionState>>);

impl ScopeStates {
    /// Calls `initial_state` with the [`Config::health_key`] of each scope in each region.
    pub fn new(config: &Config, mut initial_state: impl FnMut(&str) -> RegionState) -> Self {
        Self(config.scopes.all.map(|scope, _| {
            config
                .regions
                .map(|region, _| initial_state(&config.health_key(Some(scope), region)))
        }))
    }

    /// The state of a region for a scope.
    pub fn get(&self, scope: ScopeId, region: RegionId) -> &RegionState {
        &self.0[scope][region]
    }

    /// Replaces the state of a region for a scope.
    pub fn set(&mut self, scope: ScopeId, region: RegionId, state: RegionState) {
        self.0[scope][region] = state;
    }

    /// Records an assessment. Returns the known health if it has changed and must be stored.
    pub fn record_assessment(
        &mut self,
        scope: ScopeId,
        region: RegionId,
        assessment: Assessment,
        now: Now,
    ) -> Option<Known> {
        let state = &mut self.0[scope][region];
        let before = state.known().map(Known::change_key);
        state.record_assessment(region, assessment, now);

        let known = state.known()?;
        let has_changed = Some(known.change_key()) != before;
        has_changed.then(|| known.clone())
    }

    /// All known healths, by [`Config::health_key`].
    pub fn known(&self, config: &Config) -> impl Iterator<Item = (String, &Known)> {
        self.0.iter().flat_map(move |(scope, regions)| {
            regions.iter().filter_map(move |(region, state)| {
                Some((config.health_key(Some(scope), region), state.known()?))
            })
        })
    }
}

impl HealthTracker {
    /// The health of a region for a scope, or the region's own health without a scope.
    pub fn state_in(&self, scope: Option<ScopeId>, region: RegionId) -> &RegionState {
        match scope {
            Some(scope) => self.scopes.get(scope, region),
            None => &self.regions[region],
        }
    }

    /// Whether the newest results of a failed check contradict its failure.
    pub fn may_be_recovering(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> bool {
        config
            .layer_sets(scope, region)
            .flatten()
            .flat_map(|(_, layer)| layer.deciding())
            .map(|id| &self.checks[id])
            .any(|check| check.verdict() == Verdict::Fail && check.window().may_change_soon())
    }

    /// Whether the newest results contradict a known health, or may be caused by this site's own
    /// network.
    pub fn wavers(&self, config: &Config, scope: Option<ScopeId>, region: RegionId) -> bool {
        self.may_be_recovering(config, scope, region) || self.may_be_cut_off(region)
    }

    /// Assesses the scopes whose checks have new results. Returns the healths that must be stored,
    /// by [`Config::health_key`].
    pub(super) fn assess_scopes(
        &mut self,
        config: &Config,
        stale_regions: &IdSet<RegionId>,
        stale_checks: &IdSet<CheckId>,
        now: Now,
    ) -> Vec<(String, Known)> {
        let mut stale_scopes = Vec::new();
        for check in stale_checks.iter() {
            stale_scopes.extend(self.dependants.scopes(check));
        }
        for region in stale_regions.iter() {
            if contains_any_check(&config.regions[region].layers, stale_checks) {
                stale_scopes.extend(config.scopes.all.ids().map(|scope| (region, scope)));
            }
        }
        stale_scopes.retain(|(region, _)| stale_regions.contains(*region));
        stale_scopes.sort_unstable();
        stale_scopes.dedup();

        let mut changed = Vec::new();
        for (region, scope) in stale_scopes {
            let assessment = self.assessment_while_blind().unwrap_or_else(|| {
                let layers = config.layers_in(Some(scope), region);
                assess(layers.iter().copied(), &self.checks)
            });
            if let Some(known) = self
                .scopes
                .record_assessment(scope, region, assessment, now)
            {
                changed.push((config.health_key(Some(scope), region), known));
            }
        }

        changed
    }
}
