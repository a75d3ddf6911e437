//! Describes the sites for operators: their state, and why they keep a workflow from starting.

use pointsman_base::{RegionId, listed};
use pointsman_config::{Config, Mode, Trigger};
use pointsman_routing::Setup;

use crate::election::trigger_name;
use crate::region_votes::{assess, configured_voters, spare_sites};
use crate::{SiteReport, SiteView, Sites};

impl Sites {
    /// The state and description of a workflow's triggers, as the leader reports them; `None` if
    /// this site leads, or none does.
    pub fn leader_trigger_state(&self, workflow: &str) -> Option<(String, String)> {
        let (_, report) = self.other_leader()?;
        Some(match report.triggers.get(workflow) {
            Some(reported) => reported.clone(),
            None => ("idle".to_owned(), String::new()),
        })
    }

    /// Why the leader holds workflows; `None` if this site leads, or none does.
    pub fn held_by_leader(&self) -> Option<Vec<String>> {
        let (_, report) = self.other_leader()?;
        Some(report.held.clone())
    }

    /// The leader's name and report, if another site leads.
    fn other_leader(&self) -> Option<(&String, &SiteReport)> {
        if self.leads() {
            return None;
        }
        self.peers.reports.get_key_value(&self.leader()?)
    }

    /// Whether another site leads and cannot run this workflow or trigger.
    pub fn leader_lacks(&self, name: &str) -> bool {
        let Some((leader, report)) = self.other_leader() else {
            return false;
        };

        let offers = self.peers.offers.get(leader);
        report.mode != Mode::Act || offers.is_some_and(|offers| !offers.has(name))
    }

    /// Why the sites keep a trigger from starting, although this site sees its region lost.
    pub fn blocker(&self, setup: &Setup, workflow: &str, trigger: &Trigger) -> Option<String> {
        let has_leader = self.leads() || self.other_leader().is_some();
        if !has_leader {
            return self.passive_reason();
        }

        let region = setup.config.regions.name(trigger.region);
        let scope = setup
            .fleet
            .get(workflow)
            .and_then(|member| member.trigger_scope());
        let agreed = assess(&setup.config, scope, trigger.region, &self.peers.reports);
        if !trigger.turns.contains(&agreed.health) {
            return Some(format!(
                "too few sites agree on the loss; together they see {region} {}: {}",
                agreed.health, agreed.why
            ));
        }

        // A leader of release 0.1 does not publish what it can run. Assume that it lacks the
        // trigger if its configuration differs, and it reports no trigger of this workflow.
        let (leader, report) = self.other_leader()?;
        let seems_to_lack_trigger =
            report.config != self.config_digest && !report.triggers.contains_key(workflow);
        if seems_to_lack_trigger || self.leader_lacks(&trigger_name(workflow, region)) {
            return Some(format!(
                "{leader} is the leader, and its configuration does not start {workflow} for \
                 {region}: reload or stop that site"
            ));
        }

        None
    }

    /// Whether this site notifies the channels of a stalled trigger. Of the connected sites that
    /// see the stall, only the one whose name sorts first does.
    pub fn is_first_to_report_stall(&self, trigger: &str) -> bool {
        if self.alone().is_some() {
            return true;
        }

        let earlier_sites = self.peers.reports.range(..self.name.clone());
        !earlier_sites
            .flat_map(|(_, report)| &report.stalled)
            .any(|stalled| stalled == trigger)
    }

