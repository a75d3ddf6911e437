//! What this site publishes about itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Generation, Now};
use pointsman_config::Config;
use pointsman_health_tracker::CheckFingerprint;
use pointsman_store_protocol::{Changes, Head};

use super::content::{read, text};
use crate::DatabaseRoles;

use super::site_report::{Sighting, SiteReport};
use super::{CLOCKS, Sites};
use crate::change::{LocalWrite, SitesChange, local_write};
use crate::{AdviceCause, PoolReport, ScopeSightings};

/// Maximum number of services, and of triggers, that a report lists.
pub const LISTED_MAX: usize = 100;
/// How often a report is sent that differs only in the number of the table or in the text of a
/// reason.
const DETAILS_EVERY: Duration = Duration::from_secs(10);

/// What the rest of the daemon knows about this site.
#[derive(Debug)]
pub struct LocalFacts {
    /// The number of its table.
    pub table: Generation,
    /// Whether it serves DNS.
    pub serving: bool,
    /// Why it is blind; `None` if it is not.
    pub blind: Option<String>,
    /// How it sees each region.
    pub regions: BTreeMap<String, Sighting>,
    /// How it sees the scopes.
    pub scopes: ScopeSightings,
    /// How it sees each database.
    pub databases: DatabaseRoles,
    /// New or changed checks that have passed.
    pub first_passes: Vec<CheckFingerprint>,
    /// It cannot reach a region that a failover or a fence needs, and another site can.
    pub misses_target: bool,
    /// The regions that it answers for its services, as text.
    pub answers: BTreeMap<String, String>,
    /// At the leader: the state and description of each workflow's triggers.
    pub triggers: BTreeMap<String, (String, String)>,
    /// At the leader: why workflows are held.
    pub held: Vec<String>,
    /// The digest of its revocations.
    pub access_digest: u64,
    /// The cause of its advice to BGP speakers.
    pub anycast: AdviceCause,
    /// Its triggers that wait to start.
    pub waiting: Vec<String>,
    /// Its triggers whose failover has stalled.
    pub stalled: Vec<String>,
    /// Its spill.
    pub spill: Vec<PoolReport>,
    /// This process may still have to hand everything back to its predecessor.
    pub is_successor: bool,
    /// This process was asked to stop.
    pub is_stopping: bool,
}

impl Sites {
    /// What this site says about itself.
    pub fn report(&self, config: &Config, facts: LocalFacts) -> SiteReport {
        let unable = self.unable.iter().take(LISTED_MAX);
        let handicap = if self.is_retiring(config, &facts) {
            None
        } else {
            self.handicap(config, &facts)
        };
        SiteReport {
            handicap,
            eligible: handicap.is_some_and(|it| !it.is_impaired()),
            due: self.contested_triggers(&facts),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: self.digest.clone(),
            mode: config.mode,
            table: facts.table,
            serving: facts.serving,
            blind: facts.blind,
            regions: facts.regions,
            scopes: facts.scopes,
            databases: facts.databases,
            first_passes: facts.first_passes,
            answers: facts.answers,
            triggers: facts.triggers,
            held: facts.held,
            reads_set_keys: true,
            reads_parallel_returns: true,
            reads_strict_orders: true,
            reports_keys: true,
            reads_part_drains: true,
            knows_heartbeats: true,
            runs_evacuations: true,
            knows_cloud_services: true,
            access_digest: Some(facts.access_digest),
            unshared_access: self.unshared_access.clone().unwrap_or_default(),
            anycast: Some(facts.anycast),
            stalled: facts.stalled,
            unable: unable
                .map(|(service, regions)| (service.clone(), regions.clone()))
                .collect(),
            spill: facts.spill,
            copy: self
                .recovery
                .as_ref()
                .and_then(|recovery| recovery.report().cloned()),
        }
    }

    /// Notices a step of this site's clock, and stores new measurements.
    #[must_use]
    pub fn watch_clock(&mut self, now: Now) -> Vec<LocalWrite> {
        let step = self.clocks.step(now);
        let mut writes = Vec::from_iter(
            self.clocks
                .take_changed()
                .map(|offsets| local_write(CLOCKS, Some(offsets))),
        );
        if step.is_some_and(|step| self.orders.shift(step)) {
            writes.push(self.keep_owed());
        }

        writes
    }

    pub(super) fn hear_clock(
        &mut self,
        site: &str,
        reading: Option<&str>,
        now: Now,
    ) -> Option<SitesChange> {
        let is_new_skew = self.clocks.hear(site, read(reading?)?, now);
        let skew = self.skew_text(site)?;
        if !is_new_skew {
            return None;
        }
        Some(SitesChange::ClockSkew(format!(
            "{site}: {skew}; check the time synchronisation of both sites"
        )))
    }

    /// The spill of the other connected sites; `None` if this site cannot use the store.
    pub fn peer_pools(&self) -> Option<Vec<(&str, &PoolReport)>> {
        let others = self
            .peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name);
        let pools = others
            .flat_map(|(site, report)| report.spill.iter().map(move |pool| (site.as_str(), pool)));
        self.cut_off().is_none().then(|| pools.collect())
    }

    /// A restored store has old reports, whose keeps must not be copied. `tables`: of the reports
    /// seen before.
    pub fn drop_outdated_spill(&mut self, tables: BTreeMap<String, Generation>) {
        for (site, table) in tables {
            if let Some(report) = self
                .peers
                .reports
                .get_mut(&site)
                .filter(|report| report.table < table)
            {
                report.spill.clear();
                self.peers.tables.insert(site, table);
            }
        }
    }

    /// The keys of this site's own that must be written now. `served`: the newest write whose
    /// updates are served.
    pub fn take_own(&mut self, report: SiteReport, served: Option<Head>, now: Now) -> Changes {
        if self.alone().is_some() {
            return Changes::new();
        }

        let mut own = std::mem::take(&mut self.own);
        let mut put =
            |kind: &str, value: String| own.push((format!("{kind}/{}", self.name), Some(value)));
        if self.last_report.is_none() {
            put("offers", text(&self.offers));
            put("signing", text(&self.served_keys));
        }

        if let Some(tests) = self.tests.as_ref().filter(|own| {
            self.peers
                .tests
                .get(&self.name)
                .is_none_or(|sent| !Arc::ptr_eq(sent, own))
        }) {
            put("tests", tests.to_string());
            self.peers
                .tests
                .insert(self.name.clone(), Arc::clone(tests));
        }

        if let Some(reading) = self.clocks.publish(now) {
            put("clocks", text(&reading));
        }

        let is_news = self.last_report.as_ref().is_none_or(|(last_report, at)| {
            last_report.facts() != report.facts()
                || (*last_report != report && now.mono.since(*at) >= DETAILS_EVERY)
        });
        if is_news {
            put("sites", text(&report));
            self.last_report = Some((report, now.mono));
        }

        let head = served.unwrap_or_default();
        if !self.leads()
            && self.recovery.is_none()
            && self.peers.applied.insert(self.name.clone(), head) != Some(head)
        {
            put("applied", text(&head));
        }

        own
    }
}

impl SiteReport {
    /// The report without details that change with each probe.
    fn facts(&self) -> Self {
        let mut facts = Self {
            table: Generation(0),
            ..self.clone()
        };
        for sighting in facts.regions.values_mut() {
            sighting.why.description.clear();
        }
        facts
    }
}
