//! The configuration as the rest of the program sees it: names are resolved to ids, texts are parsed, limits are
//! checked, and nothing in it can be wrong.

mod agents;
mod checks;
mod clusters;
mod lag;
mod layers;
mod matching;
mod told;

pub use agents::*;
pub use checks::*;
pub use clusters::*;
pub use lag::*;
pub use layers::*;
pub use matching::*;
pub use told::*;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{
    CheckId, ClusterId, GroupId, Health, Named, Prefix, RegionId, SecretRef, ServiceId, SourceSpan,
    SourceText,
};
use pointsman_sign::KeyPolicy;
use pointsman_wire::{Name, RecordType};
use url::Url;

use super::policy::{Policy, Who};
use super::{Calendar, DnsOptions};

/// The whole configuration.
#[derive(Debug)]
pub struct Config {
    /// How much the daemon may do.
    pub mode: Mode,
    /// The site where this daemon runs.
    pub site: Site,
    /// Every site that shares this configuration, this one among them.
    pub sites: Vec<String>,
    /// The regions in which sites lie, by the site's name. A site has no say in the loss of its own region.
    pub site_regions: BTreeMap<String, RegionId>,
    /// How many sites must see a region lost before a workflow starts for it by itself.
    pub evidence: usize,
    /// Where to listen.
    pub listen: Listen,
    /// The certificate for DNS over TLS, HTTPS and QUIC.
    pub tls: Option<CertificateFiles>,
    /// Limits of the DNS server.
    pub dns: DnsLimits,
    /// DNS options that concern clients.
    pub dns_options: DnsOptions,
    /// Whom to ask for the addresses of alias targets, in this order; empty: the system's resolvers.
    pub resolvers: Vec<SocketAddr>,
    /// Alias targets that are no names in DNS: objects of Kubernetes, by the names that stand for them here.
    pub exposed: BTreeMap<Name, Exposed>,
    /// The zones, with their master files.
    pub zones: Vec<ZoneFile>,
    /// TSIG keys, which sign DNS messages.
    pub keys: Vec<TsigKey>,
    /// Files that tell where clients are.
    pub geo: Geo,
    /// Clusters: stateful systems that need a quorum.
    pub clusters: Named<ClusterId, Cluster>,
    /// The groups of voters of all clusters. A group has its cluster's name, with `/region` added if it lies inside
    /// one region.
    pub groups: Named<GroupId, Group>,
    /// Regions: failure domains that serve users.
    pub regions: Named<RegionId, Region>,
    /// Alertmanagers that send us their alerts, by name.
    pub alertmanagers: BTreeMap<String, Alertmanager>,
    /// All checks: of regions, of services, and anchors. A check is named `region/layer/kind`, with `service/` before
    /// it if it is a service's own; an anchor `self_check/kind`.
    pub checks: Named<CheckId, Check>,
    /// Anchors, which show whether this site itself is blind. Without them only its regions are compared.
    pub self_check: Option<SelfCheck>,
    /// Services: dynamic names and the regions that serve them.
    pub services: Named<ServiceId, Service>,
    /// Workflow files and their triggers.
    pub workflows: Vec<WorkflowUse>,
    /// Agents on other machines, which carry out stages of workflows.
    pub agents: BTreeMap<String, RemoteAgent>,
    /// Names that workflow files use for things with another name here.
    pub aliases: BTreeMap<String, Alias>,
    /// Where notifications go, by the channel's name.
    pub channels: BTreeMap<String, Channel>,
    /// Where executions go as traces when they are over.
    pub traces: Option<Hook>,
    /// Where the secrets are kept that any part of the configuration names.
    pub secrets: Vec<SecretRef>,
    /// Where state is kept.
    pub store: Store,
    /// Digest of the file's text, which is the same at all sites.
    pub digest: u64,
}

/// How much the daemon may do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Check and report only.
    Observe,
    /// Also answer DNS queries.
    Answer,
    /// Also run workflows.
    Act,
}

