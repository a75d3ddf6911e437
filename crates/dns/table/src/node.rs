//! A name of a zone, and its layout in memory. Sizes are in bits:
//!
//! ```text
//! flags  8 │ number of sets 8 │ length of the name 8 │ service 32
//! the name in wire form, lower-cased
//! per set: type 16 │ count 16 │ length of the records 16 │ length of the tail 16
//! per set: the records, the tail (see `set`)
//! ```
//! A node is one piece of memory, in the machine's own byte order. A name with one address takes 60
//! to 70 octets, so that finding one of a million names costs two or three cache misses, including
//! that of the index. A node refers to no other node, so an update can replace it alone.

use pointsman_base::{Index, ServiceId};
use pointsman_update::Rrset;
use pointsman_wire::{RecordType, hash_name};

use super::set::{Encoded, Encoder, Set};

/// What is known about a name before its records are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Flags(pub(super) u8);

impl Flags {
    /// The apex of its zone.
    pub(super) const APEX: u8 = 1;
    /// Delegated: its NS records lead to another zone.
    pub(super) const CUT: u8 = 2;
    /// Has a DNAME, which redirects what lies below.
    pub(super) const DNAME: u8 = 4;
    /// A service answers. The node holds the service's number and the position of this name among
    /// its names.
    pub(super) const SERVICE: u8 = 8;
    /// Has an ALIAS record, which is not among its sets.
    pub(super) const ALIAS: u8 = 16;
    /// The name of a service lies below it.
    pub(super) const ABOVE_SERVICE: u8 = 32;
    /// Has a CNAME.
    pub(super) const CNAME: u8 = 64;

    #[inline]
    pub(super) fn has(self, any: u8) -> bool {
        self.0 & any != 0
    }

    /// The flags of a name with records of these types.
    pub(super) fn of(types: impl Iterator<Item = RecordType>, at_apex: bool) -> Self {
        let flags = types.map(|rtype| match rtype {
            RecordType::NS if !at_apex => Self::CUT,
            RecordType::DNAME => Self::DNAME,
            RecordType::CNAME => Self::CNAME,
            RecordType::ALIAS => Self::ALIAS,
            _ => 0,
        });
        Self(flags.fold(if at_apex { Self::APEX } else { 0 }, |all, flag| all | flag))
    }
}

/// How many bits of a service name's link hold its position among the service's names; the rest is
/// the service's number.
const NAME_BITS: u32 = 13;
/// Maximum number of names per service.
pub(super) const SERVICE_NAMES_MAX: usize = 1 << NAME_BITS;
/// Maximum number of services.
pub(super) const SERVICES_MAX: usize = 1 << (32 - NAME_BITS);
/// Maximum number of record types per name, because the count is stored in 8 bits.
pub(super) const TYPES_MAX: usize = 255;

const HEAD: usize = 7;
const FLAGS_AT: usize = 0;
const LINK_AT: usize = 3;
const ENTRY: usize = 8;

/// A name of a zone: one with records or a service, or one that merely has others below it.
#[derive(Clone, Copy)]
pub struct Node<'t> {
    /// From the start of the node to the end of the memory that holds it.
    octets: &'t [u8],
    /// Its offset in that memory.
    pub(super) at: u32,
    zone: u16,
    /// Updates have changed the name, so the node is not in the memory of the zone's file.
    pub(super) is_updated: bool,
    /// It was found below a delegation, where the zone has no authority.
    pub(super) is_glue: bool,
}

impl<'t> Node<'t> {
    #[inline]
    pub(super) fn new(memory: &'t [u8], at: u32, zone: u16, is_updated: bool) -> Self {
        Self {
            octets: memory.get(at as usize..).unwrap_or_default(),
            at,
            zone,
            is_updated,
            is_glue: false,
        }
    }

    /// The nodes that follow one another in a piece of memory.
    pub(super) fn all(memory: &'t [u8], zone: u16, is_updated: bool) -> impl Iterator<Item = Self> {
        let at = move |at: usize| {
            (at < memory.len()).then(|| Self::new(memory, at as u32, zone, is_updated))
        };
        std::iter::successors(at(0), move |node| at(node.at as usize + node.len()))
    }

    /// Identifies the node within its table. It is never 0.
    #[inline]
    pub fn id(&self) -> usize {
        self.octets.as_ptr().addr()
    }

    /// A number for the name that stays the same while other names change. Few names share one.
    #[inline]
    pub fn tag(&self) -> u32 {
        let within = if self.is_updated {
            hash_name(self.name()) as u32
        } else {
            self.at
        };
        within.wrapping_add(zone_tag(self.zone))
    }

    #[inline]
    fn head(&self) -> [u8; HEAD] {
        self.octets.first_chunk().copied().unwrap_or_default()
    }

    #[inline]
    pub(super) fn flags(&self) -> Flags {
        Flags(self.head()[FLAGS_AT])
    }

    /// The zone that it belongs to.
    #[inline]
    pub fn zone(&self) -> u16 {
        self.zone
    }

    #[inline]
    fn link(&self) -> u32 {
        let [.., a, b, c, d] = self.head();
        u32::from_ne_bytes([a, b, c, d])
    }

