//! The top level of the configuration file.

use std::path::PathBuf;

use serde::Deserialize;

use super::values::not_empty;
use super::{
    Alertmanager, Alias, Api, Certificate, Channel, Cluster, Dns, Evidence, Geo, GlobalServices,
    Listen, OutboundProxy, Region, ReloadGuard, RemoteAgent, Schedule, SelfCheck, Service, Site,
    Store, TsigKey, Webhook, WorkflowUse, Zone,
};
use crate::model::Mode;
use crate::read::{Entries, Placed};
use crate::yaml::Node;

/// The whole file.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct File {
    // `version`, `mode`, `site` and `listen` are required. They are optional here so that an error
    // in one of them does not hide the errors in the rest of the file.
    pub version: Option<Placed<u32>>,
    pub mode: Option<Mode>,
    pub site: Option<Site>,
    /// A list of names, or a mapping with what differs at each site. See `bind::sites`.
    pub sites: Option<Node>,
    pub evidence: Option<Evidence>,
    pub listen: Option<Listen>,
    pub tls: Option<Placed<Certificate>>,
    #[serde(default)]
    pub api: Api,
    #[serde(default)]
    pub dns: Dns,
    #[serde(default)]
    pub zones: Vec<Zone>,
    #[serde(default)]
    pub keys: Entries<TsigKey>,
    #[serde(default)]
    pub geo: Geo,
    #[serde(default)]
    pub defaults: Defaults,
    #[serde(default)]
    pub clusters: Entries<Placed<Cluster>>,
    #[serde(default)]
    pub alertmanagers: Entries<Alertmanager>,
    #[serde(default)]
    pub regions: Entries<Region>,
    #[serde(default, deserialize_with = "not_empty")]
    pub self_check: Option<Placed<SelfCheck>>,
    #[serde(default)]
    pub follow: bool,
    #[serde(default)]
    pub reload_guard: ReloadGuard,
    /// `bind::include` has already added these directories to the other sections.
    #[serde(rename = "include", default)]
    pub _include: Vec<PathBuf>,
    #[serde(default)]
    pub services: Entries<Service>,
    #[serde(default)]
    pub pools: Entries<super::Pool>,
    #[serde(default, deserialize_with = "not_empty")]
    pub global_services: Option<Placed<GlobalServices>>,
    #[serde(default)]
    pub workflows: Vec<WorkflowUse>,
    #[serde(default)]
    pub agents: Entries<RemoteAgent>,
    #[serde(default)]
    pub aliases: Entries<Alias>,
    #[serde(default)]
    pub channels: Entries<Channel>,
    pub traces: Option<Webhook>,
    pub console_url: Option<Placed<String>>,
    pub outbound_proxy: Option<OutboundProxy>,
    pub store: Option<Store>,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    #[serde(default)]
    pub check: Placed<Schedule>,
}
