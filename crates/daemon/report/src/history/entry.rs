//! One line of the history, and the events that become one.

use std::net::IpAddr;
use std::str::FromStr;

use pointsman_base::{Timestamp, no_such};
use pointsman_decide::{Event, describe_shares, moment};
use pointsman_policy::DrainTarget;
use serde::{Deserialize, Serialize};

/// The groups of entries that an operator can select.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// An order was given or has ended.
    Order,
    /// The health of a region or of addresses changed.
    Flip,
    /// Files were applied or refused.
    Reload,
    /// An execution started or ended.
    Execution,
    /// The daemon started, or the site's blindness or leadership changed.
    Site,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 5] = [
        Self::Order,
        Self::Flip,
        Self::Reload,
        Self::Execution,
        Self::Site,
    ];

    /// The kind as written on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Order => "order",
            Self::Flip => "flip",
            Self::Reload => "reload",
            Self::Execution => "execution",
            Self::Site => "site",
        }
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| kind.as_str() == text);
        found.ok_or_else(|| no_such("kind", text, &Self::ALL.map(Self::as_str)))
    }
}

/// What exactly an entry reports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// A region was drained, forced or held.
    Override,
    /// A region was released, or its override expired.
    Release,
    /// An address was drained, or a region for one service.
    PartDrain,
    /// Such a drain was released or expired.
    PartRelease,
    /// A service was dialled.
    Dial,
    /// A dial was released or expired.
    DialRelease,
    /// Automation was switched off or on.
    Automation,
    /// A site was drained.
    SiteDrain,
    /// The drain of a site was released or expired.
    SiteRelease,
    /// An execution, a stage or an obligation got an order.
    Steer,
    /// The fencing tokens of the databases were adopted.
    Adopt,
    /// A site was started empty, or key rollovers continue without a site.
    Waiver,
    /// An evacuation was ordered or steered, or has ended.
    Evacuation,
    /// A credential or a person was revoked.
    Revocation,
    /// Such a revocation was lifted.
    Reinstatement,
    /// Dynamic updates were discarded.
    ZoneReset,
    /// An order of an isolated site lost against another.
    OrderDropped,
    /// A region's health changed.
    RegionFlip,
    /// A region's health changed for one service.
    ServiceFlip,
    /// Addresses of a pool failed or recovered.
    PoolChange,
    /// A reload was applied.
    Reload,
    /// A reload was refused.
    ReloadRefused,
    /// A reload was confirmed.
    ReloadConfirmed,
    /// New geo data was loaded.
    GeoReload,
    /// An execution started.
    ExecutionStart,
    /// An execution ended.
    ExecutionEnd,
    /// The daemon started.
    Start,
    /// The site became blind, or is not blind any more.
    Blind,
    /// The site gained or lost leadership.
    Leader,
}

impl Topic {
    fn kind(self) -> Kind {
        match self {
            Self::Override
            | Self::Release
            | Self::PartDrain
            | Self::PartRelease
            | Self::Dial
            | Self::DialRelease
            | Self::Automation
            | Self::SiteDrain
            | Self::SiteRelease
            | Self::Steer
            | Self::Adopt
            | Self::Waiver
            | Self::Evacuation
            | Self::Revocation
            | Self::Reinstatement
            | Self::ZoneReset
            | Self::OrderDropped => Kind::Order,
            Self::RegionFlip | Self::ServiceFlip | Self::PoolChange => Kind::Flip,
            Self::Reload | Self::ReloadRefused | Self::ReloadConfirmed | Self::GeoReload => {
                Kind::Reload
            }
            Self::ExecutionStart | Self::ExecutionEnd => Kind::Execution,
            Self::Start | Self::Blind | Self::Leader => Kind::Site,
        }
    }
}

/// One line of the history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// When it happened. An order from another site has the time at which it took effect here.
    pub at: Timestamp,
    /// Its group.
    pub kind: Kind,
    /// What exactly it reports.
    pub topic: Topic,
    /// What happened, for people.
    pub what: String,
    /// Who gave the order; `None` if nobody did, or if that is not recorded.
    pub owner: Option<String>,
    /// The owner's reason, or what the daemon found.
    pub reason: Option<String>,
    /// The regions that it names.
    pub regions: Vec<String>,
    /// The services that it names.
    pub services: Vec<String>,
    /// The pool that it names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The address that was drained or released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The execution that it belongs to.
    pub execution: Option<String>,
}

/// The journal's kinds of the events that [`Entry::of_event`] accepts. Other records are skipped
/// without being read.
pub(super) const EVENT_KINDS: [&str; 18] = [
    "region.overridden",
    "region.released",
    "part.drained",
    "part.released",
    "pool.changed",
    "service.dialled",
    "service.dial_released",
    "automation",
    "store.adopted",
    "zone.updated",
    "site.order_dropped",
    "region.flip",
    "service.place",
    "daemon.reloaded",
    "geo.reloaded",
    "daemon.started",
    "site.blind",
    "site.leader",
];

impl Entry {
    pub(super) fn new(at: Timestamp, topic: Topic, what: String) -> Self {
        let regions = Vec::new();
        let services = Vec::new();
        Self {
            at,
            kind: topic.kind(),
            topic,
            what,
            owner: None,
            reason: None,
            regions,
            services,
            pool: None,
            address: None,
            execution: None,
        }
    }

