//! The root of the model.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use pointsman_base::{
    CheckId, ClusterId, GroupId, Named, RegionId, SecretRef, ServiceId, SourceSpan,
};
use pointsman_wire::Name;

use super::{
    Alertmanager, Alias, Api, CertificateFiles, Channel, Check, Cluster, DnsLimits, Exposed, Geo,
    GlobalServices, Group, Hook, LayerChecks, Listen, Region, ReloadGuard, RemoteAgent, SelfCheck,
    Service, Site, Store, TsigKey, WorkflowUse, ZoneFile,
};
use crate::{BlankKey, DnsOptions};

/// The whole configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// How much the daemon may do.
    pub mode: Mode,
    /// The site where this daemon runs.
    pub site: Site,
    /// Every site that shares this configuration, this one among them.
    pub sites: Vec<String>,
    /// The regions in which sites lie, by the site's name. A site has no say in the loss of its own
    /// region.
    pub site_regions: BTreeMap<String, RegionId>,
    /// The sites that serve no DNS, as far as this file says.
    pub observers: Vec<String>,
    /// How many sites must confirm the loss of a region before a workflow starts automatically.
    pub evidence: usize,
    /// Where to listen.
    pub listen: Listen,
    /// The certificate for DNS over TLS, HTTPS and QUIC.
    pub tls: Option<CertificateFiles>,
    /// Who may use the API, and for what.
    pub api: Api,
    /// Limits of the DNS server.
    pub dns: DnsLimits,
    /// DNS options that concern clients.
    pub dns_options: DnsOptions,
    /// The resolvers for alias targets, in order; empty means the system's resolvers.
    pub resolvers: Vec<SocketAddr>,
    /// What it means if the name of a check's target has no address.
    pub missing_name: crate::MissingName,
    /// Alias targets that are Kubernetes objects, by their placeholder names.
    pub exposed: BTreeMap<Name, Exposed>,
    /// The zones, with their master files.
    pub zones: Vec<ZoneFile>,
    /// TSIG keys, which sign DNS messages.
    pub keys: Vec<TsigKey>,
    /// Geo databases and network lists.
    pub geo: Geo,
    /// Clusters: stateful systems that need a quorum.
    pub clusters: Named<ClusterId, Cluster>,
    /// The groups of voters of all clusters. A group has its cluster's name, with `/region` added
    /// if it lies inside one region.
    pub groups: Named<GroupId, Group>,
    /// Regions: failure domains that serve users.
    pub regions: Named<RegionId, Region>,
    /// Alertmanagers that send alerts to Pointsman, by name.
    pub alertmanagers: BTreeMap<String, Alertmanager>,
    /// All checks: of regions, of services, and anchors. A check is named `region/layer/kind`, with
    /// `service/` before it if it is a service's own; an anchor `self_check/kind`.
    pub checks: Named<CheckId, Check>,
    /// Anchors, which show whether this site itself is blind. Without them only its regions are
    /// compared.
    pub self_check: Option<SelfCheck>,
    /// Whether changed files are applied automatically.
    pub follow: bool,
    /// Which changes are refused.
    pub reload_guard: ReloadGuard,
    /// Services: dynamic names and the regions that serve them.
    pub services: Named<ServiceId, Service>,
    /// The pools that services use.
    pub pools: Named<pointsman_base::PoolId, std::sync::Arc<super::Pool>>,
    /// The regions that the configuration drains, each for one service.
    pub disabled: BTreeSet<(ServiceId, RegionId)>,
    /// Which services may be declared in Kubernetes; `None`: no cluster is watched.
    pub global_services: Option<GlobalServices>,
    /// Workflow files and their triggers.
    pub workflows: Vec<WorkflowUse>,
    /// The scopes of the workflows with `scope: own`.
    pub scopes: super::Scopes,
    /// The team of each included file, by the file's name in messages.
    pub teams: BTreeMap<String, String>,
    /// Agents on other machines, which carry out stages of workflows.
    pub agents: BTreeMap<String, RemoteAgent>,
    /// Names that workflow files use for things with another name here.
    pub aliases: BTreeMap<String, Alias>,
    /// Where notifications go, by the channel's name.
    pub channels: BTreeMap<String, Channel>,
    /// The team of each channel in an included file, by the channel's name.
    pub channel_teams: BTreeMap<String, String>,
    /// The channels for messages that concern no single workflow.
    pub general_channels: BTreeSet<String>,
    /// The channels that hear of changes of health.
    pub subscriptions: BTreeMap<String, super::Subscription>,
    /// The channels that hear only of their own team's services.
    pub team_only_channels: BTreeSet<String>,
    /// Where executions go as traces when they are over.
    pub traces: Option<Hook>,
    /// Where operators open the console, for links in notifications. It ends with a slash.
    pub console_url: Option<String>,
    /// The proxy of channels, sign-on and stages.
    pub outbound_proxy: Option<std::sync::Arc<super::OutboundProxy>>,
    /// All references to secrets in the configuration.
    pub secrets: Vec<SecretRef>,
    /// The keys without a value, in the file and in the included files.
    pub blank_keys: Vec<BlankKey>,
    /// The access that this saved configuration had granted, and that the files on disk do not
    /// confirm.
    pub suspended: Vec<String>,
    /// Where state is kept.
    pub store: Store,
    /// Digest of the text of the file and of the included files, which is the same at all sites.
    pub digest: u64,
}

/// How much the daemon may do.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Check and report only.
    Observe,
    /// Also answer DNS queries.
    Answer,
    /// Also run workflows.
    Act,
}

impl Config {
    /// Describes an alias target: its name, or the Kubernetes object that it represents.
    pub fn describe_target(&self, target: &Name) -> String {
        match self.exposed.get(target) {
            Some(Exposed {
                kind,
                namespace,
                name,
                region,
            }) => {
                format!(
                    "{} {namespace}/{name} in {}",
                    kind.as_str(),
                    self.regions.name(*region)
                )
            }
            None => target.to_string(),
        }
    }
}

impl Config {
    /// Whether this site only checks and votes, while others serve.
    pub fn is_witness(&self) -> bool {
        self.observers.contains(&self.site.name) && self.observers.len() < self.sites.len()
    }

    /// The name by which receivers of notifications tell installations apart: the first zone,
    /// without its final dot. `None` if there is no zone.
    pub fn installation_name(&self) -> Option<String> {
        let zone = self.zones.first()?.name.to_string();
        Some(zone.trim_end_matches('.').to_owned())
    }

    /// The agent that carries out stages of this kind if they have no `runs_on`; `None`: this
    /// daemon.
    pub fn carrier(&self, kind: &str) -> Option<&str> {
        let carries =
            |agent: &RemoteAgent| agent.carries.iter().any(|carried| carried.as_str() == kind);
        self.agents
            .iter()
            .find(|(_, agent)| carries(agent))
            .map(|(name, _)| name.as_str())
    }

    /// The team whose included file has this place.
    pub fn team_of(&self, place: &SourceSpan) -> Option<&str> {
        self.teams.get(place.source().name()).map(String::as_str)
    }

    /// The directory for state of this site.
    pub fn state_directory(&self) -> &std::path::Path {
        &self.store.path
    }

    /// The layers that decide whether a region serves a service: the region's, and the service's
    /// own there.
    pub fn layers_of<'a>(
        &'a self,
        service: &'a Service,
        region: RegionId,
    ) -> impl Iterator<Item = &'a LayerChecks> {
        let own = service
            .layers
            .get(&region)
            .into_iter()
            .flat_map(BTreeMap::values);
        self.regions[region].layers.values().chain(own)
    }
}
