//! Resolved operations: everything that an agent needs to perform a stage, with nothing left to look up.
//!
//! Targets are chosen once, at admission, and written to the journal, so that every attempt of every process addresses
//! the same targets. Secrets remain references.

mod bootstrap;
mod database;
mod rejoin;
mod remote;
mod update;
mod describe;

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{SecretRef, Timestamp};
use pointsman_config::{Hook, HostPort, MailTls};
use serde::{Deserialize, Serialize};

pub use self::bootstrap::BootstrapOp;
pub use self::database::{
    ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole, MysqlOp, OwedFence, TookOver,
};
pub use self::rejoin::{LostCommits, PlannedRejoin, RejoinOp};
pub use self::remote::{RemoteAgent, RemoteOp};
pub use self::update::{AwsCredentials, HostedZone, UpdateKey, UpdateOp, Weights, ZoneHost};

/// What a stage does, by agent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Waits for approval.
    Approval(ApprovalOp),
    /// Bootstraps a Galera cluster that has lost its quorum.
    Bootstrap(Box<BootstrapOp>),
    /// Requests capacity in a region.
    Capacity(CapacityOp),
    /// Gives a database's writer role to a region, or takes it away.
    #[serde(alias = "redis_database")]
    Database(DatabaseOp),
    /// Sets the shares of traffic in the daemon's own table. Done by the daemon itself, not by an agent.
    Dial(DialOp),
    /// Runs a program.
    Exec(ExecOp),
    /// Sends an HTTP request.
    Http(HttpOp),
    /// Sends a notification.
    Notify(NotifyOp),
    /// Makes a database server follow the writer.
    Rejoin(Box<RejoinOp>),
    /// Delegates an operation to a remote agent.
    Remote(RemoteOp),
    /// Changes records of a zone that is served elsewhere.
    Update(UpdateOp),
    /// Waits for a time, or until a condition holds.
    Wait(WaitOp),
}

impl Op {
    /// The agent's name, as in workflow files.
    pub fn agent(&self) -> &'static str {
        match self {
            Self::Approval(_) => "approval",
            Self::Bootstrap(_) => "database",
            Self::Capacity(_) => "capacity",
            Self::Database(_) | Self::Rejoin(_) => "database",
            Self::Dial(_) => "dial",
            Self::Exec(_) => "exec",
            Self::Http(_) => "http",
            Self::Notify(_) => "notify",
            Self::Remote(remote) => remote.op.agent(),
            Self::Update(_) => "update",
            Self::Wait(_) => "wait",
        }
    }
}

impl Op {
    /// The built-in rollback of the operation, if it has one. `stage` performed the operation, in a move from the
    /// region `from`.
    pub(super) fn undone(&self, stage: &str, from: &str) -> Option<Self> {
        match self {
            Self::Dial(dial) => {
                let undoes = UndoneDial { stage: stage.to_owned(), before: BTreeMap::new() };
                let (shares, undoes) = (BTreeMap::new(), Some(Box::new(undoes)));
                Some(Self::Dial(DialOp { shares, undoes, ..dial.clone() }))
            }
            Self::Update(update) => {
                let before = UpdateOp { region: from.to_owned(), ..update.clone() };
                before.knows_region().then_some(Self::Update(before))
            }
            Self::Remote(remote) => {
                let op = Box::new(remote.op.undone(stage, from)?);
                Some(Self::Remote(RemoteOp { op, ..remote.clone() }))
            }
            // Added capacity is harmless, and only the workflow's author knows how to roll back the other operations.
            _ => None,
        }
    }

    /// Whether the target itself refuses a call with an older fencing token, or a late call is harmless. If so, a new
    /// owner need not wait for earlier calls to time out.
    pub fn refuses_old_tokens(&self) -> bool {
        match self {
            Self::Approval(_)
            | Self::Database(_)
            | Self::Dial(_)
            | Self::Notify(_)
            | Self::Rejoin(_)
            | Self::Remote(_)
            | Self::Update(_)
            | Self::Wait(_) => true,
            // Workloads are never scaled down, so that a late call does no harm.
            Self::Capacity(op) => matches!(op.from, Provider::Kubernetes { .. }),
            Self::Bootstrap(_) | Self::Exec(_) | Self::Http(_) => false,
        }
    }
}

/// A text, written out or kept as a reference to a secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Text {
    /// The text itself.
    Plain(String),
    /// A reference that is resolved whenever the text is needed.
    Secret(SecretRef),
}

