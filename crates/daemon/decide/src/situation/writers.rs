//! Keeps track of the region in which each database has its writer, as its servers report it.

mod locate;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Mono, ServiceId, Timestamp};
use pointsman_routing::Setup;
use pointsman_store_protocol::StateKey;
use pointsman_workflow::Departures;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::locate::Role;

/// Where the writer of a cluster was last seen. Kept in the store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Writer {
    /// The region of the server that wrote last.
    region: String,
    /// Regions that had the writer before, and when it was first seen elsewhere.
    #[serde(flatten)]
    left: Departures,
    /// When it came from another region. Unlike `left`, this outlasts the end of a cooldown by an
    /// order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    moved: Option<Timestamp>,
}

/// Where the writers of all databases are.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    /// By the cluster's name.
    known: BTreeMap<String, Writer>,
    /// Promotions since the last conclusion: cluster, and region of its new writer.
    promoted: Vec<(String, String)>,
    /// Clusters whose writer has changed its region since the last conclusion.
    relocated: Vec<String>,
    /// Clusters whose writer has moved, while the promotion that says why is not known here yet.
    unexplained: BTreeSet<String>,
    /// Clusters whose servers have not been asked since a promotion, each with the time of that
    /// promotion.
    unasked: BTreeMap<String, Mono>,
    /// See `Situation::clusters_of`.
    clusters: BTreeMap<ServiceId, BTreeSet<ClusterId>>,
}

impl Writers {
    pub(crate) fn new(setup: &Setup, state: &BTreeMap<String, Value>) -> Self {
        let known = state
            .iter()
            .filter_map(|(key, value)| match StateKey::parse(key) {
                StateKey::Writer(cluster) => {
                    Some((cluster.to_owned(), Writer::deserialize(value).ok()?))
                }
                _ => None,
            });
        let mut writers = Self {
            known: known.collect(),
            ..Self::default()
        };
        writers.unexplained = writers.known.keys().cloned().collect();
        writers.reconfigure(setup);
        writers
    }

    pub(crate) fn reconfigure(&mut self, setup: &Setup) {
        self.clusters.clear();
        for workflow in setup.workflows.iter() {
            for service in workflow.services() {
                self.clusters
                    .entry(service)
                    .or_default()
                    .extend(workflow.clusters());
            }
        }
    }

    /// The state keys and values from which [`Self::new`] restores the writers.
    pub(crate) fn state(&self) -> impl Iterator<Item = (String, Value)> {
        self.known.iter().map(|(cluster, writer)| {
            (
                StateKey::Writer(cluster).to_string(),
                serde_json::json!(writer),
            )
        })
    }

    /// Records that a stage has made a region the writer of a cluster.
    pub(crate) fn promoted(&mut self, cluster: &str, region: &str) {
        self.promoted.push((cluster.to_owned(), region.to_owned()));
    }
}
