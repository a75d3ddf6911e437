//! The state of the sites and their store, for operators.

use pointsman_base::{Now, RegionId, listed, rounded_span};
use pointsman_config::{Config, Mode, Trigger};
use pointsman_routing::Setup;
use pointsman_store_protocol::StoreUsage;

use super::Sites;
use super::election::trigger_name;
use super::site_report::{Sighting, SiteReport};
use crate::SiteView;
use crate::region_votes::{assess, spare_sites};
use crate::seed_store::summary;

impl Sites {
    /// How much space etcd uses; `None` if that is not known.
    pub fn store_usage(&self) -> Option<StoreUsage> {
        self.usage
    }

    /// Whether the shared store is behind some site's copy, so that the sites wait for one to be
    /// written back.
    pub fn is_recovering(&self) -> bool {
        self.recovery
            .as_ref()
            .is_some_and(|it| it.alarm().is_some())
    }

    /// What the shared store has while the sites are recovering.
    pub fn store_summary(&self, now: Now) -> Option<String> {
        let recovery = self.recovery.as_ref()?;
        if !self.is_recovering() {
            return None;
        }
        Some(summary(&recovery.store, now))
    }

    /// The state of a workflow's triggers, as the leader reports it; `None` if this site leads, or
    /// none does.
    pub fn trigger_elsewhere(&self, workflow: &str) -> Option<(String, String)> {
        let idle = || ("idle".to_owned(), String::new());
        Some(
            self.other_leader()?
                .1
                .triggers
                .get(workflow)
                .cloned()
                .unwrap_or_else(idle),
        )
    }

    /// Why the leader holds workflows; `None` if this site leads, or none does.
    pub fn held_by_leader(&self) -> Option<Vec<String>> {
        Some(self.other_leader()?.1.held.clone())
    }

    fn other_leader(&self) -> Option<(&String, &SiteReport)> {
        if self.leads() {
            return None;
        }
        self.peers.reports.get_key_value(&self.leader()?)
    }

    /// Whether another site leads and cannot run this workflow or trigger.
    pub fn leader_lacks(&self, name: &str) -> bool {
        self.other_leader().is_some_and(|(leader, report)| {
            report.mode != Mode::Act
                || self
                    .peers
                    .offers
                    .get(leader)
                    .is_some_and(|offers| !offers.has(name))
        })
    }

    /// Why the sites keep a trigger from starting, although this site sees its region lost.
    pub fn blocker(&self, setup: &Setup, workflow: &str, trigger: &Trigger) -> Option<String> {
        if !self.leads() && self.other_leader().is_none() {
            return self.passive();
        }

        let name = setup.config.regions.name(trigger.region);
        let scope = setup.fleet.get(workflow).and_then(|it| it.trigger_scope());
        let agreed = assess(&setup.config, scope, trigger.region, &self.peers.reports);
        if !trigger.turns.contains(&agreed.health) {
            return Some(format!(
                "too few sites agree on the loss; together they see {name} {}: {}",
                agreed.health, agreed.why
            ));
        }

        let (leader, report) = self.other_leader()?;

        // Leaders of release 0.1 do not say what they can run.
        let is_idle = report.config != self.digest && !report.triggers.contains_key(workflow);
        (is_idle || self.leader_lacks(&trigger_name(workflow, name))).then(|| {
            format!(
                "{leader} is the leader, and its configuration does not start {workflow} for \
                 {name}: reload or stop that site"
            )
        })
    }

    /// Whether this site is the one that notifies the channels of a stalled trigger.
    pub fn is_first_to_report_stall(&self, trigger: &str) -> bool {
        let mut before = self.peers.reports.range(..self.name.clone());
        self.alone().is_some()
            || !before.any(|(_, report)| report.stalled.iter().any(|stalled| stalled == trigger))
    }

