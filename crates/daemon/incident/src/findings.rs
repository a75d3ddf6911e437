//! What the parts of the daemon report. Everything here is a copy, and has names instead of IDs.

mod databases;
mod obstacles;
mod partial;
mod workflows;

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use pointsman_order::{OrderKind, command, suggested};

pub use self::databases::{
    DatabaseAlert, DatabaseTrouble, GuardExposure, GuardVeto, RejoinProgress, ServerDuty,
    ServerSymptom, TroubleKind, TroubledServer,
};
pub use self::obstacles::{Obstacle, PromotionDelay, SpaceShortage};
pub use self::partial::{CheckSymptom, CheckTrouble, SilentNameServer};
pub use self::workflows::{
    EndedExecution, FailoverRisk, NextStep, OpenQuestion, PossibleAnswer, TriggerKind,
    TriggerOutlook, WaitingExecution, WorkflowFinding,
};

/// What is wrong at one moment, as one site sees it.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The name of the site.
    pub site: String,
    /// The time of the findings.
    pub now: Timestamp,
    /// The site has the mode `observe`.
    pub only_observes: bool,
    /// The site reaches no leader.
    pub is_alone: bool,
    /// There are several sites, and they share no store.
    pub has_separate_sites: bool,
    /// Why workflows cannot start or continue; `None` if they can.
    pub automation_blocker: Option<String>,

    /// The regions that are not healthy, or in which something fails.
    pub regions: Vec<RegionFinding>,
    /// Each service with each region in which it fails.
    pub failures: Vec<ServiceFailure>,
    /// The services whose clients get no region that works, by name.
    pub outages: BTreeMap<String, ServiceOutage>,
    /// The checks that fail now and then, or give no result.
    pub check_troubles: Vec<CheckTrouble>,
    /// The other name servers that do not answer.
    pub name_servers: Vec<SilentNameServer>,
    /// The most urgent trouble of each database.
    pub databases: Vec<DatabaseTrouble>,
    /// The raised alerts about databases.
    pub alerts: Vec<DatabaseAlert>,
    /// The workflows, and what they will do.
    pub workflows: Vec<WorkflowFinding>,
    /// The executions that wait for an operator.
    pub waiting: Vec<WaitingExecution>,
    /// The other sites that are not connected to the shared store.
    pub lost_sites: Vec<LostSite>,
    /// What their absence means for the databases that have guards.
    pub exposure: GuardExposure,
    /// What keeps this site from judging or acting.
    pub obstacles: Vec<Obstacle>,
    /// The workflows for which the next outage would go worse than usual.
    pub risks: Vec<FailoverRisk>,
}

/// A region that is not healthy, or in which something fails.
#[derive(Clone, Debug)]
pub struct RegionFinding {
    /// Its name.
    pub name: String,
    /// Set if it fails as a whole.
    pub loss: Option<RegionLoss>,
    /// It is degraded, or its health is unknown.
    pub is_impaired: bool,
    /// The databases whose trouble is the reason for its health.
    pub blamed_databases: Vec<String>,
    /// Its application fails, and needs a primary that is lost.
    pub lacks_only_primary: bool,
    /// Which sites see it differently, as a clause.
    pub disagreement: Option<String>,
}

/// Why a region fails as a whole.
#[derive(Clone, Debug)]
pub struct RegionLoss {
    /// When it began to fail.
    pub since: Option<Timestamp>,
    /// The failing check, and what it says.
    pub why: String,
    /// The cluster that this check is about.
    pub cluster: Option<String>,
    /// The check is new or changed, and has never passed.
    pub is_unproven: bool,
    /// Most sites see the region serving.
    pub is_local: bool,
}

/// A service that fails in one region.
#[derive(Clone, Debug)]
pub struct ServiceFailure {
    /// The service.
    pub service: String,
    /// The region.
    pub region: String,
    /// When it began to fail there.
    pub since: Option<Timestamp>,
    /// The reason; `None` if the whole region fails.
    pub why: Option<String>,
    /// The regions that its clients get.
    pub answered: Vec<String>,
    /// Its clients have not left the region, or get only a maintenance page.
    pub is_stuck: bool,
    /// Only a workflow or an operator moves its clients.
    pub is_switched_by_workflow: bool,
    /// The order that moves stuck clients. Only the first services of a region have one.
    pub way_out: Option<OrderKind>,
}

/// A service whose clients get no region that works.
#[derive(Clone, Debug)]
pub struct ServiceOutage {
    /// When its last region began to fail.
    pub since: Option<Timestamp>,
    /// Why it cannot use the regions in which it does not fail, such as a drain.
    pub exclusions: Vec<String>,
    /// The regions that its clients get.
    pub answered: Vec<String>,
    /// A region that works, but that the configuration has disabled for it.
    pub disabled_region: Option<String>,
    /// Which of its clients fail.
    pub extent: OutageExtent,
}

/// Which clients of a service get no region that works.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutageExtent {
    /// All of them.
    All,
    /// Those to whom the policy does not give these regions, which work.
    WithoutFallback(Vec<String>),
    /// Perhaps none: this site is cut off from these regions, and sends the clients there.
    OutOfSight(Vec<String>),
}

/// Another site that is not connected to the shared store.
#[derive(Clone, Debug)]
pub struct LostSite {
    /// Its name.
    pub name: String,
    /// The region that it is in.
    pub region: Option<String>,
    /// When it was last connected.
    pub since: Timestamp,
    /// It only votes, and serves no DNS.
    pub is_witness: bool,
    /// The other sites are too few to agree on the loss of a region.
    pub prevents_failover: bool,
}

/// An order that an operator can give.
#[derive(Clone, PartialEq, Debug)]
pub struct SuggestedOrder {
    /// The order.
    pub order: OrderKind,
    /// Its `--reason`; `None` leaves that to the operator.
    pub reason: Option<String>,
}

impl SuggestedOrder {
    /// An order with its `--reason`.
    pub fn because(order: OrderKind, reason: impl Into<String>) -> Self {
        Self {
            order,
            reason: Some(reason.into()),
        }
    }

    /// The command that gives the order.
    pub fn command(&self, now: Timestamp) -> String {
        match &self.reason {
            Some(reason) => command(&self.order, reason, now),
            None => suggested(&self.order, now),
        }
    }
}

impl From<OrderKind> for SuggestedOrder {
    fn from(order: OrderKind) -> Self {
        Self {
            order,
            reason: None,
        }
    }
}
