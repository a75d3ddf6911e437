//! The signatures of an image. They are stored separately, because they are renewed while the
//! records stay. Like a zone, they have one layer for its file and one for the names that updates
//! have changed. Sizes are in bits:
//!
//! ```text
//! node 32 │ number of entries 16
//! per entry: kind 16 │ type 16 │ count 16 │ length of the records 16
//! per entry: the records, as they are sent (see `set`); no names in them are compressed
//! ```
//! Unsigned zones have no entries, and a table without signed zones has no signatures at all.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_sign::{Validity, ZoneKeys};
use pointsman_transfer::Serial;
use pointsman_wire::{NameIndex, NameMap, RecordType};

use super::answers::SetId;
use super::node::Node;
use super::set::{Set, push_record};
use super::zone::ZoneImage;

const HEAD: usize = 6;
const ENTRY: usize = 8;

/// What an entry contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Records of the entry's type: keys, or the name's NSEC record.
    Set,
    /// Signatures over the set of this type, which is here or in the image.
    Signature,
    /// The NSEC record for questions about a type that the service provides only at other times.
    Lack,
    /// Signatures over that NSEC record.
    LackSignature,
    /// Signatures over one of a service's sets. The number of the set takes the place of the type.
    Drawn,
}

/// The kinds of entries that are not signatures.
const UNSIGNED: [u16; 2] = [Kind::Set as u16, Kind::Lack as u16];

/// Everything that signing adds to zones: signatures, keys, and an NSEC record at each name.
#[derive(Clone)]
pub struct Signed {
    pub(super) zones: Vec<Option<Arc<SignedZone>>>,
    pub(super) epoch: u64,
}

/// Identifies a set by its owner, type, TTL and data: SHA-256 over its canonical form.
pub(super) type SetDigest = [u8; 32];

/// The signatures of a zone, and what is needed to make more as long as these are valid.
#[derive(Clone)]
pub struct SignedZone {
    /// The zone's keys.
    pub keys: Arc<ZoneKeys>,
    /// The time for which signatures are valid.
    pub validity: Validity,
    /// The TTL of NSEC records: min(TTL, MINIMUM) of the SOA record (RFC 9077).
    pub negative_ttl: u32,
    /// The version of the zone that is signed.
    pub(super) image: Arc<ZoneImage>,
    pub(super) file: Arc<FileSignatures>,
    /// The blocks of each name that updates have changed.
    pub(super) updated: NameMap<Box<[u8]>>,
    /// The serial that is answered, and the signatures over the SOA record with it.
    pub(super) soa: Option<(Serial, Arc<[u8]>)>,
    pub(super) made_at: Timestamp,
    pub(super) renew_at: Timestamp,
}

/// The signatures of a zone's file and of its services.
#[derive(Default)]
pub(super) struct FileSignatures {
    /// In the order of their nodes.
    pub(super) parts: Vec<SignedPart>,
    pub(super) unions: HashMap<SetDigest, Box<[u8]>>,
}

/// The signatures of a run of consecutive nodes.
#[derive(Default)]
pub struct SignedPart {
    pub(super) octets: Vec<u8>,
    index: NameIndex,
    /// The last node of this part.
    last: u32,
}

/// The signatures, keys and NSEC records at one name.
#[derive(Clone, Copy)]
pub struct Block<'t> {
    entries: &'t [[u8; ENTRY]],
    bodies: &'t [u8],
}

