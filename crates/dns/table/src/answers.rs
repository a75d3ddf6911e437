//! What one service answers, in compiled form.
//!
//! ```text
//! head        TTL 32 │ types provided 32 │ number of sets 32 │ root decision 32 │
//!             where draws start 32 │ where records start 32
//! sets        type 16 │ record count 16 │ set id 32 │ start 32 │ length 32        … once per set
//! draws       by class:  decision 32 for each class
//!             random:    number of parts 32, then per part: sum of the shares up to and including
//!                        its own 64 │ decision 32 │ 0 32
//!             sticky:    salt 64 │ IPv4 bits 8 │ IPv6 bits 8 │ number of the table of buckets 32 │
//!                        decision 32 for each candidate
//!             ranked:    per part: the first rank after its own 32 │ decision 32
//! records     per set: its records as in `set` │ number of the regions that they come from 16 │
//!                      position of each region in `Service::answers` 16
//! ```
//! Sizes are in bits, numbers in the machine's own byte order. All of it is one piece of memory, so
//! that an answer by a service costs only one or two cache misses more than one from a zone. Only
//! the classes of clients and the tables of buckets are elsewhere: they are large, and most
//! services share them.
//!
//! A decision has 32 bits: its kind in the highest three, then its target. A variant is a run of
//! sets (their number in five bits, the first one in 24); a draw is the offset where it starts.
//! Every answer begins with the root decision, and follows decisions until one is a variant, or
//! says to answer nothing.

use std::net::IpAddr;
use std::sync::Arc;

use fastrand::Rng;
use pointsman_base::Prefix;
use pointsman_config::StickyPrefix;
use pointsman_policy::Audience;
use pointsman_wire::RecordType;

use super::buckets::{BucketTable, bucket_of, rank_of};
use super::set::Set;

pub(super) const HEAD: usize = 6 * 4;
pub(super) const ENTRY: usize = 16;
pub(super) const PART: usize = 16;
pub(super) const WEIGHTED_HEAD: usize = 4;
pub(super) const STICKY_HEAD: usize = 14;

/// Longest chain of decisions. A policy has at most 8 levels, and spill can put it inside itself
/// once.
pub(super) const DEPTH_MAX: usize = 20;

/// What one service answers until the next flip. Cheap to clone: tables share it until a flip
/// changes it.
#[derive(Clone, Debug)]
pub struct Answers {
    octets: Arc<[u8]>,
    /// Assigns clients to classes and scopes; `None` if the answers depend on neither.
    audience: Option<Arc<Audience>>,
    /// The tables of the sticky draws; `None` if there are none.
    buckets: Option<Arc<Vec<BucketTable>>>,
}

/// The client to be answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Client {
    /// Address of the sender, which is mostly a resolver.
    pub address: IpAddr,
    /// The subnet of the client that the resolver asks for, if the query contains it (RFC 7871).
    pub subnet: Option<Prefix>,
}

/// What to answer this time. One draw decides for all record types.
#[derive(Clone, Copy, Debug)]
pub enum Drawn<'t> {
    /// These record sets. Types that are not among them have no records.
    Sets(Variant<'t>),
    /// NODATA, as the all-down policy requires.
    Nodata,
    /// SERVFAIL, as the all-down policy requires.
    Servfail,
}

/// Number of one of a service's record sets, by which its signatures are stored.
///
/// The sets of a single region have the same number in all answers of a service, whatever the
/// choice: they are numbered region by region, in the order of `Service::answers`, and by type
/// within a region. Sets that combine several regions get the numbers after that, which are valid
/// for these answers only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SetId(pub u32);

/// The records that a decision leads to: those of one region, or of several combined.
#[derive(Clone, Copy, Debug)]
pub struct Variant<'t> {
    entries: &'t [[u8; ENTRY]],
    records: &'t [u8],
}

