//! The operator's settings for a zone's keys, and how long caches and other servers take to learn
//! of a change.

use std::fmt;
use std::time::Duration;

use super::{Algorithm, Flags, SignatureTimes};

/// What a key is used for.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Combined signing key: has a DS record at the parent, and signs everything.
    Csk,
    /// Key-signing key: has a DS record at the parent, and signs the DNSKEY set.
    Ksk,
    /// Zone-signing: it signs everything else.
    Zsk,
}

impl Role {
    /// All roles.
    pub const ALL: [Role; 3] = [Role::Csk, Role::Ksk, Role::Zsk];

    /// Whether keys of this role have a DS record at the parent.
    pub fn is_entry(self) -> bool {
        self != Self::Zsk
    }

    /// Whether it signs the zone's data.
    pub fn signs_zone(self) -> bool {
        self != Self::Ksk
    }

    /// The flags of its DNSKEY record.
    pub fn flags(self) -> Flags {
        if self.is_entry() {
            Flags::SecureEntryPoint
        } else {
            Flags::Zone
        }
    }

    /// Name in the configuration and in the stored state of keys.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Csk => "csk",
            Self::Ksk => "ksk",
            Self::Zsk => "zsk",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Which keys a zone has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    /// One key that does everything.
    #[default]
    Csk,
    /// One key for the DNSKEY set, one for the rest.
    KskZsk,
}

impl Layout {
    /// The roles that it needs keys for.
    pub fn roles(self) -> &'static [Role] {
        match self {
            Self::Csk => &[Role::Csk],
            Self::KskZsk => &[Role::Ksk, Role::Zsk],
        }
    }
}

/// How long caches and servers take to learn of a change, and to forget the state before it (RFC
/// 7583 §1.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Timing {
    /// TTL of the DNSKEY, CDS and CDNSKEY sets.
    pub dnskey_ttl: Duration,
    /// The longest TTL of any set in the zone.
    pub max_ttl: Duration,
    /// Time until every server of the zone answers with a change (Dprp).
    pub propagation: Duration,
    /// TTL of the DS set at the parent.
    pub ds_ttl: Duration,
    /// Time until every server of the parent answers with a change (DprpP).
    pub parent_propagation: Duration,
    /// Added to each wait, as a margin for inaccurate clocks and caches.
    pub safety: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        const HOUR: u64 = 3600;
        Self {
            dnskey_ttl: Duration::from_secs(HOUR),
            max_ttl: Duration::from_secs(24 * HOUR),
            propagation: Duration::from_secs(300),
            ds_ttl: Duration::from_secs(24 * HOUR),
            parent_propagation: Duration::from_secs(HOUR),
            safety: Duration::from_secs(HOUR),
        }
    }
}

impl Timing {
    /// After this, no cache holds a DNSKEY set from before a change.
    pub fn keys_known(&self) -> Duration {
        self.propagation + self.dnskey_ttl + self.safety
    }

    /// After this, no cache holds signatures, or their absence, from before a change.
    pub fn data_known(&self) -> Duration {
        self.propagation + self.max_ttl + self.safety
    }

    /// After this, no cache holds a DS set from before a change that was seen at the parent.
    pub fn ds_known(&self) -> Duration {
        self.parent_propagation + self.ds_ttl + self.safety
    }

    /// After this, no cache holds anything from before a change.
    pub fn longest(&self) -> Duration {
        self.keys_known()
            .max(self.data_known())
            .max(self.ds_known())
    }

    /// The field-wise maximum.
    pub fn max(self, other: Self) -> Self {
        Self {
            dnskey_ttl: self.dnskey_ttl.max(other.dnskey_ttl),
            max_ttl: self.max_ttl.max(other.max_ttl),
            propagation: self.propagation.max(other.propagation),
            ds_ttl: self.ds_ttl.max(other.ds_ttl),
            parent_propagation: self.parent_propagation.max(other.parent_propagation),
            safety: self.safety.max(other.safety),
        }
    }
}

/// How long keys are used before they are replaced; `None`: until an operator replaces them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lifetimes {
    /// Lifetime of a combined key.
    pub csk: Option<Duration>,
    /// Lifetime of a key-signing key.
    pub ksk: Option<Duration>,
    /// Lifetime of a zone-signing key.
    pub zsk: Option<Duration>,
}

impl Lifetimes {
    /// Lifetime of a key with this role.
    pub fn of(&self, role: Role) -> Option<Duration> {
        match role {
            Role::Csk => self.csk,
            Role::Ksk => self.ksk,
            Role::Zsk => self.zsk,
        }
    }
}

/// The operator's settings for a zone's keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyPolicy {
    /// The algorithm that they sign with.
    pub algorithm: Algorithm,
    /// Which keys there are.
    pub layout: Layout,
    /// How long keys are used.
    pub lifetimes: Lifetimes,
    /// How long signatures are valid.
    pub signatures: SignatureTimes,
    /// How long caches and other servers take to learn of a change.
    pub timing: Timing,
}
