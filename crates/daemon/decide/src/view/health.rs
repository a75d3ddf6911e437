//! The health of regions, checks and groups of voters, as shown to operators.

use pointsman_base::{Health, Timestamp};
use pointsman_check::Verdict;
use pointsman_cluster::{Evidence, Standing};
use pointsman_config::Location;
use pointsman_policy::Duty;
use serde::{Deserialize, Serialize};

use crate::situation::load::LoadView;
use crate::steering::{LossForecast, SteeringView};

/// The state of one region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RegionView {
    /// Name of the region.
    pub name: String,
    /// Where it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
    /// Its current health.
    pub health: Health,
    /// The last known health; set only while the region cannot be measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_known: Option<Health>,
    /// When its current health began; `None` before it was first measured.
    pub since: Option<Timestamp>,
    /// Reason for this health.
    pub why: String,
    /// What operators and safety rules allow it to do.
    pub duty: Duty,
    /// The order or obligation behind the duty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duty_why: Option<String>,
    /// The number of its flips.
    pub generation: u64,
    /// Automatic role changes may act on the region, because it has been seen healthy.
    pub armed: bool,
    /// The health on which enough sites agree, if there are several sites. It decides whether
    /// workflows start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub together: Option<String>,
    /// This process has measured it; otherwise the state is that of an earlier process.
    pub measured: bool,
    /// Obligations that must be fulfilled before it serves.
    pub obligations: Vec<String>,
    /// Its load; `None` if it has no `load`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<LoadView>,
    /// What ramp, floor and spill do to it; `None` if no service uses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steering: Option<SteeringView>,
    /// What would happen to its load if it were lost; `None` if it has no `load`, or that would not
    /// move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<LossForecast>,
    /// Its checks, bottom-up.
    pub checks: Vec<CheckView>,
}

impl RegionView {
    /// Whether its health is unknown because it has no checks, as a maintenance page has none.
    pub fn is_unchecked(&self) -> bool {
        self.health == Health::Unknown && self.checks.is_empty()
    }
}

/// The state of one check.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CheckView {
    /// Name of the check.
    pub name: String,
    /// Layer that the check belongs to.
    pub layer: String,
    /// Whether it passes, fails or is unknown.
    pub verdict: Verdict,
    /// Reason for the verdict.
    pub reason: String,
    /// The newest result, if it differs from the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest: Option<String>,
    /// How long it could not be measured, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown_for: Option<f64>,
    /// It is only shown, and has no influence on health.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub monitoring_only: bool,
}

/// A region's health for one service, by that service's own layers.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlaceView {
    /// Name of the region.
    pub region: String,
    /// The region's health for this service.
    pub health: Health,
    /// The last known health; set only while it cannot be measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_known: Option<Health>,
    /// Reason for this health.
    pub why: String,
    /// The checks, bottom-up.
    pub checks: Vec<CheckView>,
}

/// The state of one group of voters.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupView {
    /// Name of the group.
    pub name: String,
    /// The system, such as `etcd`.
    pub kind: String,
    /// The members are a writer and its standbys, which do not vote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_one_writer: bool,
    /// Its standing; `None` before the first round.
    pub standing: Option<Standing>,
    /// Reason for the standing.
    pub reason: String,
    /// What the standing is based on.
    pub evidence: Option<Evidence>,
    /// The newest read or write that needs a quorum; `None` if the system has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofView>,
    /// The standing of regions that differ from the group, with the reason.
    pub regions: Vec<(String, Standing, String)>,
}

/// The result of a read or write that needs a quorum.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ProofView {
    /// `passed`, `no_quorum`, `hung`, or `unmeasured`, which proves nothing.
    pub result: String,
    /// Reason, if it did not pass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Its age in seconds.
    pub age: f64,
}
