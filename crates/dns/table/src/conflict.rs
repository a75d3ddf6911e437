//! Reasons why an updated record set cannot be served as it is stored.

use std::fmt;

use pointsman_wire::{Name, RecordType};
use pointsman_zone::SET_OCTETS_MAX;

use super::node::TYPES_MAX;

/// An updated set that cannot be served as it is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    /// The type of the set.
    pub rtype: RecordType,
    /// What it conflicts with.
    pub reason: ConflictReason,
}

/// What an updated set conflicts with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConflictReason {
    /// The name lies in this zone further down.
    LowerZone(Name),
    /// Only signing makes records of this type.
    Signing,
    /// This service answers for the name.
    Service(String),
    /// The set would delegate or redirect the name of a service.
    HidesService,
    /// A wildcard cannot be delegated (RFC 4592 §4.2).
    Wildcard,
    /// The name has a set of this type, which excludes it.
    Excluded(RecordType),
    /// The type allows one record.
    Several,
    /// The set does not fit into a message, or the name has too many types.
    TooLarge,
    /// An alias needs the addresses that the file has at this name.
    AliasTarget,
    /// The signed zone would deny a zone below it.
    Delegation,
    /// Its TTL exceeds the zone's `max_ttl`, in seconds. The set is served with that TTL.
    Ttl(u32),
}

impl Conflict {
    /// Whether the set is served in some form.
    pub fn is_served(&self) -> bool {
        matches!(self.reason, ConflictReason::Ttl(_))
    }
}

impl fmt::Display for ConflictReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LowerZone(zone) => write!(f, "the name belongs to the zone {zone}"),
            Self::Signing => f.write_str("only signing makes records of this type"),
            Self::Service(service) => write!(f, "the name belongs to the service {service}"),
            Self::HidesService => f.write_str("it would hide the name of a service"),
            Self::Wildcard => f.write_str("a wildcard cannot be delegated"),
            Self::Excluded(RecordType::ALIAS) => {
                f.write_str("the name has an ALIAS record, which gives its addresses")
            }
            Self::Excluded(other) => {
                write!(f, "the name has {other} records, and cannot have both")
            }
            Self::Several => f.write_str("a name can have only one record of this type"),
            Self::TooLarge => {
                write!(
                    f,
                    "a record set can have at most {SET_OCTETS_MAX} bytes, and a name at most \
                     {TYPES_MAX} types"
                )
            }
            Self::AliasTarget => {
                f.write_str("the name is the target of an alias, and needs its addresses")
            }
            Self::Delegation => f.write_str("a signed zone must delegate the zones below it"),
            Self::Ttl(max) => write!(f, "its TTL exceeds the signed zone's `max_ttl` of {max} s"),
        }
    }
}
