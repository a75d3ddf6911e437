//! Combines the sites' views of a region, so that one site's broken network path neither starts nor
//! prevents a workflow.
//!
//! | question | who is asked | how many must agree |
//! |---|---|---|
//! | Is the region lost? ([`assess`]) | the sites outside it | `evidence.sites` of the configured sites |
//! | Can it take over? ([`Sites::consensus`]) | the connected sites that can measure it | half of them |

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Health, Now, RegionId, ScopeId, Timestamp, listed};
use pointsman_config::Config;
use pointsman_health_tracker::CheckFingerprint;
use pointsman_region::{Agreed, Assessment, Flip, Known, Why};
use pointsman_routing::Setup;
use pointsman_store_protocol::StateKey;

use crate::Sites;
use crate::site_report::{Sighting, SiteReport};

/// A region's health according to the sites that can measure it now.
#[derive(Clone, Copy, Debug)]
pub struct Consensus<'a> {
    /// The health; never unknown.
    pub health: Health,
    /// The reason that one of those sites gives.
    pub why: &'a Why,
    /// How many sites are on the prevailing side: failing or serving.
    pub sites: usize,
    /// As many sites see the region failing as serving. It then counts as serving, because refusing
    /// the failover would be an outage too.
    pub is_tied: bool,
}

/// The sites that can measure a region now, grouped by what they see.
#[derive(Default)]
struct Sides<'a> {
    failing: Side<'a>,
    serving: Side<'a>,
}

impl<'a> Sides<'a> {
    /// Blind sites are left out, and so are sites that are not sure of their sighting.
    fn of(
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
        reports: &'a BTreeMap<String, SiteReport>,
    ) -> Self {
        let mut sides = Self::default();
        for site in &config.sites {
            if let Some((site, report)) = reports.get_key_value(site)
                && report.blind.is_none()
                && let Some(sighting) = report.sighting(config, scope, region)
                && sighting.counts_as_vote()
            {
                let side = if sighting.health.is_bad() {
                    &mut sides.failing
                } else {
                    &mut sides.serving
                };
                side.0.push(SiteSighting { site, sighting });
            }
        }
        sides
    }
}

/// Sites that see a region alike: all failing, or all serving.
#[derive(Default)]
struct Side<'a>(Vec<SiteSighting<'a>>);

#[derive(Clone, Copy)]
struct SiteSighting<'a> {
    site: &'a str,
    sighting: &'a Sighting,
}

/// How well a sighting represents its side. Scores are compared field by field.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// The number of sites that agree on whether the whole cluster is lost.
    same_extent: usize,
    /// A site that reaches no server concludes that the whole cluster is lost, so that view loses a
    /// tie.
    is_regional: bool,
    /// The number of sites that see the same health.
    same_health: usize,
    health: Health,
}

impl<'a> Side<'a> {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn sites(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|member| member.site)
    }

    fn sightings(&self) -> impl Iterator<Item = &'a Sighting> {
        self.0.iter().map(|member| member.sighting)
    }

    fn count(&self, predicate: impl Fn(&Sighting) -> bool) -> usize {
        self.sightings()
            .filter(|sighting| predicate(sighting))
            .count()
    }

    /// The sites of this side that vote on the loss of the region.
    fn voters(&self, config: &Config, region: RegionId) -> Self {
        let voters = self
            .0
            .iter()
            .filter(|member| has_vote(config, member.site, region));
        Self(voters.copied().collect())
    }

    /// The sighting that most of these sites share; `None` if the side is empty.
    fn typical_sighting(&self) -> Option<&'a Sighting> {
        self.sightings().max_by_key(|sighting| Score {
            same_extent: self.count(|other| other.why.cluster_loss == sighting.why.cluster_loss),
            is_regional: !sighting.why.cluster_loss,
            same_health: self.count(|other| other.health == sighting.health),
            health: sighting.health,
        })
    }

    fn listed_sites(&self) -> String {
        listed(&Vec::from_iter(self.sites()))
    }

    /// The health that this side agrees on; `None` if it has fewer than `needed` sites.
    fn agreement(&self, config: &Config, needed: usize) -> Option<Assessment> {
        if self.len() < needed {
            return None;
        }
        let typical = self.typical_sighting()?;
        debug_assert!(
            self.sightings()
                .all(|sighting| sighting.health.is_bad() == typical.health.is_bad()),
            "a site that sees the region serve never counts towards its loss"
        );

        let description = match config.sites.len() {
            1 => typical.why.description.clone(),
            _ => format!(
                "{} (seen by {})",
                typical.why.description,
                self.listed_sites()
            ),
        };

        // If any site only presumes the loss, the agreed loss is presumed too, unless enough sites
        // have proof that this region in particular is lost.
        let with_proof =
            self.count(|sighting| !sighting.why.presumed && !sighting.why.cluster_loss);
        let presumed =
            with_proof < needed && self.sightings().any(|sighting| sighting.why.presumed);
        let unproven = presumed && self.sightings().any(|sighting| sighting.why.unproven);

        Some(Assessment {
            health: typical.health,
            why: Why {
                description,
                presumed,
                unproven,
                ..typical.why.clone()
            },
        })
    }
}

