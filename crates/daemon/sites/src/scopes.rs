//! The sites' agreement on the health of scopes.
//!
//! A site lists only the scopes that it sees differently from their region, grouped by that
//! difference. Its report therefore stays small with thousands of scopes, both while everything is
//! healthy and when a whole region is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Health, Now, RegionId, ScopeId};
use pointsman_config::Config;
use pointsman_health_tracker::{HealthTracker, ScopeStates};
use pointsman_region::{Assessment, Known, Why};
use pointsman_store_protocol::StateKey;

use crate::region_votes::assess;
use crate::site_report::{Deviation, ScopeSightings};
use crate::{Sighting, SiteReport, Sites};

/// The parts of a sighting that count in a vote. The flags are those of [`Why`].
///
/// The order of the fields determines the order of the groups in a site's report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Vote {
    health: Health,
    cluster_loss: bool,
    presumed: bool,
    unproven: bool,
    replies: bool,
}

impl Vote {
    fn new(health: Health, why: &Why) -> Self {
        Self {
            health,
            cluster_loss: why.cluster_loss,
            presumed: why.presumed,
            unproven: why.unproven,
            replies: why.replies,
        }
    }

    /// The vote of a site with this sighting; `None` if the site abstains.
    fn of(sighting: &Sighting) -> Option<Self> {
        sighting
            .counts_as_vote()
            .then(|| Self::new(sighting.health, &sighting.why))
    }
}

/// Everything in one site's report that the agreement on scopes depends on.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Ballot {
    /// The vote on each configured region; `None` where the site abstains.
    regions: Vec<Option<Vote>>,
    scopes: ScopeSightings,
}

/// The ballots of the sites that are not blind, by site.
pub(super) type Ballots = BTreeMap<String, Ballot>;

impl ScopeSightings {
    /// Finds the scopes that this site sees differently from their region. `regions` has this
    /// site's sightings of the regions.
    pub fn of(
        config: &Config,
        health_tracker: &HealthTracker,
        regions: &BTreeMap<String, Sighting>,
    ) -> Self {
        if config.scopes.all.is_empty() {
            return Self::default();
        }

        let mut by_region = BTreeMap::new();
        for region in config.regions.ids() {
            let name: &str = config.regions.name(region);
            let region_vote = regions.get(name).and_then(Vote::of);
            let deviations = find_deviations(config, health_tracker, region, region_vote);
            if !deviations.is_empty() {
                by_region.insert(name.to_owned(), deviations);
            }
        }
        Self(Arc::new(by_region))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The group that lists a scope; `None` if the site sees the scope as it sees the region.
    fn deviation(&self, region: &str, scope: &str) -> Option<&Deviation> {
        let deviations = self.0.get(region)?;
        deviations
            .iter()
            .find(|deviation| deviation.scopes.contains(scope))
    }
}

/// The scopes on which this site votes differently from their region, grouped by vote.
fn find_deviations(
    config: &Config,
    health_tracker: &HealthTracker,
    region: RegionId,
    region_vote: Option<Vote>,
) -> Vec<Deviation> {
    let may_be_cut_off = health_tracker.may_be_cut_off(region);

    let mut groups: BTreeMap<Option<Vote>, Deviation> = BTreeMap::new();
    for scope in config.scopes.all.ids() {
        // A site that may have lost its own network abstains.
        let known = if may_be_cut_off {
            None
        } else {
            sure_health(config, health_tracker, scope, region)
        };
        let vote = known.map(|known| Vote::new(known.health, &known.why));
        if vote == region_vote {
            continue;
        }

        let group = groups.entry(vote).or_insert_with(|| Deviation {
            sighting: known.map(group_sighting),
            scopes: BTreeSet::new(),
        });
        let name = config.scopes.all.name(scope);
        group.scopes.insert(name.to_string());
    }

    groups.into_values().collect()
}

/// A scope's health at this site; `None` if it is not being measured, or if the newest results
/// contradict its failure.
fn sure_health<'a>(
    config: &Config,
    health_tracker: &'a HealthTracker,
    scope: ScopeId,
    region: RegionId,
) -> Option<&'a Known> {
    let state = health_tracker.scopes.get(scope, region);
    if !state.measured() || state.unknown_since().is_some() {
        return None;
    }
    if state.health() != Health::Healthy
        && health_tracker.may_be_recovering(config, Some(scope), region)
    {
        return None;
    }
    state.known()
}

/// The sighting for a whole group of scopes. It omits the details, which differ between them.
fn group_sighting(known: &Known) -> Sighting {
    let mut sighting = Sighting::new(known, true, Vec::new());
    sighting.why.check = None;
    sighting.why.description = "by the workflow's own checks".to_owned();
    sighting
}

/// Adds the name and the result of the deciding check, which the sites' reports omit for scopes.
/// They are taken from this site's `local` view of the scope, if that has the agreed health.
fn add_local_details(agreed: &mut Assessment, local: &Known) {
    if local.health == agreed.health && agreed.why.check.is_none() && local.why.check.is_some() {
        agreed.why.description = format!("{}, {}", local.why.description, agreed.why.description);
        agreed.why.check.clone_from(&local.why.check);
    }
}

impl SiteReport {
    /// How the site sees a region, or a scope in that region; `None` if it has no view.
    pub(super) fn sighting(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<&Sighting> {
        let region: &str = config.regions.name(region);
        if let Some(scope) = scope
            && let Some(deviation) = self.scopes.deviation(region, config.scopes.all.name(scope))
        {
            return deviation.sighting.as_ref();
        }
        self.regions.get(region)
    }
}

impl Sites {
    /// At the leader: counts the votes on each scope and shares the result, if any vote has
    /// changed.
    pub fn judge_scopes(&mut self, config: &Config, health_tracker: &HealthTracker, now: Now) {
        let ballots = self.collect_ballots(config);
        if self.ballots.as_ref() == Some(&ballots) {
            return;
        }
        self.ballots = Some(ballots);

        for scope in config.scopes.all.ids() {
            for region in config.regions.ids() {
                let mut agreed = assess(config, Some(scope), region, &self.peers.reports);
                if let Some(local) = health_tracker.scopes.get(scope, region).known() {
                    add_local_details(&mut agreed, local);
                }

                if let Some(changed) = self
                    .agreed_scopes
                    .record_assessment(scope, region, agreed, now)
                {
                    let name = config.health_key(Some(scope), region);
                    self.share(StateKey::Health(&name), Some(&changed));
                }
            }
        }
    }

    fn collect_ballots(&self, config: &Config) -> Ballots {
        let mut ballots = Ballots::new();
        if config.scopes.all.is_empty() {
            return ballots;
        }

        for (site, report) in &self.peers.reports {
            if report.blind.is_some() {
                continue;
            }

            let votes = config
                .regions
                .names()
                .map(|region| report.regions.get(region).and_then(Vote::of));
            let ballot = Ballot {
                regions: votes.collect(),
                scopes: report.scopes.clone(),
            };
            ballots.insert(site.clone(), ballot);
        }
        ballots
    }

    /// Loads the agreed health of all scopes from the shared state.
    pub fn reread_scopes(&mut self, config: &Config) {
        self.agreed_scopes =
            ScopeStates::new(config, |name| self.current_state().agreed_health(name));
        self.ballots = None;
    }
}
