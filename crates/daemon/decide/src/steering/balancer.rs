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
    /// Its loads are simulated, and do not react to keeps.
    pub(super) has_no_rounds: bool,
    /// What this site tells the others.
    pub(super) reports: Vec<PoolReport>,
    /// For each region whose keep is a copy: the site that steers it.
    pub(super) sources: BTreeMap<String, String>,
    /// The time of the last conclusion, for plans, which are made without a time.
    pub(super) concluded: Mono,
    /// Finding these visits every service, so they are kept for as long as the number of `Traffic`
    /// stays the same.
    pub(super) pools: Option<(u64, Vec<BTreeSet<RegionId>>)>,
    pub(super) losses: (u64, OnceLock<Vec<BTreeMap<RegionId, Flows>>>),
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stored {
    pub(super) spill: Spill,
    pub(super) before_loss: BeforeLoss,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) before_outage: Option<BeforeOutage>,
}

/// What to return to if an outage is forgiven.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct BeforeOutage {
    pub(super) spill: Spill,
    /// The regions that have left since.
    pub(super) gone: BTreeSet<String>,
}

impl Balancer {
    /// A value that cannot be read is dropped, because the controller finds the keeps again within
    /// minutes.
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let stored = state
            .get(KEY)
            .and_then(|value| Stored::deserialize(value).ok());
        Self {
            stored: stored.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// For a simulation: it anticipates losses, but neither corrects keeps nor copies them.
    pub(crate) fn without_rounds(self) -> Self {
        Self {
            has_no_rounds: true,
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
        (self.pools, self.losses, self.answered, self.expected) = Default::default();
    }

    pub(super) fn spill(&self) -> &Spill {
        &self.stored.spill
    }

    /// The allowance of each region; empty if all of them keep all of their clients.
    pub(crate) fn allowances(&self, config: &Config) -> Vec<Allowance> {
        self.stored
            .spill
            .allowances(&config.regions.names().collect::<Vec<_>>())
    }
}
