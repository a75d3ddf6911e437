//! The rows of the status page's lists.

use pointsman_base::{Health, Timestamp};
use pointsman_cluster::Standing;
use pointsman_config::{Location, SwitchedBy};
use pointsman_decide::view::{RegionView, SiteView};
use pointsman_policy::Duty;
use pointsman_workflow::{Cause, ExecutionView, Moved, StageState, State};
use serde::Serialize;

use crate::problems::{Entry, Routing, Severity, describe_site};

/// A region, and how many services send clients to it.
#[derive(Clone, Debug, Serialize)]
pub struct RegionRow {
    /// Name of the region.
    pub name: String,
    severity: Option<Severity>,
    health: Health,
    duty: Duty,
    since: Option<Timestamp>,
    /// The reason for its health or, if it is healthy, for its duty.
    why: String,
    location: Option<Location>,
    /// Services that send clients to it.
    pub(super) services: usize,
    /// Services that have it in their policy.
    pub(super) configured: usize,
}

impl RegionRow {
    pub(super) fn of(view: &RegionView) -> Self {
        let duty_why = if view.health == Health::Healthy {
            view.duty_why.as_ref()
        } else {
            None
        };
        Self {
            name: view.name.clone(),
            severity: view.severity(),
            health: view.health,
            duty: view.duty,
            since: view.since,
            why: duty_why.unwrap_or(&view.why).clone(),
            location: view.location,
            services: 0,
            configured: 0,
        }
    }
}

impl Entry for RegionRow {
    fn severity(&self) -> Option<Severity> {
        self.severity
    }
}

/// A service, and where it sends clients.
#[derive(Clone, Debug, Serialize)]
pub struct ServiceRow {
    /// Its name, regions and condition.
    #[serde(flatten)]
    pub routing: Routing,
    /// All its DNS names. Only the first one is sent.
    #[serde(rename = "dns_name", serialize_with = "first")]
    pub names: Vec<String>,
    pub(super) policy: &'static str,
    pub(super) switched_by: SwitchedBy,
    /// A workflow or an operator has set its shares.
    pub dialled: bool,
}

fn first<S: serde::Serializer>(names: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    names.first().serialize(serializer)
}

impl Entry for ServiceRow {
    fn severity(&self) -> Option<Severity> {
        self.routing.severity()
    }
}

/// A cluster, described by its worst group of voters.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterRow {
    /// Name of the cluster.
    pub name: String,
    /// The system, such as `etcd`.
    pub kind: String,
    pub(super) severity: Option<Severity>,
    pub(super) standing: Option<Standing>,
    /// Its most serious problem, or else the reason for its standing.
    pub(super) why: String,
    /// Its members are a writer and its standbys, which do not vote.
    pub(super) has_one_writer: bool,
    pub(super) voters: usize,
    pub(super) reached: usize,
    /// The region of its writer, if workflows move it.
    pub(super) writer: Option<String>,
    pub(super) protected: Option<bool>,
}

impl Entry for ClusterRow {
    fn severity(&self) -> Option<Severity> {
        self.severity
    }
}

/// An execution, without the details of its stages.
#[derive(Clone, Debug, Serialize)]
pub struct ExecutionRow {
    /// Id of the execution.
    pub id: String,
    /// The source region.
    pub from: String,
    /// The target region.
    pub to: String,
    /// Its state.
    pub state: State,
    pub(super) waits_for_operator: bool,
    pub(super) cause: Cause,
    pub(super) started: Timestamp,
    pub(super) ended: Option<Timestamp>,
    stages: usize,
    stages_done: usize,
    /// The databases and services that it moves, while it is open.
    #[serde(skip)]
    pub moves: Vec<Moved>,
}

impl ExecutionRow {
    /// The row of an execution.
    pub fn of(view: &ExecutionView) -> Self {
        use StageState::{Applied, Deferred, Skipped, Vouched};
        let done = view
            .stages
            .iter()
            .filter(|stage| matches!(stage.state, Applied | Vouched | Skipped | Deferred));
        Self {
            id: view.id.0.clone(),
            from: view.deactivate.clone(),
            to: view.activate.clone(),
            state: view.state,
            waits_for_operator: !view.state.is_over() && !view.decisions.is_empty(),
            cause: view.cause.clone(),
            started: view.started,
            ended: view.ended,
            stages: view.stages.len(),
            stages_done: done.count(),
            moves: if view.state.is_over() {
                Vec::new()
            } else {
                view.moves.iter().map(|each| each.what.clone()).collect()
            },
        }
    }
}

impl Entry for ExecutionRow {
    fn severity(&self) -> Option<Severity> {
        match self.state {
            State::Failed | State::Failing => Some(Severity::Critical),
            State::SucceededWithExceptions => Some(Severity::Warning),
            _ => self.waits_for_operator.then_some(Severity::Warning),
        }
    }
}

/// One of the sites that share a store.
#[derive(Clone, Debug, Serialize)]
pub struct SiteRow {
    name: String,
    severity: Option<Severity>,
    state: &'static str,
    here: bool,
    leads: bool,
    /// It only votes, and answers no queries.
    witness: bool,
}

impl SiteRow {
    pub(super) fn of(view: &SiteView) -> Self {
        let name = view.name.clone();
        let severity = view.severity();
        let state = describe_site(view);
        Self {
            name,
            severity,
            state,
            here: view.here,
            leads: view.leads,
            witness: view.is_witness && !view.serving,
        }
    }
}