/// An edge site that runs one daemon.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The site's name, the same in logs, metrics and journals.
    pub name: String,
    /// Where the site is.
    pub location: Option<Location>,
    /// Probes that may run at once from this site; more wait for their turn.
    pub probes_max: usize,
}

/// A place on the globe, in degrees.
#[derive(Clone, Copy, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Location {
    /// −90 to 90, north is positive.
    pub latitude: f64,
    /// −180 to 180, east is positive.
    pub longitude: f64,
}

/// Where to listen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listen {
    /// DNS, on UDP and TCP both.
    pub dns: Vec<SocketAddr>,
    /// DNS over TLS (RFC 7858).
    pub tls: Vec<SocketAddr>,
    /// DNS over HTTPS (RFC 8484).
    pub https: Vec<SocketAddr>,
    /// DNS over QUIC (RFC 9250).
    pub quic: Vec<SocketAddr>,
    /// TCP listeners behind load balancers.
    pub proxy: Vec<Balanced>,
    /// HTTP: status, metrics and health for everybody, and reports from targets and Alertmanagers with a token.
    pub http: Option<SocketAddr>,
    /// The Unix socket that takes an operator's commands.
    pub control: PathBuf,
}

/// A listener for load balancers only, which first say for which client they connect (PROXY protocol, version 2).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Balanced {
    /// Where to listen, on TCP.
    pub address: SocketAddr,
    /// The networks of the load balancers. Any other client is disconnected: it could claim to be anybody.
    pub from: Vec<Prefix>,
    /// What is spoken after the PROXY header.
    pub carries: Carries,
}

/// What is spoken on a connection from a load balancer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Carries {
    /// DNS over TCP (RFC 7766).
    #[default]
    Dns,
    /// DNS over TLS (RFC 7858).
    Tls,
    /// DNS over HTTPS (RFC 8484).
    Https,
}

/// The certificate that this server shows, and its key, as PEM files.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The chain, the server's own certificate first.
    pub certificate: PathBuf,
    /// Where the configuration names it.
    pub certificate_place: SourceSpan,
    /// The file of its private key.
    pub key: PathBuf,
    /// Where the configuration names it.
    pub key_place: SourceSpan,
}

/// Limits of the DNS server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsLimits {
    /// Threads that answer UDP, each with a socket of its own per address.
    pub udp_threads: usize,
    /// TCP connections open at once, over all clients. Those over TLS, HTTPS and QUIC together have a second limit of
    /// the same size.
    pub tcp_connections_max: usize,
    /// TCP connections open at once from one IPv4 address or IPv6 /64.
    pub tcp_connections_per_client_max: usize,
    /// An idle TCP connection is closed after this long (RFC 7766 §6.2.3).
    pub tcp_idle: Duration,
    /// DNS opens after this long at the latest, even if the first round of checks is not over.
    pub open_after: Duration,
}

/// A zone and its master file.
#[derive(Clone, Debug)]
pub struct ZoneFile {
    /// The zone's apex.
    pub name: Name,
    /// Its master file.
    pub file: PathBuf,
    /// Records that clients in some networks get instead, in the order in which a client's view is looked for.
    pub views: Vec<ViewFile>,
    /// Whether a changed file is taken over by itself.
    pub follow: bool,
    /// Where its serial comes from.
    pub serial: SerialPolicy,
    /// The site that counts the serial, if that does not come from the file. Only this site then lets secondary
    /// servers fetch the zone.
    pub primary: Option<String>,
    /// What secondary servers may fetch, and which are notified.
    pub transfer: Arc<TransferRules>,
    /// Who may change its records while it is served.
    pub updates: Vec<UpdateRule>,
    /// How the zone is signed; `None`: it is not.
    pub dnssec: Option<Dnssec>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// The records of a zone that clients in some networks get in place of the common ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewFile {
    /// The label that the networks have in a list of networks.
    pub label: String,
    /// The file with the records that differ.
    pub file: PathBuf,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// What one key may change in a zone by dynamic updates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdateRule {
    /// The TSIG key that signs the updates; `None`: they need no signature.
    pub key: Option<Name>,
    /// The network that they come from; `None`: any.
    pub from: Option<Prefix>,
    /// Patterns of names, in full or relative to the zone: `*` stands for any letters and dots. Empty: all names.
    pub names: Vec<String>,
    /// Types of records. Empty: all but SOA, NS and DS.
    pub types: Vec<RecordType>,
}

