//! Combines the sites' views of a region, so that one site's broken network path neither starts nor
//! prevents a workflow.
//!
//! | question | who is asked | how many must agree |
//! |---|---|---|
//! | Is the region lost? ([`assess`]) | the sites outside it | `evidence.sites` of the configured sites |
//! | Can it take over? ([`Sites::consensus`]) | the connected sites that can measure it | half of them |

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Health, RegionId, ScopeId, Timestamp, listed};
use pointsman_config::Config;
use pointsman_health_tracker::CheckFingerprint;
use pointsman_region::{Assessment, Why};

use crate::Sites;
use crate::site_report::{Sighting, SiteReport};

/// A region's health according to the sites that can measure it now.
#[derive(Clone, Copy, Debug)]
pub struct Consensus<'a> {
    /// The health; never unknown.
    pub health: Health,
    /// The reason that one of those sites gives.
    pub why: &'a Why,
    /// How many sites see it so.
    pub sites: usize,
    /// As many sites see the region failing as serving. It then counts as serving, because a
    /// refusal is an outage too.
    pub is_tied: bool,
}

/// Sites that see a region alike: all failing, or all serving.
struct Side<'a>(Vec<(&'a str, &'a Sighting)>);

impl<'a> Side<'a> {
    /// The sites that see a region failing, and those that see it serving.
    fn both(
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
        reports: &'a BTreeMap<String, SiteReport>,
    ) -> [Self; 2] {
        let reports = config
            .sites
            .iter()
            .filter_map(|site| reports.get_key_value(site));
        let sightings = reports
            .filter(|(_, report)| report.blind.is_none())
            .filter_map(|(site, report)| {
                Some((
                    site.as_str(),
                    report
                        .sighting(config, scope, region)
                        .filter(|sighting| sighting.counts())?,
                ))
            });
        let (failing, serving) = sightings.partition(|(_, sighting)| sighting.health.is_bad());
        [Self(failing), Self(serving)]
    }

    fn voters(&self, config: &Config, region: RegionId) -> Self {
        Self(
            self.0
                .iter()
                .copied()
                .filter(|(site, _)| has_vote(config, site, region))
                .collect(),
        )
    }

    fn count(&self, is: impl Fn(&Sighting) -> bool) -> usize {
        self.0.iter().filter(|(_, sighting)| is(sighting)).count()
    }

    /// The sighting that most of these sites share. A site that reaches no server takes the whole
    /// cluster for lost, so that view loses a tie.
    fn typical(&self) -> Option<&'a Sighting> {
        self.0
            .iter()
            .map(|(_, sighting)| *sighting)
            .max_by_key(|one| {
                let scope = self.count(|other| other.why.cluster_loss == one.why.cluster_loss);
                (
                    scope,
                    !one.why.cluster_loss,
                    self.count(|other| other.health == one.health),
                    one.health,
                )
            })
    }

    fn names(&self) -> String {
        listed(&self.0.iter().map(|(site, _)| *site).collect::<Vec<_>>())
    }
}

/// Whether a site votes on the loss of a region.
pub(super) fn has_vote(config: &Config, site: &str, region: RegionId) -> bool {
    config.sites.iter().any(|known| known == site) && config.site_regions.get(site) != Some(&region)
}

fn voters(config: &Config, region: RegionId) -> impl Iterator<Item = &str> {
    config
        .sites
        .iter()
        .map(String::as_str)
        .filter(move |site| has_vote(config, site, region))
}

/// How many of the sites outside a region can be lost before its loss no longer starts a workflow;
/// `None` if they are too few already.
pub fn spare_sites(config: &Config, region: RegionId) -> Option<usize> {
    voters(config, region).count().checked_sub(config.evidence)
}