    /// The other sites that serve DNS, and are known not to be connected to the store.
    pub fn disconnected<'a>(&self, config: &'a Config) -> Vec<&'a String> {
        // A site that cannot use the store does not know which other sites can.
        if self.cut_off().is_some() {
            return Vec::new();
        }

        config
            .sites
            .iter()
            .filter(|site| **site != self.name && !config.observers.contains(site))
            .filter(|site| !self.is_connected(site))
            .collect()
    }

    /// Why the sites that are connected now could not agree on the loss of a region; `None` if they
    /// could.
    pub fn voter_shortage(&self, config: &Config, region: RegionId) -> Option<String> {
        let spare = spare_sites(config, region)?;
        if self.cut_off().is_some() {
            return None;
        }

        let absent: Vec<&str> = configured_voters(config, region)
            .filter(|site| self.would_abstain(config, site, region))
            .collect();
        if absent.len() <= spare {
            return None;
        }

        let name = config.regions.name(region);
        let needed = config.evidence;
        Some(format!(
            "the loss of {name} would start nothing: {needed} sites outside it must agree, and too \
             few are left (disconnected, blind, or cut off from the other regions: {})",
            listed(&absent)
        ))
    }

    /// Whether a site could not vote if the region were lost now.
    fn would_abstain(&self, config: &Config, site: &str, region: RegionId) -> bool {
        let Some(report) = self.report_of(site) else {
            return site != self.name;
        };
        if report.blind.is_some() {
            return true;
        }

        // Without anchors, a site that reaches only this region could not tell the loss of the
        // region from the loss of its own uplink.
        config.self_check.is_none() && self.reaches_only(config, report, region)
    }

    /// Whether the site with this report is cut off from all regions except `region`.
    fn reaches_only(&self, config: &Config, report: &SiteReport, region: RegionId) -> bool {
        let other_regions = || config.regions.ids().filter(|other| *other != region);
        if !other_regions().all(|other| report.gets_no_response_from(config.regions.name(other))) {
            return false;
        }

        // If no other region serves, the site is not cut off: all possible targets are down, which
        // is reported separately.
        other_regions()
            .filter_map(|other| self.consensus(config, None, other))
            .any(|consensus| consensus.health.serves())
    }

    /// The state of all configured sites. `local` is the current report of this site.
    pub fn views(&self, config: &Config, local: &SiteReport) -> Vec<SiteView> {
        let leader = self.leader();
        config
            .sites
            .iter()
            .map(|site| self.site_view(config, site, local, leader.as_ref()))
            .collect()
    }

    fn site_view(
        &self,
        config: &Config,
        site: &String,
        local: &SiteReport,
        leader: Option<&String>,
    ) -> SiteView {
        let here = *site == self.name;
        let report = if here {
            Some(local)
        } else {
            self.report_of(site)
        };
        let connected = if here {
            self.alone().is_none()
        } else {
            report.is_some()
        };
        let away_since = if here {
            None
        } else {
            self.peers.disconnected_since.get(site).copied()
        };
        let region = config.site_regions.get(site);
        let clock_offset = self.clocks.offset(site);

        let mut differs = Vec::from_iter(self.describe_skew(site));
        if let Some(report) = report {
            differs.extend(self.setup_differences(report, local));
            if !here {
                differs.extend(observation_differences(report, local));
            }
        }

        SiteView {
            name: site.clone(),
            here,
            leads: leader == Some(site),
            region: region.map(|region| config.regions.name(*region).to_string()),
            connected,
            away_since,
            serving: report.is_some_and(|report| report.serving),
            is_witness: config.observers.contains(site),
            anycast: report.and_then(|report| report.anycast),
            version: report.map(|report| report.version.clone()),
            config: report.map(|report| report.config.clone()),
            same_config: report.is_none_or(|report| report.config == local.config),
            table: report.map(|report| report.table),
            blind: report.and_then(|report| report.blind.clone()),
            clock_offset_ms: clock_offset.and_then(|offset| offset.as_millis().try_into().ok()),
            copy: self.describe_copy(config, site),
            differs,
        }
    }

    /// The differences that a site's configuration or release causes.
    fn setup_differences(&self, report: &SiteReport, local: &SiteReport) -> Vec<String> {
        let mut differences = Vec::new();
        if report.config != local.config {
            differences.push("it has a different configuration".to_owned());
        }

        for (service, regions) in &report.unfollowed_dials {
            differences.push(format!(
                "it cannot follow the dial of {service} to {}",
                listed(regions)
            ));
        }

        if !report.reads_part_drains && self.stored_drains().next().is_some() {
            differences
                .push("its release ignores the drains of addresses and single services".to_owned());
        }
        differences
    }
}

/// How another site's DNS answers and its view of the regions differ from this site's.
fn observation_differences(report: &SiteReport, local: &SiteReport) -> Vec<String> {
    let mut differences = Vec::new();
    for (service, answers) in &report.answers {
        if let Some(local_answers) = local.answers.get(service)
            && local_answers != answers
        {
            let answers = if answers.is_empty() {
                "no region"
            } else {
                answers
            };
            differences.push(format!("it answers {service} with {answers}"));
        }
    }

    for (region, sighting) in &report.regions {
        let health = sighting.health;
        if let Some(local_sighting) = local.regions.get(region)
            && local_sighting.health != health
        {
            differences.push(format!("it sees {region} {health}"));
        }
    }
    differences
}
