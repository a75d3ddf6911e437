//! Builds this site's report, and decides when this site's own keys are written.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Generation, Mono, Now, Timestamp};
use pointsman_config::Config;
use pointsman_health_tracker::CheckFingerprint;
use pointsman_store_protocol::{Changes, Head, Key};

use crate::content::to_json;
use crate::site_report::{DatabaseRoles, LastWrites, ScopeSightings, Sighting, SiteReport};
use crate::{AdviceCause, PoolReport, Sites};

/// Maximum number of services, and of triggers, that a report lists.
pub const LISTED_MAX: usize = 100;
/// How often a report is sent that differs only in the table generation or in the text of a reason.
const DETAILS_INTERVAL: Duration = Duration::from_secs(10);

/// What the rest of the daemon knows about this site.
#[derive(Debug)]
pub struct LocalFacts {
    /// The generation of its table.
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
    /// The databases whose writer has been gone for their `failover_after`, each with its region.
    pub lost_writers: BTreeMap<String, String>,
    /// The databases whose writer it no longer sees accept writes.
    pub last_writes: LastWrites,
    /// New or changed checks that have passed.
    pub first_passes: Vec<CheckFingerprint>,
    /// It cannot reach a region that a failover or a fence needs, and another site can.
    pub misses_target: bool,
    /// It is in the region of a writer with a fast fence.
    pub is_beside_writer: bool,
    /// For each service, the regions in its DNS answers, as text.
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
    /// When the certificates in its own files expire, by their holders; `None` until it knows.
    pub certificates: Option<BTreeMap<String, Timestamp>>,
    /// This process was started by an upgrade, and the old process may still have to resume.
    pub is_successor: bool,
    /// This process was asked to stop.
    pub is_stopping: bool,
}

/// The report that this site has sent last.
#[derive(Debug)]
pub(super) struct SentReport {
    report: SiteReport,
    sent_at: Mono,
}

impl Sites {
    /// Builds this site's report.
    pub fn report(&self, config: &Config, facts: LocalFacts) -> SiteReport {
        // Without a handicap, the other sites do not count this site as a candidate for leader.
        let handicap = if self.is_retiring(config, &facts) {
            None
        } else {
            self.handicap(config, &facts)
        };
        let unfollowed_dials = self
            .unfollowed_dials
            .iter()
            .take(LISTED_MAX)
            .map(|(service, regions)| (service.clone(), regions.clone()))
            .collect();

        SiteReport {
            handicap,
            eligible: handicap.is_some_and(|handicap| !handicap.is_impaired()),
            contested_triggers: self.contested_triggers(&facts),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: self.config_digest.clone(),
            mode: config.mode,
            table: facts.table,
            serving: facts.serving,
            blind: facts.blind,
            regions: facts.regions,
            scopes: facts.scopes,
            databases: facts.databases,
            lost_writers: facts.lost_writers,
            last_writes: facts.last_writes,
            first_passes: facts.first_passes,
            answers: facts.answers,
            triggers: facts.triggers,
            held: facts.held,
            joined_at: self.joined_at,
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
            unfollowed_dials,
            spill: facts.spill,
            certificates: facts.certificates,
            copy: self.local_copy_report().cloned(),
        }
    }

    /// The other sites that report when their certificates expire, each with those times.
    pub fn peer_certificates(&self) -> impl Iterator<Item = (&str, &BTreeMap<String, Timestamp>)> {
        self.other_reports()
            .filter_map(|(site, report)| Some((site, report.certificates.as_ref()?)))
    }

    /// The spill of the other connected sites; `None` if this site cannot use the store.
    pub fn peer_pools(&self) -> Option<Vec<(&str, &PoolReport)>> {
        if self.cut_off().is_some() {
            return None;
        }

        let mut pools = Vec::new();
        for (site, report) in self.other_reports() {
            pools.extend(report.spill.iter().map(|pool| (site, pool)));
        }
        Some(pools)
    }

    /// Removes the spill from reports that are older than ones which this site has already seen. A
    /// restored store brings back such reports, and their keeps must not be copied.
    ///
    /// `tables` is the result of [`Self::peer_tables`] from before the store was read again.
    pub fn drop_outdated_spill(&mut self, tables: BTreeMap<String, Generation>) {
        for (site, last_seen) in tables {
            if let Some(report) = self.peers.reports.get_mut(&site)
                && report.table < last_seen
            {
                report.spill.clear();
                self.peers.tables.insert(site, last_seen);
            }
        }
    }

    /// Takes the changes of this site's own keys that must be written now. `served` is the newest
    /// write whose dynamic updates this site serves. Without `report`, the last one stays.
    pub fn take_site_writes(
        &mut self,
        report: Option<SiteReport>,
        served: Option<Head>,
        now: Now,
    ) -> Changes {
        if self.alone().is_some() {
            return Changes::new();
        }

        // `last_report` is reset by a new connection and by a reload.
        if self.last_report.is_none() && report.is_some() {
            self.publish_site_key("offers", to_json(&self.offers));
            self.publish_site_key("signing", to_json(&self.served_keys));
        }

        self.publish_changed_tests();

        if let Some(reading) = self.clocks.take_due_reading(now) {
            self.publish_site_key("clocks", to_json(&reading));
        }

        if let Some(report) = report
            && self.is_report_due(&report, now.mono)
        {
            self.publish_site_key("sites", to_json(&report));
            self.last_report = Some(SentReport {
                report,
                sent_at: now.mono,
            });
        }

        if !self.leads() && self.recovery.is_none() {
            let head = served.unwrap_or_default();
            let previous = self.peers.applied.insert(self.name.clone(), head);
            if previous != Some(head) {
                self.publish_site_key("applied", to_json(&head));
            }
        }

        std::mem::take(&mut self.site_writes)
    }

    /// Queues a value for this site's key `KIND/SITE`.
    pub(super) fn publish_site_key(&mut self, kind: &str, text: String) {
        let key = format!("{kind}/{}", self.name);
        debug_assert!(
            Key::written_by_observer(&self.name).contains(&key),
            "etcd denies a witness the key {key}"
        );

        self.site_writes.push((key, Some(text)));
    }

    /// A changed report is sent at once, unless only its details have changed.
    fn is_report_due(&self, report: &SiteReport, now: Mono) -> bool {
        let Some(last) = &self.last_report else {
            return true;
        };
        if last.report.without_details() != report.without_details() {
            return true;
        }
        last.report != *report && now.since(last.sent_at) >= DETAILS_INTERVAL
    }
}

impl SiteReport {
    /// The report without the details that change with each probe.
    fn without_details(&self) -> Self {
        let mut report = Self {
            table: Generation(0),
            ..self.clone()
        };
        for sighting in report.regions.values_mut() {
            sighting.why.description.clear();
        }
        report
    }
}