/// The health of a region that enough sites agree on; unknown if there are not enough.
pub(super) fn assess(
    config: &Config,
    scope: Option<ScopeId>,
    region: RegionId,
    reports: &BTreeMap<String, SiteReport>,
) -> Assessment {
    let needed = config.evidence.min(voters(config, region).count()).max(1);
    let [lost, well] =
        Side::both(config, scope, region, reports).map(|side| side.voters(config, region));
    for agreed in [&lost, &well] {
        let Some(sighting) = agreed.typical() else {
            continue;
        };
        if agreed.0.len() < needed {
            continue;
        }

        let description = match config.sites.len() {
            1 => sighting.why.description.clone(),
            _ => format!("{} (seen by {})", sighting.why.description, agreed.names()),
        };
        let presumed = agreed.count(|it| !it.why.presumed && !it.why.cluster_loss) < needed
            && agreed.count(|it| it.why.presumed) > 0;
        let unproven = presumed && agreed.count(|it| it.why.unproven) > 0;
        return Assessment {
            health: sighting.health,
            why: Why {
                description,
                presumed,
                unproven,
                ..sighting.why.clone()
            },
        };
    }

    let has_voted = |site: &str| {
        lost.0
            .iter()
            .chain(&well.0)
            .any(|(voter, _)| *voter == site)
    };
    let silent: Vec<&str> = voters(config, region)
        .filter(|site| !has_voted(site))
        .collect();
    let mut description = format!(
        "{} of the {needed} required sites report the region as lost",
        lost.0.len()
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
    /// `None` during a recovery, because a restored store brings back reports from before the
    /// outage.
    pub(super) fn current_reports(&self) -> Option<&BTreeMap<String, SiteReport>> {
        self.recovery.is_none().then_some(&self.peers.reports)
    }

    /// The new or changed checks that have passed at other connected sites.
    pub fn first_passes(&self) -> BTreeSet<CheckFingerprint> {
        let others = self
            .peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name);
        others
            .flat_map(|(_, report)| &report.first_passes)
            .copied()
            .collect()
    }

    /// Judges a region as a target; `None` if no connected site can measure it. A lost region never
    /// counts as serving.
    pub fn consensus(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<Consensus<'_>> {
        let [failing, serving] = Side::both(config, scope, region, self.current_reports()?);
        let lost = failing.voters(config, region);
        let side = match () {
            () if lost.0.len() >= config.evidence => &lost,
            () if failing.0.len() > serving.0.len() => &failing,
            () => &serving,
        };
        let Sighting { health, why, .. } = side.typical()?;
        Some(Consensus {
            health: *health,
            why,
            sites: side.0.len(),
            is_tied: health.serves() && failing.0.len() == serving.0.len(),
        })
    }

    /// Since when most of the sites that see a region failing have done so. One of them may have
    /// lost its path long ago.
    pub fn failing_since(&self, config: &Config, region: RegionId) -> Option<Timestamp> {
        let [failing, _] = Side::both(config, None, region, self.current_reports()?);
        let mut times = Vec::from_iter(failing.0.iter().map(|(_, sighting)| sighting.since));
        times.sort();
        times.get(times.len() / 2).copied()
    }

    /// Whether at least half of the sites that see a region failing blame the lost writer of such a
    /// database.
    pub fn agree_on_lacked_writer(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
        is_promoted: &dyn Fn(&str) -> bool,
    ) -> bool {
        self.current_reports().is_some_and(|reports| {
            let [failing, _] = Side::both(config, scope, region, reports);
            let blaming =
                failing.count(|it| it.lacked_writers.iter().any(|cluster| is_promoted(cluster)));
            blaming > 0 && 2 * blaming >= failing.0.len()
        })
    }

    /// A sentence that names the sites on each side; `None` if all that can measure the region
    /// agree.
    pub fn disagreement(
        &self,
        config: &Config,
        scope: Option<ScopeId>,
        region: RegionId,
    ) -> Option<String> {
        let [failing, serving] = Side::both(config, scope, region, self.current_reports()?);
        Some(format!(
            "The sites disagree: {} is {} as seen from {}, but {} as seen from {}",
            config.regions.name(region),
            failing.typical()?.health,
            failing.names(),
            serving.typical()?.health,
            serving.names()
        ))
    }
}