/// Requests capacity in a region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityOp {
    /// The region that needs the capacity.
    pub region: String,
    /// Percentage of the region's full capacity.
    pub percent: u32,
    /// `percent` follows the expected load, if that is known at admission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_forecast: bool,
    /// The load that the region must expect; `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<CapacityNeed>,
    /// The provider of the capacity.
    #[serde(flatten)]
    pub from: Provider,
}

/// The load that a region must expect after a move, in the unit of its capacity.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityNeed {
    /// The whole load.
    pub load: f64,
    /// The part of it that is above the region's capacity.
    pub shortfall: f64,
}

impl CapacityOp {
    /// The highest `percent`.
    pub const PERCENT_MAX: u32 = 1000;

    /// Requests a fixed percentage.
    pub fn new(region: String, percent: u32, from: Provider) -> Self {
        Self { region, percent, by_forecast: false, need: None, from }
    }

    /// Records the expected load. `size`: the multiple of the region's capacity that carries it at the target.
    pub fn expect(&mut self, need: CapacityNeed, size: f64) {
        self.need = Some(need);
        if self.by_forecast {
            self.percent = ((size * 100.0).ceil() as u32).clamp(1, Self::PERCENT_MAX);
        }
    }
}

/// The provider of a region's capacity.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Provider {
    /// An HTTP hook of the operator's own.
    Hook(CapacityHook),
    /// The region's Kubernetes cluster.
    Kubernetes {
        /// What is scaled there.
        kubernetes: Workloads,
    },
}

/// A hook that provides capacity.
///
/// It gets `POST` with the JSON of `region`, `percent`, `capacity` and `extra`, and an
/// `Idempotency-Key` that stays the same over attempts: it must act only once per key. It answers
/// 2xx when the capacity is there, or 202 to be asked again with `GET` until 200.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityHook {
    /// Full capacity of the region, if the configuration gives it.
    pub capacity: Option<u32>,
    /// URL of the hook.
    pub url: String,
    /// Further headers of the request.
    pub headers: BTreeMap<String, Text>,
    /// All other keys of the spec (`cluster`, `namespace` …), passed on as they are.
    pub extra: BTreeMap<String, serde_json::Value>,
}

/// Workloads of a Kubernetes cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Workloads {
    /// Where the kubeconfig file is kept; `None`: the service account of the pod that the daemon runs in.
    pub kubeconfig: Option<SecretRef>,
    /// The context in that file; `None`: its current one.
    pub context: Option<String>,
    /// Their namespace; `None`: that of the context.
    pub namespace: Option<String>,
    /// How many pods each has at 100 %, by names like `deployment/web`. Empty: all that have an autoscaler, at its
    /// maximum.
    pub replicas: BTreeMap<String, u32>,
}

/// Sets what share of the traffic of one or more services each region gets, all at once or not at all.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DialOp {
    /// The service's name.
    pub service: String,
    /// Names of the services that move together with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<String>,
    /// Regions and their shares; a region that is left out gets none.
    pub shares: BTreeMap<String, u32>,
    /// After this long the services' policies apply again; `None`: the dial has no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts: Option<Duration>,
    /// Undoes another dial, and then sets no `shares` of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<Box<UndoneDial>>,
    /// An operator has started the execution although a region that gets clients is not fit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub even_if_unfit: bool,
}

/// A dial that is undone.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UndoneDial {
    /// The stage of the same execution that has dialled.
    pub stage: String,
    /// The previous dial of each service.
    pub before: BTreeMap<String, Dialled>,
}

/// How a service was dialled.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Dialled {
    /// Regions and their shares; empty if the service's policy applied.
    pub shares: BTreeMap<String, u32>,
    /// When the dial would have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// Regions that had lost their place in the service, and waited for failback.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub out: Vec<String>,
    /// Regions that it had been dialled away from, and when.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<String, Timestamp>,
}

impl DialOp {
    /// Sets the shares of one service alone.
    pub fn of(service: &str, shares: BTreeMap<String, u32>) -> Self {
        let service = service.to_owned();
        Self { service, with: Vec::new(), shares, lasts: None, undoes: None, even_if_unfit: false }
    }

    /// The names of all services.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.service).chain(&self.with).map(String::as_str)
    }
}

/// Runs a program: an argument vector, no shell, in a process group of its own.
///
/// Exit status 0: applied. 75 (`EX_TEMPFAIL`): not applied, try again. 78 (`EX_CONFIG`): not
/// applied, do not try again. Anything else, or a signal: unknown.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ExecOp {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// Further environment variables.
    pub env: BTreeMap<String, Text>,
    /// A command that checks whether the program took effect. Exit status 0 means yes, 1 no, and anything else unknown.
    pub observe: Option<Vec<String>>,
    /// Whether the program can safely run twice.
    pub idempotent: bool,
}

