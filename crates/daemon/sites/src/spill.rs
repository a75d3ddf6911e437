//! Lets connected sites agree on spill.
//!
//! Many keeps meet a target, so controllers with the same loads and different histories would
//! differ for ever. Each site therefore reports its keeps for each *pool*, a group of regions that
//! can pass clients to each other. Of the sites with the same pool, one steers and the others copy
//! its keeps. No site waits for another: one that is isolated, or sees other regions as healthy,
//! finds nobody to copy from and continues from the keeps that it has.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use pointsman_routing::spill::Spill;

/// What a site reports about one pool.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PoolReport {
    /// The regions of the pool.
    pub regions: BTreeSet<String>,
    /// The number of regions whose load the site knows.
    loads: usize,
    /// Higher than that of all sites that had the pool before, so that a site which was away does
    /// not take over.
    arrival: u64,
    /// Their keeps at that site.
    pub keeps: Spill,
}

/// The reports of the other connected sites, each with the site's name.
pub type PeerPools<'a> = [(&'a str, &'a PoolReport)];

impl PoolReport {
    /// A report without keeps. `earlier`: this site's last reports.
    pub fn new(
        regions: BTreeSet<String>,
        loads: usize,
        earlier: &[Self],
        peers: &PeerPools<'_>,
    ) -> Self {
        let own = earlier
            .iter()
            .find(|it| it.regions == regions)
            .map(|it| it.arrival);
        let after = peers
            .iter()
            .filter(|(_, it)| it.regions == regions)
            .map(|(_, it)| it.arrival.saturating_add(1));
        let arrival = own.or_else(|| after.max()).unwrap_or_default();
        Self {
            regions,
            loads,
            arrival,
            keeps: Spill::default(),
        }
    }

    /// The site that steers this pool, and its report; `None` if that is the site `here`.
    pub fn source<'a>(&self, here: &str, peers: &PeerPools<'a>) -> Option<(&'a str, &'a Self)> {
        let alike = peers
            .iter()
            .copied()
            .filter(|(_, it)| it.regions == self.regions);
        alike
            .min_by_key(|(site, it)| it.rank(site))
            .filter(|(site, it)| it.rank(site) < self.rank(here))
    }

    fn rank<'a>(&self, site: &'a str) -> (Reverse<usize>, u64, &'a str) {
        (Reverse(self.loads), self.arrival, site)
    }
}
