//! The regions that a service with `switched_by: workflow` has before its first dial.

use std::collections::BTreeMap;

use pointsman_base::{Named, RegionId};
use pointsman_config::{Region, Service};
use serde::{Deserialize, Serialize};

use crate::{Pick, Tree, UNKNOWN, initial};

/// The sum of the shares of a pick that has no weights of its own.
const TOTAL_SHARES: f64 = 10_000.0;

/// The regions that get clients, by name, with their shares of the clients whose location is
/// unknown. A region with share 0 gets only clients from certain locations.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Assignment(BTreeMap<String, u32>);

impl Assignment {
    /// The first choices of a policy. `trees` has the policy of each class of clients.
    pub fn of(trees: &[Tree], regions: &Named<RegionId, Region>) -> Self {
        let mut shares: BTreeMap<RegionId, u32> = trees
            .iter()
            .flat_map(|tree| initial(tree).regions())
            .map(|region| (region, 0))
            .collect();

        match initial(&trees[usize::from(UNKNOWN)]) {
            Pick::One(weights) => shares.extend(weights),
            pick => {
                for (region, fraction) in pick.shares() {
                    shares.insert(region, (fraction * TOTAL_SHARES).round() as u32);
                }
            }
        }

        let by_name = shares
            .into_iter()
            .map(|(region, share)| (regions.name(region).to_string(), share));
        Self(by_name.collect())
    }

    /// The names of the assigned regions.
    pub fn regions(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// The shares of a dial to this assignment.
    pub fn shares(&self) -> BTreeMap<String, u32> {
        let mut shares = self.0.clone();
        shares.retain(|_, share| *share > 0);
        shares
    }

    /// The regions that have more clients here than in an earlier assignment.
    pub fn gains<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a str> {
        self.0
            .keys()
            .map(String::as_str)
            .filter(|region| self.fraction(region) > before.fraction(region))
    }

    /// Whether a service still has one of the assigned regions.
    pub fn is_usable(&self, service: &Service, regions: &Named<RegionId, Region>) -> bool {
        service
            .regions
            .iter()
            .any(|region| self.share(regions.name(*region)).is_some())
    }

    pub(crate) fn share(&self, region: &str) -> Option<u32> {
        self.0.get(region).copied()
    }

    pub(crate) fn depends_on_location(&self) -> bool {
        self.0.values().any(|share| *share == 0)
    }

    /// A region's fraction of all shares. `None`, for a region that is not assigned, compares as
    /// less than any fraction.
    fn fraction(&self, region: &str) -> Option<f64> {
        let share = f64::from(self.share(region)?);
        let total: f64 = self.0.values().copied().map(f64::from).sum();
        Some(share / total)
    }
}
