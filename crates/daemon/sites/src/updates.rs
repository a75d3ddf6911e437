//! Dynamic updates between sites: which format all of them read, and when an update is served
//! everywhere.

use std::time::Duration;

use pointsman_base::{Mono, listed};
use pointsman_routing::Setup;
use pointsman_store_protocol::Head;

use super::{Sites, Spreading};

/// How much longer than a lease an update waits for a site. A site that has died counts as
/// connected for one lease.
const LEASE_MARGIN: Duration = Duration::from_secs(2);
/// Maximum number of writes that are remembered for a site that lags.
const SPREADING_MAX: usize = 4096;

impl Sites {
    /// Whether every connected site serves this many commits; `None` while that is awaited.
    pub(super) fn confirm_updates(
        &mut self,
        setup: &Setup,

        commits: u64,
        now: Mono,
    ) -> Option<Result<(), String>> {
        let lease = setup
            .config
            .store
            .etcd
            .as_ref()
            .map_or(Duration::ZERO, |etcd| etcd.lease);

        // The newest entry stays, so that a site that connects now is waited for too.
        while self.spread.len() > 1
            && self
                .spread
                .front()
                .is_some_and(|write| self.behind(write.head).is_empty())
        {
            self.spread_done = self.spread.pop_front().map_or(0, |write| write.commits);
        }

        let write = if commits > self.spread_done {
            self.spread.iter().find(|write| write.commits >= commits)
        } else {
            None
        };
        match write.map(|write| (self.behind(write.head), now.since(write.at))) {
            Some((late, waited)) if !late.is_empty() => {
                (waited >= lease + LEASE_MARGIN).then(|| {
                    Err(format!(
                        "the update is stored, but not served yet at {}",
                        listed(&late)
                    ))
                })
            }
            _ => Some(Ok(())),
        }
    }

    /// Records that the leader's last write has made this many commits durable.
    pub fn note_written(&mut self, commits: u64, now: Mono) {
        let is_news = commits > self.spread.back().map_or(0, |write| write.commits);
        if is_news && let Some(head) = self.head() {
            self.spread.push_back(Spreading {
                commits,
                head,
                at: now,
            });
            self.spread
                .drain(..self.spread.len().saturating_sub(SPREADING_MAX));
        }
    }

    /// The connected sites that do not serve a write yet.
    fn behind(&self, head: Head) -> Vec<&str> {
        let others = self.peers.reports.keys().filter(|site| **site != self.name);
        others
            .filter(|site| self.peers.applied.get(*site) < Some(&head))
            .map(String::as_str)
            .collect()
    }

    /// The connected sites whose release does not read updated sets from keys of their own.
    pub fn outdated_sites(&self) -> Vec<&str> {
        let outdated = self
            .peers
            .reports
            .iter()
            .filter(|(site, report)| !report.reads_set_keys && **site != self.name);
        outdated.map(|(site, _)| site.as_str()).collect()
    }

    /// Whether all of these sites are connected, and read updated sets from keys of their own.
    pub fn all_read_set_keys(&self, sites: &[String]) -> bool {
        let is_known = |site: &String| *site == self.name || self.peers.reports.contains_key(site);
        sites.iter().all(is_known) && self.outdated_sites().is_empty()
    }

    /// Whether all of these sites are connected, and read a journal with parallel returns.
    pub fn all_read_parallel_returns(&self, sites: &[String]) -> bool {
        let reads = |site: &String| {
            self.peers
                .reports
                .get(site)
                .is_some_and(|it| it.reads_parallel_returns)
        };
        sites.iter().all(|site| *site == self.name || reads(site))
    }
}