    /// The name in wire form, lower-cased.
    #[inline]
    pub fn name(&self) -> &'t [u8] {
        let [_, _, len, ..] = self.head();
        self.octets
            .get(HEAD..HEAD + usize::from(len))
            .unwrap_or_default()
    }

    /// Whether it is delegated: its NS records lead to another zone.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.flags().has(Flags::CUT)
    }

    /// Whether it has a CNAME record.
    #[inline]
    pub fn has_cname(&self) -> bool {
        self.flags().has(Flags::CNAME)
    }

    /// Whether it has record sets.
    #[inline]
    pub(super) fn has_sets(&self) -> bool {
        self.head()[1] != 0
    }

    /// Octets that the node takes.
    pub(super) fn len(&self) -> usize {
        let [_, sets, len, ..] = self.head();
        let bodies: usize = self.sets().map(|set| set.octets()).sum();
        HEAD + usize::from(len) + usize::from(sets) * ENTRY + bodies
    }

    /// The service of the configuration that answers for it.
    /// [`Image::service_at`](super::Image::service_at) also knows those of ALIAS records.
    #[inline]
    pub(super) fn service(&self) -> Option<ServiceId> {
        let is_one = self.flags().has(Flags::SERVICE);
        is_one.then(|| ServiceId::from_position((self.link() >> NAME_BITS) as usize))
    }

    /// The position of this name among the service's names, in the order of the configuration.
    /// Together with a [`SetId`](super::SetId) it identifies the signatures of a service's set.
    #[inline]
    pub fn service_name(&self) -> usize {
        (self.link() & ((1 << NAME_BITS) - 1)) as usize
    }

    /// Its records of one type.
    #[inline]
    pub fn set(&self, rtype: RecordType) -> Option<Set<'t>> {
        self.sets().find(|set| set.rtype == rtype)
    }

    /// All its sets, the lowest type first.
    #[inline]
    pub fn sets(&self) -> impl Iterator<Item = Set<'t>> + use<'t> {
        let [_, sets, len, ..] = self.head();
        let entries_at = HEAD + usize::from(len);
        let bodies_at = entries_at + usize::from(sets) * ENTRY;
        let entries = self.octets.get(entries_at..bodies_at).unwrap_or_default();
        let bodies = self.octets.get(bodies_at..).unwrap_or_default();
        let mut start = 0;
        entries.as_chunks::<ENTRY>().0.iter().map(move |entry| {
            let [rtype, count, records, tail] = read_entry(entry);
            let middle = start + usize::from(records);
            let end = middle + usize::from(tail);
            let records = bodies.get(start..middle);
            let tail = bodies.get(middle..end);
            start = end;
            Set::new(
                RecordType(rtype),
                count,
                records.unwrap_or_default(),
                tail.unwrap_or_default(),
                usize::from(len),
            )
        })
    }
}

#[inline]
fn read_entry(entry: &[u8; ENTRY]) -> [u16; 4] {
    let [a, b, c, d, e, f, g, h] = *entry;
    [[a, b], [c, d], [e, f], [g, h]].map(u16::from_ne_bytes)
}

/// A number for a zone, to be used like [`Node::tag`].
#[inline]
pub(super) fn zone_tag(zone: u16) -> u32 {
    u32::from(zone).wrapping_mul(0x9e37_79b9)
}

/// Appends a node without the bodies of its sets, which follow with [`fill_entry`].
pub(super) fn push_node(memory: &mut Vec<u8>, name: &[u8], flags: Flags, sets: u8) -> u32 {
    let at = memory.len() as u32;
    memory.extend([flags.0, sets, name.len() as u8]);
    memory.extend(0u32.to_ne_bytes());
    memory.extend_from_slice(name);
    memory.resize(memory.len() + usize::from(sets) * ENTRY, 0);
    at
}

/// Fills in the entry of the node's `nth` set, whose body was just appended.
pub(super) fn fill_entry(memory: &mut [u8], node: u32, nth: usize, encoded: Encoded) {
    let at = node as usize + HEAD + usize::from(memory[node as usize + 2]) + nth * ENTRY;
    let Encoded {
        rtype,
        count,
        records_len,
        tail_len,
    } = encoded;
    let values = [rtype.0, count, records_len, tail_len].map(u16::to_ne_bytes);
    memory[at..at + ENTRY].copy_from_slice(values.as_flattened());
}

/// Appends a node with these sets, which are ordered by type and known to fit a message.
pub(super) fn push_whole(memory: &mut Vec<u8>, name: &[u8], at_apex: bool, sets: &[Rrset]) -> u32 {
    let flags = Flags::of(sets.iter().map(|set| set.rtype), at_apex);
    let sets = sets
        .iter()
        .filter(|set| set.rtype != RecordType::ALIAS)
        .take(TYPES_MAX);
    let at = push_node(memory, name, flags, sets.clone().count() as u8);
    let mut encoder = Encoder::default();
    for (nth, set) in sets.enumerate() {
        let start = memory.len();
        match encoder.encode(
            name,
            set.rtype,
            set.ttl,
            set.records.iter().map(Vec::as_slice),
            memory,
        ) {
            Some(encoded) => fill_entry(memory, at, nth, encoded),
            None => memory.truncate(start),
        }
    }

    at
}

/// Adds flags to a node.
pub(super) fn add_flags(memory: &mut [u8], node: u32, flags: u8) {
    memory[node as usize + FLAGS_AT] |= flags;
}

/// Makes a node the `nth` name of a service.
pub(super) fn link_service(memory: &mut [u8], node: u32, service: ServiceId, nth: usize) {
    let at = node as usize + LINK_AT;
    let link = (service.position() << NAME_BITS | nth) as u32;
    memory[at..at + 4].copy_from_slice(&link.to_ne_bytes());
    add_flags(memory, node, Flags::SERVICE);
}
