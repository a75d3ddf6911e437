//! A site, as `status` and the API show it.

use pointsman_base::{Generation, Timestamp};
use serde::{Deserialize, Serialize};

use crate::AdviceCause;

/// The state of one of several sites.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SiteView {
    /// Name of the site.
    pub name: String,
    /// This is the site that answers the request.
    pub here: bool,
    /// The site is the leader: it runs the workflows, and carries out the orders of all sites.
    pub leads: bool,
    /// The region that it is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The site is connected to the store.
    pub connected: bool,
    /// Since when it has been disconnected, as this site sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_since: Option<Timestamp>,
    /// The site serves DNS, according to its last report.
    pub serving: bool,
    /// `sites` gives it the mode `observe`, so it is not meant to serve DNS or to run workflows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_witness: bool,
    /// The cause of its advice to a BGP speaker; `None` if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anycast: Option<AdviceCause>,
    /// The version of Pointsman that it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Digest of its configuration, workflows included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// Its configuration is that of the site that answers, as far as that is known.
    pub same_config: bool,
    /// The generation of its table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<Generation>,
    /// Why it is blind; `None` if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// How many milliseconds its clock is ahead of the answering site's; `None` if that was not
    /// measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_offset_ms: Option<i64>,
    /// A summary of its copy of the shared state, while the store is behind a site's copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
    /// How it differs from this site.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differs: Vec<String>,
}
