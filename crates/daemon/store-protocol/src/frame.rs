//! The stored format of the recording. A field that is added after a release needs a default.
#![allow(
    missing_docs,
    reason = "most fields are copies of fields that are documented where they are decided"
)]

use std::collections::BTreeMap;

use pointsman_base::{Health, Index as _, RegionId, Timestamp};
use pointsman_config::StickyPrefix;
use pointsman_policy as policy;
use pointsman_policy::Override;
use serde::{Deserialize, Serialize};

/// One element of the recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// When its content took effect.
    pub at: Timestamp,
    /// How it relates to the frame before it.
    pub kind: FrameKind,
    /// Its content as JSON; empty if its kind has none.
    pub body: String,
}

/// How a frame relates to the frame before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameKind {
    /// The whole state. Nothing is known about the time since the frame before.
    Start,
    /// The whole state. The frame before was valid until now.
    Snapshot,
    /// What has changed.
    Change,
    /// Nothing has changed. Of several in a row, only the newest is stored.
    Alive,
    /// The daemon stops.
    Stop,
    /// The daemon passes the store to its successor, and answers until the successor does.
    Handover,
}

impl FrameKind {
    const ALL: [Self; 6] = [
        Self::Start,
        Self::Snapshot,
        Self::Change,
        Self::Alive,
        Self::Stop,
        Self::Handover,
    ];

    /// The kind as it is stored.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Snapshot => "snapshot",
            Self::Change => "change",
            Self::Alive => "alive",
            Self::Stop => "stop",
            Self::Handover => "handover",
        }
    }

    /// Reads a stored kind; `None` if a later release has written it.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }

    /// Whether the frame can be read without those before it.
    pub fn is_whole(self) -> bool {
        matches!(self, Self::Start | Self::Snapshot)
    }
}

/// A stored frame without its content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameHead {
    /// Its key in the store.
    pub position: u64,
    /// Epoch of the process that wrote it.
    pub epoch: u64,
    /// See [`Frame::at`].
    pub at: Timestamp,
    /// See [`Frame::kind`].
    pub kind: FrameKind,
}

/// The content of a frame. Services have numbers, which are valid until the next whole frame.
/// Services with the same value share one entry, so that a flip of thousands of similar services
/// takes a few hundred bytes.
#[derive(PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Body {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<Site>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub defined: Vec<(u32, Definition)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<(Decision, Numbers)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ttls: Vec<(u32, Numbers)>,
}

/// Numbers of services, as ranges with their first and last number.
#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Numbers(Vec<(u32, u32)>);

impl Numbers {
    pub fn push(&mut self, number: u32) {
        match self.0.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => self.0.push((number, number)),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    pub fn contains(&self, number: u32) -> bool {
        self.0
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&number))
    }
}

/// What applies to all services. Everything else refers to regions by their position here.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Site {
    pub regions: Vec<Region>,
    pub blind: bool,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Region {
    pub name: String,
    pub condition: Option<Condition>,
    pub unmeasured: bool,
    pub order: Option<Override>,
    pub quarantined: bool,
}

/// The last known health of a region.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Condition {
    /// The health.
    pub health: Health,
    /// When it changed to this value.
    pub since: Timestamp,
    /// What the checks found.
    pub why: String,
}

/// What the configuration and the alias targets say about a service.
#[derive(PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Definition {
    pub service: String,
    pub names: Vec<String>,
    pub policy: String,
    /// The regions of the policy with their records, such as `A 192.0.2.1`.
    pub records: Vec<(usize, Vec<String>)>,
    pub salt: u64,
    /// Identifies how clients were sorted into classes; `None` if their location did not matter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<u64>,
    /// Names that their zone did not pass to the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unserved: Vec<String>,
    /// Names for which a view had its own records, and the view's label.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub views: Vec<(String, String)>,
}

