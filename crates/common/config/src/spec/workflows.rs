//! `workflows` and `aliases`.

use std::path::PathBuf;

use pointsman_base::{Health, SecretRef};
use serde::Deserialize;

use super::Span;
use crate::model::ScopeKind;
use crate::read::{Entries, Placed};
use crate::yaml::Node;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct WorkflowUse {
    pub file: Placed<PathBuf>,
    pub name: Option<Placed<String>>,
    #[serde(default)]
    pub scope: ScopeKind,
    #[serde(default)]
    pub after: Vec<Placed<String>>,
    #[serde(default)]
    pub channels: Vec<Placed<String>>,
    /// One [`Trigger`] or [`ReturnTrigger`], or a list.
    pub when: Option<Node>,
    pub activate: Option<Placed<String>>,
    pub deactivate: Option<Placed<String>>,
    #[serde(default)]
    pub parameters: Entries<Node>,
    #[serde(default)]
    pub schedule: Vec<Scheduled>,
    pub webhook: Option<StartWebhook>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct StartWebhook {
    pub token: SecretRef,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Scheduled {
    pub from: Placed<String>,
    pub to: Option<Placed<String>>,
    pub at: Vec<Placed<String>>,
    #[serde(default)]
    pub weekdays: Vec<Weekday>,
    #[serde(default)]
    pub days: Vec<Placed<String>>,
    #[serde(default)]
    pub except: Vec<Placed<String>>,
    pub zone: Option<Placed<String>>,
    pub if_writer_of: Option<Placed<String>>,
    pub drill: Option<ScheduledDrill>,
}

#[derive(Deserialize, Debug, Clone, Copy)]
#[serde(rename_all = "snake_case")]
pub enum Weekday {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct ScheduledDrill {
    pub percent: Option<Placed<u32>>,
    pub whole: bool,
    pub lasts: Option<Span>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    pub region: Placed<String>,
    pub turns: Vec<Placed<Health>>,
    #[serde(rename = "for")]
    pub hold: Span,
    pub cooldown: Option<Placed<Span>>,
    #[serde(default)]
    pub lost_host_skips_cooldown: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct ReturnTrigger {
    pub region: Placed<String>,
    pub returns: Placed<String>,
    #[serde(rename = "for")]
    pub hold: Span,
    #[serde(default)]
    pub even_if_stopped: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Alias {
    pub cluster: Option<Placed<String>>,
    pub region: Option<Placed<String>>,
    pub service: Option<Placed<String>>,
}