/// How a zone is signed.
#[derive(Clone, Debug)]
pub struct Dnssec {
    /// Algorithm, lifetimes and timing of its keys.
    pub policy: KeyPolicy,
    /// The directory of the key files.
    pub directory: PathBuf,
    /// All name servers of the parent zone, which are asked for this zone's DS set; if the list is empty, no server
    /// is asked. `None`: the system's resolver is asked.
    pub parent: Option<Vec<SocketAddr>>,
    /// How often the parent is asked.
    pub ask_every: Duration,
    /// Where the configuration turns signing on.
    pub place: SourceSpan,
}

/// Files that tell where clients are.
#[derive(Clone, Debug)]
pub struct Geo {
    /// Databases in MaxMind's format. Where two cover the same thing, the later one counts.
    pub databases: Vec<GeoFile>,
    /// Lists of networks with labels.
    pub networks: Vec<GeoFile>,
    /// How often the files are looked at for changes.
    pub check_every: Duration,
}

impl Geo {
    /// All files, each before those that override it.
    pub fn files(&self) -> impl Iterator<Item = &GeoFile> {
        self.databases.iter().chain(&self.networks)
    }
}

/// A file that tells where clients are.
#[derive(Clone, Debug)]
pub struct GeoFile {
    /// Its path.
    pub path: PathBuf,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// Where a zone's serial comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SerialPolicy {
    /// The serial in the zone's file.
    #[default]
    Keep,
    /// A counter in the store, which goes up by one with each change. The file's serial is taken where it is ahead.
    Increment,
    /// The time of the change, or one more than the last serial if that is not behind.
    Unixtime,
}

/// Rules for the secondary servers of a zone. By default none may fetch it and none is notified.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransferRules {
    /// Which servers may fetch the zone.
    pub allow: Vec<Permission>,
    /// Which servers are notified of changes.
    pub notify: Vec<NotifyTarget>,
    /// What secondary servers get for names that services answer.
    pub dynamic_names: DynamicNames,
    /// The zone is signed here, but secondary servers get it without signatures and sign it themselves.
    pub unsigned: bool,
}

/// A permission to fetch a zone. A server must meet all conditions that are set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// Its address lies in this network.
    pub from: Option<Prefix>,
    /// Its request is signed with this key.
    pub key: Option<Name>,
}

impl Permission {
    /// Whether a server at this address may fetch the zone, if it also has the key.
    pub fn admits(&self, client: IpAddr) -> bool {
        self.from.is_none_or(|from| from.contains(client))
    }
}

/// A server that is notified when a zone changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotifyTarget {
    /// Its address and port.
    pub address: SocketAddr,
    /// The key that signs the notification; `None`: it is not signed.
    pub key: Option<Name>,
}

/// What secondary servers get for names that services answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DynamicNames {
    /// Nothing: on secondary servers these names do not exist.
    #[default]
    LeaveOut,
    /// The current answer. When it changes, the zone gets a new version.
    CurrentAnswer,
}

/// A TSIG key, which signs DNS messages (RFC 8945).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TsigKey {
    /// Its name, the same on both sides.
    pub name: Name,
    /// The algorithm that it signs with.
    pub algorithm: TsigAlgorithm,
    /// Where the secret is kept, which is in base 64.
    pub secret: SecretRef,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// The algorithm of a TSIG key; older ones are not offered (RFC 8945 §6).
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub enum TsigAlgorithm {
    /// HMAC over MD5, for clients that know nothing else.
    #[serde(rename = "hmac-md5")]
    Md5,
    /// HMAC over SHA-1.
    #[serde(rename = "hmac-sha1")]
    Sha1,
    /// HMAC over SHA-256.
    #[serde(rename = "hmac-sha256")]
    Sha256,
    /// HMAC over SHA-384.
    #[serde(rename = "hmac-sha384")]
    Sha384,
    /// HMAC over SHA-512.
    #[serde(rename = "hmac-sha512")]
    Sha512,
}