/// Which regions a service answered, and why.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Decision {
    /// The different picks, each with its rule.
    pub outcomes: Vec<(Pick, String)>,
    /// See [`policy::Choice::classes`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dial: Option<RecordedDial>,
    /// Regions that were withdrawn and had not returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub out: Vec<usize>,
    /// Regions in which the service's own checks did not pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own: Vec<(usize, Condition)>,
    /// Regions whose alias target was gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<usize>,
}

/// A dial that was in force.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RecordedDial {
    /// Regions and their shares.
    pub shares: BTreeMap<String, u32>,
    /// An execution and its stage, or an operator.
    pub by: String,
    /// Reason for the dial.
    pub reason: String,
}

/// The stored form of [`policy::Pick`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pick {
    All(Vec<usize>),
    #[serde(rename = "lot")]
    Weighted(Vec<(Pick, u32)>),
    Sticky {
        among: Vec<(u64, u32, Pick)>,
        prefix: (u8, u8),
        /// `None`: that of the service, so that services can share the pick.
        salt: Option<u64>,
    },
    Ranked(Vec<(policy::Portion, Pick)>),
    Nodata,
    Servfail,
}

impl Pick {
    pub fn of(pick: &policy::Pick, service_salt: u64) -> Self {
        let all =
            |regions: &[RegionId]| Self::All(regions.iter().map(|id| id.position()).collect());
        let inner = |pick| Self::of(pick, service_salt);
        match pick {
            policy::Pick::One(shares) => match shares.as_slice() {
                [(only, _)] => all(&[*only]),
                shares => Self::Weighted(
                    shares
                        .iter()
                        .map(|(id, share)| (all(&[*id]), *share))
                        .collect(),
                ),
            },
            policy::Pick::All(regions) => all(regions),
            policy::Pick::Weighted(parts) => Self::Weighted(
                parts
                    .iter()
                    .map(|(pick, share)| (inner(pick), *share))
                    .collect(),
            ),
            policy::Pick::Sticky(sticky) => Self::Sticky {
                among: sticky
                    .among
                    .iter()
                    .map(|(name, weight, pick)| (*name, *weight, inner(pick)))
                    .collect(),
                prefix: (sticky.prefix.ipv4, sticky.prefix.ipv6),
                salt: Some(sticky.salt).filter(|salt| *salt != service_salt),
            },
            policy::Pick::Ranked(parts) => Self::Ranked(
                parts
                    .iter()
                    .map(|(end, pick)| (*end, inner(pick)))
                    .collect(),
            ),
            policy::Pick::Nodata => Self::Nodata,
            policy::Pick::Servfail => Self::Servfail,
        }
    }

    /// The pick that was recorded, with positions in [`Site::regions`] as the IDs of regions.
    pub fn read(&self, service_salt: u64) -> policy::Pick {
        let inner = |pick: &Self| pick.read(service_salt);
        match self {
            Self::All(regions) => policy::Pick::All(
                regions
                    .iter()
                    .copied()
                    .map(RegionId::from_position)
                    .collect(),
            ),
            Self::Weighted(parts) => policy::Pick::Weighted(
                parts
                    .iter()
                    .map(|(pick, share)| (inner(pick), *share))
                    .collect(),
            ),
            Self::Sticky {
                among,
                prefix: (ipv4, ipv6),
                salt,
            } => policy::Pick::Sticky(policy::StickyPick {
                among: among
                    .iter()
                    .map(|(name, weight, pick)| (*name, *weight, inner(pick)))
                    .collect(),
                prefix: StickyPrefix {
                    ipv4: *ipv4,
                    ipv6: *ipv6,
                },
                salt: salt.unwrap_or(service_salt),
            }),
            Self::Ranked(parts) => policy::Pick::Ranked(
                parts
                    .iter()
                    .map(|(end, pick)| (*end, inner(pick)))
                    .collect(),
            ),
            Self::Nodata => policy::Pick::Nodata,
            Self::Servfail => policy::Pick::Servfail,
        }
    }
}