impl Signed {
    /// The keys of all signed zones.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<ZoneKeys>> {
        self.zones.iter().flatten().map(|zone| &zone.keys)
    }

    /// How one of the image's zones is signed; `None` if it is not.
    #[inline]
    pub fn zone(&self, number: u16) -> Option<&SignedZone> {
        self.zones.get(usize::from(number))?.as_deref()
    }

    /// The signatures, keys and NSEC records at a name.
    #[inline]
    pub fn block(&self, node: &Node<'_>) -> Option<Block<'_>> {
        let zone = self.zone(node.zone())?;
        if node.is_glue {
            return None;
        }

        if node.is_updated {
            return blocks(zone.updated.get(node.name())?)
                .find(|(at, _)| *at == node.at)
                .map(|(_, block)| block);
        }

        let parts = &zone.file.parts;
        parts
            .get(parts.partition_point(|part| part.last < node.at))?
            .block(node.at)
    }

    /// Identifies these signatures: renewed ones have another number.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    fn each(&self) -> impl Iterator<Item = &SignedZone> {
        self.zones.iter().flatten().map(|zone| &**zone)
    }

    /// When the newest of these signatures were made.
    pub fn made_at(&self) -> Timestamp {
        self.each()
            .map(|zone| zone.made_at)
            .max()
            .unwrap_or_default()
    }

    /// When these signatures have to be renewed.
    pub fn renew_at(&self) -> Timestamp {
        self.each()
            .map(|zone| zone.renew_at)
            .min()
            .unwrap_or(Timestamp::MAX)
    }

    /// The pieces of memory that hold blocks.
    fn memory(&self) -> impl Iterator<Item = &[u8]> {
        self.each().flat_map(|zone| {
            let file = zone.file.parts.iter().map(|part| part.octets.as_slice());
            file.chain(zone.updated.iter().map(|(_, blocks)| &**blocks))
        })
    }

    /// Memory that the signatures take, in octets.
    pub fn octets(&self) -> usize {
        let indexes = self
            .each()
            .flat_map(|zone| &zone.file.parts)
            .map(|part| part.index.octets());
        self.memory().map(<[u8]>::len).chain(indexes).sum()
    }

    /// Number of signatures.
    pub fn len(&self) -> usize {
        let entries = self
            .memory()
            .flat_map(blocks)
            .flat_map(|(_, block)| block.entries.iter().map(read_entry));
        entries
            .filter(|[kind, ..]| !UNSIGNED.contains(kind))
            .map(|[_, _, count, _]| usize::from(count))
            .sum()
    }

    /// Whether there are no signatures.
    pub fn is_empty(&self) -> bool {
        self.memory().all(<[u8]>::is_empty)
    }
}

impl SignedZone {
    /// The signatures over the zone's SOA record with the serial that the image has.
    #[inline]
    pub fn image_soa_signature<'s>(&self, signed: &'s Signed) -> Option<Set<'s>> {
        signed
            .block(&self.image.find(self.image.file.apex.as_wire())?)?
            .signature(RecordType::SOA)
    }

    /// The signatures over the zone's SOA record, if it is answered with another serial than the
    /// image has.
    #[inline]
    pub fn soa_signature(&self) -> Option<Set<'_>> {
        let (_, records) = self.soa.as_ref()?;
        Some(Set::plain(
            RecordType::RRSIG,
            self.keys.zone_signers().len() as u16,
            records,
        ))
    }
}

impl<'t> Block<'t> {
    fn get(&self, kind: Kind, rtype: RecordType) -> Option<Set<'t>> {
        let mut start = 0;
        for entry in self.entries {
            let [here, covered, count, len] = read_entry(entry);
            let end = start + usize::from(len);
            if here == kind as u16 && covered == rtype.0 {
                let what = match kind {
                    Kind::Set => rtype,
                    Kind::Lack => RecordType::NSEC,
                    Kind::Signature | Kind::LackSignature | Kind::Drawn => RecordType::RRSIG,
                };
                return Some(Set::new(what, count, self.bodies.get(start..end)?, &[], 0));
            }

            start = end;
        }

        None
    }

    /// A set of records that only a signed zone has: DNSKEY, CDS, CDNSKEY, NSEC.
    pub fn set(&self, rtype: RecordType) -> Option<Set<'t>> {
        self.get(Kind::Set, rtype)
    }

    /// The signatures over the set of a type.
    #[inline]
    pub fn signature(&self, rtype: RecordType) -> Option<Set<'t>> {
        self.get(Kind::Signature, rtype)
    }

    /// The signatures over one of the sets of a service.
    #[inline]
    pub fn drawn(&self, id: SetId) -> Option<Set<'t>> {
        self.get(Kind::Drawn, RecordType(u16::try_from(id.0).ok()?))
    }

    /// One of the signatures, for queries of type RRSIG: as for ANY, one is enough (RFC 8482).
    pub fn some_signature(&self) -> Option<Set<'t>> {
        let first = self
            .entries
            .iter()
            .map(read_entry)
            .find(|[kind, ..]| *kind == Kind::Signature as u16);
        self.signature(RecordType(first?[1]))
    }

    /// The NSEC record that denies a type, and its signatures.
    pub fn denial(&self, rtype: RecordType) -> Option<(Set<'t>, Set<'t>)> {
        self.get(Kind::Lack, rtype)
            .zip(self.get(Kind::LackSignature, rtype))
            .or_else(|| {
                let nsec = RecordType::NSEC;
                self.set(nsec).zip(self.signature(nsec))
            })
    }
}