/// Whether a site votes on the loss of a region: it must be configured, and outside that region.
pub(super) fn has_vote(config: &Config, site: &str, region: RegionId) -> bool {
    let is_configured = config.sites.iter().any(|configured| configured == site);
    is_configured && config.site_regions.get(site) != Some(&region)
}

/// The sites that vote on the loss of a region, whether they are connected or not.
pub(super) fn configured_voters(config: &Config, region: RegionId) -> impl Iterator<Item = &str> {
    config
        .sites
        .iter()
        .map(String::as_str)
        .filter(move |site| has_vote(config, site, region))
}

/// How many of the sites outside a region can be lost before its loss no longer starts a workflow;
/// `None` if they are too few already.
pub fn spare_sites(config: &Config, region: RegionId) -> Option<usize> {
    configured_voters(config, region)
        .count()
        .checked_sub(config.evidence)
}

/// The health of a region that enough voters agree on; unknown if neither side has enough. If both
/// sides have enough, the region is lost.
pub(super) fn assess(
    config: &Config,
    scope: Option<ScopeId>,
    region: RegionId,
    reports: &BTreeMap<String, SiteReport>,
) -> Assessment {
    let voter_count = configured_voters(config, region).count();
    let needed = config.evidence.min(voter_count).max(1);

    let sides = Sides::of(config, scope, region, reports);
    let failing = sides.failing.voters(config, region);
    let serving = sides.serving.voters(config, region);
    for side in [&failing, &serving] {
        if let Some(assessment) = side.agreement(config, needed) {
            return assessment;
        }
    }

    let has_voted = |site: &str| {
        let mut voted = failing.sites().chain(serving.sites());
        voted.any(|voter| voter == site)
    };
    let silent: Vec<&str> = configured_voters(config, region)
        .filter(|site| !has_voted(site))
        .collect();

    let mut description = format!(
        "{} of the {needed} required sites report the region as lost",
        failing.len()
    );
    if !silent.is_empty() {
        description.push_str(&format!("; no report from {}", listed(&silent)));
    }

    Assessment {
        health: Health::Unknown,
        why: Why {
            description,
            ..Why::default()
        },
    }
}

