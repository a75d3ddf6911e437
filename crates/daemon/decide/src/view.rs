//! The daemon's state as shown to operators: what `pointsman status` prints and the API answers.
//!
//! Everything here is a copy, made on request; changing it does not change the daemon.

pub(crate) mod reported;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use pointsman_base::{Generation, Health, RegionId, Timestamp};
use pointsman_check::Verdict;
use pointsman_cluster::{Evidence, Standing};
use pointsman_config::{Config, Location, Mode, SwitchedBy};
use pointsman_geo::Database;
use pointsman_policy::{Choice, DrainTarget, Duty, Pick, PolicyOutcome, Reason, share};
use pointsman_sign::ZoneKeysView;
use pointsman_store_protocol::StoreUsage;
use pointsman_workflow::Readiness;
use serde::{Deserialize, Serialize};

use super::{AliasView, Knowledge};
use crate::databases::{AlertView, ProtectionView};
use crate::situation::Situation;
use crate::situation::load::LoadView;
use crate::steering::{LossForecast, SteeringView};
use crate::traffic::anycast::{Announcement, SiteDrain};

/// The daemon's whole state at one moment.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Status {
    /// Name of this site.
    pub site: String,
    /// All sites, if they share a store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteView>,
    /// The program's version.
    pub version: String,
    /// The time of this status.
    pub at: Timestamp,
    /// The mode: whether the daemon only observes, answers, or also acts.
    pub mode: Mode,
    /// The number of the table that is being served.
    pub generation: Generation,
    /// DNS is being served.
    pub serving: bool,
    /// The advice for a BGP speaker; `None` from a release that gives none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anycast: Option<Announcement>,
    /// The sites that operators have drained.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub site_drains: Vec<SiteDrain>,
    /// Why this site is blind; `None` if it is not. A blind site keeps its answers and starts no
    /// workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// The anchors that show whether this site is cut off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anchors: Vec<CheckView>,
    /// Whether workflows may start and continue.
    pub automation: Automation,
    /// Why the state directory prevents role changes, and which command ends that; `None` if it
    /// does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disarmed: Option<String>,
    /// When this process created the state directory; `None` if it was there already. Dials, drains
    /// and workflow runs before that time are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_new_since: Option<Timestamp>,
    /// Reloads that were refused. The previous configuration or zone stays in use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused_reloads: Vec<RefusedReload>,
    /// The first services that a changed policy has not moved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub staying_services: Vec<StayingService>,
    /// The services that health does not move out of an unfit region, and what will.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stranded: Vec<Stranded>,
    /// Regions that are healthy again, and that some service uses only after `region release`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaiting_release: Vec<String>,
    /// The reload that is rolled back unless it is confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed_reload: Option<Unconfirmed>,
    /// Alerts about the databases that workflows move.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub database_alerts: Vec<AlertView>,
    /// Whether each of these databases could survive the loss of its writer's region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protection: Vec<ProtectionView>,
    /// Failovers that should have started and have not.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<StallView>,
    /// How much space the sites' etcd uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_usage: Option<StoreUsage>,
    /// What the sites' etcd has, while it is behind a site's copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_behind: Option<String>,
    /// Why a site that shares a store cannot write to its own state directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_trouble: Option<String>,
    /// The listeners that do not work, or would not after a restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listener_faults: Vec<ListenerFault>,
    /// How much of the shared state this site has; `None` if it shares no store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_state: Option<Knowledge>,
    /// State of each region.
    pub regions: Vec<RegionView>,
    /// State of each pool. Healthy addresses are counted, but not listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<PoolView>,
    /// The drained addresses, and the regions that are drained for one service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub part_drains: Vec<PartDrainView>,
    /// State of each group of voters.
    pub groups: Vec<GroupView>,
    /// Answers of each service.
    pub services: Vec<ServiceView>,
    /// Alias targets: names whose addresses are answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<AliasView>,
    /// Kubernetes objects and the watches of their clusters; `None` without `global_services`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_services: Option<pointsman_kube_services::DeclaredView>,
    /// Workflows and what starts them.
    pub workflows: Vec<WorkflowView>,
    /// The result of each workflow's last readiness test.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readiness: Vec<Readiness>,
    /// The channels that fail at any site, and the other faults that the other sites report about
    /// themselves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub site_faults: Vec<SiteFault>,
    /// The last evacuation of each region, without its steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evacuations: Vec<crate::EvacuationView>,
    /// What each team has declared, by the name of its included file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub teams: BTreeMap<String, TeamView>,
    /// Zones, as secondary servers see them.
    #[serde(default)]
    pub zones: Vec<ServedZone>,
    /// Signed zones and their keys.
    #[serde(default)]
    pub signed_zones: Vec<ZoneKeysView>,
    /// Geolocation data; `None` without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub geo: Option<GeoView>,
}