    pub(super) fn by(self, owner: Option<String>, reason: impl Into<Option<String>>) -> Self {
        Self {
            owner,
            reason: reason.into().filter(|reason| !reason.is_empty()),
            ..self
        }
    }

    fn in_region(self, region: String) -> Self {
        Self {
            regions: vec![region],
            ..self
        }
    }

    fn of_service(self, service: String) -> Self {
        Self {
            services: vec![service],
            ..self
        }
    }

    fn of_part(self, target: &DrainTarget) -> Self {
        match target.place() {
            Some((service, region)) => self
                .in_region(region.to_owned())
                .of_service(service.to_owned()),
            None => Self {
                address: target.address(),
                ..self
            },
        }
    }

    /// `None` if the history does not list such events.
    pub(super) fn of_event(at: Timestamp, event: Event) -> Option<Self> {
        let new = |topic, what| Self::new(at, topic, what);
        Some(match event {
            Event::Overridden {
                region,
                kind,
                owner,
                reason,
                expires,
            } => {
                let what = format!("{kind} {region} until {}", moment(expires));
                new(Topic::Override, what)
                    .by(Some(owner), reason)
                    .in_region(region)
            }
            Event::Released {
                region,
                kind,
                owner,
                reason,
            } => {
                let what = kind.map_or_else(
                    || format!("release {region}"),
                    |it| format!("end the {it} of {region}"),
                );
                new(Topic::Release, what)
                    .by(owner, reason)
                    .in_region(region)
            }
            Event::PartDrained {
                target,
                owner,
                reason,
                expires,
            } => {
                let what = format!("drain {target} until {}", moment(expires));
                new(Topic::PartDrain, what)
                    .by(Some(owner), reason)
                    .of_part(&target)
            }
            Event::PartReleased {
                target,
                owner,
                reason,
            } => new(Topic::PartRelease, format!("end the drain of {target}"))
                .by(owner, reason)
                .of_part(&target),
            Event::Pool { pool, description } => {
                let entry =
                    new(Topic::PoolChange, format!("pool {pool} changes")).by(None, description);
                Self {
                    pool: Some(pool),
                    ..entry
                }
            }
            Event::Dialled {
                service,
                shares,
                by,
                reason,
            } => {
                let entry = new(
                    Topic::Dial,
                    format!("dial {service} to {}", describe_shares(&shares)),
                );
                Self {
                    regions: shares.into_keys().collect(),
                    ..entry
                }
                .by(Some(by), reason)
                .of_service(service)
            }
            Event::DialReleased {
                service,
                by,
                reason,
            } => new(Topic::DialRelease, format!("end the dial of {service}"))
                .by(by, reason)
                .of_service(service),
            Event::Automation {
                enabled,
                owner,
                reason,
            } => {
                let state = if enabled { "on" } else { "off" };
                new(Topic::Automation, format!("automation {state}")).by(owner, reason)
            }
            Event::Adopted {
                epoch,
                owner,
                reason,
                ..
            } => new(
                Topic::Adopt,
                format!("adopt the fencing state, at epoch {epoch}"),
            )
            .by(Some(owner), reason),
            Event::ZoneUpdated { zone, by, sets, .. } if sets.is_empty() => new(
                Topic::ZoneReset,
                format!("discard dynamic updates of {zone}"),
            )
            .by(Some(by), None),
            Event::OrderDropped { reason } => {
                new(Topic::OrderDropped, "an order is dropped".to_owned()).by(None, reason)
            }
            Event::Flip {
                region,
                from,
                to,
                why,
                ..
            } => {
                let what = format!("{region}: {from} -> {to}");
                new(Topic::RegionFlip, what)
                    .by(None, why.to_string())
                    .in_region(region)
            }
            Event::Place {
                service,
                region,
                from,
                to,
                why,
            } => {
                let what = format!("{service} in {region}: {from} -> {to}");
                new(Topic::ServiceFlip, what)
                    .by(None, why.to_string())
                    .in_region(region)
                    .of_service(service)
            }
            Event::Reloaded {
                description,
                owner,
                reason,
                refused_zones,
            } => {
                let refused = refused_zones
                    .iter()
                    .map(|zone| format!("the file of {zone} is refused"));
                let parts: Vec<_> = std::iter::once(description).chain(refused).collect();
                new(Topic::Reload, parts.join("; ")).by(owner, reason)
            }
            Event::Relocated { description } => {
                new(Topic::GeoReload, format!("geo data loaded: {description}"))
            }
            Event::Started { version, .. } => {
                new(Topic::Start, format!("version {version} starts"))
            }
            Event::Blind { blind, description } => {
                let state = if blind { "blind" } else { "no longer blind" };
                new(Topic::Blind, format!("this site is {state}")).by(None, description)
            }
            Event::Leader {
                leads,
                site,
                reason,
                ..
            } => {
                let state = if leads {
                    "the leader site"
                } else {
                    "no longer the leader site"
                };
                new(Topic::Leader, format!("{site} is {state}")).by(None, reason)
            }
            _ => return None,
        })
    }
}
