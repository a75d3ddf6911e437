//! What operators see of the watches and objects.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

/// The state of `global_services` at one site.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DeclaredView {
    /// The number of objects that are served.
    pub served: usize,
    /// The objects with an error in at least one cluster, as `NAMESPACE/NAME`.
    pub rejected: Vec<String>,
    /// The objects whose spec differs between clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disagreeing: Vec<String>,
    /// One for each region that is watched.
    pub clusters: Vec<ClusterView>,
    /// Why the objects cannot be applied or saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// The watch of one region's cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterView {
    /// The region's name.
    pub region: String,
    /// The number of its objects; `None` while it is not being watched.
    pub objects: Option<usize>,
    /// Since when the watch has failed, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<(Timestamp, String)>,
    /// The kinds that objects depend on and that cannot be read, with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unreadable: BTreeMap<String, String>,
    /// Why the last status could not be written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_error: Option<String>,
    /// Objects that are still served although the cluster no longer has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<HeldDeletion>,
}

/// A deletion that waits for an operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeldDeletion {
    /// The number of objects.
    pub objects: usize,
    /// The first ones, as `NAMESPACE/NAME`.
    pub examples: Vec<String>,
    /// Identifies exactly these objects in this region, equally at all sites.
    pub hash: String,
}

impl DeclaredView {
    /// Whether each cluster was listed, or has failed.
    pub fn has_tried_all(&self) -> bool {
        self.clusters
            .iter()
            .all(|cluster| cluster.objects.is_some() || cluster.failing.is_some())
    }
}
