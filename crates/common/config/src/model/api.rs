//! The API's certificate, credentials and roles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::{Prefix, SecretRef, SourceSpan, Timestamp};
use serde::{Deserialize, Serialize};
use url::Url;

use super::CertificateFiles;

/// Who may use the API, and for what.
#[derive(Clone, Debug, Default)]
pub struct Api {
    /// The certificate of `listen.api`, and of `listen.http` if that has TLS.
    pub tls: Option<CertificateFiles>,
    /// The CA certificates that issue client certificates, and where the configuration names them.
    pub client_ca: Option<(PathBuf, SourceSpan)>,
    /// Whether `listen.http` speaks TLS.
    pub http_has_tls: bool,
    /// Whether reading from `listen.http` needs a credential.
    pub http_requires_login: bool,
    /// By name.
    pub roles: BTreeMap<String, ApiRole>,
    /// By name.
    pub credentials: BTreeMap<String, ApiCredential>,
    /// The provider for single sign-on.
    pub oidc: Option<Oidc>,
    /// For how long a browser stays signed in.
    pub sign_in_for: Duration,
    /// The proxies whose `X-Forwarded-For` and `X-Forwarded-Host` count.
    pub trusted_proxies: Vec<Prefix>,
    /// The workflows that roles name. Only the workflow files tell whether they exist.
    pub named_workflows: Vec<(String, SourceSpan)>,
}

/// An OpenID Connect provider, and what its users may do.
#[derive(Clone, Debug)]
pub struct Oidc {
    /// The issuer, exactly as its ID tokens name it.
    pub issuer: Url,
    /// The name of Pointsman at the provider.
    pub client_id: String,
    /// The password for that name.
    pub client_secret: SecretRef,
    /// The CA certificates of the provider; `None`: those of the system.
    pub ca: Option<PathBuf>,
    /// The scopes to request in addition to `openid`.
    pub scopes: Vec<String>,
    /// The claim that lists a user's groups.
    pub groups_claim: String,
    /// Names of roles, by group.
    pub groups: BTreeMap<String, BTreeSet<String>>,
    /// Names of persons, by subject.
    pub persons: BTreeMap<String, String>,
}

impl Oidc {
    /// Whether subjects and groups mean the same in both.
    pub fn has_same_users(&self, other: &Self) -> bool {
        self.issuer == other.issuer
            && self.client_id == other.client_id
            && self.groups_claim == other.groups_claim
    }
}

/// A token or a client certificate, and whom it identifies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiCredential {
    /// The name of the person or program.
    pub holder: String,
    /// Whether the holder is a program.
    pub is_program: bool,
    /// What a caller must present.
    pub proof: ApiProof,
    /// `None` only for a certificate, which has an expiry of its own.
    pub expires: Option<Timestamp>,
    /// Names of roles.
    pub roles: BTreeSet<String>,
}

/// What a caller presents.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApiProof {
    /// A token with this SHA-256 hash, in lower-case hexadecimal.
    Token(String),
    /// A certificate for this name from the client CA.
    Certificate(String),
}

/// Actions, and the things that they may affect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApiRole {
    /// The permitted actions.
    pub allow: BTreeSet<Action>,
    /// The team whose services, workflows, databases and channels it covers. `services` and
    /// `workflows` are then empty until the workflow files are read, and the team's own afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The services that they may affect.
    pub services: Scope,
    /// The regions that they may affect.
    pub regions: Scope,
    /// The workflows that they may affect.
    pub workflows: Scope,
}

/// Some or all things of one kind. In JSON it is a list of names, or `null` for all.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Scope {
    /// All, including those that are added later.
    All,
    /// Those with these names.
    Only(BTreeSet<String>),
}

impl Scope {
    /// No thing.
    pub const NONE: Self = Self::Only(BTreeSet::new());

    /// Whether everything in `other` is in this scope.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) => true,
            (Self::Only(_), Self::All) => false,
            (Self::Only(own), Self::Only(other)) => other.is_subset(own),
        }
    }

    /// Adds a name.
    pub fn add(&mut self, name: &str) {
        if let Self::Only(names) = self {
            names.insert(name.to_owned());
        }
    }
}

