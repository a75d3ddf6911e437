//! Determines when every connected site serves a dynamic update, so that it can be answered.

use std::time::Duration;

use pointsman_base::{Mono, listed};
use pointsman_routing::Setup;
use pointsman_store_protocol::Head;

use crate::Sites;

/// An update waits for a site for one lease plus this margin. A site that has died counts as
/// connected until its lease expires.
const LEASE_MARGIN: Duration = Duration::from_secs(2);
/// Maximum number of writes that are remembered for a site that lags.
const UPDATE_WRITES_MAX: usize = 4096;

/// A write of the leader that has stored dynamic updates.
#[derive(Clone, Copy, Debug)]
pub(super) struct UpdateWrite {
    /// The total number of commits that are stored after this write.
    commits: u64,
    head: Head,
    written_at: Mono,
}

impl Sites {
    /// Records that the leader's last write has made this many commits durable.
    pub fn note_written(&mut self, commits: u64, now: Mono) {
        let previous_commits = self.update_writes.back().map_or(0, |write| write.commits);
        if commits <= previous_commits {
            return;
        }
        let Some(head) = self.head() else {
            return;
        };

        self.update_writes.push_back(UpdateWrite {
            commits,
            head,
            written_at: now,
        });
        let excess = self.update_writes.len().saturating_sub(UPDATE_WRITES_MAX);
        self.update_writes.drain(..excess);
    }

    /// Confirms that every connected site serves this many commits. Returns `None` while the leader
    /// still waits for a site, and an error if it has waited in vain.
    pub(super) fn confirm_updates(
        &mut self,
        setup: &Setup,
        commits: u64,
        now: Mono,
    ) -> Option<Result<(), String>> {
        self.forget_served_writes();
        if commits <= self.served_commits {
            return Some(Ok(()));
        }

        let mut writes = self.update_writes.iter();
        let Some(write) = writes.find(|write| write.commits >= commits) else {
            return Some(Ok(()));
        };
        let lagging = self.sites_behind(write.head);
        if lagging.is_empty() {
            return Some(Ok(()));
        }

        let etcd = setup.config.store.etcd.as_ref();
        let lease = etcd.map_or(Duration::ZERO, |etcd| etcd.lease);
        if now.since(write.written_at) < lease + LEASE_MARGIN {
            return None;
        }

        Some(Err(format!(
            "the update is stored, but not served yet at {}",
            listed(&lagging)
        )))
    }

    /// Drops the oldest writes that all connected sites serve. The newest write always stays, so
    /// that the leader also waits for a site that connects now.
    fn forget_served_writes(&mut self) {
        while self.update_writes.len() > 1 {
            let oldest = self.update_writes[0];
            if !self.sites_behind(oldest.head).is_empty() {
                break;
            }

            self.served_commits = oldest.commits;
            self.update_writes.pop_front();
        }
    }

    /// The other connected sites that do not serve a write yet.
    fn sites_behind(&self, head: Head) -> Vec<&str> {
        self.other_reports()
            .map(|(site, _)| site)
            .filter(|site| self.peers.applied.get(*site) < Some(&head))
            .collect()
    }
}
