//! Tracks the health of the addresses in pools, across restarts and reloads.

use std::collections::BTreeSet;
use std::net::IpAddr;

use pointsman_base::{IdSet, Named, PoolId};
use pointsman_config::{Config, PoolMember};
use pointsman_region::PoolHealth;

use super::HealthTracker;

impl HealthTracker {
    /// Resumes from the failed addresses that an earlier process has stored for each pool.
    pub fn restore_pools(&mut self, config: &Config, failed: impl Fn(&str) -> Option<BTreeSet<IpAddr>>) {
        self.pools = config
            .pools
            .map(|id, _| PoolHealth::with_failed(failed(config.pools.name(id)).unwrap_or_default()));
        self.presume_pools(config);
    }

    /// The health of the pools of a new configuration. A renamed pool inherits from the pools that are gone.
    pub(super) fn pools_under(&self, old: &Config, new: &Config) -> Named<PoolId, PoolHealth> {
        let gone = old.pools.ids().filter(|id| new.pools.id(old.pools.name(*id)).is_none());
        let inherited: BTreeSet<IpAddr> = gone.flat_map(|id| &self.pools[id].failed).copied().collect();
        new.pools.map(|id, pool| {
            let addresses = pool.members.iter().map(|member| member.address);
            let Some(before) = old.pools.id(new.pools.name(id)) else {
                return PoolHealth::with_failed(addresses.filter(|it| inherited.contains(it)).collect());
            };
            let mut health = self.pools[before].clone();
            health.failed.retain(|it| pool.has(*it));
            health.untested.extend(addresses.filter(|it| !old.pools[before].has(*it)));
            health
        })
    }

    /// As for regions, one result after a restart counts no more than before it.
    pub(super) fn presume_pools(&mut self, config: &Config) {
        for (pool, health) in config.pools.values().zip(self.pools.values()) {
            for PoolMember { address, check, .. } in &pool.members {
                if !self.checks[*check].window().seen() && !health.untested.contains(address) {
                    self.checks[*check].presume(!health.failed.contains(address));
                }
            }
        }
    }

    pub(super) fn assess_pools(&mut self, config: &Config) -> Vec<(PoolId, Vec<PoolMember>)> {
        let stale: IdSet<PoolId> =
            std::mem::take(&mut self.sampled).iter().filter_map(|id| config.checks[id].pool).collect();
        let is_blind = self.self_check.blind().is_some();
        let changes =
            stale.iter().map(|id| (id, self.pools[id].update(&config.pools[id], &self.checks, is_blind)));
        changes.filter(|(_, members)| !members.is_empty()).collect()
    }

    /// The addresses of a pool that have changed, and how many pass now.
    pub fn describe_pool_change(&self, config: &Config, id: PoolId, changed: &[PoolMember]) -> String {
        let failed = &self.pools[id].failed;
        let each = changed.iter().map(|PoolMember { address, check, .. }| match failed.contains(address) {
            true => format!("{address} has failed ({})", self.checks[*check].reason()),
            false => format!("{address} has recovered"),
        });
        let all = config.pools[id].members.len();
        format!(
            "{}; {} of {all} addresses pass",
            pointsman_base::listed(&Vec::from_iter(each)),
            all - failed.len()
        )
    }
}
