//! The contents of a master file: owners, their record sets, and the place of each record in the
//! file.
//!
//! All of it is stored in a few long vectors, so that each of a million records costs a few dozen
//! octets and no allocation of its own.

use std::fmt;
use std::fmt::Write as _;
use std::sync::Arc;

use pointsman_base::{SourceSpan, SourceText};
use pointsman_wire::{Name, NameIndex, RecordType, ShowName, ShowRdata, hash_name, name_len};

/// A zone as its master file describes it.
pub struct Zone {
    pub(super) apex: Name,
    /// The names of all owners, one after the other, in the order in which they first appear.
    pub(super) names: Vec<u8>,
    pub(super) owners: Vec<OwnerEntry>,
    pub(super) index: NameIndex,
    pub(super) sets: Vec<SetEntry>,
    pub(super) records: Vec<RecordEntry>,
    pub(super) data: Vec<u8>,
    pub(super) files: Vec<Arc<SourceText>>,
    /// The views, in the order in which they are matched against a client.
    pub(super) views: Vec<ZoneView>,
}

/// Records that replace some records of a zone for certain clients.
#[derive(Clone, Debug)]
pub struct ZoneView {
    /// The label of the clients' networks.
    pub label: Arc<str>,
    /// The record sets that these clients get instead of the zone's.
    pub records: Arc<Zone>,
}

pub(super) struct OwnerEntry {
    pub(super) name_at: u32,
    /// Its first set. Its sets end where those of the next owner begin.
    pub(super) sets_at: u32,
}

pub(super) struct SetEntry {
    pub(super) rtype: RecordType,
    pub(super) ttl: u32,
    /// Its first record. Its records end where those of the next set begin.
    pub(super) records_at: u32,
}

#[derive(Clone, Copy)]
pub(super) struct RecordEntry {
    pub(super) data_at: u32,
    pub(super) data_len: u16,
    /// The file that it is in, and its offset there.
    pub(super) file: u16,
    pub(super) at: u32,
}

/// A name of a zone that has records.
#[derive(Clone, Copy)]
pub struct Owner<'z> {
    zone: &'z Zone,
    number: usize,
}

/// The records of one type at one name.
#[derive(Clone, Copy)]
pub struct RecordSet<'z> {
    zone: &'z Zone,
    number: usize,
}

impl Zone {
    /// The name at the top of the zone.
    pub fn apex(&self) -> &Name {
        &self.apex
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether it has no records, because it is vacant. A zone that was parsed has at least an SOA
    /// record.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// All names that have records, in the order they first appear.
    pub fn owners(&self) -> impl ExactSizeIterator<Item = Owner<'_>> {
        (0..self.owners.len()).map(|number| Owner { zone: self, number })
    }

    /// A name that has records, by its lower-cased wire form.
    pub fn find(&self, name: &[u8]) -> Option<Owner<'_>> {
        let owner = |number: u32| Owner {
            zone: self,
            number: number as usize,
        };
        self.index
            .find(hash_name(name), |number| owner(number).name() == name)
            .map(owner)
    }

    /// The records of one type at one name.
    pub fn set(&self, name: &[u8], rtype: RecordType) -> Option<RecordSet<'_>> {
        self.find(name)?.set(rtype)
    }

    /// Removes the records of one type at the apex. Returns the place of the first one, if there
    /// were any.
    pub fn take_out(&mut self, rtype: RecordType) -> Option<SourceSpan> {
        let owner = self.find(self.apex.as_wire())?;
        let set = owner.set(rtype)?;
        let owner = owner.number;
        let number = set.number;
        let range = set.range();
        let place = set.place(0);
        let gone = range.len() as u32;
        self.records.drain(range);
        self.sets.remove(number);
        self.sets[number..]
            .iter_mut()
            .for_each(|set| set.records_at -= gone);
        self.owners[owner + 1..]
            .iter_mut()
            .for_each(|owner| owner.sets_at -= 1);
        Some(place)
    }

    /// Whether this is one of the files that the zone or its views were read from.
    pub fn has(&self, source: &Arc<SourceText>) -> bool {
        let own = self.files.iter().any(|file| Arc::ptr_eq(file, source));
        own || self.views.iter().any(|view| view.records.has(source))
    }

    /// The zone's views.
    pub fn views(&self) -> &[ZoneView] {
        &self.views
    }

    /// The same zone with these views.
    #[must_use]
    pub fn with_views(self, views: Vec<ZoneView>) -> Self {
        Self { views, ..self }
    }

    /// All records, as lines of a master file.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.each_line(|line| text.extend([line, "\n"]));
        text
    }

    /// Visits the lines of [`Self::text`].
    pub fn each_line(&self, mut visit: impl FnMut(&str)) {
        let mut line = String::new();
        for (owner, set) in self
            .owners()
            .flat_map(|owner| owner.sets().map(move |set| (owner, set)))
        {
            let name = ShowName(owner.name());
            let ttl = set.ttl();
            let rtype = set.rtype();
            for rdata in set.rdatas() {
                line.clear();
                let _ = write!(line, "{name} {ttl} {rtype} {}", ShowRdata { rtype, rdata });
                visit(&line);
            }
        }
    }

    /// The name of a file that the zone includes and that is empty.
    pub fn empty_file(&self) -> Option<&str> {
        self.files
            .iter()
            .skip(1)
            .find(|file| file.text().trim().is_empty())
            .map(|file| file.name())
    }

    /// Memory that the zone takes, in octets, without the texts of its files.
    pub fn octets(&self) -> usize {
        self.names.capacity()
            + self.owners.capacity() * size_of::<OwnerEntry>()
            + self.index.octets()
            + self.sets.capacity() * size_of::<SetEntry>()
            + self.records.capacity() * size_of::<RecordEntry>()
            + self.data.capacity()
    }
}