pub use pointsman_sites::SiteView;

/// A service that a changed policy has not moved, because `dial` would refuse that move.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StayingService {
    /// Its name.
    pub service: String,
    /// Where its clients are.
    pub regions: Vec<String>,
    /// Where its policy would send them.
    pub preferred: Vec<String>,
    /// Why the move was not made.
    pub why: String,
    /// The command that makes the move.
    pub command: String,
}

/// A reload that was refused, and has not succeeded since.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RefusedReload {
    /// The zone to reload; `None`: the whole configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// When it was last tried.
    pub since: Timestamp,
    /// Reason, in one line.
    pub why: String,
}

/// What is wrong with an address or a certificate of this site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListenerFault {
    /// The address, or the key that configures the certificate.
    pub listener: String,
    /// It serves no client. Otherwise an earlier certificate is still in use.
    pub is_down: bool,
    /// The cause.
    pub why: String,
}

/// A reload that is rolled back unless it is confirmed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unconfirmed {
    /// Who has reloaded.
    pub owner: String,
    /// The deadline.
    pub until: Timestamp,
}

/// A zone, as secondary servers see it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ServedZone {
    /// Apex of the zone.
    pub name: String,
    /// The serial that secondary servers see.
    pub serial: u32,
    /// How many records it has, without those of services.
    pub records: usize,
    /// From how many older versions it can be transferred incrementally.
    pub steps: usize,
    /// Other servers may fetch it.
    pub transfers: bool,
    /// Why no server may fetch it now; `None` if they may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withheld: Option<String>,
    /// How many record sets dynamic updates have changed.
    #[serde(default)]
    pub updated: usize,
    /// At how many names updated sets conflict with the zone's file or the configuration.
    #[serde(default)]
    pub conflicts: usize,
    /// Why updates are not served, or not at all sites.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub update_problems: Vec<String>,
    /// What is wrong with its file or keys, if they were refused. The version before is served, if
    /// there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The zone cannot be served, and queries for it get SERVFAIL.
    #[serde(default)]
    pub vacant: bool,
}

/// The geolocation data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GeoView {
    /// The files; later ones override earlier ones.
    pub databases: Vec<Database>,
    /// Why newer files on disk cannot be loaded; `None` if they were.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// Whether workflows may start and continue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Automation {
    /// Workflows may start and continue.
    pub enabled: bool,
    /// All reasons why they may not.
    pub because: Vec<String>,
}

/// The state of one region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RegionView {
    /// Name of the region.
    pub name: String,
    /// Where it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
    /// Its current health.
    pub health: Health,
    /// The last known health; set only while the region cannot be measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_known: Option<Health>,
    /// When its current health began; `None` before it was first measured.
    pub since: Option<Timestamp>,
    /// Reason for this health.
    pub why: String,
    /// What operators and safety rules allow it to do.
    pub duty: Duty,
    /// The order or obligation behind the duty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duty_why: Option<String>,
    /// The number of its flips.
    pub generation: u64,
    /// Automatic role changes may act on the region, because it has been seen healthy.
    pub armed: bool,
    /// What enough sites agree on, if there are several. That decides whether workflows start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub together: Option<String>,
    /// This process has measured it; otherwise the state is that of an earlier process.
    pub measured: bool,
    /// Obligations that must be fulfilled before it serves.
    pub obligations: Vec<String>,
    /// Its load; `None` if it has no `load`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<LoadView>,
    /// What ramp, floor and spill do to it; `None` if no service uses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steering: Option<SteeringView>,
    /// What would happen to its load if it were lost; `None` if it has no `load`, or that would not
    /// move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<LossForecast>,
    /// Its checks, bottom-up.
    pub checks: Vec<CheckView>,
}

/// The state of one check.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CheckView {
    /// Name of the check.
    pub name: String,
    /// Layer that the check belongs to.
    pub layer: String,
    /// Whether it passes, fails or is unknown.
    pub verdict: Verdict,
    /// Reason for the verdict.
    pub reason: String,
    /// The newest result, if it differs from the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest: Option<String>,
    /// How long it could not be measured, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown_for: Option<f64>,
    /// It is only shown, and has no influence on health.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub monitoring_only: bool,
}

