//! The state that a site derives from load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use pointsman_base::{IdSet, Mono, RegionId};
use pointsman_config::Config;
use pointsman_policy::Allowance;
use pointsman_routing::spill::Spill;
use pointsman_sites::PoolReport;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::before_loss::{BeforeLoss, Peaks};
use super::flows::Flows;

/// The key of the stored state. Each site has its own.
pub(crate) const KEY: &str = "steering/load";

/// What a site derives from load.
#[derive(Clone, Debug, Default)]
pub struct Balancer {
    pub(super) stored: Stored,
    pub(super) peaks: Peaks,
    /// The regions that were answered at the last conclusion.
    pub(super) answered: IdSet<RegionId>,
    /// The loads that were anticipated since the last round, and are not measured yet.
    pub(super) expected: BTreeMap<RegionId, f64>,
    pub(super) next_round: Option<Mono>,
    /// The loads are simulated and do not react to keeps, so there are no regular rounds.
    pub(super) is_simulated: bool,
    /// The pools and keeps that this site reports to the other sites.
    pub(super) reports: Vec<PoolReport>,
    /// For each region whose keep is a copy: the site that steers it.
    pub(super) steering_sites: BTreeMap<String, String>,
    /// The time of the last conclusion. Plans use it, because they are made without a time.
    pub(super) concluded_at: Mono,
    pub(super) cached_pools: Option<CachedPools>,
    pub(super) cached_losses: CachedLosses,
}

/// The pools of regions. Finding them visits every service, so they are cached.
#[derive(Clone, Debug)]
pub(super) struct CachedPools {
    /// The value of `Traffic::layout` for which the pools are valid.
    pub(super) layout: u64,
    pub(super) pools: Vec<BTreeSet<RegionId>>,
}

/// Where load would go after the loss of each region that has `load`. Finding that visits every
/// service, so it is done on the first request and cached.
#[derive(Clone, Debug, Default)]
pub(super) struct CachedLosses {
    /// The value of `Traffic::revision` for which the flows are valid.
    pub(super) revision: u64,
    pub(super) flows: OnceLock<Vec<BTreeMap<RegionId, Flows>>>,
}

/// The part of the state that survives a restart.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stored {
    pub(super) spill: Spill,
    pub(super) before_loss: BeforeLoss,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) before_outage: Option<BeforeOutage>,
}

/// The keeps to restore if an outage is forgiven.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct BeforeOutage {
    pub(super) spill: Spill,
    /// The regions that have left since.
    pub(super) gone: BTreeSet<String>,
}

impl Balancer {
    /// Resumes from the stored state. A value that cannot be read is dropped, because the
    /// controller finds the keeps again within minutes.
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let stored = state
            .get(KEY)
            .and_then(|value| Stored::deserialize(value).ok());
        Self {
            stored: stored.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// The balancer for a simulation. It anticipates losses, but neither corrects keeps nor copies
    /// them.
    pub(crate) fn without_rounds(self) -> Self {
        Self {
            is_simulated: true,
            ..self
        }
    }

    pub(crate) fn reports(&self) -> &[PoolReport] {
        &self.reports
    }

    /// The stored state; `None` if there is nothing to store.
    pub(crate) fn state(&self) -> Option<Value> {
        (self.stored != Stored::default()).then(|| serde_json::json!(self.stored))
    }

    /// Forgets what refers to regions and services by number.
    pub(crate) fn reconfigured(&mut self) {
        self.cached_pools = None;
        self.cached_losses = CachedLosses::default();
        self.answered = IdSet::default();
        self.expected.clear();
    }

    pub(super) fn spill(&self) -> &Spill {
        &self.stored.spill
    }

    /// The allowance of each region; empty if all of them keep all of their clients.
    pub(crate) fn allowances(&self, config: &Config) -> Vec<Allowance> {
        let regions: Vec<&str> = config.regions.names().collect();
        self.stored.spill.allowances(&regions)
    }
}