impl SignedPart {
    pub(super) fn is_empty(&self) -> bool {
        self.octets.is_empty()
    }

    pub(super) fn push(&mut self, node: u32, block: &BlockWriter) {
        let at = self.octets.len() as u32;
        block.write(node, &mut self.octets);
        let Self { octets, index, .. } = self;
        index.insert(hash_node(node), at, |at| hash_node(node_at(octets, at)));
        self.last = node;
    }

    /// The block with this number: the offset of a node, or the position of a name among those of
    /// its service.
    #[inline]
    pub fn block(&self, number: u32) -> Option<Block<'_>> {
        block_at(
            &self.octets,
            self.index
                .find(hash_node(number), |at| node_at(&self.octets, at) == number)?,
        )
    }
}

#[inline]
fn block_at(octets: &[u8], at: u32) -> Option<Block<'_>> {
    let ([_, _, _, _, a, b], rest) = octets.get(at as usize..)?.split_first_chunk::<HEAD>()?;
    let (entries, bodies) =
        rest.split_at_checked(usize::from(u16::from_ne_bytes([*a, *b])) * ENTRY)?;
    Some(Block {
        entries: entries.as_chunks().0,
        bodies,
    })
}

/// The blocks that follow one another in a piece of memory, each with the offset of its node.
fn blocks(octets: &[u8]) -> impl Iterator<Item = (u32, Block<'_>)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let node = node_at(octets, at);
        let block = block_at(octets, at)?;
        let bodies: usize = block
            .entries
            .iter()
            .map(|entry| usize::from(read_entry(entry)[3]))
            .sum();
        at += (HEAD + block.entries.len() * ENTRY + bodies) as u32;
        Some((node, block))
    })
}

fn node_at(octets: &[u8], at: u32) -> u32 {
    octets
        .get(at as usize..)
        .and_then(|rest| rest.first_chunk())
        .map_or(0, |four| u32::from_ne_bytes(*four))
}

fn hash_node(node: u32) -> u64 {
    // Multiplying by the golden ratio spreads consecutive numbers.
    u64::from(node).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[inline]
fn read_entry(entry: &[u8; ENTRY]) -> [u16; 4] {
    let [a, b, c, d, e, f, g, h] = *entry;
    [[a, b], [c, d], [e, f], [g, h]].map(u16::from_ne_bytes)
}

/// Collects the entries of one name.
#[derive(Default)]
pub(super) struct BlockWriter {
    entries: Vec<[u16; 4]>,
    bodies: Vec<u8>,
}

impl BlockWriter {
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.bodies.clear();
    }

    /// Appends the block, for the node at this offset.
    pub(super) fn write(&self, node: u32, out: &mut Vec<u8>) {
        out.extend(node.to_ne_bytes());
        out.extend((self.entries.len() as u16).to_ne_bytes());
        out.extend(
            self.entries
                .iter()
                .flatten()
                .flat_map(|value| value.to_ne_bytes()),
        );
        out.extend_from_slice(&self.bodies);
    }

    /// Adds a complete entry, which has this number of records.
    pub(super) fn entry(&mut self, kind: Kind, rtype: u16, records: &[u8], count: u16) {
        self.entries
            .push([kind as u16, rtype, count, records.len() as u16]);
        self.bodies.extend_from_slice(records);
    }

    /// Begins an entry, to which [`BlockWriter::record`] then adds records.
    pub(super) fn begin(&mut self, kind: Kind, rtype: RecordType) {
        self.entries.push([kind as u16, rtype.0, 0, 0]);
    }

    /// Adds a record to the entry that was begun last. Its data is given in parts.
    pub(super) fn record(&mut self, rtype: RecordType, ttl: u32, rdata: &[&[u8]]) {
        let before = self.bodies.len();
        push_record(&mut self.bodies, rtype, ttl, rdata);
        if let Some([_, _, count, len]) = self.entries.last_mut() {
            *count += 1;
            // This cannot overflow: an entry has only a few keys or signatures.
            *len += (self.bodies.len() - before) as u16;
        }
    }
}

impl fmt::Debug for Signed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zones = self.zones.iter().flatten().count();
        write!(f, "Signed({zones} zones, {} octets)", self.octets())
    }
}

impl fmt::Debug for SignedZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SignedZone({})", self.keys.zone())
    }
}

impl fmt::Debug for SignedPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Part({} names)", self.index.len())
    }
}

impl fmt::Debug for Block<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.entries.iter().map(read_entry))
            .finish()
    }
}
