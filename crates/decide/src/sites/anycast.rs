//! What the sites share about anycast: each site's state in its report, and the orders that drain sites.

use pointsman_stored::StateKey;

use super::site_report::SiteReport;
use super::{NOT_YET, Sites};
use crate::anycast::{Cause, SiteOrder};

impl Sites {
    /// Whether the first attempt to reach the store has not ended.
    pub(crate) fn is_connecting(&self) -> bool {
        self.alone() == Some(NOT_YET)
    }

    /// The report of a connected site.
    pub(crate) fn report_of(&self, site: &str) -> Option<&SiteReport> {
        self.peers.reports.get(site)
    }

    /// The newest order for a site that the store has. The leader too acts only on written orders, because a leader
    /// that was replaced unnoticed could drain the last site.
    pub(crate) fn written_order_for(&self, site: &str) -> Option<SiteOrder> {
        self.copy.get(StateKey::SiteDrain(site))
    }

    /// The newest order for a site, written or not.
    pub(crate) fn newest_order_for(&self, site: &str) -> Option<SiteOrder> {
        self.current().get(StateKey::SiteDrain(site))
    }

    pub(crate) fn share_order_for(&mut self, site: &str, order: &SiteOrder) {
        self.share(StateKey::SiteDrain(site), Some(order));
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
