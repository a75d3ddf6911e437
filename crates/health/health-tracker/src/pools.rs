//! Tracks the health of the addresses in pools, across restarts and reloads.

use std::collections::BTreeMap;
use std::net::IpAddr;

use pointsman_base::{CheckId, IdSet, PoolId};
use pointsman_config::{Config, Pool, PoolMember};
use pointsman_policy::PoolHealth;

use super::HealthTracker;

type Verdicts = BTreeMap<IpAddr, bool>;

impl HealthTracker {
    /// Resumes from the [verdicts](Self::pool_verdicts) that an earlier process has stored for each
    /// pool.
    pub fn restore_pools(&mut self, config: &Config, stored: impl Fn(&str) -> Option<Verdicts>) {
        for (id, pool) in config.pools.iter() {
            self.resume_pool(pool, &stored(config.pools.name(id)).unwrap_or_default());
        }
    }

    /// Takes over the verdicts under an earlier configuration. A renamed pool inherits from the
    /// pools that are gone.
    pub(super) fn inherit_pools(&mut self, new: &Config, before: &Self, old: &Config) {
        let gone = old
            .pools
            .values()
            .filter(|pool| new.pools.id(old.pools.name(pool.id)).is_none());
        let inherited = gone.flat_map(|pool| before.pool_verdicts(pool)).collect();
        for (id, pool) in new.pools.iter() {
            let own = old
                .pools
                .get(new.pools.name(id))
                .map(|pool| before.pool_verdicts(pool));
            self.resume_pool(pool, own.as_ref().unwrap_or(&inherited));
        }
    }

    /// Whether each address of a pool passes, apart from the untested ones.
    pub fn pool_verdicts(&self, pool: &Pool) -> Verdicts {
        let PoolHealth {
            failed, untested, ..
        } = &self.pools[pool.id];
        let tested = pool
            .members
            .iter()
            .map(|member| member.address)
            .filter(|it| !untested.contains(it));
        tested
            .map(|address| (address, !failed.contains(&address)))
            .collect()
    }

    /// As for regions, one result counts no more than it did before. For a new address, the first
    /// result decides.
    fn resume_pool(&mut self, pool: &Pool, verdicts: &Verdicts) {
        // In a new pool, the first address to pass would otherwise get all clients.
        if !pool
            .members
            .iter()
            .any(|member| verdicts.contains_key(&member.address))
        {
            return;
        }

        let health = &mut self.pools[pool.id];
        for &PoolMember { address, check, .. } in &pool.members {
            let Some(&passes) = verdicts.get(&address) else {
                health.untested.insert(address);
                continue;
            };
            health.failed.extend((!passes).then_some(address));
            if !self.checks[check].window().seen() {
                self.checks[check].presume(passes);
            }
        }
    }

    pub(super) fn assess_pools(
        &mut self,
        config: &Config,
        sampled: &IdSet<CheckId>,
    ) -> Vec<(PoolId, Vec<PoolMember>)> {
        let stale: IdSet<PoolId> = sampled
            .iter()
            .filter_map(|id| config.checks[id].pool)
            .collect();
        let is_blind = self.self_check.blind().is_some();
        stale
            .iter()
            .filter_map(|id| {
                Some((
                    id,
                    self.pools[id].update(&config.pools[id], &self.checks, is_blind)?,
                ))
            })
            .collect()
    }

    /// The addresses of a pool that have changed, and how many pass now.
    pub fn describe_pool_change(
        &self,
        config: &Config,
        id: PoolId,
        changed: &[PoolMember],
    ) -> String {
        let failed = &self.pools[id].failed;
        let each = changed.iter().map(|PoolMember { address, check, .. }| {
            if failed.contains(address) {
                format!("{address} has failed ({})", self.checks[*check].reason())
            } else {
                format!("{address} has recovered")
            }
        });
        let all = config.pools[id].members.len();
        format!(
            "{}; {} of {all} addresses pass",
            pointsman_base::listed(&Vec::from_iter(each)),
            all - failed.len()
        )
    }
}