impl<'t> Variant<'t> {
    /// The set of this type, if there is one.
    #[inline]
    pub fn set(&self, rtype: RecordType) -> Option<(SetId, Set<'t>)> {
        let entry = self
            .entries
            .iter()
            .find(|entry| entry_type(entry) == rtype)?;
        Some(read_entry(entry, self.records))
    }

    /// The regions that the records of this type come from, as positions in `Service::answers`.
    #[inline]
    pub fn sources(&self, rtype: RecordType) -> impl Iterator<Item = u16> + use<'t> {
        let entry = self.entries.iter().find(|entry| entry_type(entry) == rtype);
        let sources = entry.and_then(|entry| read_sources(entry, self.records));
        sources
            .unwrap_or_default()
            .iter()
            .map(|two| u16::from_ne_bytes(*two))
    }

    /// All sets, ordered by type.
    #[inline]
    pub fn sets(&self) -> impl Iterator<Item = (SetId, Set<'t>)> + use<'t> {
        let records = self.records;
        self.entries
            .iter()
            .map(move |entry| read_entry(entry, records))
    }
}

impl Answers {
    pub(super) fn new(
        octets: Arc<[u8]>,
        audience: Option<Arc<Audience>>,
        buckets: Option<Arc<Vec<BucketTable>>>,
    ) -> Self {
        Self {
            octets,
            audience,
            buckets,
        }
    }

    /// How long caches may keep an answer, also a negative one, in seconds.
    #[inline]
    pub fn ttl(&self) -> u32 {
        self.head()[0]
    }

    /// Whether the service, and not the zone, answers for this type. It does for addresses, for
    /// types that any of its regions has, and for all types if it answers with a CNAME.
    #[inline]
    pub fn gives(&self, rtype: RecordType) -> bool {
        let asked = match rtype {
            RecordType::ANY => !TAKES_SUBNETS,
            rtype => type_bit(rtype),
        };
        self.head()[1] & (asked | CNAME_BIT) != 0
    }

    /// Chooses the answer to one question. Also returns the ECS scope: the prefix length of the
    /// network, around the client subnet, that gets the same decision. The scope is 0 if all
    /// clients get that decision.
    #[inline]
    pub fn draw(&self, client: &Client, rng: &mut Rng) -> (Drawn<'_>, u8) {
        let [_, types, _, root, draws, _] = self.head();

        // Where the client is: in the subnet that the resolver asks for, if there is one and the
        // service uses it, otherwise at the sender's address. With a subnet of length 0 a resolver
        // says that its client wants to stay unknown (RFC 7871 §7.1.2).
        let subnet = client
            .subnet
            .filter(|subnet| types & TAKES_SUBNETS != 0 && subnet.len() > 0);
        let network = || subnet.unwrap_or_else(|| Prefix::host(client.address));
        let class = self
            .audience
            .as_ref()
            .map(|audience| audience.class_of(&network()));

        // A decision by the resolver's own address is valid for all of its clients (RFC 7871
        // §7.2.1).
        let mut scope = match class {
            Some(class) if subnet.is_some() => class.scope,
            _ => 0,
        };
        let mut decision = Decision(root);
        for _ in 0..DEPTH_MAX {
            let draw = || {
                self.octets
                    .get(draws as usize + decision.offset()..)
                    .unwrap_or_default()
            };
            decision = match decision.kind() {
                Decision::VARIANT => {
                    let (first, count) = decision.run();
                    let Variant { entries, records } = self.all();
                    let entries = entries.get(first..first + count).unwrap_or_default();
                    return (Drawn::Sets(Variant { entries, records }), scope);
                }
                Decision::WEIGHTED => draw_weighted(draw(), rng),
                Decision::STICKY => self
                    .buckets
                    .as_ref()
                    .and_then(|tables| sticky_decision(draw(), tables, &network())),
                Decision::RANKED => {
                    scope =
                        scope.max(subnet.map_or(0, |subnet| StickyPrefix::default().bits(&subnet)));
                    ranked_decision(draw(), &network())
                }
                Decision::CLASSES => {
                    class.and_then(|class| decision_at(draw(), usize::from(class.number)))
                }
                Decision::NODATA => return (Drawn::Nodata, scope),
                _ => return (Drawn::Servfail, scope),
            }
            .unwrap_or(Decision::nothing(Decision::SERVFAIL));
        }

        (Drawn::Servfail, scope)
    }