/// A failure domain that serves users.
#[derive(Clone, Debug)]
pub struct Region {
    /// Where the region is, for policies that choose the nearest one.
    pub location: Option<Location>,
    /// How much it can carry, in a unit of the operator's own.
    pub capacity: Option<u32>,
    /// The endpoint that is called when a workflow needs more capacity in the region.
    pub capacity_hook: Option<Hook>,
    /// The Kubernetes cluster whose workloads are scaled instead.
    pub kubernetes: Option<Kubernetes>,
    /// Its checks, by layer.
    pub layers: Layers,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// A region's Kubernetes cluster, and what can be scaled in it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kubernetes {
    /// Where the kubeconfig file is kept; `None`: the service account of the pod that the daemon runs in.
    pub kubeconfig: Option<SecretRef>,
    /// The context in that file; `None`: its current one.
    pub context: Option<String>,
    /// The workloads' namespace; `None`: that of the context.
    pub namespace: Option<String>,
    /// How many pods each workload has at 100 %. Empty: all that have an autoscaler, at its maximum.
    pub replicas: BTreeMap<String, u32>,
}

/// An object of a region's Kubernetes cluster that has addresses outside the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exposed {
    /// What kind of object it is.
    pub kind: ExposedKind,
    /// The namespace that it lies in.
    pub namespace: String,
    /// The object's name in that namespace.
    pub name: String,
    /// The region whose cluster has it.
    pub region: RegionId,
}

/// The kinds of objects that have addresses outside their cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExposedKind {
    /// A gateway of the Gateway API.
    Gateway,
    /// An ingress, with the load balancer of its controller.
    Ingress,
    /// A service of type `LoadBalancer`.
    Service,
}

impl ExposedKind {
    /// The kind as users write it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Ingress => "ingress",
            Self::Service => "service",
        }
    }
}

impl Config {
    /// An alias target in words: its name, or the object in Kubernetes that it stands for.
    pub fn target_words(&self, target: &Name) -> String {
        match self.exposed.get(target) {
            Some(Exposed { kind, namespace, name, region }) => {
                format!("{} {namespace}/{name} in {}", kind.word(), self.regions.name(*region))
            }
            None => target.to_string(),
        }
    }
}

/// Whether a text names a workload that can be scaled: `deployment/web` or `statefulset/cart`.
pub fn is_workload(text: &str) -> bool {
    let name = text.strip_prefix("deployment/").or_else(|| text.strip_prefix("statefulset/"));
    // Names are those of DNS (RFC 1123), and become part of a URL.
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.');
    name.is_some_and(|name| !name.is_empty() && name.len() <= 253 && name.bytes().all(fits))
}

/// Anchors: targets that have nothing to do with any region, and so show whether this site is blind.
#[derive(Clone, Debug)]
pub struct SelfCheck {
    /// The checks of the anchors; there is at least one.
    pub anchors: Vec<CheckId>,
    /// How many of them must pass; with fewer the site may be blind.
    pub at_least: u32,
}

