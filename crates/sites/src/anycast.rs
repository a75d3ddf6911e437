//! What the sites share about anycast: each site's state in its report.

use super::site_report::SiteReport;
use super::{NOT_YET, Sites};
use crate::Cause;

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
        self.leader().filter(|leader| self.report_of(leader).is_some_and(|report| report.anycast.is_none()))
    }

    /// Whether another site could lead after this one has stopped.
    pub(super) fn has_heir(&self) -> bool {
        let mut others = self.peers.reports.iter().filter(|(site, _)| **site != self.name);
        others.any(|(_, report)| report.eligible && report.anycast != Some(Cause::Stopping))
    }
}
