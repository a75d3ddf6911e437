//! Services: dynamic names, their records, and their behaviour after a failure.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{RegionId, SourceSpan, SourceText};
use pointsman_wire::{Name, RecordType};

use super::Pool;
use super::{Layers, Steering};
use crate::policy::{Policy, Who};

/// Dynamic names and the regions that serve them.
#[derive(Clone, Debug)]
pub struct Service {
    /// The names: each inside one of the zones, or with [`Publish::Serving`] outside all of them.
    pub names: Vec<(Name, SourceSpan)>,
    /// Where its regions are published.
    pub publish: Publish,
    /// Which region answers which client.
    pub policy: Policy,
    /// The regions of the policy, each once, in its order.
    pub regions: Vec<RegionId>,
    /// The conditions of the policy's geo rules with their locations, for warnings about rules that
    /// can never match.
    pub rules: Vec<(Who, SourceSpan)>,
    /// The locations of `nearest` in the policy, for warnings about missing geo data.
    pub nearest: Vec<SourceSpan>,
    /// Whether to use the client subnet that a resolver sends (RFC 7871); otherwise the resolver's
    /// own address counts.
    pub ecs: bool,
    /// Decides, together with its network, what a `sticky` policy binds a client to: a hash of the
    /// service's name, which is the same after a restart and on every site.
    pub salt: u64,
    /// What switches its answers between regions.
    pub switched_by: SwitchedBy,
    /// The records of each region, without the addresses of its alias target.
    pub answers: BTreeMap<RegionId, Records>,
    /// The alias targets: names whose addresses regions answer with, and where the configuration
    /// names them.
    pub aliases: BTreeMap<RegionId, (Name, SourceSpan)>,
    /// The regions whose addresses in `answers` are those of a pool.
    pub pools: BTreeMap<RegionId, Arc<Pool>>,
    /// Checks of the service's own, by region. Where they fail, only this service leaves the
    /// region.
    pub layers: BTreeMap<RegionId, Layers>,
    /// Bounds of the answers' TTL.
    pub ttl: TtlBounds,
    /// What to answer when no region is fit.
    pub all_down: AllDown,
    /// When a region that was out may serve again.
    pub failback: Failback,
    /// Its ramp, floor and spill.
    pub steering: Steering,
    /// What the operator requires; `pointsman check` refuses a configuration that cannot meet it.
    pub objectives: Objectives,
    /// See [`Service::is_unchanged_from`]; `None` for a service that is in no file.
    pub digest: Option<ServiceDigest>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// A hash of the text that defines a service. It is valid only within one process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServiceDigest(pub(crate) u64);

impl Service {
    /// Whether a reload leaves this service and everything outside `services` as they are written.
    /// The IDs of regions are then the same, but those of services, checks and pools may differ,
    /// and so may geolocation data.
    pub fn is_unchanged_from(&self, before: &Self) -> bool {
        self.digest.is_some() && self.digest == before.digest
    }

    /// A service that answers one name with the addresses of another, as an ALIAS record does: it
    /// has one region, which is always fit.
    pub fn of_alias(name: Name, target: Name, ttl: TtlBounds) -> Self {
        let place = SourceSpan::whole(&SourceText::new(name.to_string(), ""));
        let region = RegionId(0);
        Self {
            names: vec![(name, place.clone())],
            publish: Publish::Dns,
            policy: Policy::Region(region),
            regions: vec![region],
            rules: Vec::new(),
            nearest: Vec::new(),
            ecs: false,
            salt: 0,
            digest: None,
            switched_by: SwitchedBy::Health,
            answers: BTreeMap::from([(region, Records::default())]),
            aliases: BTreeMap::from([(region, (target, place.clone()))]),
            pools: Default::default(),
            layers: BTreeMap::new(),
            ttl,
            all_down: AllDown::ServeAll,
            failback: Failback::Manual,
            steering: Steering::default(),
            objectives: Objectives::default(),
            place,
        }
    }
}

/// Where the regions of a service are published.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Publish {
    /// In DNS answers.
    #[default]
    Dns,
    /// On `listen.serving` and `listen.agent_check`. Another DNS server has the names.
    Serving,
    /// In both places.
    Both,
}

impl Publish {
    /// Whether DNS answers for the service.
    pub fn has_dns(self) -> bool {
        self != Self::Serving
    }

    /// Whether the serving listeners show the service.
    pub fn has_serving(self) -> bool {
        self != Self::Dns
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

/// The records that a region gives for a service: sets of records, the lowest type first. No set is
/// empty, and no record is there twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(Vec<(RecordType, Vec<Box<[u8]>>)>);

impl Records {
    /// Adds a record, its data in wire form with names uncompressed; `false` if it is there
    /// already.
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

    /// Adds an A or AAAA record.
    pub fn add_address(&mut self, address: IpAddr) {
        match address {
            IpAddr::V4(address) => self.add(RecordType::A, &address.octets()),
            IpAddr::V6(address) => self.add(RecordType::AAAA, &address.octets()),
        };
    }

    /// The records of one type.
    pub fn set(&self, rtype: RecordType) -> Option<&[Box<[u8]>]> {
        let at = self
            .0
            .binary_search_by_key(&rtype, |(rtype, _)| *rtype)
            .ok()?;
        Some(&self.0[at].1)
    }

    /// All sets, the lowest type first.
    #[inline]
    pub fn sets(&self) -> impl ExactSizeIterator<Item = (RecordType, &[Box<[u8]>])> + Clone {
        self.0
            .iter()
            .map(|(rtype, rdatas)| (*rtype, rdatas.as_slice()))
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Bounds of a TTL. Between them, the TTL is the time in which the answer cannot change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TtlBounds {
    /// The TTL just before a workflow moves the service. It is below `min` only if the
    /// configuration sets no minimum.
    pub before_move: Duration,
    /// The shortest TTL at any other time.
    pub min: Duration,
    /// The longest TTL.
    pub max: Duration,
}

impl TtlBounds {
    /// Bounds that also hold before a move.
    pub const fn between(min: Duration, max: Duration) -> Self {
        Self {
            before_move: min,
            min,
            max,
        }
    }

    /// Whether the TTL falls below `min` before a move.
    pub fn counts_down(self) -> bool {
        self.before_move < self.min
    }
}

/// What to answer when no region is fit. The first two never leave a name without records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AllDown {
    /// All regions together, because one of them may work although its checks fail.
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
    /// Automatically, after the region has been healthy for `after`.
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
    /// The longest time from the moment a region breaks until the last client that honours TTLs has
    /// moved elsewhere.
    pub rto: Option<Duration>,
}