/// Dynamic names and the regions that serve them.
#[derive(Clone, Debug)]
pub struct Service {
    /// The names, each inside one of the zones.
    pub names: Vec<(Name, SourceSpan)>,
    /// Which region answers which client.
    pub policy: Policy,
    /// The regions of the policy, each once, in its order.
    pub regions: Vec<RegionId>,
    /// What the rules of its policy match clients by, and where each rule is in the file: a rule that can never match
    /// is warned of.
    pub rules: Vec<(Who, SourceSpan)>,
    /// Where its policy uses `nearest`: without data on where clients are, that is warned of.
    pub nearest: Vec<SourceSpan>,
    /// Whether to use the client subnet that a resolver sends (RFC 7871); otherwise the resolver's own address counts.
    pub ecs: bool,
    /// Decides, together with its network, what a `sticky` policy binds a client to: a hash of the service's name,
    /// which is the same after a restart and on every site.
    pub salt: u64,
    /// What switches its answers between regions.
    pub switched_by: SwitchedBy,
    /// The records of each region, without the addresses of its alias target.
    pub answers: BTreeMap<RegionId, Records>,
    /// The alias targets: names whose addresses regions answer with, and where the configuration names them.
    pub aliases: BTreeMap<RegionId, (Name, SourceSpan)>,
    /// Checks of the service's own, by region. Where they fail, only this service leaves the region.
    pub layers: BTreeMap<RegionId, Layers>,
    /// Bounds of the answers' TTL.
    pub ttl: TtlBounds,
    /// What to answer when no region is fit.
    pub all_down: AllDown,
    /// When a region that was out may serve again.
    pub failback: Failback,
    /// What the operator requires; `pointsman check` refuses a configuration that cannot meet it.
    pub objectives: Objectives,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

impl Service {
    /// A service that answers one name with the addresses of another, as an ALIAS record does: it has one region, which
    /// is always fit.
    pub fn of_alias(name: Name, target: Name, ttl: TtlBounds) -> Self {
        let place = SourceSpan::whole(&SourceText::new(name.to_string(), ""));
        let region = RegionId(0);
        Self {
            names: vec![(name, place.clone())],
            policy: Policy::Region(region),
            regions: vec![region],
            rules: Vec::new(),
            nearest: Vec::new(),
            ecs: false,
            salt: 0,
            switched_by: SwitchedBy::Health,
            answers: BTreeMap::from([(region, Records::default())]),
            aliases: BTreeMap::from([(region, (target, place.clone()))]),
            layers: BTreeMap::new(),
            ttl,
            all_down: AllDown::ServeAll,
            failback: Failback::Manual,
            objectives: Objectives::default(),
            place,
        }
    }
}

/// What switches a service's answers between regions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SwitchedBy {
    /// The health of its regions.
    #[default]
    Health,
    /// A dial, set by a workflow or an operator. Changes of health alone only raise an alert.
    Workflow,
}

/// The records that a region gives for a service: sets of records, the lowest type first. No set is empty, and no
/// record is there twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(Vec<(RecordType, Vec<Box<[u8]>>)>);

impl Records {
    /// Adds a record, its data in wire form with names uncompressed; `false` if it is there already.
    pub fn add(&mut self, rtype: RecordType, rdata: &[u8]) -> bool {
        let at = match self.0.binary_search_by_key(&rtype, |(rtype, _)| *rtype) {
            Ok(at) => at,
            Err(at) => {
                self.0.insert(at, (rtype, Vec::new()));
                at
            }
        };
        let rdatas = &mut self.0[at].1;
        let is_new = !rdatas.iter().any(|there| **there == *rdata);
        if is_new {
            rdatas.push(rdata.into());
        }
        is_new
    }

    /// The records of one type.
    pub fn set(&self, rtype: RecordType) -> Option<&[Box<[u8]>]> {
        let at = self.0.binary_search_by_key(&rtype, |(rtype, _)| *rtype).ok()?;
        Some(&self.0[at].1)
    }

    /// All sets, the lowest type first.
    pub fn sets(&self) -> impl ExactSizeIterator<Item = (RecordType, &[Box<[u8]>])> + Clone {
        self.0.iter().map(|(rtype, rdatas)| (*rtype, rdatas.as_slice()))
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Bounds of a TTL. Between them, the TTL is the time in which the answer cannot change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TtlBounds {
    /// The shortest TTL.
    pub min: Duration,
    /// The longest TTL.
    pub max: Duration,
}

/// What to answer when no region is fit. The first two never leave a name without records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AllDown {
    /// All regions together: one of them may be fitter than it looks.
    #[default]
    ServeAll,
    /// The first region of the policy.
    ServeFirst,
    /// NODATA: the name exists, but has no records.
    Nodata,
    /// The error SERVFAIL.
    Servfail,
}

/// When a region that was out may serve again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    /// By itself, after it has been healthy for a while.
    Auto {
        /// How long it must have been healthy without a break.
        after: Duration,
    },
    /// When an operator releases it.
    Manual,
}

