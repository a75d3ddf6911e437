//! The sites' agreement on the health of scopes.
//!
//! A site lists only the scopes that it sees differently from their region, grouped by that
//! difference. Its report therefore stays small with thousands of scopes, both while all is well
//! and when a whole region is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Health, Now, RegionId, ScopeId};
use pointsman_config::Config;
use pointsman_health_tracker::HealthTracker;
use pointsman_region::Why;
use pointsman_store_protocol::StateKey;

use crate::region_votes::assess;
use crate::site_report::{Deviation, ScopeSightings};
use crate::{Sighting, SiteReport, Sites};

/// What counts of a sighting in a vote.
type Vote = Option<(Health, [bool; 4])>;

/// All that the agreement on scopes depends on, by site.
pub(super) type Ballots = BTreeMap<String, (Vec<Vote>, ScopeSightings)>;

fn vote(health: Health, why: &Why) -> Vote {
    Some((
        health,
        [why.cluster_loss, why.presumed, why.unproven, why.replies],
    ))
}

fn vote_of(sighting: Option<&Sighting>) -> Vote {
    sighting
        .filter(|it| it.counts())
        .and_then(|it| vote(it.health, &it.why))
}

impl ScopeSightings {
    /// `regions`: this site's sightings of the regions.
    pub fn of(
        config: &Config,
        health_tracker: &HealthTracker,
        regions: &BTreeMap<String, Sighting>,
    ) -> Self {
        let mut all = BTreeMap::new();
        if !config.scopes.all.is_empty() {
            for region in config.regions.ids() {
                let name = &**config.regions.name(region);
                let usual = vote_of(regions.get(name));
                let is_cut_off = health_tracker.may_be_cut_off(region);
                let mut groups = BTreeMap::new();
                for scope in config.scopes.all.ids() {
                    let state = health_tracker.scopes.get(scope, region);
                    let is_sure = state.measured()
                        && state.unknown_since().is_none()
                        && !is_cut_off
                        && (state.health() == Health::Healthy
                            || !health_tracker.may_be_recovering(config, Some(scope), region));
                    let known = if is_sure { state.known() } else { None };
                    let own = known.and_then(|it| vote(it.health, &it.why));
                    if own != usual {
                        let group = groups.entry(own).or_insert_with(|| Deviation {
                            sighting: known
                                .map(|it| Sighting::new(it, true, Vec::new()).of_group()),
                            scopes: BTreeSet::new(),
                        });
                        group
                            .scopes
                            .insert(config.scopes.all.name(scope).to_string());
                    }
                }

                if !groups.is_empty() {
                    all.insert(name.to_owned(), groups.into_values().collect());
                }
            }
        }

        Self(Arc::new(all))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Sighting {
    /// Without the details, which differ between the scopes of a group.
    fn of_group(mut self) -> Self {
        self.why.check = None;
        self.why.description = "by the workflow's own checks".to_owned();
        self
    }
}

impl SiteReport {
    pub(super) fn sighting(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<&Sighting> {
        let region = &**config.regions.name(region);
        let deviation = || {
            let scope = &**config.scopes.all.name(scope?);
            self.scopes
                .0
                .get(region)?
                .iter()
                .find(|it| it.scopes.contains(scope))
        };

        deviation().map_or_else(|| self.regions.get(region), |it| it.sighting.as_ref())
    }
}

impl Sites {
    /// At the leader: processes what enough sites agree on about each scope, if any vote has
    /// changed.
    pub fn judge_scopes(&mut self, config: &Config, health_tracker: &HealthTracker, now: Now) {
        let voters = self
            .peers
            .reports
            .iter()
            .filter(|(_, it)| it.blind.is_none() && !config.scopes.all.is_empty());
        let ballots = Ballots::from_iter(voters.map(|(site, report)| {
            let votes = config
                .regions
                .names()
                .map(|name| vote_of(report.regions.get(name)));
            (site.clone(), (votes.collect(), report.scopes.clone()))
        }));
        if self.ballots.as_ref() == Some(&ballots) {
            return;
        }

        self.ballots = Some(ballots);
        for scope in config.scopes.all.ids() {
            for region in config.regions.ids() {
                let mut agreed = assess(config, Some(scope), region, &self.peers.reports);
                let own = health_tracker
                    .scopes
                    .get(scope, region)
                    .known()
                    .filter(|it| it.health == agreed.health);
                if let Some(own) =
                    own.filter(|it| agreed.why.check.is_none() && it.why.check.is_some())
                {
                    agreed.why.description =
                        format!("{}, {}", own.why.description, agreed.why.description);
                    agreed.why.check.clone_from(&own.why.check);
                }

                if let Some(known) = self.scopes.take(scope, region, agreed, now) {
                    self.share(
                        StateKey::Health(&config.health_key(Some(scope), region)),
                        Some(&known),
                    );
                }
            }
        }
    }

    /// Continues from the stored health of all scopes.
    pub fn reread_scopes(&mut self, config: &Config) {
        self.scopes = pointsman_health_tracker::ScopeStates::new(config, |key| {
            crate::region_in(self.current(), key)
        });
        self.ballots = None;
    }

    /// A connected site whose release would not continue an evacuation if it became the leader.
    pub fn site_without_evacuations(&self) -> Option<&str> {
        self.site_without(|it| it.runs_evacuations)
    }

    /// A connected site whose release would, as the leader, ignore a request to a cloud provider.
    pub fn site_without_cloud_services(&self) -> Option<&str> {
        self.site_without(|it| it.knows_cloud_services)
    }

    fn site_without(&self, has: fn(&crate::site_report::SiteReport) -> bool) -> Option<&str> {
        let older = self
            .peers
            .reports
            .iter()
            .find(|(site, it)| **site != self.name && !has(it));
        older.map(|(site, _)| site.as_str())
    }
}
