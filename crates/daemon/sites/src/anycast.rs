//! What the sites share about anycast: each site's state in its report.

use super::site_report::SiteReport;
use super::{NOT_YET, Sites};

impl Sites {
    /// Whether the first attempt to reach the store has not ended.
    pub fn is_connecting(&self) -> bool {
        self.alone() == Some(NOT_YET)
    }

    /// The report of a connected site.
    pub fn report_of(&self, site: &str) -> Option<&SiteReport> {
        self.peers.reports.get(site)
    }

    /// The leader site, if its release cannot drain sites.
    pub(super) fn leader_without_site_drains(&self) -> Option<String> {
        self.leader().filter(|leader| {
            self.report_of(leader)
                .is_some_and(|report| report.anycast.is_none())
        })
    }
}