/// What the operator requires of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Objectives {
    /// The longest time from the moment a region breaks until the last client that honours TTLs has moved elsewhere.
    pub rto: Option<Duration>,
}

/// A workflow file and what starts it.
#[derive(Clone, Debug)]
pub struct WorkflowUse {
    /// The workflow file.
    pub file: PathBuf,
    /// The flips that start it; if there are none, only an operator does.
    pub when: Vec<Trigger>,
    /// The region to move to. `None`: the one that came back, or after a loss another one that is fit.
    pub activate: Option<RegionId>,
    /// The region to leave. `None`: the one that was lost, or after a return the other one.
    pub deactivate: Option<RegionId>,
    /// Values of the workflow's parameters, where they are not its defaults.
    pub parameters: BTreeMap<String, String>,
    /// When it starts by the clock.
    pub schedules: Vec<Scheduled>,
    /// The token with which other programs start it; `None`: they may not.
    pub token: Option<SecretRef>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// A start by the clock.
#[derive(Clone, Debug)]
pub struct Scheduled {
    /// At which times.
    pub when: Calendar,
    /// The region to leave.
    pub from: RegionId,
    /// The region to move to. `None`: the workflow chooses one.
    pub to: Option<RegionId>,
    /// Only a drill.
    pub drill: Option<ScheduledDrill>,
}

/// The most clients that a drill may send elsewhere, in percent: for more there is the workflow itself.
pub const DRILL_PERCENT_MAX: u32 = 50;

/// A drill by the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScheduledDrill {
    /// The share of the clients, in percent.
    pub percent: u32,
    /// The workflow itself runs instead, and runs back at the end.
    pub whole: bool,
    /// For how long.
    pub lasts: Duration,
}

/// A flip that starts a workflow.
#[derive(Clone, Debug)]
pub struct Trigger {
    /// The region that flips.
    pub region: RegionId,
    /// The states that it has to flip to: any one of them.
    pub turns: Vec<Health>,
    /// How long it must stay in such a state before the workflow starts.
    pub hold: Duration,
    /// If the workflow would move to a region that was left less than this ago, an operator is asked first.
    pub cooldown: Duration,
    /// The region to move to. `None`: as in [`WorkflowUse`].
    pub activate: Option<RegionId>,
    /// The region to leave. `None`: as in [`WorkflowUse`].
    pub deactivate: Option<RegionId>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

impl Trigger {
    /// Whether the workflow leaves the region that flips; otherwise it moves there. A trigger with `healthy` waits
    /// for a region to come back; one with `degraded` and without `healthy` waits for a region to get worse.
    pub fn leaves(&self) -> bool {
        !self.turns.contains(&Health::Healthy)
    }

    /// The states that the region has to flip to, in words.
    pub fn turns_words(&self) -> String {
        let turns: Vec<_> = self.turns.iter().map(|health| health.word()).collect();
        turns.join(" or ")
    }
}

/// What a name in a workflow file stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alias {
    /// A cluster.
    pub cluster: Option<ClusterId>,
    /// A region, either by itself or to say which of the cluster's regions is meant.
    pub region: Option<RegionId>,
    /// A service.
    pub service: Option<ServiceId>,
}

/// Where notifications go.
#[derive(Clone, Debug)]
pub enum Channel {
    /// A webhook of the operator's own.
    Webhook(Hook),
    /// The incoming webhook of a Slack channel.
    Slack(HeaderValue),
    /// A service at PagerDuty.
    Pagerduty {
        /// The URL that takes events.
        url: String,
        /// The integration key of the service.
        key: HeaderValue,
    },
    /// Mailboxes, reached through a mail server.
    Mail(MailServer),
}

/// Mailboxes, and the server that takes messages for them.
#[derive(Clone, Debug)]
pub struct MailServer {
    /// The mail server.
    pub server: HostPort,
    /// How the connection is encrypted.
    pub tls: MailTls,
    /// The user and the password to log in with.
    pub login: Option<(String, HeaderValue)>,
    /// The address that mails come from.
    pub from: String,
    /// The addresses that mails go to.
    pub to: Vec<String>,
}

