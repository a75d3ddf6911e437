//! Dynamic updates between sites: which format all of them read, and when an update is served everywhere.

use std::borrow::Cow;
use std::time::Duration;

use pointsman_base::{Mono, listed};
use pointsman_order::Accepted;
use pointsman_routing::Setup;
use pointsman_stored::{Changes, Head, Key, STATE, StateKey};
use pointsman_transfer::Serial;
use pointsman_wire::Name;

use super::{Sites, Spreading, Ticket};
use crate::reply::Pending;
use crate::storage::Storage;
use crate::updates::Ledger;
use crate::zones::SharedVersion;

/// How much longer than a lease an update waits for a site. A site that has died counts as connected for one lease.
const LEASE_MARGIN: Duration = Duration::from_secs(2);
/// Maximum number of writes that are remembered for a site that lags.
const SPREADING_MAX: usize = 4096;

impl Ledger {
    /// The result of an order that is answered once all updates accepted so far are stored and served.
    pub(crate) fn once_served(&self, accepted: Accepted, mut ticket: Ticket) -> Pending {
        ticket.commits = Some(self.accepted());
        Pending::Write(accepted, ticket)
    }
}

impl Storage {
    /// Whether every connected site serves this many commits; `None` while that is awaited.
    pub(super) fn confirm_updates(
        &mut self,
        setup: &Setup,
        updates: &Ledger,
        commits: u64,
        now: Mono,
    ) -> Option<Result<(), String>> {
        let lease = setup.config.store.etcd.as_ref().map_or(Duration::ZERO, |etcd| etcd.lease);
        let sites = self.sites.as_mut().filter(|_| updates.served.commits >= commits)?;
        // The newest entry stays, so that a site that connects now is waited for too.
        while sites.spread.len() > 1
            && sites.spread.front().is_some_and(|write| sites.behind(write.head).is_empty())
        {
            sites.spread_done = sites.spread.pop_front().map_or(0, |write| write.commits);
        }
        let write = sites
            .spread
            .iter()
            .find(|write| write.commits >= commits)
            .filter(|_| commits > sites.spread_done);
        match write.map(|write| (sites.behind(write.head), now.since(write.at))) {
            Some((late, waited)) if !late.is_empty() => (waited >= lease + LEASE_MARGIN)
                .then(|| Err(format!("the update is stored, but not served yet at {}", listed(&late)))),
            _ => Some(Ok(())),
        }
    }
}

impl Sites {
    /// The updates in this site's copy.
    pub(crate) fn updates(&self) -> Ledger {
        let state =
            self.copy.iter().filter_map(|(key, text)| Some((key.strip_prefix(STATE)?, Cow::from(text))));
        // Values that cannot be read were reported with the copy.
        Ledger::restore(state).0
    }

    /// Applies the updates among changes that the copy has already.
    pub(super) fn follow_updates(&self, ledger: &mut Ledger, changes: &Changes) {
        let updates =
            changes.iter().filter(|(key, _)| matches!(Key::parse(key), Key::State(key) if key.is_update()));
        let updates =
            updates.filter_map(|(key, text)| Some((key.strip_prefix(STATE)?, text.as_ref().map(Cow::from))));
        ledger.follow(updates, &|key| self.copy.text(StateKey::parse(key)));
    }

    /// Records that the leader's last write has made this many commits durable.
    pub(super) fn note_written(&mut self, commits: u64, now: Mono) {
        let is_news = commits > self.spread.back().map_or(0, |write| write.commits);
        if let Some(head) = self.head().filter(|_| is_news) {
            self.spread.push_back(Spreading { commits, head, at: now });
            self.spread.drain(..self.spread.len().saturating_sub(SPREADING_MAX));
        }
    }

    /// The connected sites that do not serve a write yet.
    fn behind(&self, head: Head) -> Vec<&str> {
        let others = self.peers.reports.keys().filter(|site| **site != self.name);
        others.filter(|site| self.peers.applied.get(*site) < Some(&head)).map(String::as_str).collect()
    }

    /// The connected sites whose release does not read updated sets from keys of their own.
    pub(crate) fn outdated_sites(&self) -> Vec<&str> {
        let outdated =
            self.peers.reports.iter().filter(|(site, report)| !report.reads_set_keys && **site != self.name);
        outdated.map(|(site, _)| site.as_str()).collect()
    }

    /// Whether all of these sites are connected, and read updated sets from keys of their own.
    pub(crate) fn all_read_set_keys(&self, sites: &[String]) -> bool {
        let is_known = |site: &String| *site == self.name || self.peers.reports.contains_key(site);
        sites.iter().all(is_known) && self.outdated_sites().is_empty()
    }

    /// Whether all of these sites are connected, and read a journal with parallel returns.
    pub(crate) fn all_read_parallel_returns(&self, sites: &[String]) -> bool {
        let reads = |site: &String| self.peers.reports.get(site).is_some_and(|it| it.reads_parallel_returns);
        sites.iter().all(|site| *site == self.name || reads(site))
    }

    /// The serial of the newest version of a zone that the sites count together.
    pub(crate) fn counted_serial(&self, apex: &Name) -> Option<Serial> {
        self.current().get(StateKey::Zone(&apex.to_string())).map(|version: SharedVersion| version.serial)
    }
}
