//! The shape of a workflow file, verbatim.

use std::collections::BTreeMap;

use pointsman_base::{Health, SecretRef};
use pointsman_config::Span;
use pointsman_config::read::{Entries, Placed};
use pointsman_config::yaml::Node;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::model::StageRole;
use crate::{End, Jitter, LostCommits, OnFailure};

/// A file in the full form, with `version: 1`.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub version: Placed<u32>,
    pub name: Option<Placed<String>>,
    pub description: Option<String>,
    pub timeout: Option<Placed<Span>>,
    #[serde(default)]
    pub defaults: Defaults,
    /// Parsed and filled in earlier.
    #[serde(rename = "parameters", default)]
    pub _parameters: IgnoredAny,
    pub stages: Node,
    pub finally: Option<Node>,
}

/// A file in the short form, with `stages:` alone.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Article {
    pub stages: Node,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Defaults {
    pub timeout: Option<Placed<Span>>,
    pub attempt_timeout: Option<Placed<Span>>,
    pub retry: Option<Placed<Retry>>,
    pub on_failure: Option<OnFailure>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Stage {
    /// In the list form of `stages` only; in the map form it is the key.
    pub name: Option<Placed<String>>,
    pub agent: Placed<Agent>,
    pub spec: Option<Node>,
    pub needs: Option<Vec<Placed<String>>>,
    pub wave: Option<Placed<u32>>,
    pub description: Option<String>,
    pub timeout: Option<Placed<Span>>,
    pub attempt_timeout: Option<Placed<Span>>,
    pub retry: Option<Placed<Retry>>,
    pub on_failure: Option<Placed<OnFailure>>,
    pub runs_on: Option<Placed<String>>,
    #[serde(default)]
    pub when: When,
    /// As the `spec` of a `wait` stage.
    pub verify: Option<Node>,
    pub rollback: Option<Rollback>,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct When {
    pub from: Vec<Placed<String>>,
    pub to: Vec<Placed<String>>,
    pub health: Vec<Placed<Health>>,
    pub parameters: Option<Node>,
    pub failed: Vec<Placed<String>>,
    pub ended: Vec<Placed<End>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Rollback {
    pub agent: Placed<Agent>,
    pub spec: Option<Node>,
}

/// A stage in the short form.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct ArticleStage {
    pub agent: Placed<Agent>,
    pub spec: Option<Node>,
}

impl From<ArticleStage> for Stage {
    fn from(stage: ArticleStage) -> Self {
        Self {
            name: None,
            agent: stage.agent,
            spec: stage.spec,
            needs: None,
            wave: None,
            description: None,
            timeout: None,
            attempt_timeout: None,
            retry: None,
            on_failure: None,
            runs_on: None,
            when: When::default(),
            verify: None,
            rollback: None,
        }
    }
}

#[derive(Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Agent {
    Approval,
    Capacity,
    Database,
    Dial,
    Exec,
    Http,
    Notify,
    Update,
    Wait,
}

#[derive(Deserialize, Debug, Default, Clone)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Retry {
    pub max_attempts: Option<Placed<u32>>,
    pub initial_interval: Option<Placed<Span>>,
    pub multiplier: Option<Placed<f64>>,
    pub max_interval: Option<Placed<Span>>,
    pub jitter: Option<Jitter>,
}

// ── the content of `spec`, by agent ──

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Approval {
    pub question: Placed<String>,
    pub persons: Option<Placed<u32>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Update {
    pub server: Option<Placed<String>>,
    pub key: Option<Placed<String>>,
    pub route53: Option<Placed<Route53>>,
    pub zone: Placed<String>,
    #[serde(default)]
    pub records: Entries<Vec<Placed<String>>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Route53 {
    pub hosted_zone: Placed<String>,
    pub access_key_id: Option<SecretRef>,
    pub secret_access_key: Option<SecretRef>,
    pub session_token: Option<SecretRef>,
    pub credentials: Option<SecretRef>,
    pub profile: Option<Placed<String>>,
    pub endpoint: Option<Placed<String>>,
    #[serde(default)]
    pub weights: Entries<Entries<Entries<Placed<u32>>>>,
}

/// Unknown keys are allowed here: they are passed on to the hook.
#[derive(Deserialize, Debug)]
pub(super) struct Capacity {
    pub region: Option<Placed<String>>,
    pub percent: Option<Node>,
    pub hook: Option<Hook>,
}

impl Capacity {
    pub const KEYS: [&str; 3] = ["region", "percent", "hook"];
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Hook {
    pub url: Placed<String>,
    #[serde(default)]
    pub headers: BTreeMap<String, Node>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Database {
    pub cluster: Placed<String>,
    pub role: StageRole,
    pub region: Option<Placed<String>>,
    pub lost_commits: Option<Placed<LostCommits>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Dial {
    pub service: Option<Placed<String>>,
    pub endpoint: Option<Placed<String>>,
    pub services: Option<Placed<Vec<Placed<String>>>>,
    pub region: Option<Placed<String>>,
    pub shares: Option<Placed<Entries<Placed<u32>>>>,
    /// Parsed separately, because it generates further stages.
    #[serde(rename = "steps", default)]
    pub _steps: IgnoredAny,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Steps {
    pub percent: Placed<Vec<Placed<u32>>>,
    /// As the `spec` of a `wait` stage.
    pub wait: Node,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Exec {
    pub command: Placed<Vec<Placed<String>>>,
    #[serde(default)]
    pub env: BTreeMap<String, Node>,
    pub observe: Option<Placed<Vec<Placed<String>>>>,
    #[serde(default)]
    pub idempotent: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Http {
    pub url: Placed<String>,
    pub method: Option<Placed<String>>,
    pub body: Option<Placed<String>>,
    #[serde(default)]
    pub headers: BTreeMap<String, Node>,
    pub expect: Option<Vec<Node>>,
    pub observe: Option<Observe>,
    pub idempotent: Option<bool>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Observe {
    pub url: Placed<String>,
    pub applied: Option<Placed<u16>>,
    pub not_applied: Option<Placed<u16>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Wait {
    #[serde(rename = "for")]
    pub span: Option<Placed<Span>>,
    #[serde(rename = "while")]
    pub holds: Option<Until>,
    pub until: Option<Until>,
    pub interval: Option<Placed<Span>>,
    pub consecutive: Option<Placed<u32>>,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub(super) enum Until {
    Http(UntilHttp),
    Tcp(UntilTcp),
    Prometheus(UntilPrometheus),
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct UntilPrometheus {
    pub url: Placed<String>,
    pub query: Placed<String>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct UntilHttp {
    pub url: Placed<String>,
    pub status: Option<Vec<Node>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct UntilTcp {
    pub address: Placed<String>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Notify {
    pub channel: Placed<String>,
    pub message: Placed<String>,
}
