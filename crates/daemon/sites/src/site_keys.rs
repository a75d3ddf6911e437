//! Applies the keys that are not durable, such as the sites' reports, and looks reports up.

use std::collections::BTreeMap;

use pointsman_base::{Generation, Now, Timestamp};
use pointsman_store_protocol::{Key, Leader};
use serde::de::DeserializeOwned;

use crate::Sites;
use crate::change::SitesChange;
use crate::content::from_json;
use crate::site_report::SiteReport;

impl Sites {
    /// Applies a change of a key that is not durable. `text` is `None` if the key was removed.
    pub fn apply_site_key(&mut self, key: &str, text: Option<&str>, now: Now) -> Vec<SitesChange> {
        match Key::parse(key) {
            Key::Leader => {
                self.leader = text.and_then(from_json::<Leader>).map(|leader| leader.site);
            }
            Key::Report(site) => match text.and_then(from_json) {
                Some(report) => return self.apply_report(site, report),
                None => self.note_disconnected(site, now.wall),
            },
            Key::Applied(site) if site != self.name => {
                set_or_remove(&mut self.peers.applied, site, text);
            }
            Key::Signing(site) => set_or_remove(&mut self.peers.served_keys, site, text),
            Key::Guard => return Vec::from_iter(self.guards.note_change(key, text, now.mono)),
            Key::Outcome => self.outcomes.note_stored(key.to_owned(), text),
            Key::Offers(site) => set_or_remove(&mut self.peers.offers, site, text),
            Key::Tests(site) => self.note_test_results(site, text),
            Key::Clock(site) if site != self.name => {
                return Vec::from_iter(self.apply_clock_reading(site, text, now));
            }
            Key::Answer(site) if site == self.name => return self.take_leader_reply(key, text),
            Key::Order(_) | Key::Answer(_) => {
                let epoch = self.newest_epoch();
                self.orders.note_mailbox_change(key, text, epoch);
            }
            _ => {}
        }

        Vec::new()
    }

    /// Records a site's report, and asks for probes of the regions that the site has just lost.
    fn apply_report(&mut self, site: &str, report: SiteReport) -> Vec<SitesChange> {
        let newly_failed = match self.peers.reports.get(site) {
            Some(previous) if site != self.name => report.regions_failed_since(previous),
            _ => Vec::new(),
        };

        self.peers.tables.insert(site.to_owned(), report.table);
        self.peers.reports.insert(site.to_owned(), report);
        self.peers.disconnected_since.remove(site);

        newly_failed
            .into_iter()
            .map(SitesChange::RegionSuspected)
            .collect()
    }

    /// Records that the store has no readable report of a site.
    pub(super) fn note_disconnected(&mut self, site: &str, now: Timestamp) {
        self.peers.reports.remove(site);
        self.peers
            .disconnected_since
            .entry(site.to_owned())
            .or_insert(now);
    }

    /// The report of a connected site.
    pub fn report_of(&self, site: &str) -> Option<&SiteReport> {
        self.peers.reports.get(site)
    }

    /// Whether a site is connected to the store, which it shows by having a report there.
    pub(super) fn is_connected(&self, site: &str) -> bool {
        self.peers.reports.contains_key(site)
    }

    /// The names and reports of the other connected sites, sorted by name.
    pub(super) fn other_reports(&self) -> impl Iterator<Item = (&str, &SiteReport)> {
        self.peers
            .reports
            .iter()
            .map(|(site, report)| (site.as_str(), report))
            .filter(|(site, _)| *site != self.name)
    }

    /// The reports of all connected sites. `None` during a recovery, because a restored store
    /// brings back reports from before the outage.
    pub(super) fn current_reports(&self) -> Option<&BTreeMap<String, SiteReport>> {
        self.recovery.is_none().then_some(&self.peers.reports)
    }

    /// The table generation in each site's last report.
    pub fn peer_tables(&self) -> BTreeMap<String, Generation> {
        self.peers.tables.clone()
    }

    /// Whether a site reports a different configuration from this site's.
    pub fn has_other_config(&self, site: &str) -> bool {
        self.report_of(site)
            .is_some_and(|report| report.config != self.config_digest)
    }
}

/// Stores a site's parsed value. A value that is missing or unreadable removes the entry.
fn set_or_remove<T: DeserializeOwned>(
    values: &mut BTreeMap<String, T>,
    site: &str,
    text: Option<&str>,
) {
    match text.and_then(from_json) {
        Some(value) => values.insert(site.to_owned(), value),
        None => values.remove(site),
    };
}
