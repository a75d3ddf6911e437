//! The guards that a prediction assumes. The configuration does not say which servers have one.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::{Cluster, Config, DEFAULT_STOP_TIME};
use pointsman_decide::view::{DatabaseStatus, GuardState};
use pointsman_store_protocol::guards::margin;

/// A promotion listens this long for a silent primary: half of the standbys' default timeout, and
/// the time for a reply.
const SIGN_OF_LIFE: Duration = Duration::from_secs(32);

/// The regions in which every server of a database has a guard. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct AssumedGuards {
    guarded: BTreeSet<(ClusterId, RegionId)>,
    /// The states of real guards that the model does not cover, as sentences.
    pub(super) not_modelled: Vec<String>,
}

impl AssumedGuards {
    /// Every server that can have a guard has one, as with `guards: true` in `hosts.yaml`.
    pub fn everywhere(config: &Config) -> Self {
        let mut guards = Self::default();

        // Guards keep their leases in etcd.
        if config.store.etcd.is_none() {
            return guards;
        }

        for group in config.groups.values() {
            if config.clusters[group.cluster].kind.supports_guards() {
                let regions = group.members.iter().map(|it| (group.cluster, it.region));
                guards.guarded.extend(regions);
            }
        }
        guards
    }

    /// The guards that a running daemon knows.
    pub fn reported(config: &Config, databases: &[DatabaseStatus]) -> Self {
        let mut guards = Self::default();
        for database in databases {
            for server in &database.servers {
                let (Some(cluster), Some(region), Some(state)) = (
                    config.clusters.id(&database.name),
                    config.regions.id(&server.region),
                    server.guard,
                ) else {
                    continue;
                };

                let place = format!("{} in {}", database.name, server.region);
                match state {
                    GuardState::Active | GuardState::Barred => {
                        guards.guarded.insert((cluster, region));
                    }
                    GuardState::NoLease => {
                        guards.guarded.insert((cluster, region));
                        guards.not_modelled.push(format!(
                            "A guard of {place} has no lease, and is treated as working."
                        ));
                    }
                    GuardState::Unknown => guards.not_modelled.push(format!(
                        "This site cannot read the guards of {place}, so they are treated as \
                         absent."
                    )),
                    GuardState::Incomplete | GuardState::Mismatched | GuardState::StoodDown => {}
                }
            }
        }

        guards.not_modelled.dedup();
        guards
    }

    /// Whether no server has a guard.
    pub fn is_empty(&self) -> bool {
        self.guarded.is_empty()
    }

    /// The databases that have guards in some region.
    pub fn databases(&self) -> BTreeSet<ClusterId> {
        self.guarded.iter().map(|(cluster, _)| *cluster).collect()
    }

    pub(super) fn covers(&self, cluster: ClusterId, region: RegionId) -> bool {
        self.guarded.contains(&(cluster, region))
    }
}

/// The time from the silence of a guarded primary until a standby may be promoted.
pub(super) fn promotion_wait(cluster: &Cluster) -> Duration {
    let lease = cluster.guard_lease(DEFAULT_STOP_TIME);
    let stopped = lease + margin(lease);
    if cluster.failover_after.is_some() {
        stopped
    } else {
        stopped.max(SIGN_OF_LIFE)
    }
}