/// A region's health for one service, by that service's own layers.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlaceView {
    /// Name of the region.
    pub region: String,
    /// The region's health for this service.
    pub health: Health,
    /// The last known health; set only while it cannot be measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_known: Option<Health>,
    /// Reason for this health.
    pub why: String,
    /// The checks, bottom-up.
    pub checks: Vec<CheckView>,
}

/// The state of one pool.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PoolView {
    /// Name of the pool.
    pub name: String,
    /// Name of its region.
    pub region: String,
    /// How many addresses it has.
    pub total: usize,
    /// How many of them have not failed and are not drained.
    pub usable: usize,
    /// The minimum for each address family, as the configuration writes it.
    pub at_least: String,
    /// A family has fewer usable addresses than that.
    pub below_minimum: bool,
    /// The most addresses of one family in an answer.
    pub answer_at_most: usize,
    /// Its addresses.
    pub addresses: Vec<AddressView>,
}

impl PoolView {
    /// The listed addresses that are in this state.
    pub fn in_state(&self, state: AddressState) -> impl Iterator<Item = &AddressView> {
        self.addresses.iter().filter(move |it| it.state == state)
    }
}

/// The state of one address of a pool.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressView {
    /// The address.
    pub address: IpAddr,
    /// Its weight.
    pub weight: u32,
    /// Its state.
    pub state: AddressState,
    /// The reason for this state.
    pub why: String,
    /// Whether the client, or without one any client, may get it now. Set only if a single service
    /// was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered: Option<bool>,
}

/// An address has the first of these states that applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressState {
    /// An operator has drained it.
    Drained,
    /// Its last verdict was a failure.
    Failed,
    /// It cannot be measured, or has no verdict yet.
    Unknown,
    /// It passes its check.
    Healthy,
}

impl AddressState {
    /// All states except `Healthy`.
    pub const NOTABLE: [Self; 3] = [Self::Failed, Self::Unknown, Self::Drained];

    /// The state as written in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Drained => "drained",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
        }
    }
}

/// A region in which a service has a pool or a drain of its own.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartView {
    /// Name of the region.
    pub region: String,
    /// Name of the pool.
    pub pool: Option<String>,
    /// The pool is below its minimum.
    pub below_minimum: bool,
    /// The region is drained for this service.
    pub drained: bool,
}

/// The drain of an address, or of a region for one service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartDrainView {
    /// What is drained.
    pub target: DrainTarget,
    /// The regions in which it applies; empty if it has no effect in the current configuration.
    pub regions: Vec<String>,
    /// Who gave the order.
    pub owner: String,
    /// Why.
    pub reason: String,
    /// When the drain began.
    pub since: Timestamp,
    /// When it ends.
    pub expires: Timestamp,
}

/// The state of one group of voters.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupView {
    /// Name of the group.
    pub name: String,
    /// The system, such as `etcd`.
    pub kind: String,
    /// Its standing; `None` before the first round.
    pub standing: Option<Standing>,
    /// Reason for the standing.
    pub reason: String,
    /// What the standing is based on.
    pub evidence: Option<Evidence>,
    /// The newest read or write that needs a quorum; `None` if the system has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofView>,
    /// The standing of regions that differ from the group, with the reason.
    pub regions: Vec<(String, Standing, String)>,
}

/// The result of a read or write that needs a quorum.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ProofView {
    /// `passed`, `no_quorum`, `hung`, or `unmeasured`, which proves nothing.
    pub result: String,
    /// Reason, if it did not pass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Its age in seconds.
    pub age: f64,
}

/// The state of one service.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ServiceView {
    /// Name of the service.
    pub name: String,
    /// The DNS names that it answers.
    pub names: Vec<String>,
    /// Whether health or a workflow moves its traffic.
    pub switched_by: SwitchedBy,
    /// The regions that it answers, with their shares; without shares, all are answered together.
    pub answers: Vec<(String, Option<u32>)>,
    /// The rule that decided.
    pub rule: String,
    /// For how long a cache may keep the answer, in seconds.
    pub ttl: u32,
    /// Why each region is answered or not.
    pub regions: Vec<Reason>,
    /// The policy, as the configuration writes it.
    #[serde(default)]
    pub policy: String,
    /// The client that gets this answer; `None`: clients about whom nothing is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientView>,
    /// The different answers for other classes of clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elsewhere: Vec<ElsewhereView>,
    /// The health of regions by the service's own layers, if it has some.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<PlaceView>,
    /// The regions in which it has a pool or a drain of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<PartView>,
    /// Its pools with all their addresses. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<PoolView>,
    /// Its alias targets. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<AliasView>,
    /// Why this site is blind, so that answers stay as they are. Set only if a single service was
    /// asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// Who decides on its regions, of several sites. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided_by: Option<String>,
}

