//! Derives the health of regions and places from the verdicts of their checks.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{CheckId, Health, IdSet, Now, PoolId, RegionId, ServiceId};
use pointsman_config::{Config, Layers, PoolMember};
use pointsman_region::{
    Assessment, Fault, Flip, Known, RegionState, Why, assess, breaks_in, recovers_in,
};

use crate::HealthTracker;

/// Changes of known health since the last assessment.
#[derive(Debug, Default)]
pub struct AssessmentChanges {
    /// Flips of regions.
    pub regions: Vec<Flip>,
    /// The changed healths of scopes, by [`Config::health_key`].
    pub scopes: Vec<(String, Known)>,
    /// Changes of a region's health for one service, by that service's own layers.
    pub places: Vec<(ServiceId, Flip)>,
    /// The places that were assessed, whether or not their health has changed.
    pub assessed_places: BTreeSet<(ServiceId, RegionId)>,
    /// The pools with new verdicts, each with the addresses that have failed or recovered.
    pub pools: Vec<(PoolId, Vec<PoolMember>)>,
}

impl HealthTracker {
    /// Assesses every pool, scope, region and place with new results, and returns the changes.
    pub fn reassess(&mut self, config: &Config, now: Now) -> AssessmentChanges {
        let stale_regions = std::mem::take(&mut self.stale_regions);
        let stale_checks = std::mem::take(&mut self.stale_checks);
        self.has_news = false;

        let stale_places = self.stale_places(&stale_regions, &stale_checks);
        AssessmentChanges {
            pools: self.assess_pools(config, &stale_checks),
            scopes: self.assess_scopes(config, &stale_regions, &stale_checks, now),
            regions: self.assess_regions(config, &stale_regions, now),
            places: self.assess_places(config, &stale_places, now),
            assessed_places: stale_places,
        }
    }

    fn assess_regions(
        &mut self,
        config: &Config,
        stale_regions: &IdSet<RegionId>,
        now: Now,
    ) -> Vec<Flip> {
        let while_blind = self.assessment_while_blind();

        let mut flips = Vec::new();
        for region in stale_regions.iter() {
            let layers = &config.regions[region].layers;
            let assessment = while_blind
                .clone()
                .unwrap_or_else(|| assess(layers, &self.checks));
            flips.extend(self.regions[region].record_assessment(region, assessment, now));
            self.times_to_change[region] = self.time_to_change(layers, &self.regions[region]);
        }

        flips
    }

    /// The places with new results, and those in the same regions that are not measured yet.
    fn stale_places(
        &self,
        stale_regions: &IdSet<RegionId>,
        stale_checks: &IdSet<CheckId>,
    ) -> BTreeSet<(ServiceId, RegionId)> {
        stale_checks
            .iter()
            .flat_map(|check| self.dependants.places(check))
            .chain(self.unmeasured_places.iter().copied())
            .filter(|(_, region)| stale_regions.contains(*region))
            .collect()
    }

    fn assess_places(
        &mut self,
        config: &Config,
        stale_places: &BTreeSet<(ServiceId, RegionId)>,
        now: Now,
    ) -> Vec<(ServiceId, Flip)> {
        let while_blind = self.assessment_while_blind();

        let mut flips = Vec::new();
        for &(service, region) in stale_places {
            let layers = config.services[service].layers.get(&region);
            let (Some(layers), Some(state)) = (layers, self.places.get_mut(&(service, region)))
            else {
                continue;
            };

            let was_measured = state.measured();
            let health_before = state.health();
            let assessment = while_blind
                .clone()
                .unwrap_or_else(|| assess(layers, &self.checks));
            if let Some(flip) = state.record_assessment(region, assessment, now) {
                flips.push((service, flip));
            }
            if state.health() != health_before || state.measured() != was_measured {
                self.revisions.note_change_of(service);
            }

            if state.measured() {
                self.unmeasured_places.remove(&(service, region));
            } else {
                self.unmeasured_places.insert((service, region));
            }
        }

        flips
    }

    /// The assessment of every region while this site is blind: unknown. `None` if it is not blind.
    pub(crate) fn assessment_while_blind(&self) -> Option<Assessment> {
        let blind = self.self_check.blind()?;

        Some(Assessment {
            health: Health::Unknown,
            why: Why {
                description: format!("this site is blind: {}", blind.description),
                ..Why::default()
            },
        })
    }

    /// How a region's layers, or a service's own layers there, fail. A blind site cannot rule out
    /// other failures, so its answer is at least [`Fault::Unclear`].
    pub fn fault(&self, layers: &Layers) -> Fault {
        let fault = Fault::of(layers, &self.checks);
        if self.self_check.blind().is_some() {
            fault.max(Fault::Unclear)
        } else {
            fault
        }
    }

    /// The shortest time in which a region's health could change, if every coming result
    /// contradicted it.
    pub fn could_change_in(&self, region: RegionId) -> Duration {
        self.times_to_change[region]
    }

    /// Like [`Self::could_change_in`], for a service's own layers in a region; `None` if it has
    /// none there.
    pub fn place_could_change_in(
        &self,
        config: &Config,
        service: ServiceId,
        region: RegionId,
    ) -> Option<Duration> {
        let layers = config.services[service].layers.get(&region)?;
        let state = self.places.get(&(service, region))?;
        Some(self.time_to_change(layers, state))
    }

    /// The shortest time in which the checks of these layers could change the known health.
    pub(crate) fn time_to_change(&self, layers: &Layers, state: &RegionState) -> Duration {
        let verdict = |check: CheckId| self.checks[check].verdict();
        let changes_in = |check: CheckId| self.checks[check].window().could_change_in();

        let time = if state.known_health().is_some_and(Health::is_bad) {
            // A region that is down recovers only when all of its broken layers pass again.
            layers
                .values()
                .map(|layer| recovers_in(layer, verdict, changes_in))
                .filter(|time| !time.is_zero())
                .max()
        } else {
            // While the region serves, any one layer can break it.
            layers
                .values()
                .map(|layer| breaks_in(layer, verdict, changes_in))
                .min()
        };

        time.unwrap_or(Duration::MAX)
    }
}

/// Whether any of these checks is in one of the layers.
pub(crate) fn contains_any_check(layers: &Layers, checks: &IdSet<CheckId>) -> bool {
    layers
        .values()
        .flat_map(|layer| &layer.checks)
        .any(|id| checks.contains(*id))
}
