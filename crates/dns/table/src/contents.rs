//! Reads the records of a zone back from the image: for zone transfers, for comparing two versions,
//! and for compiling a zone again without reading its file.

use std::collections::{BTreeSet, HashSet};

use pointsman_base::ServiceId;
use pointsman_transfer::{Serial, TransferRecord, TransferRecords, difference, push_record};
use pointsman_update::Rrset;
use pointsman_wire::{Cursor, Name, RecordType, ShowName, expand_rdata};
use pointsman_zone::{self as zone, Zone};

use super::conflict::Conflict;
use super::found::{AliasRecord, Found};
use super::image::Image;
use super::node::Node;
use super::set::{FRAME, QUESTION_AT, Set};
use super::zone::ZoneImage;
use super::{Answers, Table};

/// Changes that take more octets than this are not listed: the zone counts as changed as a whole.
const CHANGE_OCTETS_MAX: usize = 1 << 20;

/// Iterates over the names of a zone, including those hidden below a delegation or a DNAME: first
/// the unchanged names of its file, then those that updates have changed.
#[derive(Clone, Copy, Debug)]
pub struct ZoneContents {
    zone: u16,
    at: u32,
    updated: Cursor,
}

/// How a zone's records differ between two images.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ZoneDifference {
    /// Not at all, apart from the SOA record.
    None,
    /// Some records were deleted or added, apart from the SOA record.
    Records {
        /// Deleted records, in the form that [`TransferRecords`] reads.
        deleted: Vec<u8>,
        /// Added records, in the form that [`TransferRecords`] reads.
        added: Vec<u8>,
    },
    /// Too many differences to list, or nothing to compare with.
    Whole,
}

impl Image {
    /// Iterates over the names of a zone.
    pub fn contents(&self, zone: u16) -> ZoneContents {
        ZoneContents {
            zone,
            at: 0,
            updated: Cursor::default(),
        }
    }

    /// The SOA record of a zone, uncompressed. Its serial is that of the file or of the update that
    /// set the record.
    pub fn soa(&self, zone: u16) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some(node) = self
            .numbered(zone)
            .and_then(|zone| zone.find(zone.file.apex.as_wire()))
            && let Some(soa) = node.set(RecordType::SOA)
        {
            push_set(node.name(), &soa, &mut out);
        }

