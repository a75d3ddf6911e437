//! The health of regions for scopes.

use pointsman_base::{CheckId, IdSet, Named, Now, RegionId, ScopeId};
use pointsman_check::Verdict;
use pointsman_config::Config;
use pointsman_region::{Assessment, Known, RegionState, assess};

use super::{HealthTracker, has_any};

/// The health of each region for each scope, as one site sees it or as the sites agree on it.
#[derive(Clone, Debug, Default)]
pub struct ScopeStates(Named<ScopeId, Named<RegionId, RegionState>>);

impl ScopeStates {
    /// `state` gets each [`Config::health_key`].
    pub fn new(config: &Config, mut state: impl FnMut(&str) -> RegionState) -> Self {
        Self(config.scopes.all.map(|scope, _| {
            config
                .regions
                .map(|region, _| state(&config.health_key(Some(scope), region)))
        }))
    }

    /// One of the states.
    pub fn get(&self, scope: ScopeId, region: RegionId) -> &RegionState {
        &self.0[scope][region]
    }

    /// Replaces one of the states.
    pub fn set(&mut self, scope: ScopeId, region: RegionId, state: RegionState) {
        self.0[scope][region] = state;
    }

    /// Records an assessment. Returns what must be stored, if that has changed.
    pub fn take(
        &mut self,
        scope: ScopeId,
        region: RegionId,
        assessment: Assessment,
        now: Now,
    ) -> Option<Known> {
        let state = &mut self.0[scope][region];
        let before = state.known().map(Known::essence);
        state.take(region, assessment, now);
        state
            .known()
            .filter(|known| Some(known.essence()) != before)
            .cloned()
    }

    /// All that is known, by [`Config::health_key`].
    pub fn known(&self, config: &Config) -> impl Iterator<Item = (String, &Known)> {
        self.0.iter().flat_map(move |(scope, regions)| {
            regions.iter().filter_map(move |(region, it)| {
                Some((config.health_key(Some(scope), region), it.known()?))
            })
        })
    }
}

impl HealthTracker {
    /// The health of a region for a scope.
    pub fn state_in(&self, scope: Option<ScopeId>, region: RegionId) -> &RegionState {
        scope.map_or(&self.regions[region], |scope| {
            self.scopes.get(scope, region)
        })
    }

    /// Whether the newest results of a failed check contradict its failure.
    pub fn may_be_recovering(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> bool {
        let checks = config
            .layer_sets(scope, region)
            .flatten()
            .flat_map(|(_, it)| it.deciding());
        checks
            .map(|id| &self.checks[id])
            .any(|it| it.verdict() == Verdict::Fail && it.window().may_change_soon())
    }

    /// Whether the newest results contradict a known health, or may be caused by this site's own
    /// network.
    pub fn wavers(&self, config: &Config, scope: Option<ScopeId>, region: RegionId) -> bool {
        self.may_be_recovering(config, scope, region) || self.may_be_cut_off(region)
    }

    pub(super) fn assess_scopes(
        &mut self,
        config: &Config,
        stale: &IdSet<RegionId>,
        sampled: &IdSet<CheckId>,
        now: Now,
    ) -> Vec<(String, Known)> {
        let mut changed = Vec::new();
        for region in stale.iter() {
            for scope in config.scopes.all.ids() {
                if !config
                    .layer_sets(Some(scope), region)
                    .any(|it| has_any(it, sampled))
                {
                    continue;
                }

                let assessment = self.blinded().unwrap_or_else(|| {
                    assess(
                        config.layers_in(Some(scope), region).iter().copied(),
                        &self.checks,
                    )
                });
                let known = self.scopes.take(scope, region, assessment, now);
                changed.extend(known.map(|it| (config.health_key(Some(scope), region), it)));
            }
        }

        changed
    }
}
