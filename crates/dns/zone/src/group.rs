//! Groups the records of a zone file into a zone: one entry per owner and one per type, without
//! duplicate records, and with one TTL per set.

use std::sync::Arc;

use pointsman_base::SourceText;
use pointsman_wire::{Name, NameIndex, RecordType, ShowName, hash_name};

use super::model::{OwnerEntry, RecordEntry, SetEntry, Zone, name_at, place};
use super::notes::ZoneFindings;

/// Limit for the octets of names, the octets of data, and the number of records in a zone: all are
/// counted in 32 bits.
const ZONE_MAX: usize = u32::MAX as usize;

/// Average length of a record in a zone file, estimated low. It is used only to reserve memory.
const RECORD_TEXT: usize = 24;

/// The records read so far, in the order of the file.
pub(super) struct ZoneBuilder {
    pub(super) apex: Name,
    pub(super) names: Vec<u8>,
    pub(super) data: Vec<u8>,
    pub(super) files: Vec<Arc<SourceText>>,
    /// The offset in `names` where each owner's name starts.
    owners: Vec<u32>,
    index: NameIndex,
    drafts: Vec<Draft>,
    /// The owner that was looked up last, because the next record often has the same one.
    last: Option<u32>,
}

struct Draft {
    owner: u32,
    ttl: u32,
    rtype: RecordType,
    record: RecordEntry,
}

impl ZoneBuilder {
    pub(super) fn new(apex: &Name) -> Self {
        Self {
            apex: apex.clone(),
            names: Vec::new(),
            data: Vec::new(),
            files: Vec::new(),
            owners: Vec::new(),
            index: NameIndex::default(),
            drafts: Vec::new(),
            last: None,
        }
    }

    /// Adds a file whose records follow, and reserves memory for them.
    pub(super) fn start_file(&mut self, source: &Arc<SourceText>) {
        let expected = source.text().len() / RECORD_TEXT;
        if self.files.is_empty() {
            self.index = NameIndex::with_capacity(expected);
            self.names.reserve(source.text().len());
            self.owners.reserve(expected);
            self.drafts.reserve(expected);
        }
        self.files.push(Arc::clone(source));
    }

    /// The number of the owner whose name was just appended to `names`. If the name is already
    /// known, it is removed again.
    pub(super) fn intern(&mut self, start: usize) -> Result<u32, String> {
        let (before, name) = self.names.split_at(start);
        if let Some(last) = self.last
            && name_at(before, self.owners[last as usize]) == name
        {
            self.names.truncate(start);
            return Ok(last);
        }

        let hash = hash_name(name);
        let known = self.index.find(hash, |owner| {
            name_at(before, self.owners[owner as usize]) == name
        });
        let owner = match known {
            Some(owner) => {
                self.names.truncate(start);
                owner
            }
            None => {
                if self.names.len() > ZONE_MAX {
                    return Err("the zone is too big: its names take more than 4 GiB".into());
                }

                let owner = self.owners.len() as u32;
                self.owners.push(start as u32);
                let names = &self.names;
                let owners = &self.owners;
                self.index.insert(hash, owner, |owner| {
                    hash_name(name_at(names, owners[owner as usize]))
                });
                owner
            }
        };

        self.last = Some(owner);
        Ok(owner)
    }

    /// The name of an owner.
    pub(super) fn owner(&self, number: u32) -> &[u8] {
        name_at(&self.names, self.owners[number as usize])
    }

    /// Adds a record, whose data is the end of `data` from `data_at` on.
    pub(super) fn push(
        &mut self,
        owner: u32,
        rtype: RecordType,
        ttl: u32,
        data_at: usize,
        file: u16,
        at: u32,
    ) -> Result<(), String> {
        let data_len = (self.data.len() - data_at) as u16;
        if self.data.len() > ZONE_MAX || self.drafts.len() >= ZONE_MAX {
            return Err("the zone is too big: its data take more than 4 GiB".into());
        }

        let record = RecordEntry {
            data_at: data_at as u32,
            data_len,
            file,
            at,
        };
        self.drafts.push(Draft {
            owner,
            ttl,
            rtype,
            record,
        });
        Ok(())
    }

    /// Builds the zone from the records.
    pub(super) fn group(mut self, notes: &mut ZoneFindings) -> Zone {
        // Most files are already in this order. The sort is stable, so that the records of a set
        // keep theirs.
        if !self
            .drafts
            .is_sorted_by_key(|draft| (draft.owner, draft.rtype))
        {
            self.drafts.sort_by_key(|draft| (draft.owner, draft.rtype));
        }

        let mut zone = Zone {
            apex: self.apex,
            names: self.names,
            owners: Vec::with_capacity(self.owners.len()),
            index: self.index,
            sets: Vec::with_capacity(self.owners.len()),
            records: Vec::with_capacity(self.drafts.len()),
            data: self.data,
            files: self.files,
            views: Vec::new(),
        };
        let mut drafts = &self.drafts[..];
        for (owner, name_at) in self.owners.into_iter().enumerate() {
            zone.owners.push(OwnerEntry {
                name_at,
                sets_at: zone.sets.len() as u32,
            });
            while let Some(first) = drafts.first().filter(|draft| draft.owner == owner as u32) {
                let same =
                    |draft: &&Draft| (draft.owner, draft.rtype) == (first.owner, first.rtype);
                let len = drafts.iter().take_while(same).count();
                let (set, rest) = drafts.split_at(len);
                zone.push_set(set, notes);
                drafts = rest;
            }
        }

        zone.names.shrink_to_fit();
        zone
    }
}

impl Zone {
    fn push_set(&mut self, drafts: &[Draft], notes: &mut ZoneFindings) {
        let Some(first) = drafts.first() else { return };
        let records_at = self.records.len() as u32;
        let mut set = SetEntry {
            rtype: first.rtype,
            ttl: first.ttl,
            records_at,
        };
        if let [only] = drafts {
            self.records.push(only.record);
            self.sets.push(set);
            return;
        }

        // Find duplicates by sorting by data, and equal records by their position: all but the
        // first are dropped.
        let mut order: Vec<_> = (0..drafts.len()).collect();
        order.sort_by_key(|nth| (drafts[*nth].record.data(&self.data), *nth));
        let mut repeats = vec![false; drafts.len()];
        for pair in order.windows(2) {
            let [a, b] = [pair[0], pair[1]].map(|nth| drafts[nth].record.data(&self.data));
            repeats[pair[1]] = a == b;
        }

        let mut warned_of_ttl = false;
        for (draft, repeats) in drafts.iter().zip(repeats) {
            let place = || place(&self.files[usize::from(draft.record.file)], draft.record.at);

            // Signatures have the TTL of the set that they sign (RFC 4034 §3), so those at one name
            // may differ.
            if draft.ttl != set.ttl && draft.rtype != RecordType::RRSIG && !warned_of_ttl {
                let shown = ShowName(name_at(
                    &self.names,
                    self.owners[draft.owner as usize].name_at,
                ));
                let message = format!("the {} records of {shown} have different TTLs", draft.rtype);
                let help = "all records of a set must have the same TTL (RFC 2181 section 5.2); \
                            the lowest is used";
                notes.warn(&place(), message, Some(help.into()));
                warned_of_ttl = true;
            }

            set.ttl = set.ttl.min(draft.ttl);
            if repeats {
                notes.warn(
                    &place(),
                    "this record appears twice",
                    Some("the duplicate is ignored".into()),
                );
            } else {
                self.records.push(draft.record);
            }
        }

        self.sets.push(set);
    }
}