        out
    }

    /// Number of records in a zone, without those of services.
    pub fn records(&self, zone: u16) -> usize {
        self.numbered(zone).map_or(0, |zone| zone.records)
    }

    /// What updates add to the [`digest`](pointsman_transfer::digest) of the records in a zone's
    /// file.
    pub fn digest_offset(&self, zone: u16) -> u64 {
        self.numbered(zone).map_or(0, |zone| zone.digest_offset)
    }

    /// The updated sets of a zone that are not served as they are stored, each with its name.
    pub fn conflicts(&self, zone: u16) -> impl Iterator<Item = (&[u8], &Conflict)> {
        let names = self
            .numbered(zone)
            .into_iter()
            .flat_map(|zone| zone.conflicts.iter());
        names.flat_map(|(name, conflicts)| conflicts.iter().map(move |conflict| (name, conflict)))
    }

    /// Number of names in a zone that have [`Image::conflicts`].
    pub fn names_in_conflict(&self, zone: u16) -> usize {
        self.numbered(zone).map_or(0, |zone| zone.conflicts.len())
    }

    /// A digest of [`Image::conflicts`]; 0 if there are none.
    pub fn conflicts_digest(&self, zone: u16) -> u64 {
        self.numbered(zone).map_or(0, |zone| zone.conflicts_digest)
    }

    /// The alias targets that lie in our own zones, each with its zone.
    pub fn local_targets(&self) -> &[(u16, Name)] {
        &self.aliases.local_targets
    }

    /// The zone as if it had been read from a file with the records that are currently served.
    /// Comments and positions in the original file are lost.
    pub fn restored(&self, apex: &Name) -> Zone {
        let mut records = Vec::new();
        if let Some(zone) = self.zone(apex.as_wire()) {
            records = self.soa(zone);
            let mut walk = self.contents(zone);
            while let Some(node) = walk.next(self) {
                node.push_records(&mut records);
            }
            records.extend(self.alias_records(zone));
        }

        let parts = TransferRecords(&records)
            .map(|record| (record.owner(), record.rtype(), record.ttl(), record.rdata()));
        let views = self
            .zone(apex.as_wire())
            .into_iter()
            .flat_map(|zone| self.views(zone))
            .cloned();
        zone::restore(apex, parts).with_views(views.collect())
    }

    /// The zone as a complete master file, in pieces: first the SOA record, then the lines of one
    /// name after the other, and finally all ALIAS records.
    pub fn texts(&self, zone: u16) -> impl Iterator<Item = String> + use<'_> {
        let mut walk = self.contents(zone);
        let names = std::iter::from_fn(move || {
            let mut records = Vec::new();
            walk.next(self)?.push_records(&mut records);
            Some(records)
        });
        let text = |records: Vec<u8>| {
            lines(&records)
                .into_iter()
                .map(|line| line + "\n")
                .collect()
        };
        std::iter::once(self.soa(zone))
            .chain(names)
            .chain([self.alias_records(zone)])
            .map(text)
    }

    /// The ALIAS records of a zone. They are not among the records of their names, which secondary
    /// servers get.
    pub fn alias_records(&self, zone: u16) -> Vec<u8> {
        let mut out = Vec::new();
        for AliasRecord {
            name, target, ttl, ..
        } in self
            .numbered(zone)
            .into_iter()
            .flat_map(|zone| &*zone.aliases)
        {
            push_record(
                &mut out,
                name.as_wire(),
                RecordType::ALIAS,
                *ttl,
                target.as_wire(),
            );
        }

        out
    }

    /// How a zone has changed since an older image. This reads every record, unless both have the
    /// very same file.
    pub fn changed_since(&self, zone: u16, old: &Image, old_zone: u16) -> ZoneDifference {
        let (Some(now), Some(before)) = (self.numbered(zone), old.numbered(old_zone)) else {
            return ZoneDifference::Whole;
        };

        if std::sync::Arc::ptr_eq(&now.file, &before.file) {
            return changes_at(
                now,
                before,
                now.changed
                    .changed_names(&before.changed, usize::MAX)
                    .into_iter(),
            );
        }

        let mut mine = self.contents(zone);
        let mut theirs = old.contents(old_zone);
        let present = std::iter::from_fn(|| mine.next(self));
        let gone = std::iter::from_fn(|| theirs.next(old));
        let gone = gone.filter(|node| !now.find(node.name()).is_some_and(|node| node.has_sets()));
        changes_at(now, before, present.chain(gone).map(|node| node.name()))
    }

    /// [`Image::changed_since`] for a zone whose file is known to have changed by `file`. The work
    /// depends on that change.
    pub fn changed_with_file(
        &self,
        zone: u16,
        old: &Image,
        old_zone: u16,
        file: &ZoneDifference,
    ) -> ZoneDifference {
        let (Some(now), Some(before)) = (self.numbered(zone), old.numbered(old_zone)) else {
            return ZoneDifference::Whole;
        };

        let none = pointsman_update::ZoneUpdates::default();
        let mut names: BTreeSet<&[u8]> = match file {
            _ if now.updates.is_none() && before.updates.is_none() => return file.clone(),
            ZoneDifference::Whole => return ZoneDifference::Whole,
            ZoneDifference::None => BTreeSet::new(),
            ZoneDifference::Records { deleted, added } => TransferRecords(deleted)
                .chain(TransferRecords(added))
                .map(|it| it.owner())
                .collect(),
        };

        let [new_updates, old_updates] =
            [now, before].map(|zone| zone.updates.as_ref().unwrap_or(&none));
        names.extend(new_updates.changed_names(old_updates, usize::MAX));
        names.extend(now.conflicts.changed_names(&before.conflicts, usize::MAX));
        changes_at(now, before, names.into_iter())
    }

    /// The records at the names of services in a zone, for secondary servers, which support neither
    /// weights nor client locations: each name gets all records that any client may get. `given`
    /// returns the answers of a service and the TTL for its records, in seconds.
    pub fn dynamic_records(
        &self,
        zone: u16,
        given: &dyn Fn(ServiceId) -> Option<(Answers, u32)>,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        let Some(zone) = self.numbered(zone) else {
            return out;
        };

        let services = zone
            .file
            .services
            .iter()
            .map(|at| Node::new(&zone.file.octets, *at, zone.number, false));

        // Other servers answer for names at and below a delegation, and a lower zone for those that
        // it has.
        let aliases = zone.aliases.iter().filter_map(|alias| {
            match self.locate(alias.name.as_wire(), false) {
                Found::Node(node) => Some(node).filter(|node| node.zone() == zone.number),
                _ => None,
            }
        });
        for node in services.chain(aliases) {
            let Some((answers, ttl)) = self.service_at(&node).and_then(given) else {
                continue;
            };

            // A name can have only one CNAME (RFC 2181 §10.1), even if several regions provide one.
            let cname = answers
                .sets()
                .find(|(_, set)| set.rtype == RecordType::CNAME);
            let mut here = Vec::new();
            match cname {
                Some((_, set)) => {
                    push_set_kept_for(ttl, node.name(), &set, &mut here);
                    let first = TransferRecords(&here)
                        .next()
                        .map_or(0, |record| record.octets.len());
                    here.truncate(first);
                }
                None => {
                    answers
                        .sets()
                        .for_each(|(_, set)| push_set_kept_for(ttl, node.name(), &set, &mut here));
                }
            }

            // Leave out duplicates: regions may share an address, and sets that combine regions
            // repeat those of each.
            let mut seen = HashSet::new();
            let once = TransferRecords(&here).filter(|record| seen.insert(record.octets));
            once.for_each(|record| out.extend_from_slice(record.octets));
        }

        out
    }
}

