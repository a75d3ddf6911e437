//! Lets connected sites agree on spill.
//!
//! A region's *keep* is the share of its clients that it does not spill. Many combinations of keeps
//! meet the load targets, so controllers with the same loads and different histories would never
//! converge. Each site therefore reports its keeps for each *pool*, a group of regions that can
//! pass clients to each other. Of the sites with the same pool, one steers and the others copy its
//! keeps.
//!
//! No site waits for another. A site that is isolated, or sees other regions as healthy, finds no
//! site to copy from, and continues from the keeps that it has.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use pointsman_routing::spill::Spill;
use serde::{Deserialize, Serialize};

/// What a site reports about one pool.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PoolReport {
    /// The regions of the pool.
    pub regions: BTreeSet<String>,
    /// The number of regions whose load the site knows.
    loads: usize,
    /// The order in which the sites came to have this pool. A site that returns gets a higher
    /// number than all others, so that it does not take over the steering.
    arrival: u64,
    /// The keeps of the regions at that site.
    pub keeps: Spill,
}

/// The reports of the other connected sites, each with the site's name.
pub type PeerPools<'a> = [(&'a str, &'a PoolReport)];

/// Orders the sites that have the same pool. The site with the lowest rank steers it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    known_loads: Reverse<usize>,
    arrival: u64,
    site: &'a str,
}

impl PoolReport {
    /// A report without keeps. `earlier` has this site's last reports.
    pub fn new(
        regions: BTreeSet<String>,
        loads: usize,
        earlier: &[Self],
        peers: &PeerPools<'_>,
    ) -> Self {
        let arrival = match earlier.iter().find(|pool| pool.regions == regions) {
            Some(previous) => previous.arrival,
            None => peers
                .iter()
                .filter(|(_, pool)| pool.regions == regions)
                .map(|(_, pool)| pool.arrival.saturating_add(1))
                .max()
                .unwrap_or(0),
        };

        Self {
            regions,
            loads,
            arrival,
            keeps: Spill::default(),
        }
    }

    /// The site that steers this pool, and its report; `None` if `this_site` steers it.
    pub fn source<'a>(
        &self,
        this_site: &str,
        peers: &PeerPools<'a>,
    ) -> Option<(&'a str, &'a Self)> {
        let (best_site, best_pool) = peers
            .iter()
            .copied()
            .filter(|(_, pool)| pool.regions == self.regions)
            .min_by_key(|(site, pool)| pool.rank(site))?;

        let outranks_this_site = best_pool.rank(best_site) < self.rank(this_site);
        outranks_this_site.then_some((best_site, best_pool))
    }

    fn rank<'a>(&self, site: &'a str) -> Rank<'a> {
        Rank {
            known_loads: Reverse(self.loads),
            arrival: self.arrival,
            site,
        }
    }
}