impl<'z> Owner<'z> {
    /// The name in wire form, lower-cased.
    pub fn name(&self) -> &'z [u8] {
        name_at(&self.zone.names, self.zone.owners[self.number].name_at)
    }

    /// Its record sets, ordered by type.
    pub fn sets(&self) -> impl ExactSizeIterator<Item = RecordSet<'z>> + Clone + use<'z> {
        let zone = self.zone;
        let start = zone.owners[self.number].sets_at as usize;
        let end = zone
            .owners
            .get(self.number + 1)
            .map_or(zone.sets.len(), |next| next.sets_at as usize);
        (start..end).map(move |number| RecordSet { zone, number })
    }

    /// Its records of one type.
    pub fn set(&self, rtype: RecordType) -> Option<RecordSet<'z>> {
        self.sets().find(|set| set.rtype() == rtype)
    }
}

impl<'z> RecordSet<'z> {
    /// The type of the records.
    pub fn rtype(&self) -> RecordType {
        self.zone.sets[self.number].rtype
    }

    /// The TTL that all of the records have, in seconds.
    pub fn ttl(&self) -> u32 {
        self.zone.sets[self.number].ttl
    }

    /// The data of each record in wire form, with names uncompressed and in lower case.
    pub fn rdatas(&self) -> impl ExactSizeIterator<Item = &'z [u8]> + use<'z> {
        let zone = self.zone;
        self.range()
            .map(move |number| zone.records[number].data(&zone.data))
    }

    /// The place of the `nth` record in its file; that of the first one, if there are fewer.
    pub fn place(&self, nth: usize) -> SourceSpan {
        let range = self.range();
        let number = if nth < range.len() {
            range.start + nth
        } else {
            range.start
        };
        let record = &self.zone.records[number];
        place(&self.zone.files[usize::from(record.file)], record.at)
    }

    fn range(&self) -> std::ops::Range<usize> {
        let sets = &self.zone.sets;
        let end = sets
            .get(self.number + 1)
            .map_or(self.zone.records.len(), |next| next.records_at as usize);
        sets[self.number].records_at as usize..end
    }
}

impl RecordEntry {
    pub(super) fn data<'d>(&self, data: &'d [u8]) -> &'d [u8] {
        let start = self.data_at as usize;
        &data[start..start + usize::from(self.data_len)]
    }
}

/// The place of a record: from where it starts to the end of that line.
pub(super) fn place(source: &Arc<SourceText>, at: u32) -> SourceSpan {
    let start = at as usize;
    let line = source.text()[start..].lines().next().unwrap_or_default();
    SourceSpan::new(source, start..start + line.trim_end().len())
}

/// The name that starts at this offset.
pub(super) fn name_at(names: &[u8], at: u32) -> &[u8] {
    let rest = &names[at as usize..];
    &rest[..name_len(rest).unwrap_or_default()]
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Zone({}, {} owners, {} records)",
            self.apex,
            self.owners.len(),
            self.records.len()
        )
    }
}

impl fmt::Debug for Owner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {:?}",
            ShowName(self.name()),
            self.sets().collect::<Vec<_>>()
        )
    }
}

impl fmt::Debug for RecordSet<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} x{}",
            self.ttl(),
            self.rtype(),
            self.rdatas().len()
        )
    }
}
