//! Tells from the remaining time of a lease whether its guard still renews it.

use std::time::Duration;

use pointsman_etcd_protocol::EtcdRequest;
use pointsman_guard::StoredGuards;

use super::ClusterGuards;
use crate::etcd;
use crate::platform::Platform;

/// A guard renews its lease every second, and etcd rounds the remaining time down to seconds. The
/// rest is for a slow link.
const RENEWED_WITHIN: Duration = Duration::from_secs(4);

impl<P: Platform> ClusterGuards<'_, P> {
    /// Whether a guard reports a primary that serves, and has just renewed its lease. After a power
    /// cut, the same report stays in etcd until the lease ends.
    pub(super) async fn reports_working_primary(&self, stored: &StoredGuards) -> bool {
        for (name, guard) in &stored.guards {
            if let Some(report) = stored.reports.get(name)
                && report.report.has_working_primary()
                && let Some(left) = self.time_left(report.lease).await
                && left + RENEWED_WITHIN >= Duration::from_secs(guard.lease)
            {
                return true;
            }
        }
        false
    }

    /// Whether there are leases, and all of their guards have ceased to renew them.
    pub(super) async fn are_silent(&self, stored: &StoredGuards) -> bool {
        !stored.leases.is_empty() && self.count_renewed(stored).await == 0
    }

    /// The number of leases whose guards are not known to have ceased to renew them.
    pub(super) async fn count_renewed(&self, stored: &StoredGuards) -> usize {
        let mut renewed = 0;
        for (name, lease) in &stored.leases {
            if !self.is_silent(stored, name, lease).await {
                renewed += 1;
            }
        }
        renewed
    }

    /// Whether a guard's lease has less time left than it ever has between two renewals.
    async fn is_silent(&self, stored: &StoredGuards, name: &str, lease: &str) -> bool {
        let (Some(guard), Ok(lease)) = (stored.guards.get(name), lease.parse()) else {
            return false;
        };

        // Guards of earlier releases renew four times per lease. etcd rounds the time down.
        let length = Duration::from_secs(guard.lease);
        let usual_min = (length - length / 4).saturating_sub(Duration::from_secs(1));
        let time_left = self.time_left(lease).await;
        time_left.is_some_and(|left| left < usual_min)
    }

    /// `None` if etcd does not answer, or does not know the lease.
    async fn time_left(&self, lease: i64) -> Option<Duration> {
        let answer = etcd::ask(self.agents, EtcdRequest::TimeToLive(lease)).await;
        answer.ok()?.time_left().ok()
    }
}