/// How the connection to a mail server is encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MailTls {
    /// From the command STARTTLS on, which the server must support (port 587).
    #[default]
    Starttls,
    /// From the start (port 465).
    Always,
    /// Not at all, for a server on this machine.
    Never,
}

/// An HTTP endpoint that is called to notify people, or to get more capacity in a region.
#[derive(Clone, Debug)]
pub struct Hook {
    /// The URL to POST to, written out or kept as a secret.
    pub url: HeaderValue,
    /// Further headers of the request.
    pub headers: BTreeMap<String, HeaderValue>,
}

/// Where state is kept.
#[derive(Clone, Debug)]
pub struct Store {
    /// The directory with what this site needs to start by itself.
    pub path: PathBuf,
    /// Where the sites agree; `None`: this site decides alone.
    pub etcd: Option<EtcdStore>,
}

/// An etcd cluster in which sites agree.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct EtcdStore {
    /// Base URLs of its members.
    #[serde(with = "agents::urls")]
    pub endpoints: Vec<Url>,
    /// What all keys begin with; it ends with a slash.
    pub prefix: String,
    /// Trust, and a client certificate.
    pub access: Access,
    /// The user to log in as.
    pub user: Option<EtcdUser>,
    /// A site that is silent for this long no longer leads.
    pub lease: Duration,
    /// Encrypts the keys of signed zones, so that the sites can share them; `None`: an operator copies them.
    pub secret: Option<SecretRef>,
    /// How much history the leader keeps when it compacts the whole cluster; `None`: Pointsman does not compact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain_history: Option<Duration>,
}

impl Store {
    /// Whether sites take the keys of signed zones from one another.
    pub fn shares_keys(&self) -> bool {
        self.etcd.as_ref().is_some_and(|etcd| etcd.secret.is_some())
    }

    /// The default directory of a zone's keys. It has the zone's name, written as one path component.
    pub fn key_directory(&self, zone: &Name) -> PathBuf {
        self.path.join("keys").join(component(zone))
    }

    /// Where signatures are kept for the next start of the daemon.
    pub fn kept_signatures(&self) -> PathBuf {
        self.path.join("signatures")
    }

    /// Where the last served version of each zone is kept.
    pub fn kept_zones(&self) -> PathBuf {
        self.path.join("zones")
    }

    /// The file in which the last served version of one zone is kept.
    pub fn kept_zone(&self, zone: &Name) -> PathBuf {
        self.kept_zones().join(component(zone))
    }

    /// The file in which the last served version of a view is kept.
    pub fn kept_view(&self, zone: &Name, label: &str) -> PathBuf {
        // No name of a zone has an `@`: a master file reads it as the origin.
        self.kept_zones().join(format!("{}@{}", component(zone), label.replace('/', "%2f")))
    }
}

/// A zone's name as one component of a path.
fn component(zone: &Name) -> String {
    let text = zone.to_string();
    match text.trim_end_matches('.') {
        "" => "root".to_owned(),
        name => name.replace('/', "%2f"),
    }
}

impl Config {
    /// The agent that carries out stages of this kind if they have no `runs_on`; `None`: this daemon.
    pub fn carrier(&self, kind: &str) -> Option<&str> {
        let carries = |agent: &RemoteAgent| agent.carries.iter().any(|carried| carried.word() == kind);
        self.agents.iter().find(|(_, agent)| carries(agent)).map(|(name, _)| name.as_str())
    }

    /// The directory for state of this site.
    pub fn state_directory(&self) -> &std::path::Path {
        &self.store.path
    }

    /// The layers that decide whether a region serves a service: the region's, and the service's own there.
    pub fn layers_of<'a>(
        &'a self,
        service: &'a Service,
        region: RegionId,
    ) -> impl Iterator<Item = &'a LayerChecks> {
        let own = service.layers.get(&region).into_iter().flat_map(BTreeMap::values);
        self.regions[region].layers.values().chain(own)
    }
}
