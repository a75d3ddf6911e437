//! What a stage does, resolved and frozen: everything an agent needs, nothing it must look up.
//!
//! Targets are chosen once, at admission, and written to the journal, so that every attempt of
//! every process addresses the same ones. Secrets stay references even here.

mod bootstrap;
mod database;
mod remote;
mod update;
mod words;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::bootstrap::BootstrapOp;
pub use self::database::{
    ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole, MysqlOp, OwedFence, TookOver,
};
pub use self::remote::RemoteOp;
pub use self::update::{AwsCredentials, HostedZone, UpdateKey, UpdateOp, Weights, ZoneHost};
use super::Outcome;
use pointsman_base::{SecretRef, Timestamp};
use pointsman_config::{Hook, HostPort, MailTls};

/// What a stage does, by agent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Waits for the approval of people.
    Approval(ApprovalOp),
    /// Founds a Galera cluster anew that has lost its quorum.
    Bootstrap(Box<BootstrapOp>),
    /// Requests capacity in a region.
    Capacity(CapacityOp),
    /// Gives a database's writer role to a region, or takes it away.
    Database(DatabaseOp),
    /// Sets the shares of traffic in the daemon's own table. Done by the daemon itself, not by an agent.
    Dial(DialOp),
    /// Runs a program.
    Exec(ExecOp),
    /// Sends an HTTP request.
    Http(HttpOp),
    /// Sends a message to people.
    Notify(NotifyOp),
    /// Has an agent on another machine do it.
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
            Self::Database(_) => "database",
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
    /// What undoes it where that is plain: `stage` has done it, in a move out of the region `from`.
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
            // Added capacity does no harm, and nobody knows the way back of the others but the workflow's author.
            _ => None,
        }
    }

    /// Whether the target itself refuses a call with an older fencing token, or the operation changes nothing that
    /// matters. Then nobody has to wait until an earlier call must be over.
    pub fn refuses_old_tokens(&self) -> bool {
        match self {
            Self::Approval(_)
            | Self::Database(_)
            | Self::Dial(_)
            | Self::Notify(_)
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
    /// Who provides it.
    #[serde(flatten)]
    pub from: Provider,
}

/// Who provides a region's capacity.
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
    /// After this long the policies decide again; `None`: not before somebody says so.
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
    /// What each service had before.
    pub before: BTreeMap<String, Dialled>,
}

/// How a service was dialled.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Dialled {
    /// Regions and their shares; none: its policy decided.
    pub shares: BTreeMap<String, u32>,
    /// When the policy was to decide again.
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
    /// A command that tells whether it has happened: exit status 0 yes, 1 no, anything else unknown.
    pub observe: Option<Vec<String>>,
    /// Running it twice does no harm.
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
    /// Request that tells whether it has happened.
    pub observe: Option<HttpObserve>,
    /// Sending it twice does no harm: by its method (RFC 9110 §9.2.2), or because the target
    /// honours `Idempotency-Key`.
    pub idempotent: bool,
}

/// A `GET` that tells whether something has happened.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HttpObserve {
    /// URL of the request.
    pub url: String,
    /// Status code that means it has happened.
    pub applied: u16,
    /// Status code that means it has not happened.
    pub not_applied: u16,
}

/// Sends a message to people.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotifyOp {
    /// The channel's name.
    pub channel: String,
    /// Where it leads.
    #[serde(flatten)]
    pub to: Receiver,
    /// The message.
    pub message: String,
    /// The matter that earlier messages were about is settled, so that nobody need be called any more.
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

/// Who gets a message, and in which form.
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
        /// Which one.
        pagerduty: PagerdutyService,
    },
    /// A collector of traces; the message is its request.
    Traces {
        /// Which one.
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
    /// The URL that takes them.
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
    /// The URL that takes events.
    pub url: String,
    /// The integration key of the service.
    pub key: Text,
}

/// Mailboxes, and the server that takes messages for them.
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

/// Asks people whether to go on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApprovalOp {
    /// What they are asked.
    pub question: String,
    /// How many persons have to approve.
    pub persons: u32,
}

impl ApprovalOp {
    /// What the stage does: it asks until it is approved.
    pub fn outcome(&self, approved: bool) -> Outcome {
        let more =
            if self.persons > 1 { format!(" {} persons must approve", self.persons) } else { String::new() };
        match approved {
            true => Outcome::Applied {
                detail: "it was approved".to_owned(),
                outputs: BTreeMap::new(),
                owed: None,
                also_owed: Vec::new(),
            },
            false => {
                Outcome::Ask { question: format!("{}{more}", self.question), hazards: Vec::new(), shut: None }
            }
        }
    }
}

/// Waits for a time, or until a condition holds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WaitOp {
    /// What to wait for.
    pub until: Until,
    /// What must stay so during a wait for a time; if it does not, the wait has failed.
    #[serde(default, rename = "while", skip_serializing_if = "Option::is_none")]
    pub holds: Option<Box<Until>>,
    /// Time between two checks.
    pub interval: Duration,
    /// The condition must hold in this many checks in a row; what must stay so has failed after as many.
    pub consecutive: u32,
    /// It follows a step of a dial, which is the stage before it.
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