/// Something that a role can allow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Read status, executions and metrics.
    Read,
    /// Read all records of zones.
    ExportZones,
    /// Read the configuration, with its zones.
    ReadConfig,
    /// Drain or hold a region.
    Drain,
    /// Keep clients on a region whatever its health.
    Force,
    /// End a region's override.
    Release,
    /// Set or release the shares of a service.
    Dial,
    /// Start a workflow.
    Run,
    /// Start a drill.
    Drill,
    /// Approve or decline a stage.
    Approve,
    /// Pause, resume, cancel or retry.
    Steer,
    /// Skip a stage, or declare the outcome of a stage or an obligation.
    Resolve,
    /// Test whether a workflow could run.
    TestReadiness,
    /// Switch automation off or on, and test channels.
    Automation,
    /// Drain or release a site.
    DrainSite,
    /// Discard dynamic updates.
    ResetUpdates,
    /// Adopt fencing tokens, or a site's copy of the shared state.
    Adopt,
    /// Reload, and preview, confirm or roll back a reload.
    Reload,
    /// Hand over to a new process.
    Upgrade,
    /// Revoke and reinstate credentials and persons.
    Revoke,
    /// Override a guard, in addition to the action that the guard refuses.
    OverrideGuards,
}

impl Action {
    /// As written in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::ExportZones => "export_zones",
            Self::ReadConfig => "read_config",
            Self::Drain => "drain",
            Self::Force => "force",
            Self::Release => "release",
            Self::Dial => "dial",
            Self::Run => "run",
            Self::Drill => "drill",
            Self::Approve => "approve",
            Self::Steer => "steer",
            Self::Resolve => "resolve",
            Self::TestReadiness => "test_readiness",
            Self::Automation => "automation",
            Self::DrainSite => "drain_site",
            Self::ResetUpdates => "reset_updates",
            Self::Adopt => "adopt",
            Self::Reload => "reload",
            Self::Upgrade => "upgrade",
            Self::Revoke => "revoke",
            Self::OverrideGuards => "override_guards",
        }
    }
}

impl ApiRole {
    /// Whether the role allows an action for at least some things.
    pub fn has(&self, action: Action) -> bool {
        self.allow.contains(&action) && self.conflict(action).is_none()
    }

    /// Whether the role covers everything.
    pub fn is_unlimited(&self) -> bool {
        [&self.services, &self.regions, &self.workflows] == [&Scope::All; 3]
    }

    /// Whether the role covers all that another one covers. A team's role follows the team's file,
    /// so it has lost nothing if a service leaves that file.
    pub fn covers(&self, other: &Self) -> bool {
        let covers_things = if other.team.is_some() {
            self.team == other.team || self.is_unlimited()
        } else {
            self.services.covers(&other.services) && self.workflows.covers(&other.workflows)
        };
        covers_things && self.regions.covers(&other.regions)
    }

    /// Why the role's limits cannot apply to an action; `None` if they can.
    pub fn conflict(&self, action: Action) -> Option<&'static str> {
        let [services, regions, workflows] =
            [&self.services, &self.regions, &self.workflows].map(|scope| *scope != Scope::All);
        match action {
            Action::Read | Action::OverrideGuards => None,
            // The role can test its team's channels. The switch affects everything, and is denied.
            Action::Automation if self.team.is_some() => None,
            Action::Dial | Action::Drain | Action::Release => (workflows && !services && !regions)
                .then_some(
                    "is not limited by `workflows`, so its role needs `services` or `regions` too",
                ),
            Action::Force if services => Some(
                "affects every service in a region, so its role cannot have `team` or `services`",
            ),
            Action::Force => (workflows && !regions)
                .then_some("is not limited by `workflows`, so its role needs `regions` too"),
            Action::Run
            | Action::Drill
            | Action::Approve
            | Action::Steer
            | Action::Resolve
            | Action::TestReadiness => (services && !workflows).then_some(
                "applies to workflows, which also change databases and run programs, so a role \
                 with `services` needs `workflows` too",
            ),
            Action::ExportZones
            | Action::ReadConfig
            | Action::Automation
            | Action::DrainSite
            | Action::ResetUpdates
            | Action::Adopt
            | Action::Revoke
            | Action::Reload
            | Action::Upgrade => (services || regions || workflows).then_some(
                "affects everything, so its role cannot have `team`, `services`, `regions` or \
                 `workflows`",
            ),
        }
    }
}