    /// The other sites that serve DNS, and are known not to be connected to the store.
    pub fn disconnected<'a>(&self, config: &'a Config) -> Vec<&'a String> {
        let others = config
            .sites
            .iter()
            .filter(|site| **site != self.name && !config.observers.contains(site));
        others
            .filter(|site| self.cut_off().is_none() && !self.peers.reports.contains_key(*site))
            .collect()
    }

    /// Why the sites that are connected now could not agree on the loss of a region; `None` if they
    /// could.
    pub fn lacks_voters(&self, config: &Config, region: RegionId) -> Option<String> {
        let spare = spare_sites(config, region)?;
        if self.cut_off().is_some() {
            return None;
        }

        let outside = config
            .sites
            .iter()
            .filter(|site| config.site_regions.get(*site) != Some(&region));
        let is_absent = |site: &&String| match self.peers.reports.get(*site) {
            Some(report) => report.blind.is_some() || self.reaches_only(config, report, region),
            None => **site != self.name,
        };
        let absent: Vec<&String> = outside.filter(is_absent).collect();
        (absent.len() > spare).then(|| {
            let name = config.regions.name(region);
            let needed = config.evidence;
            format!(
                "the loss of {name} would start nothing: {needed} sites outside it must agree, and \
                 too few are left (disconnected, blind, or cut off from the other regions: {})",
                listed(&absent)
            )
        })
    }

    /// Whether a site is cut off from all regions but this one. Without anchors, it could not tell
    /// the loss of this region from that of its own uplink, and would abstain.
    fn reaches_only(&self, config: &Config, report: &SiteReport, region: RegionId) -> bool {
        let others = || config.regions.ids().filter(|other| *other != region);
        config.self_check.is_none()
            && others().all(|other| report.hears_nothing_from(config.regions.name(other)))
            // The outage of all possible targets has a finding of its own.
            && others().any(|other| self.consensus(config, None, other).is_some_and(|it| it.health.serves()))
    }

    /// How a site's clock differs from this site's; `None` if it does not.
    pub(super) fn skew_text(&self, site: &str) -> Option<String> {
        let skew = self.clocks.skew(site)?;
        let span = std::time::Duration::from_secs(skew.unsigned_abs().as_secs_f64().round() as u64);
        let direction = if skew.is_negative() {
            "behind"
        } else {
            "ahead of"
        };
        Some(format!(
            "its clock is {} {direction} that of {}",
            rounded_span(span),
            self.name
        ))
    }

    /// The state of all sites. `own`: the current report of this one.
    pub fn views(&self, config: &Config, own: &SiteReport) -> Vec<SiteView> {
        let leader = self.leader();
        let view = |name: &String| {
            let here = *name == self.name;
            let report = if here {
                Some(own)
            } else {
                self.peers.reports.get(name)
            };
            let region = config
                .site_regions
                .get(name)
                .map(|region| config.regions.name(*region).to_string());
            let same_config = report.is_none_or(|report| report.config == own.config);
            let mut differs = Vec::from_iter(self.skew_text(name));
            if !same_config {
                differs.push("it has a different configuration".to_owned());
            }

            for (service, regions) in report.iter().flat_map(|report| &report.unable) {
                differs.push(format!(
                    "it cannot follow the dial of {service} to {}",
                    listed(regions)
                ));
            }

            if report.is_some_and(|it| !it.reads_part_drains)
                && self.stored_drains().next().is_some()
            {
                differs.push(
                    "its release ignores the drains of addresses and single services".to_owned(),
                );
            }

            if !here && let Some(report) = report {
                for (service, answers) in &report.answers {
                    if own.answers.get(service).is_some_and(|here| here != answers) {
                        let answers = if answers.is_empty() {
                            "no region"
                        } else {
                            answers
                        };
                        differs.push(format!("it answers {service} with {answers}"));
                    }
                }
                for (region, Sighting { health, .. }) in &report.regions {
                    if own
                        .regions
                        .get(region)
                        .is_some_and(|here| here.health != *health)
                    {
                        differs.push(format!("it sees {region} {health}"));
                    }
                }
            }

            SiteView {
                name: name.clone(),
                here,
                leads: leader.as_ref() == Some(name),
                region,
                connected: report.is_some() && (!here || self.alone().is_none()),
                away_since: if here {
                    None
                } else {
                    self.peers.away.get(name).copied()
                },
                serving: report.is_some_and(|report| report.serving),
                is_witness: config.observers.contains(name),
                anycast: report.and_then(|report| report.anycast),
                version: report.map(|report| report.version.clone()),
                config: report.map(|report| report.config.clone()),
                same_config,
                table: report.map(|report| report.table),
                blind: report.and_then(|report| report.blind.clone()),
                clock_offset_ms: self
                    .clocks
                    .offset(name)
                    .and_then(|offset| offset.as_millis().try_into().ok()),
                copy: self.describe_copy(config, name),
                differs,
            }
        };

        config.sites.iter().map(view).collect()
    }
}