impl Table {
    /// The serial of a zone as clients see it.
    pub fn serial(&self, zone: u16) -> Option<Serial> {
        match self.zones().get(zone) {
            Some(state) => Some(state.serial),
            None => TransferRecords(&self.image().soa(zone)).next()?.serial(),
        }
    }
}

impl ZoneContents {
    /// The next name that has records.
    pub fn next<'t>(&mut self, image: &'t Image) -> Option<Node<'t>> {
        let zone = image.numbered(self.zone)?;
        while self.at < zone.file.end {
            let node = Node::new(&zone.file.octets, self.at, self.zone, false);
            self.at += node.len() as u32;
            if node.has_sets() && zone.changed.get(node.name()).is_none() {
                return Some(node);
            }
        }

        let updated = std::iter::from_fn(|| zone.changed.next(&mut self.updated));
        updated
            .map(|(_, changed)| Node::new(&changed.octets, 0, zone.number, true))
            .find(Node::has_sets)
    }
}

/// How the records at these names differ between two versions of a zone. No name may occur twice.
fn changes_at<'n>(
    now: &ZoneImage,
    before: &ZoneImage,
    names: impl Iterator<Item = &'n [u8]>,
) -> ZoneDifference {
    let mut deleted = Vec::new();
    let mut added = Vec::new();
    for name in names {
        let nodes = [before.find(name), now.find(name)];
        if matches!(&nodes, [Some(old), Some(new)] if same(old, new)) {
            continue;
        }

        let [old, new] = nodes.map(|node| {
            let mut records = Vec::new();
            node.inspect(|node| node.push_records(&mut records));
            records
        });
        let (gone, come) = difference(&old, &new);
        deleted.extend(gone);
        added.extend(come);
        if deleted.len() + added.len() > CHANGE_OCTETS_MAX {
            return ZoneDifference::Whole;
        }
    }

    if deleted.is_empty() && added.is_empty() {
        ZoneDifference::None
    } else {
        ZoneDifference::Records { deleted, added }
    }
}

/// The sets of a node, uncompressed.
pub(super) fn sets_of(node: &Node<'_>) -> Vec<Rrset> {
    let sets = node.sets().map(|set| {
        let mut records = Vec::new();
        push_set(node.name(), &set, &mut records);
        let records = TransferRecords(&records)
            .map(|record| record.rdata().to_vec())
            .collect();
        Rrset {
            rtype: set.rtype,
            ttl: u32::from_be_bytes(set.ttl()),
            records,
        }
    });
    sets.collect()
}

/// Whether two nodes have the same records, apart from SOA, in the same form. This is a quick
/// check: records that differ in form only may still be equal.
fn same(a: &Node<'_>, b: &Node<'_>) -> bool {
    let sets = |node: &Node<'_>| {
        node.sets()
            .filter(|set| set.rtype != RecordType::SOA)
            .count()
    };
    sets(a) == sets(b)
        && a.sets()
            .filter(|set| set.rtype != RecordType::SOA)
            .zip(b.sets().filter(|set| set.rtype != RecordType::SOA))
            .all(|(a, b)| (a.rtype, a.records) == (b.rtype, b.records))
}

impl Node<'_> {
    /// Appends the node's records uncompressed, without its SOA record.
    pub fn push_records(&self, out: &mut Vec<u8>) {
        for set in self.sets().filter(|set| set.rtype != RecordType::SOA) {
            push_set(self.name(), &set, out);
        }
    }
}

/// Appends a record set uncompressed.
pub(super) fn push_set(owner: &[u8], set: &Set<'_>, out: &mut Vec<u8>) {
    push_set_kept_for(u32::from_be_bytes(set.ttl()), owner, set, out);
}

/// Appends a record set uncompressed, with another TTL.
fn push_set_kept_for(ttl: u32, owner: &[u8], set: &Set<'_>, out: &mut Vec<u8>) {
    // Put the set into a message after its owner's name, so that compressed names in it can be
    // read.
    let mut message = vec![0; QUESTION_AT];
    message.extend_from_slice(owner);
    message.extend([0; 4]);
    let mut at = message.len();
    message.extend_from_slice(set.records);
    let mut rdata = Vec::new();
    while let Some([.., high, low]) = message
        .get(at..)
        .and_then(|rest| rest.first_chunk::<FRAME>())
    {
        let len = usize::from(u16::from_be_bytes([*high, *low]));
        at += FRAME;
        rdata.clear();
        if expand_rdata(set.rtype, &message, at, len, &mut rdata).is_none() {
            debug_assert!(
                false,
                "{} {} cannot be read back",
                ShowName(owner),
                set.rtype
            );
            return;
        }

        push_record(out, owner, set.rtype, ttl, &rdata);
        at += len;
    }
}

/// The records as lines of a zone file.
pub fn lines(records: &[u8]) -> Vec<String> {
    let line = |record: TransferRecord<'_>| {
        let rdata = pointsman_wire::ShowRdata {
            rtype: record.rtype(),
            rdata: record.rdata(),
        };
        format!(
            "{} {} {} {rdata}",
            ShowName(record.owner()),
            record.ttl(),
            record.rtype()
        )
    };
    TransferRecords(records).map(line).collect()
}
