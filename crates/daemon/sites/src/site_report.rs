//! What each site publishes about itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Generation, Health, Timestamp};
use pointsman_config::Mode;
use pointsman_health_tracker::CheckFingerprint;
use pointsman_order::AccessRecord;
use pointsman_region::{Known, Why};
use pointsman_workflow::NodeRole;
use serde::{Deserialize, Serialize};

use super::copy_report::CopyReport;
use super::election::Handicap;
use crate::{AdviceCause, PoolReport};

/// What a site says about itself to all others.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SiteReport {
    /// The program's version.
    pub version: String,
    /// Digest of its configuration, workflows included.
    pub config: String,
    /// How much it may do.
    pub mode: Mode,
    /// The number of its table.
    pub table: Generation,
    /// Whether it serves DNS.
    pub serving: bool,
    /// Why it is blind; `None` if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// How it sees each region.
    pub regions: BTreeMap<String, Sighting>,
    /// How it sees the scopes.
    #[serde(default, skip_serializing_if = "ScopeSightings::is_empty")]
    pub(super) scopes: ScopeSightings,
    /// How it sees each database.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) databases: DatabaseRoles,
    /// New or changed checks that have passed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) first_passes: Vec<CheckFingerprint>,
    /// The regions that it answers for its services, as text.
    #[serde(default)]
    pub answers: BTreeMap<String, String>,
    /// The state and description of its workflows' triggers. Only the leader reports them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub triggers: BTreeMap<String, (String, String)>,
    /// Why workflows are held. Only the leader reports this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<String>,
    /// Whether its release reads updated record sets from keys of their own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_set_keys: bool,
    /// Whether its release reads a journal in which one workflow runs for the returns of several
    /// regions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_parallel_returns: bool,
    /// Whether its release honours idempotency keys, questions and credentials in the orders of
    /// other sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_strict_orders: bool,
    /// Whether its release reports the DNSSEC keys that it serves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reports_keys: bool,
    /// Whether its release obeys the drains of addresses and of single services.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_part_drains: bool,
    /// Whether its release leaves heartbeats out of the count of lost commits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) knows_heartbeats: bool,
    /// Whether its release continues an evacuation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) runs_evacuations: bool,
    /// Whether its release completes a promotion that a cloud provider was asked for.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) knows_cloud_services: bool,
    /// The cause of its advice to BGP speakers; `None` if its release gives none, and cannot drain
    /// sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anycast: Option<AdviceCause>,
    /// The digest of its revocations; `None` if its release knows neither revocations nor single
    /// sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_digest: Option<u64>,
    /// The first revocations and reinstatements that it knows and the store lacks, by ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) unshared_access: BTreeMap<String, AccessRecord>,
    /// What makes it a worse leader than others; `None` if it cannot lead, or its release does not
    /// say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) handicap: Option<Handicap>,
    /// Whether it is fit to lead. Earlier releases yield to such a site, so it must not yield to
    /// them in turn.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) eligible: bool,
    /// Its triggers that wait to start and that another site lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) due: Vec<String>,
    /// Its triggers whose failover has stalled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) stalled: Vec<String>,
    /// Services whose dial it cannot follow, each with the regions that its configuration lacks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) unable: BTreeMap<String, Vec<String>>,
    /// Its spill, for the other sites to copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) spill: Vec<PoolReport>,
    /// Its copy of the shared state, while the store is behind some site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy: Option<CopyReport>,
}

impl SiteReport {
    /// Whether the region is unreachable for this site, and neither its application nor a database
    /// replies.
    pub(super) fn hears_nothing_from(&self, region: &str) -> bool {
        let mut roles = self
            .databases
            .values()
            .filter_map(|roles| roles.get(region));
        self.regions
            .get(region)
            .is_some_and(|it| it.health == Health::Unreachable && !it.why.replies)
            && roles.all(|role| *role == NodeRole::Silent)
    }

    /// The regions that have failed in this report, and had not in an earlier one.
    pub(super) fn lost_since(&self, earlier: &Self) -> Vec<String> {
        let has_failed = |report: &Self, name| {
            report
                .regions
                .get(name)
                .is_some_and(|seen| seen.health.is_bad())
        };
        self.regions
            .keys()
            .filter(|name| has_failed(self, *name) && !has_failed(earlier, *name))
            .cloned()
            .collect()
    }
}

/// How one site sees a region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sighting {
    /// The region's last known health.
    pub(super) health: Health,
    /// Since when it is so.
    pub(super) since: Timestamp,
    /// Reason for it.
    pub(super) why: Why,
    /// The site measures it now, and its newest results do not contradict it.
    sure: bool,
    /// Replaces `sure` for a presumed loss. A leader of an earlier release would fail over without
    /// asking.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    presumes: bool,
    /// The databases whose lost writer explains the failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) lacked_writers: Vec<String>,
}

impl Sighting {
    /// `is_sure`: the site measures the region now, and its newest results do not contradict the
    /// known health.
    pub fn new(known: &Known, is_sure: bool, lacked_writers: Vec<String>) -> Self {
        Self {
            health: known.health,
            since: known.since,
            why: known.why.clone(),
            sure: is_sure && !known.why.presumed,
            presumes: is_sure && known.why.presumed,
            lacked_writers,
        }
    }

    pub(super) fn counts(&self) -> bool {
        self.sure || self.presumes
    }
}

/// The role of a database in each of its regions, as one site sees it.
pub type RegionRoles = BTreeMap<String, NodeRole>;

/// The same for each database. It is shared, so that an unchanged report costs nothing to make and
/// to compare.
pub type DatabaseRoles = Arc<BTreeMap<String, RegionRoles>>;

/// The scopes that one site sees differently from their region, by region.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ScopeSightings(pub(crate) Arc<BTreeMap<String, Vec<Deviation>>>);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Deviation {
    /// `None`: the site abstains.
    pub sighting: Option<Sighting>,
    pub scopes: BTreeSet<String>,
}