    /// Every set that may be drawn, each once.
    #[inline]
    pub fn sets(&self) -> impl Iterator<Item = (SetId, Set<'_>)> {
        self.all().sets()
    }

    /// Whether both are the same piece of memory, not merely equal.
    #[cfg(test)]
    pub(crate) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.octets, &other.octets)
    }

    #[inline]
    fn head(&self) -> [u32; HEAD / 4] {
        let head = self
            .octets
            .first_chunk::<HEAD>()
            .copied()
            .unwrap_or_default();
        let (numbers, _) = head.as_chunks();
        std::array::from_fn(|nth| numbers.get(nth).map_or(0, |four| u32::from_ne_bytes(*four)))
    }

    #[inline]
    fn all(&self) -> Variant<'_> {
        let [_, _, sets, _, _, records] = self.head();
        let entries = self
            .octets
            .get(HEAD..HEAD + sets as usize * ENTRY)
            .unwrap_or_default();
        Variant {
            entries: entries.as_chunks().0,
            records: self.octets.get(records as usize..).unwrap_or_default(),
        }
    }
}

/// Picks one part at random, weighted by its share.
#[inline]
fn draw_weighted(draw: &[u8], rng: &mut Rng) -> Option<Decision> {
    let (count, rest) = draw.split_first_chunk::<WEIGHTED_HEAD>()?;
    let count = u32::from_ne_bytes(*count) as usize;
    let (parts, _) = rest.get(..count * PART)?.as_chunks::<PART>();
    let point = rng.u64(0..upto(parts.last()?).max(1));
    let [_, _, _, _, _, _, _, _, a, b, c, d, _, _, _, _] =
        *parts.get(parts.partition_point(|part| upto(part) <= point))?;
    Some(Decision(u32::from_ne_bytes([a, b, c, d])))
}

/// The decision that the client's bucket is bound to.
#[inline]
fn sticky_decision(draw: &[u8], tables: &[BucketTable], network: &Prefix) -> Option<Decision> {
    let (head, rest) = draw.split_first_chunk::<STICKY_HEAD>()?;
    let [s0, s1, s2, s3, s4, s5, s6, s7, ipv4, ipv6, t0, t1, t2, t3] = *head;
    let salt = u64::from_ne_bytes([s0, s1, s2, s3, s4, s5, s6, s7]);
    let table = tables.get(u32::from_ne_bytes([t0, t1, t2, t3]) as usize)?;
    let bucket = bucket_of(network, StickyPrefix { ipv4, ipv6 }, salt);
    decision_at(rest, usize::from(*table.get(bucket)?))
}

/// The decision of the first part that contains the client's rank. The last part contains all
/// ranks.
#[inline]
fn ranked_decision(draw: &[u8], network: &Prefix) -> Option<Decision> {
    let rank = u32::from(rank_of(network));
    let (parts, _) = draw.as_chunks::<8>();
    parts.iter().find_map(|&[e0, e1, e2, e3, d0, d1, d2, d3]| {
        (rank < u32::from_ne_bytes([e0, e1, e2, e3]))
            .then(|| Decision(u32::from_ne_bytes([d0, d1, d2, d3])))
    })
}

#[inline]
fn decision_at(decisions: &[u8], nth: usize) -> Option<Decision> {
    let four = decisions.get(nth * 4..)?.first_chunk()?;
    Some(Decision(u32::from_ne_bytes(*four)))
}

/// The sum of the shares up to and including this part's.
#[inline]
fn upto(part: &[u8; PART]) -> u64 {
    part.first_chunk()
        .map_or(0, |eight| u64::from_ne_bytes(*eight))
}

