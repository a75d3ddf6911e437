//! Allows a region to have the writer.

use futures_util::future::join;
use pointsman_base::TimeLimit;
use pointsman_etcd_protocol::messages::{Operation, Range, Transaction};
use pointsman_guard::StoredGuards;
use pointsman_workflow::RetryAdvice;

use super::{ClusterGuards, POLL_INTERVAL};
use crate::etcd;
use crate::outcome::{CallResult, not_applied};
use crate::platform::{CallDeadline, Platform};

impl<P: Platform> ClusterGuards<'_, P> {
    /// Removes the bar of the region that is about to get the writer, and waits until its guards
    /// have leases. A guard without a lease would stop the new writer.
    ///
    /// A promotion does this twice, and clients wait during the second time. Passing the first
    /// result as `earlier` saves a round trip then, because the leases are known already.
    pub(crate) async fn open(
        &self,
        region: &str,
        earlier: &StoredGuards,
        until: CallDeadline<P>,
    ) -> CallResult<StoredGuards> {
        if self.agents.guard_store().is_none() {
            return Ok(StoredGuards::default());
        }
        let failed = |why: String| {
            not_applied(
                format!("cannot ask for the guard in {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };

        let (stored, renewed) = join(self.read(region), self.count_renewed(earlier)).await;
        let mut stored = stored.map_err(failed)?;
        if stored.barred.is_some() {
            self.lift(region).await.map_err(failed)?;
        }

        let is_unchanged = stored.guards == earlier.guards && stored.leases == earlier.leases;
        if is_unchanged && stored.barred.is_none() && renewed >= stored.guards.len() {
            return Ok(stored);
        }

        // Any of several guards may be the new writer's. One that has no lease after two of its
        // renewals does not run.
        let two_renewals = TimeLimit::after(self.agents.timer(), stored.longest() / 2);
        loop {
            // After a reboot, etcd still has the lease of the previous guard process. The new
            // process has none yet, and would kill the server as soon as that is promoted.
            let leases = self.count_renewed(&stored).await;
            if leases >= stored.guards.len() || (leases > 0 && two_renewals.over()) {
                return Ok(stored);
            }

            if until.sleep(POLL_INTERVAL).await.is_err() {
                let why = format!(
                    "the guard in {region} has no lease, and would stop the new primary at once"
                );
                return Err(not_applied(why, RetryAdvice::Backoff));
            }
            stored = self.read(region).await.map_err(failed)?;
        }
    }

    /// Removes the bar of a region.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn lift(&self, region: &str) -> Result<(), String> {
        if self.agents.guard_store().is_none() || self.read(region).await?.barred.is_none() {
            return Ok(());
        }

        let bar = Range::key(self.bar_key(region));
        etcd::write(self.agents, Transaction::of([Operation::Delete(bar)])).await?;
        Ok(())
    }
}
