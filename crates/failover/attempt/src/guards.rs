//! The promotion's side of guards: ensures that an unreachable writer has been stopped.
//!
//! A *bar* is a key in etcd that forbids a region to have the writer. A promotion writes the bar of
//! the old writer's region and waits for its guards (`closing`), and removes the bar of the new
//! writer's region (`opening`). Last of all it changes the record that names the writer (`record`).

mod absent_standbys;
mod closing;
mod leases;
mod opening;
mod positions;
mod readiness;
mod record;
mod voiding;

use std::time::Duration;

use pointsman_etcd_protocol::below;
use pointsman_guard::{ALLOWED, BARRED, Bar, StoredGuards, VOIDED};
use pointsman_promotion::RegionGuards;
use pointsman_store_protocol::guards::{FORCED, POSITIONS, STAND_DOWN, of_cluster, of_region};
use pointsman_workflow::DatabaseOp;

pub(crate) use self::closing::{Closure, SeenGuards};
pub(crate) use self::positions::guarded_logs;
pub(crate) use self::record::SeenRecord;
use crate::etcd;
use crate::platform::{GuardStore, Platform};

/// How often to check whether a lease has expired.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The guards of one database, as a site reaches them through etcd.
pub struct ClusterGuards<'a, P> {
    agents: &'a P,
    cluster: &'a str,
}

impl<'a, P: Platform> ClusterGuards<'a, P> {
    /// If the platform has no store, there are no guards.
    pub fn new(agents: &'a P, cluster: &'a str) -> Self {
        Self { agents, cluster }
    }

    /// Whether etcd has anything about guards of the cluster.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn exist(&self) -> Result<bool, String> {
        let Some(store) = self.agents.guard_store() else {
            return Ok(false);
        };
        let prefix = of_cluster(&store.settings().prefix, self.cluster);
        let found = etcd::read(self.agents, below(&prefix)).await?;

        // Clusters without guards get rebuilt bars too, and a position outlasts its guard.
        let proves_guards = |(key, text): (&str, &str)| {
            let within_region = key.strip_prefix(&prefix).and_then(|it| it.split_once('/'));
            match within_region.map_or("", |(_, rest)| rest) {
                BARRED => !Bar::read(text, 0).rebuilt,
                ALLOWED | STAND_DOWN | VOIDED => false,
                other => !other.starts_with(POSITIONS),
            }
        };
        Ok(found
            .pairs
            .iter()
            .filter_map(|pair| pair.texts())
            .any(proves_guards))
    }

    /// What the rules of a promotion need to know about the guards of a region. If etcd does not
    /// answer, the region counts as unguarded.
    pub(crate) async fn of_region(&self, op: &DatabaseOp, region: &str) -> RegionGuards {
        let stored = self.read(region).await.unwrap_or_default();
        self.judge(op, region, &stored).await
    }

    /// The same for keys that were just read.
    pub(crate) async fn judge(
        &self,
        op: &DatabaseOp,
        region: &str,
        stored: &StoredGuards,
    ) -> RegionGuards {
        let lease_length = is_every_server_guarded(op, region, stored).then(|| stored.longest());

        let does_application_work = op.context.working_region.as_deref() == Some(region);
        let has_working_writer =
            does_application_work && self.reports_working_primary(stored).await;

        RegionGuards {
            lease_length,
            would_stop_writer: stored.lacks_lease(false),
            has_working_writer,
            stood_down: stored.why_stood_down().map(str::to_owned),
        }
    }

    /// Reads everything that etcd has about the guards of a region.
    pub(crate) async fn read(&self, region: &str) -> Result<StoredGuards, String> {
        let prefix = self.prefix_of(region);
        let found = etcd::read(self.agents, below(&prefix)).await?;
        Ok(StoredGuards::read(&found.pairs, &prefix))
    }

    pub(crate) fn bar_key(&self, region: &str) -> String {
        format!("{}{BARRED}", self.prefix_of(region))
    }

    pub(crate) fn forced_prefix(&self, region: &str) -> String {
        format!("{}{FORCED}", self.prefix_of(region))
    }

    pub(crate) fn stand_down_key(&self, region: &str) -> String {
        format!("{}{STAND_DOWN}", self.prefix_of(region))
    }

    fn prefix_of(&self, region: &str) -> String {
        let prefix = self
            .agents
            .guard_store()
            .map_or("", |store| &store.settings().prefix);
        of_region(prefix, self.cluster, region)
    }
}

fn is_every_server_guarded(op: &DatabaseOp, region: &str, stored: &StoredGuards) -> bool {
    let servers = op.nodes.iter().filter(|node| node.region == region).count();
    stored.guards.len() >= servers && !op.context.unguarded_regions.contains(region)
}
