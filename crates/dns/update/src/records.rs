//! The record sets that updates have changed.

use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_transfer::Serial;
use pointsman_wire::{NameMap, RecordType};

/// What updates have changed, by the apex of each zone.
pub type Updates = NameMap<ZoneUpdates>;

/// The records of one type at one name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rrset {
    /// The type of the records.
    pub rtype: RecordType,
    /// Their TTL in seconds.
    pub ttl: u32,
    /// The data of each record, uncompressed. Empty: the set is deleted.
    pub records: Vec<Vec<u8>>,
}

impl Rrset {
    /// Whether two sets have the same TTL and records, in any order. The serial of an SOA record
    /// does not count.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |set: &Self| {
            let mut records = set.with_serial(Serial(0)).records;
            records.sort_unstable();
            records
        };
        (self.rtype, self.ttl) == (other.rtype, other.ttl) && sorted(self) == sorted(other)
    }

    /// The serial, if this is an SOA set.
    pub fn serial(&self) -> Option<Serial> {
        let serial = self.records.first()?.last_chunk::<20>()?.first_chunk()?;
        (self.rtype == RecordType::SOA).then_some(Serial(u32::from_be_bytes(*serial)))
    }

    /// The same set, with this serial if it is an SOA set.
    #[must_use]
    pub fn with_serial(&self, serial: Serial) -> Self {
        let mut set = self.clone();
        if self.rtype == RecordType::SOA {
            for record in set.records.iter_mut() {
                *record = pointsman_transfer::soa_with_serial(record, serial);
            }
        }
        set
    }
}

/// A record set that an update has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdatedSet {
    /// The set as the last update has left it.
    pub set: Rrset,
    /// The key that signed that update, or the client's address.
    pub by: Arc<str>,
    /// When the update was accepted.
    pub at: Timestamp,
}

/// How the sets of a zone are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Format {
    /// All in one value. Every release reads this.
    #[default]
    OneValue,
    /// One store key per record set.
    KeyPerSet,
}

/// The total size of a zone's updated sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Size {
    /// Number of sets.
    pub sets: usize,
    /// Number of records. A deleted set counts as one.
    pub records: usize,
    /// Bytes of the records' data.
    pub octets: usize,
}

/// The record sets of a zone that updates have changed. Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub struct ZoneUpdates {
    /// The zone's serial after the last update.
    pub serial: Serial,
    /// When the last update was accepted; `None` if an earlier release accepted it.
    pub at: Option<Timestamp>,
    /// How the sets are stored.
    pub format: Format,
    names: NameMap<Box<[UpdatedSet]>>,
    size: Size,
}

impl ZoneUpdates {
    /// The changed sets at a name, ordered by type.
    pub fn at(&self, name: &[u8]) -> &[UpdatedSet] {
        self.names.get(name).map_or(&[], |sets| sets)
    }

    /// A changed set.
    pub fn get(&self, name: &[u8], rtype: RecordType) -> Option<&UpdatedSet> {
        self.at(name)
            .iter()
            .find(|updated| updated.set.rtype == rtype)
    }

    /// All changed sets, each with its name.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &UpdatedSet)> {
        self.names
            .iter()
            .flat_map(|(name, sets)| sets.iter().map(move |set| (name, set)))
    }

    /// How much the sets hold.
    pub fn size(&self) -> Size {
        self.size
    }

    /// Replaces a set. With `None`, the set from the zone file applies again.
    pub fn set(&mut self, name: &[u8], rtype: RecordType, updated: Option<UpdatedSet>) {
        let old = self.get(name, rtype);
        if old == updated.as_ref() {
            return;
        }

        let gone = size_of(old);
        let new = size_of(updated.as_ref());
        self.size = Size {
            sets: self.size.sets + new.sets - gone.sets,
            records: self.size.records + new.records - gone.records,
            octets: self.size.octets + new.octets - gone.octets,
        };
        let others = self
            .at(name)
            .iter()
            .filter(|other| other.set.rtype != rtype)
            .cloned();
        let mut sets: Vec<UpdatedSet> = others.chain(updated).collect();
        sets.sort_by_key(|updated| updated.set.rtype);
        self.names
            .set(name, (!sets.is_empty()).then(|| sets.into()));
    }

    /// Up to `most` names whose sets differ from those of another version.
    pub fn changed_names<'u>(&'u self, other: &'u Self, most: usize) -> Vec<&'u [u8]> {
        self.names.changed_names(&other.names, most)
    }
}

fn size_of(updated: Option<&UpdatedSet>) -> Size {
    updated.map_or_else(Size::default, |UpdatedSet { set, .. }| Size {
        sets: 1,
        records: set.records.len().max(1),
        octets: set.records.iter().map(Vec::len).sum(),
    })
}
