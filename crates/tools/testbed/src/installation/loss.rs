//! Measures a loss by the clients' ledger and the links, whatever the sites have seen of it.

use std::time::Duration;

use super::network::Node;
use super::{Fault, Installation};

/// How long a guard without etcd lets its writer run: `failover_after` + 3 s.
const GUARD_STOPS_AFTER: Duration = Duration::from_secs(13);
/// The same without that setting: the lease of 20 s, less `--stops-within`.
const DEFAULT_GUARD_STOPS_AFTER: Duration = Duration::from_secs(15);

impl Installation {
    /// The time span of the acknowledged commits that a region's server lacks, without those that
    /// the limit "Cut-off writer" excuses.
    pub(super) fn unexcused_loss(&self, region: usize) -> Duration {
        let lost = Vec::from_iter(self.lacked_by(region));
        lost.windows(2)
            .filter(|pair| pair.iter().all(|commit| !commit.is_excused))
            .map(|pair| pair[1].at.since(pair[0].at))
            .sum()
    }

    /// Whether the limit "Cut-off writer" covers what a region's server commits now.
    pub(super) fn excuses_commit(&self, region: usize) -> bool {
        let Some(since) = self.hosts[region].cut_off_since else {
            return false;
        };
        !self.is_guarded(region) || self.now.since(since) <= self.time_to_stop(region)
    }

    /// A database host is cut off if it reaches no site and, if it has a guard, not etcd either.
    pub(super) fn note_cut_off(&mut self, region: usize) {
        let host = Node::Database(region);
        let sites = self.deciding_sites_linked_to(host);
        let is_guard_heard = self.is_guarded(region) && self.reaches_etcd(host);

        let since = self.hosts[region].cut_off_since.unwrap_or(self.now);
        self.hosts[region].cut_off_since = (sites.is_empty() && !is_guard_heard).then_some(since);
    }

    /// The sites on the side of etcd's quorum that reach a host. While no site reaches etcd, every
    /// site counts.
    fn deciding_sites_linked_to(&self, host: Node) -> Vec<Node> {
        let sites = || (0..self.sites.len()).map(Node::Site);
        let has_quorum = sites().any(|site| self.reaches_etcd(site));
        sites()
            .filter(|site| !has_quorum || self.reaches_etcd(*site))
            .filter(|site| self.are_linked(*site, host))
            .collect()
    }

    fn is_guarded(&self, region: usize) -> bool {
        self.conditions.has_guards && !self.has(Fault::GuardMisplaced(region))
    }

    /// The true time from a guard's last renewal until its server has ended.
    fn time_to_stop(&self, region: usize) -> Duration {
        let conditions = &self.conditions;
        let by_own_clock = if conditions.has_failover_after {
            GUARD_STOPS_AFTER
        } else {
            DEFAULT_GUARD_STOPS_AFTER
        };
        (by_own_clock + conditions.server_stops_in).div_f64(conditions.host_clock_rates[region])
    }
}
