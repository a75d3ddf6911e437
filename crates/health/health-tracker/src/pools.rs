//! Tracks the health of the addresses in pools, across restarts and reloads.

use std::collections::BTreeMap;
use std::net::IpAddr;

use pointsman_base::{CheckId, IdSet, PoolId};
use pointsman_config::{Config, Pool, PoolMember};

use super::HealthTracker;

/// Whether each address of a pool passes.
type Verdicts = BTreeMap<IpAddr, bool>;

impl HealthTracker {
    /// Resumes from the [verdicts](Self::pool_verdicts) that an earlier process has stored for each
    /// pool.
    pub fn restore_pools(&mut self, config: &Config, stored: impl Fn(&str) -> Option<Verdicts>) {
        for (id, pool) in config.pools.iter() {
            let verdicts = stored(config.pools.name(id)).unwrap_or_default();
            self.resume_pool(pool, &verdicts);
        }
    }

    /// Copies the verdicts from the tracker before a reload. A pool with a new name may have been
    /// renamed, so it inherits the verdicts of the pools that were removed.
    pub(super) fn inherit_pools(&mut self, new: &Config, old_tracker: &Self, old: &Config) {
        let of_removed_pools: Verdicts = old
            .pools
            .values()
            .filter(|pool| new.pools.id(old.pools.name(pool.id)).is_none())
            .flat_map(|pool| old_tracker.pool_verdicts(pool))
            .collect();

        for (id, pool) in new.pools.iter() {
            match old.pools.get(new.pools.name(id)) {
                Some(old_pool) => self.resume_pool(pool, &old_tracker.pool_verdicts(old_pool)),
                None => self.resume_pool(pool, &of_removed_pools),
            }
        }
    }

    /// Whether each address of a pool passes. Untested addresses are left out.
    pub fn pool_verdicts(&self, pool: &Pool) -> Verdicts {
        let health = &self.pools[pool.id];

        pool.members
            .iter()
            .map(|member| member.address)
            .filter(|address| !health.untested.contains(address))
            .map(|address| (address, !health.failed.contains(&address)))
            .collect()
    }

    /// Presumes the earlier verdict of each address, so that one result after a restart or a reload
    /// counts no more than it would have before. A new address is untested until its first result.
    fn resume_pool(&mut self, pool: &Pool, verdicts: &Verdicts) {
        // If all addresses are new, none is marked as untested. Otherwise the first address to pass
        // would get all clients.
        let has_known_address = pool
            .members
            .iter()
            .any(|member| verdicts.contains_key(&member.address));
        if !has_known_address {
            return;
        }

        let health = &mut self.pools[pool.id];
        for &PoolMember { address, check, .. } in &pool.members {
            let Some(&passes) = verdicts.get(&address) else {
                health.untested.insert(address);
                continue;
            };

            if !passes {
                health.failed.insert(address);
            }
            if !self.checks[check].window().is_initialized() {
                self.checks[check].presume(passes);
            }
        }
    }

    /// Updates the pools whose checks have new results. Returns the pools that have changed, each
    /// with the addresses that have failed or recovered.
    pub(super) fn assess_pools(
        &mut self,
        config: &Config,
        stale_checks: &IdSet<CheckId>,
    ) -> Vec<(PoolId, Vec<PoolMember>)> {
        let stale_pools: IdSet<PoolId> = stale_checks
            .iter()
            .filter_map(|id| config.checks[id].pool)
            .collect();
        let is_blind = self.self_check.blind().is_some();

        let mut changes = Vec::new();
        for id in stale_pools.iter() {
            if let Some(members) = self.pools[id].update(&config.pools[id], &self.checks, is_blind)
            {
                changes.push((id, members));
            }
        }

        changes
    }

    /// Describes the addresses of a pool that have changed, and how many pass now.
    pub fn describe_pool_change(
        &self,
        config: &Config,
        id: PoolId,
        changed: &[PoolMember],
    ) -> String {
        let failed = &self.pools[id].failed;

        let mut descriptions = Vec::new();
        for PoolMember { address, check, .. } in changed {
            descriptions.push(if failed.contains(address) {
                format!("{address} has failed ({})", self.checks[*check].reason())
            } else {
                format!("{address} has recovered")
            });
        }

        let total = config.pools[id].members.len();
        format!(
            "{}; {} of {total} addresses pass",
            pointsman_base::listed(&descriptions),
            total - failed.len()
        )
    }
}