impl Sites {
    /// The health of a region, or of a scope in that region, as enough sites agree on it.
    pub fn agreed(&self, scope: Option<ScopeId>, region: RegionId) -> Agreed<'_> {
        Agreed::by_vote(match scope {
            Some(scope) => self.agreed_scopes.get(scope, region),
            None => &self.agreed_regions[region],
        })
    }

    /// The disconnected sites without which too few could agree on the loss of a region. The list is
    /// empty if enough are connected, or too few are configured. `None` if this site cannot tell.
    pub fn missed_voters<'a>(&self, config: &'a Config, region: RegionId) -> Option<Vec<&'a str>> {
        if !self.is_copy_current() {
            return None;
        }

        let voters = configured_voters(config, region);
        let mut absent =
            Vec::from_iter(voters.filter(|it| *it != self.name && !self.is_connected(it)));
        if spare_sites(config, region).is_none_or(|spare| absent.len() <= spare) {
            absent.clear();
        }
        Some(absent)
    }

    /// At the leader: counts the votes on each region, including this site's current `report`, and
    /// shares the result. Returns the flips.
    pub fn judge_regions(&mut self, setup: &Setup, report: SiteReport, now: Now) -> Vec<Flip> {
        let config = &setup.config;
        self.peers.reports.insert(self.name.clone(), report);
        self.peers.disconnected_since.remove(&self.name);

        let mut flips = Vec::new();
        for region in config.regions.ids() {
            let assessment = assess(config, None, region, &self.peers.reports);
            flips.extend(self.agreed_regions[region].record_assessment(region, assessment, now));
            self.share_agreed_health(config, region);
        }
        flips
    }

    /// Queues a region's agreed health, unless it differs from the stored one only in its details.
    fn share_agreed_health(&mut self, config: &Config, region: RegionId) {
        let Some(agreed) = self.agreed_regions[region].known() else {
            return;
        };

        let key = StateKey::Health(config.regions.name(region));
        let stored: Option<Known> = self.leader_state.get(key);
        if stored.is_none_or(|stored| stored.change_key() != agreed.change_key()) {
            let agreed = agreed.clone();
            self.share(key, Some(&agreed));
        }
    }

    /// The new or changed checks that have passed at other connected sites.
    pub fn first_passes(&self) -> BTreeSet<CheckFingerprint> {
        self.other_reports()
            .flat_map(|(_, report)| &report.first_passes)
            .copied()
            .collect()
    }

    /// Judges a region as the target of a failover; `None` if no connected site can measure it.
    ///
    /// The majority decides, except that a region which enough voters see as lost never counts as
    /// serving.
    pub fn consensus(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<Consensus<'_>> {
        let Sides { failing, serving } = Sides::of(config, scope, region, self.current_reports()?);
        let failing_voters = failing.voters(config, region);
        let prevailing = if failing_voters.len() >= config.evidence {
            &failing_voters
        } else if failing.len() > serving.len() {
            &failing
        } else {
            &serving
        };

        let typical = prevailing.typical_sighting()?;
        Some(Consensus {
            health: typical.health,
            why: &typical.why,
            sites: prevailing.len(),
            is_tied: typical.health.serves() && failing.len() == serving.len(),
        })
    }

    /// Whether a site that votes on a region sees it serving, and none of them sees it failing.
    /// Those sites may be too few to agree on that.
    pub fn do_all_votes_say_serving(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> bool {
        let Some(reports) = self.current_reports() else {
            return false;
        };

        let Sides { failing, serving } = Sides::of(config, scope, region, reports);
        serving.voters(config, region).len() > 0 && failing.voters(config, region).len() == 0
    }

    /// Since when a region has been failing, as the median of the sites that see it failing. The
    /// earliest time would be wrong if one site lost its path to the region long ago.
    pub fn failing_since(&self, config: &Config, region: RegionId) -> Option<Timestamp> {
        let failing = Sides::of(config, None, region, self.current_reports()?).failing;

        let mut times = Vec::from_iter(failing.sightings().map(|sighting| sighting.since));
        times.sort();
        times.get(times.len() / 2).copied()
    }

    /// Whether at least half of the sites that see a region failing blame the lost writer of a
    /// database for which `is_promoted` is true.
    pub fn agree_on_lacked_writer(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
        is_promoted: &dyn Fn(&str) -> bool,
    ) -> bool {
        let Some(reports) = self.current_reports() else {
            return false;
        };

        let failing = Sides::of(config, scope, region, reports).failing;
        let blaming = failing.count(|sighting| {
            let mut clusters = sighting.lacked_writers.iter();
            clusters.any(|cluster| is_promoted(cluster))
        });
        blaming > 0 && 2 * blaming >= failing.len()
    }

    /// A sentence that names the sites on each side; `None` if all that can measure the region
    /// agree.
    pub fn disagreement(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<String> {
        let Sides { failing, serving } = Sides::of(config, scope, region, self.current_reports()?);
        let failing_health = failing.typical_sighting()?.health;
        let serving_health = serving.typical_sighting()?.health;

        Some(format!(
            "The sites disagree: {} is {} as seen from {}, but {} as seen from {}",
            config.regions.name(region),
            failing_health,
            failing.listed_sites(),
            serving_health,
            serving.listed_sites()
        ))
    }
}
