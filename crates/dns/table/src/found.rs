//! The results of looking up a name.

use pointsman_wire::Name;

use super::node::{Node, zone_tag};
use super::set::Set;

/// An ALIAS record: its name is answered with the addresses of its target. Those addresses change
/// while the image does not, so each ALIAS record is answered by an implicit service. These
/// services are numbered after the configured ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AliasRecord {
    /// The name that has the record.
    pub name: Name,
    /// The name whose addresses are answered.
    pub target: Name,
    /// The maximum TTL of the addresses, in seconds.
    pub ttl: u32,
    /// The zone that has the record.
    pub zone: u16,
}

/// The result of looking up a name.
#[derive(Clone, Copy, Debug)]
pub enum Found<'t> {
    /// The name exists, or a wildcard answers for it.
    Node(Node<'t>),
    /// It is at or below this delegation.
    Cut(Node<'t>),
    /// It is below this name, which has a DNAME record.
    Dname(Node<'t>),
    /// It does not exist in this zone.
    Missing(Apex<'t>),
    /// It lies in a zone of ours that could not be loaded.
    Vacant,
    /// It lies in none of our zones.
    Elsewhere,
}

/// A zone, with what negative answers need.
#[derive(Clone, Copy, Debug)]
pub struct Apex<'t> {
    /// Its number among the zones of the image.
    pub zone: u16,
    /// Length of the apex's name.
    pub len: usize,
    /// Its SOA record with the TTL of negative answers, min(TTL, MINIMUM) (RFC 2308 §3).
    pub negative: Set<'t>,
}

impl Apex<'_> {
    /// A number for the zone, see [`Node::tag`].
    #[inline]
    pub fn tag(&self) -> u32 {
        zone_tag(self.zone)
    }
}