/// Sends an HTTP request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HttpOp {
    /// `GET`, `HEAD`, `PUT`, `POST`, `PATCH`, `DELETE`.
    pub method: String,
    /// URL of the request.
    pub url: String,
    /// Further headers of the request.
    pub headers: BTreeMap<String, Text>,
    /// Body of the request.
    pub body: Option<String>,
    /// Status codes that mean it was applied, as inclusive ranges.
    pub expect: Vec<(u16, u16)>,
    /// A request that checks whether the operation took effect.
    pub observe: Option<HttpObserve>,
    /// Sending it twice does no harm: by its method (RFC 9110 §9.2.2), or because the target
    /// honours `Idempotency-Key`.
    pub idempotent: bool,
}

/// A `GET` that checks whether a request took effect.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HttpObserve {
    /// URL of the request.
    pub url: String,
    /// The status code that means that the request took effect.
    pub applied: u16,
    /// The status code that means that the request did not take effect.
    pub not_applied: u16,
}

/// Sends a notification.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotifyOp {
    /// The channel's name.
    pub channel: String,
    /// The receiver.
    #[serde(flatten)]
    pub to: Receiver,
    /// The message.
    pub message: String,
    /// The incident that earlier messages reported is resolved, so paging can stop.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub settled: bool,
    /// Distinguishes this message's incident at a pager from the execution's other incidents. A pager does not notify
    /// anybody of a message that is added to an acknowledged incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<String>,
    /// The execution's other incidents that this message resolves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resolves: Vec<String>,
}

/// The receiver of a notification.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Receiver {
    /// A webhook of the operator's own.
    Webhook {
        /// Its URL.
        url: Text,
        /// Further headers of the request.
        headers: BTreeMap<String, Text>,
    },
    /// A Slack channel.
    Slack {
        /// The URL of an incoming webhook.
        slack: Text,
    },
    /// A service at PagerDuty.
    Pagerduty {
        /// The service.
        pagerduty: PagerdutyService,
    },
    /// A trace collector. The message is the body of the request.
    Traces {
        /// The collector.
        traces: Collector,
    },
    /// Mailboxes.
    Mail {
        /// How to reach them.
        mail: Mailboxes,
    },
}

/// A collector of traces (OTLP over HTTP).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Collector {
    /// The URL that accepts traces.
    pub url: Text,
    /// Further headers of the request.
    pub headers: BTreeMap<String, Text>,
}

impl From<&Hook> for Collector {
    fn from(hook: &Hook) -> Self {
        let headers = hook.headers.iter().map(|(name, value)| (name.clone(), Text::from(value)));
        Self { url: Text::from(&hook.url), headers: headers.collect() }
    }
}

/// A service at PagerDuty.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PagerdutyService {
    /// The URL that accepts events.
    pub url: String,
    /// The integration key of the service.
    pub key: Text,
}

/// Recipients, and the mail server that accepts messages for them.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Mailboxes {
    /// The mail server.
    pub server: HostPort,
    /// How the connection is encrypted.
    pub tls: MailTls,
    /// The user and the password to log in with.
    pub login: Option<(String, Text)>,
    /// The sender.
    pub from: String,
    /// The mailboxes.
    pub to: Vec<String>,
}

/// Asks operators for approval to continue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApprovalOp {
    /// The question.
    pub question: String,
    /// How many persons have to approve.
    pub persons: u32,
}

/// Waits for a time, or until a condition holds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WaitOp {
    /// What to wait for.
    pub until: Until,
    /// A condition that must hold throughout a timed wait. Otherwise the wait fails.
    #[serde(default, rename = "while", skip_serializing_if = "Option::is_none")]
    pub holds: Option<Box<Until>>,
    /// Time between two checks.
    pub interval: Duration,
    /// The number of consecutive checks in which `until` must hold, or in which `holds` must fail for the wait to fail.
    pub consecutive: u32,
    /// Whether the wait belongs to a step of a dial, which is the preceding stage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub step: bool,
}

/// What to wait for.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Until {
    /// Until this much time has passed.
    Elapsed(Duration),
    /// Until a `GET` answers with one of these status codes, given as inclusive ranges.
    Http {
        /// URL of the request.
        url: String,
        /// The status codes.
        status: Vec<(u16, u16)>,
    },
    /// Until a port accepts connections.
    Tcp {
        /// Host and port.
        address: HostPort,
    },
    /// Until a query has a result, as the expression of an alert has while the alert is active.
    Prometheus {
        /// Base URL of the server.
        url: String,
        /// The query, in PromQL.
        query: String,
    },
}
