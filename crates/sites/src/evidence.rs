//! Combines the sites' views of a region, so that one site's broken network path does not start a workflow.

use std::collections::BTreeMap;

use pointsman_base::{Health, RegionId, listed};
use pointsman_config::Config;
use pointsman_region::{Assessment, Why};

use super::site_report::{Sighting, SiteReport};

/// How many sites vote on a region, and how many of them must agree.
pub(super) fn needed(config: &Config, region: RegionId) -> (usize, usize) {
    let outside = config.sites.iter().filter(|site| config.site_regions.get(*site) != Some(&region)).count();
    (outside, config.evidence)
}

/// How many of the sites outside a region can be lost before its loss no longer starts a workflow; `None` if they are
/// too few already.
pub fn spare_sites(config: &Config, region: RegionId) -> Option<usize> {
    let (outside, needed) = needed(config, region);
    outside.checked_sub(needed)
}

/// The health of a region that enough sites agree on; unknown if there are not enough.
pub(super) fn assess(
    config: &Config,
    region: RegionId,
    reports: &BTreeMap<String, SiteReport>,
) -> Assessment {
    let name = &**config.regions.name(region);
    let (outside, needed) = needed(config, region);
    let needed = needed.min(outside).max(1);
    let says = |site: &String| {
        let report = reports.get(site).filter(|report| report.blind.is_none())?;
        report.regions.get(name).filter(|sighting| sighting.sure)
    };
    let voters = config.sites.iter().filter(|site| config.site_regions.get(*site) != Some(&region));
    let voters: Vec<(&String, Option<&Sighting>)> = voters.map(|site| (site, says(site))).collect();
    let those = |is: fn(Health) -> bool| -> Vec<(&String, &Sighting)> {
        let each = voters.iter().filter_map(|(site, sighting)| Some((*site, (*sighting)?)));
        each.filter(|(_, sighting)| is(sighting.health)).collect()
    };
    let (lost, well) = (those(Health::is_bad), those(Health::serves));
    for agreed in [&lost, &well] {
        if agreed.len() < needed {
            continue;
        }
        let count = |health: Health| agreed.iter().filter(|(_, sighting)| sighting.health == health).count();
        let most = agreed.iter().max_by_key(|(_, sighting)| (count(sighting.health), sighting.health));
        let Some((_, sighting)) = most else { continue };
        let sites: Vec<&str> = agreed.iter().map(|(site, _)| site.as_str()).collect();
        let description = match config.sites.len() {
            1 => sighting.why.description.clone(),
            _ => format!("{} (seen by {})", sighting.why.description, listed(&sites)),
        };
        return Assessment { health: sighting.health, why: Why { description, ..sighting.why.clone() } };
    }
    let silent = voters.iter().filter(|(_, sighting)| sighting.is_none());
    let silent: Vec<&str> = silent.map(|(site, _)| site.as_str()).collect();
    let mut description = format!("{} of the {needed} required sites report the region as lost", lost.len());
    if !silent.is_empty() {
        description.push_str(&format!("; no report from {}", listed(&silent)));
    }
    Assessment { health: Health::Unknown, why: Why { description, ..Why::default() } }
}