/// A client, as a service's policy sees it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ClientView {
    /// Address prefix of the client.
    pub network: String,
    /// What the geo data and network lists say about it.
    pub known: String,
    /// How the policy got to its regions, step by step.
    pub branch: Vec<String>,
    /// The number of address bits that the decision depends on: the ECS scope for resolvers (RFC
    /// 7871).
    pub scope: u8,
}

/// An answer for other classes of clients.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ElsewhereView {
    /// The regions with their shares; without shares, all are answered together.
    pub answers: Vec<(String, Option<u32>)>,
    /// How many classes of clients get this answer.
    pub classes: usize,
}

/// A workflow and what starts it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WorkflowView {
    /// Name of the workflow.
    pub name: String,
    /// The flips, schedules and webhook that start it; `None` if only operators do.
    pub trigger: Option<String>,
    /// State of its most urgent trigger: `idle`, `holding`, `blocked` or `ran`; `manual` if it has
    /// none.
    pub state: String,
    /// What it waits for, or what prevents the start.
    #[serde(rename = "words")]
    pub description: String,
    /// The worst result of its rehearsals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<pointsman_workflow::Rehearsal>,
}

/// Something that is wrong at one site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SiteFault {
    /// The site.
    pub site: String,
    /// The channel that it cannot notify, if that is the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// What is wrong.
    pub why: String,
}

/// The different answers for other classes of clients.
pub fn elsewhere(config: &Config, choice: Option<&Choice>, class: u16) -> Vec<ElsewhereView> {
    let Some(choice) = choice else {
        return Vec::new();
    };

    let here = choice.outcome(class);
    let others = choice
        .outcomes
        .iter()
        .enumerate()
        .filter(|(_, outcome)| Some(*outcome) != here);
    let view = |(position, outcome): (usize, &PolicyOutcome)| ElsewhereView {
        answers: shares(config, &outcome.pick),
        classes: choice
            .classes
            .iter()
            .filter(|other| usize::from(**other) == position)
            .count(),
    };

    others.map(view).collect()
}

/// The regions that a class of clients gets, with their shares; without shares, all are answered
/// together.
pub fn answers(config: &Config, choice: Option<&Choice>, class: u16) -> Vec<(String, Option<u32>)> {
    let outcome = choice.and_then(|choice| choice.outcome(class));
    outcome.map_or_else(Vec::new, |outcome| shares(config, &outcome.pick))
}

fn shares(config: &Config, pick: &Pick) -> Vec<(String, Option<u32>)> {
    let name = |region: RegionId| config.regions.name(region).to_string();
    match pick {
        Pick::One(shares) => shares
            .iter()
            .map(|(region, share)| (name(*region), Some(*share)))
            .collect(),
        pick => pick
            .regions()
            .into_iter()
            .map(|region| (name(region), share(pick, region)))
            .collect(),
    }
}

/// A failover that should have started and has not.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StallView {
    /// The workflow.
    pub workflow: String,
    /// The region that this site sees lost.
    pub region: String,
    /// Since when it counts as stalled.
    pub since: Timestamp,
    /// Why it has not started.
    pub why: String,
    /// The command that overrides the cause.
    pub command: String,
}

/// Services in one unfit region that have the same outlook.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Stranded {
    /// The region.
    pub region: String,
    /// The services.
    pub services: Vec<String>,
    /// Whether a failover is coming, and when.
    pub outlook: String,
    /// Commands that move the first of these services; empty if a workflow is under way, or if
    /// guards would refuse them.
    pub commands: Vec<String>,
}

/// The names in a team's file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TeamView {
    /// Its services.
    pub services: BTreeSet<String>,
    /// Its workflows.
    pub workflows: BTreeSet<String>,
    /// Its clusters, and those that its workflows promote.
    pub clusters: BTreeSet<String>,
}

impl Situation<'_> {
    /// Whether workflows may start and continue, and what prevents it.
    pub fn automation(&self) -> Automation {
        if let Some(elsewhere) = self.sites.and_then(|sites| sites.held_by_leader()) {
            return Automation {
                enabled: elsewhere.is_empty(),
                because: elsewhere,
            };
        }

        let because: Vec<String> = self
            .gate()
            .reason()
            .into_iter()
            .chain(self.engine.held().map(str::to_owned))
            .collect();
        let mut seen = BTreeSet::new();
        let because: Vec<String> = because
            .into_iter()
            .filter(|why| seen.insert(why.clone()))
            .collect();
        Automation {
            enabled: because.is_empty(),
            because,
        }
    }
}
