//! The stored state of a key, what it waits for, and why a key command can be refused.

use std::time::Duration;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Algorithm, Role};

/// How long the state and file of a removed key are retained, so that an operator can restore a key
/// that a wrong clock removed too early.
pub const KEPT_AFTER_REMOVAL: Duration = Duration::from_secs(30 * 24 * 3600);

/// State of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyState {
    /// Generated, but not yet in the zone.
    Generated,
    /// In the zone, but not all caches know it yet.
    Published,
    /// All caches know it, but it is not in use yet.
    Ready,
    /// In use.
    Active,
    /// No longer in use, but caches may still need it.
    Retired,
    /// Out of the zone.
    Removed,
}

impl KeyState {
    /// Name of the state, as shown to operators.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Generated => "generated",
            Self::Published => "published",
            Self::Ready => "ready",
            Self::Active => "active",
            Self::Retired => "retired",
            Self::Removed => "removed",
        }
    }

    /// Whether its DNSKEY is in the zone.
    pub fn is_published(self) -> bool {
        (Self::Published..=Self::Retired).contains(&self)
    }
}

/// When a key entered each state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Life {
    /// When it was made.
    pub generated: Timestamp,
    /// When its DNSKEY came into the zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published: Option<Timestamp>,
    /// When all caches knew it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Timestamp>,
    /// When the key became active. For a KSK or CSK: when its DS record was seen at the parent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<Timestamp>,
    /// When its successor came into use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired: Option<Timestamp>,
    /// When its DNSKEY left the zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<Timestamp>,
}

/// The stored state of a key: everything except the key material.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Key tag; no other key of the zone has the same.
    pub tag: u16,
    /// The algorithm that it signs with.
    pub algorithm: Algorithm,
    /// What it is used for.
    pub role: Role,
    /// When it entered each state.
    pub life: Life,
    /// Set while the zone is not served with its newest state yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
}

impl KeyRecord {
    /// A key that was just made.
    pub fn new(tag: u16, algorithm: Algorithm, role: Role, now: Timestamp) -> Self {
        let life = Life {
            generated: now,
            published: None,
            ready: None,
            active: None,
            retired: None,
            removed: None,
        };
        Self {
            tag,
            algorithm,
            role,
            life,
            pending: false,
        }
    }

    /// The state of the key, and since when it is in it.
    pub fn state(&self) -> (KeyState, Timestamp) {
        let life = &self.life;
        let states = [
            (KeyState::Removed, life.removed),
            (KeyState::Retired, life.retired),
            (KeyState::Active, life.active),
            (KeyState::Ready, life.ready),
            (KeyState::Published, life.published),
        ];
        let newest = states
            .into_iter()
            .find_map(|(state, since)| Some((state, since?)));
        newest.unwrap_or((KeyState::Generated, life.generated))
    }

    pub(super) fn is(&self, state: KeyState) -> bool {
        self.state().0 == state
    }

    pub(super) fn enter(&mut self, state: KeyState, now: Timestamp) {
        let life = &mut self.life;
        let entry = match state {
            KeyState::Generated => return,
            KeyState::Published => &mut life.published,
            KeyState::Ready => &mut life.ready,
            KeyState::Active => &mut life.active,
            KeyState::Retired => &mut life.retired,
            KeyState::Removed => &mut life.removed,
        };

        *entry = Some(now);
        self.pending = true;
    }
}

/// The progress of making a zone unsigned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unsign {
    /// When it was ordered: since then CDS and CDNSKEY ask the parent to remove the zone's DS.
    pub asked: Timestamp,
    /// When the parent was seen without any DS for the zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ds_gone: Option<Timestamp>,
}

/// A change of a key's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyTransition {
    /// Tag of the key.
    pub tag: u16,
    /// Role of the key.
    pub role: Role,
    /// The new state; `None` if the key is deleted.
    pub to: Option<KeyState>,
}

/// What a key waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitFor {
    /// For the daemon to serve the zone with it.
    Service,
    /// For caches to learn of it.
    Caches,
    /// For the parent to publish its DS record.
    Parent,
    /// For the end of its lifetime, when a successor takes over.
    Successor,
    /// For caches to forget its signatures, or the DS that named it.
    Oblivion,
    /// For its file to be deleted.
    Deletion,
}

/// What a key waits for, and until when if that is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyWait {
    /// What it waits for.
    #[serde(rename = "for")]
    pub what: WaitFor,
    /// When the wait ends; `None` if that is not known.
    pub until: Option<Timestamp>,
}

/// Why a command for a zone's keys is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyRefusal {
    /// There is no such key.
    #[error("there is no key {0}")]
    NoSuchKey(u16),
    /// The role has no active key to replace.
    #[error(
        "there is no active {0} to replace; a zone's first key becomes active once the parent has \
         its DS record"
    )]
    NothingToRoll(Role),
    /// A rollover is already in progress, and only one may run at a time.
    #[error("key {0} is already being introduced; only one rollover can run at a time")]
    UnderWay(u16),
    /// The key is a zone-signing key. Only a KSK or CSK has a DS record.
    #[error("key {0} is a zone-signing key: it has no DS record at the parent")]
    NoEntry(u16),
    /// The parent must not publish the DS record yet, because caches may not know the key.
    #[error(
        "key {0} is {word}, not ready: until all caches know it, a DS at the parent would break \
         the zone; remove the DS record",
        word = .1.as_str()
    )]
    NotReady(u16, KeyState),
    /// The key is ready, but the zone is not served with that state yet.
    #[error(
        "key {0} has become ready, but the zone is not served with that state everywhere yet. Keep \
         the DS record, and try again once `pointsman keys status` shows that the key waits for \
         the parent"
    )]
    NotInForce(u16),
    /// The zone is being unsigned.
    #[error("the zone is being unsigned; cancel that first with `pointsman keys unsign --cancel`")]
    Unsigning,
    /// The zone is not being unsigned.
    #[error("the zone is not being unsigned")]
    NotUnsigning,
}