#[inline]
fn entry_type(entry: &[u8; ENTRY]) -> RecordType {
    let [a, b, ..] = *entry;
    RecordType(u16::from_ne_bytes([a, b]))
}

#[inline]
fn read_entry<'t>(entry: &[u8; ENTRY], records: &'t [u8]) -> (SetId, Set<'t>) {
    let [_, _, c0, c1, i0, i1, i2, i3, s0, s1, s2, s3, l0, l1, l2, l3] = *entry;
    let [id, start, len] =
        [[i0, i1, i2, i3], [s0, s1, s2, s3], [l0, l1, l2, l3]].map(u32::from_ne_bytes);
    let records = records
        .get(start as usize..start as usize + len as usize)
        .unwrap_or_default();
    let count = u16::from_ne_bytes([c0, c1]);
    (
        SetId(id),
        Set::new(entry_type(entry), count, records, &[], 0),
    )
}

#[inline]
fn read_sources<'t>(entry: &[u8; ENTRY], records: &'t [u8]) -> Option<&'t [[u8; 2]]> {
    let [.., s0, s1, s2, s3, l0, l1, l2, l3] = *entry;
    let [start, len] = [[s0, s1, s2, s3], [l0, l1, l2, l3]].map(u32::from_ne_bytes);
    let (count, rest) = records
        .get(start as usize + len as usize..)?
        .split_first_chunk()?;
    rest.as_chunks()
        .0
        .get(..usize::from(u16::from_ne_bytes(*count)))
}

/// A step towards the answer, encoded as described at the top of this file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Decision(pub(super) u32);

impl Decision {
    pub(super) const VARIANT: u32 = 0;
    pub(super) const WEIGHTED: u32 = 1;
    pub(super) const STICKY: u32 = 2;
    pub(super) const CLASSES: u32 = 3;
    pub(super) const NODATA: u32 = 4;
    pub(super) const SERVFAIL: u32 = 5;
    pub(super) const RANKED: u32 = 6;

    const KIND_AT: u32 = 29;
    const COUNT_AT: u32 = 24;

    pub(super) fn variant(first: usize, count: usize) -> Self {
        debug_assert!(first < 1 << Self::COUNT_AT && count < 1 << (Self::KIND_AT - Self::COUNT_AT));
        Self(Self::VARIANT << Self::KIND_AT | (count as u32) << Self::COUNT_AT | first as u32)
    }

    pub(super) fn draw(kind: u32, offset: usize) -> Self {
        debug_assert!(offset < 1 << Self::KIND_AT);
        Self(kind << Self::KIND_AT | offset as u32)
    }

    pub(super) fn nothing(kind: u32) -> Self {
        Self(kind << Self::KIND_AT)
    }

    #[inline]
    fn kind(self) -> u32 {
        self.0 >> Self::KIND_AT
    }

    #[inline]
    fn run(self) -> (usize, usize) {
        let count = self.0 >> Self::COUNT_AT & 31;
        (
            (self.0 & ((1 << Self::COUNT_AT) - 1)) as usize,
            count as usize,
        )
    }

    #[inline]
    fn offset(self) -> usize {
        (self.0 & ((1 << Self::KIND_AT) - 1)) as usize
    }
}

const CNAME_BIT: u32 = 4;
/// Set in addition to the type bits if the service uses EDNS Client Subnet.
pub(super) const TAKES_SUBNETS: u32 = 1 << 31;

/// The bit of a record type that services can provide; 0 for others.
#[inline]
pub(super) fn type_bit(rtype: RecordType) -> u32 {
    match rtype {
        RecordType::A => 1,
        RecordType::AAAA => 2,
        RecordType::CNAME => CNAME_BIT,
        RecordType::TXT => 8,
        RecordType::SRV => 16,
        RecordType::HTTPS => 32,
        RecordType::SVCB => 64,
        _ => 0,
    }
}
