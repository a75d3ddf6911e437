//! The tables, and the transaction that writes a group of batches.
//!
//! ```text
//!  journal   index            → epoch, time, kind, JSON, previous hash, hash
//!  threads   (thread, index)  → ()      records of threads that are open
//!  closed    index            → thread  last records of threads that were closed
//!  held      index            → count   why a record is not pruned: the two tables above
//!  state     key              → JSON, hash
//!  meta      "meta"           → where the journal begins and ends, the epoch; with its hash
//! ```
//! The journal keeps the newest [`RECORDS_MAX`] records, or fewer if they take more than
//! [`OCTETS_MAX`], and older ones as long as a restart needs them. Each transaction prunes a few
//! records.

use pointsman_base::Timestamp;
use pointsman_workflow::{SETTLED_MAX, Thread};
use redb::{ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction};

use super::batch::{Batch, ImportedJournal, NewRecord, ReplayedRecord, StoredRecord};
use super::chain::{Hash, Link, ROOT, plain_hash, state_hash};
use super::fault::Fault;

/// Maximum number of records that are kept, apart from those that a restart needs.
pub const RECORDS_MAX: u64 = 200_000;
/// Maximum number of bytes that these records may take. The file itself is about twice as large.
const OCTETS_MAX: u64 = 256 << 20;
/// Maximum number of bytes of one record's JSON, and of one value of the state.
pub(super) const RECORD_BYTES_MAX: usize = 4 << 20;
/// How many more records one transaction may prune than it adds: so a lowered limit is reached in
/// time, and no single transaction takes long.
const PRUNE_EXTRA: u64 = 64;

/// How much of the journal is kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum number of records.
    pub records: u64,
    /// Maximum number of bytes that these records take.
    pub octets: u64,
}

impl From<u64> for Limits {
    fn from(records: u64) -> Self {
        Self {
            records,
            octets: OCTETS_MAX,
        }
    }
}

type Row<'a> = (u64, i64, &'a str, &'a str, &'a Hash, &'a Hash);

pub(super) const JOURNAL: TableDefinition<u64, Row<'static>> = TableDefinition::new("journal");
pub(super) const THREADS: TableDefinition<(u64, u64), ()> = TableDefinition::new("threads");
pub(super) const CLOSED: TableDefinition<u64, u64> = TableDefinition::new("closed");
pub(super) const HELD: TableDefinition<u64, u32> = TableDefinition::new("held");
pub(super) const STATE: TableDefinition<&str, (&str, &Hash)> = TableDefinition::new("state");
pub(super) const META: TableDefinition<&str, (&[u8], &Hash)> = TableDefinition::new("meta");
const META_KEY: &str = "meta";
/// A second key of the same table: how many bytes the unpruned records take, and the journal's next
/// index when they were counted. An older program leaves it unchanged.
const SIZE_KEY: &str = "size";
/// How many records are sampled to estimate that size if it is not known.
const SAMPLES: u64 = 200;
/// Bytes that a record takes in addition to its texts.
const ROW_OCTETS: usize = 112;
/// Version of the tables' format.
const FORMAT: u64 = 1;
const NOT_OURS: &str = "it is not a Pointsman store";

/// Where the journal begins and ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Meta {
    /// Epoch of the process that owns the store, or owned it last.
    pub epoch: u64,
    /// The index of the next record.
    pub next: u64,
    /// The hash of the last record.
    pub head: Hash,
    /// All records below this index are pruned, apart from those that a restart needs.
    pub pruned: u64,
    /// The hash of the last record below `pruned`.
    pub anchor: Hash,
    /// Number of transactions so far. After a failure it tells the writer whether its own
    /// transaction was committed.
    pub commits: u64,
}

impl Meta {
    pub const NEW: Self = Self {
        epoch: 0,
        next: 0,
        head: ROOT,
        pruned: 0,
        anchor: ROOT,
        commits: 0,
    };

    fn bytes(&self) -> Vec<u8> {
        let numbers = [FORMAT, self.epoch, self.next, self.pruned, self.commits];
        let numbers = numbers.iter().flat_map(|number| number.to_be_bytes());
        numbers.chain(self.head).chain(self.anchor).collect()
    }

    fn read(bytes: &[u8], hash: &Hash) -> Result<Self, Fault> {
        let wrong = |why: &str| Fault::Unreadable(why.to_owned());
        if plain_hash(bytes) != *hash {
            return Err(wrong("its metadata is damaged"));
        }

        let number = |n: usize| -> Option<u64> {
            Some(u64::from_be_bytes(
                bytes.get(n * 8..n * 8 + 8)?.try_into().ok()?,
            ))
        };
        let hash =
            |n: usize| -> Option<Hash> { bytes.get(40 + n * 32..72 + n * 32)?.try_into().ok() };
        match number(0) {
            Some(FORMAT) => {}
            Some(format) => {
                return Err(wrong(&format!(
                    "it has format {format}, and this program reads {FORMAT}"
                )));
            }
            None => return Err(wrong("its metadata is too short")),
        }

        let meta = (|| {
            let epoch = number(1)?;
            let next = number(2)?;
            let pruned = number(3)?;
            let commits = number(4)?;
            Some(Self {
                epoch,
                next,
                pruned,
                commits,
                head: hash(0)?,
                anchor: hash(1)?,
            })
        })();
        meta.ok_or_else(|| wrong("its metadata is too short"))
    }
}

/// One transaction over all tables.
pub(super) struct Tables<'t> {
    journal: redb::Table<'t, u64, Row<'static>>,
    threads: redb::Table<'t, (u64, u64), ()>,
    closed: redb::Table<'t, u64, u64>,
    held: redb::Table<'t, u64, u32>,
    state: redb::Table<'t, &'static str, (&'static str, &'static Hash)>,
    heading: redb::Table<'t, &'static str, (&'static [u8], &'static Hash)>,
    pub meta: Meta,
    /// How many bytes the unpruned records take.
    octets: u64,
    limits: Limits,
    closed_max: u64,
}

impl<'t> Tables<'t> {
    /// Creates the tables in an empty database.
    pub fn make(transaction: &WriteTransaction) -> Result<(), Fault> {
        let bytes = Meta::NEW.bytes();
        let mut heading = transaction.open_table(META)?;
        heading.insert(META_KEY, (bytes.as_slice(), &plain_hash(&bytes)))?;
        transaction.open_table(JOURNAL)?;
        transaction.open_table(THREADS)?;
        transaction.open_table(CLOSED)?;
        transaction.open_table(HELD)?;
        transaction.open_table(STATE)?;
        Ok(())
    }

    pub fn open(transaction: &'t WriteTransaction, limits: Limits) -> Result<Self, Fault> {
        open_each_alone(transaction)?;

        let heading = transaction.open_table(META)?;
        let meta = match heading.get(META_KEY)? {
            Some(row) => Meta::read(row.value().0, row.value().1)?,
            None => return Err(Fault::Unreadable(NOT_OURS.to_owned())),
        };
        let journal = transaction.open_table(JOURNAL)?;
        let octets = match heading
            .get(SIZE_KEY)?
            .and_then(|row| read_size(row.value(), meta.next))
        {
            Some(octets) => octets,
            None => estimate(&journal, &meta)?,
        };

        Ok(Self {
            journal,
            threads: transaction.open_table(THREADS)?,
            closed: transaction.open_table(CLOSED)?,
            held: transaction.open_table(HELD)?,
            state: transaction.open_table(STATE)?,
            heading,
            meta,
            octets,
            limits,
            closed_max: SETTLED_MAX as u64,
        })
    }

    /// Adds one batch. Returns the index of its first record.
    pub fn batch(&mut self, batch: &Batch) -> Result<u64, Fault> {
        let first = self.meta.next;
        for entry in &batch.entries {
            self.entry(entry)?;
        }

        for (key, value) in &batch.puts {
            match value {
                Some(value) => {
                    let hash = state_hash(key, value);
                    self.state.insert(key.as_str(), (value.as_str(), &hash))?;
                }
                None => drop(self.state.remove(key.as_str())?),
            }
        }

        Ok(first)
    }

    fn entry(&mut self, entry: &NewRecord) -> Result<(), Fault> {
        let index = self.meta.next;
        let at = entry.at.as_microsecond();
        let kind = entry.kind.as_str();
        let body = entry.body.as_str();
        let previous = self.meta.head;
        let hash = Link {
            previous: &previous,
            index,
            epoch: self.meta.epoch,
            at,
            kind,
            body,
        }
        .hash();
        self.journal
            .insert(index, (self.meta.epoch, at, kind, body, &previous, &hash))?;
        self.meta.next = index + 1;
        self.meta.head = hash;
        self.octets += row_octets(kind, body);
        self.link(index, &entry.threads)
    }

    /// Applies a record's effect on its threads.
    fn link(&mut self, index: u64, threads: &[Thread]) -> Result<(), Fault> {
        for thread in threads {
            match thread {
                Thread::Opens => self.add(index, index)?,
                Thread::Continues(thread) if self.is_open(*thread)? => self.add(*thread, index)?,
                Thread::Replaces(thread) if self.is_open(*thread)? => {
                    self.drop_from(*thread, *thread + 1)?;
                    self.add(*thread, index)?;
                }
                Thread::Closes(thread) if self.is_open(*thread)? => {
                    self.drop_from(*thread, *thread)?;
                    self.closed.insert(index, *thread)?;
                    self.hold(index)?;
                }
                Thread::Ends(thread) if self.is_open(*thread)? => {
                    self.drop_from(*thread, *thread)?;
                }
                // No record of a closed thread is read back any more.
                Thread::Continues(_)
                | Thread::Replaces(_)
                | Thread::Closes(_)
                | Thread::Ends(_) => {}
            }
        }
        Ok(())
    }

    /// Replaces all threads by those of another journal.
    ///
    /// The imported records have gaps between them, so they go below `pruned`, where the chain may
    /// have gaps. The records that were there move above them and form a new chain.
    pub fn import(&mut self, imported: &ImportedJournal) -> Result<(), Fault> {
        let own = self.meta.pruned..self.meta.next;
        let after_imported = imported
            .records
            .last()
            .map_or(0, |(record, _)| record.index + 1);
        let first = own.end.max(imported.next).max(after_imported);
        self.threads.retain(|_, ()| false)?;
        self.closed.retain(|_, _| false)?;
        self.held.retain(|_, _| false)?;
        self.journal.retain_in(..own.start, |_, _| false)?;
        let epoch = self.meta.epoch.max(imported.epoch);
        self.meta = Meta {
            epoch,
            next: first,
            pruned: first,
            anchor: self.meta.head,
            ..self.meta
        };
        self.octets = 0;

        // The other journal may have started as a copy of this one, and a report must not list a
        // record twice.
        let is_imported = |own: &StoredRecord| {
            let position = imported
                .records
                .binary_search_by_key(&own.index, |(record, _)| record.index);
            position.is_ok_and(|position| imported.records[position].0.at == own.at)
        };
        for index in own {
            let moved = self
                .journal
                .remove(index)?
                .map(|row| record(index, row.value()));
            let moved = moved.ok_or_else(|| Fault::Broken {
                index,
                why: "it is missing".to_owned(),
            })??;
            if !is_imported(&moved) {
                self.entry(&NewRecord {
                    at: moved.at,
                    kind: moved.kind,
                    body: moved.body,
                    threads: Vec::new(),
                })?;
            }
        }

        imported
            .records
            .iter()
            .try_for_each(|(record, threads)| self.insert_imported(record, threads))
    }

    fn insert_imported(&mut self, record: &StoredRecord, threads: &[Thread]) -> Result<(), Fault> {
        let index = record.index;
        let epoch = record.epoch;
        let at = record.at.as_microsecond();
        let kind = record.kind.as_str();
        let body = record.body.as_str();
        let hash = Link {
            previous: &ROOT,
            index,
            epoch,
            at,
            kind,
            body,
        }
        .hash();
        self.journal
            .insert(index, (epoch, at, kind, body, &ROOT, &hash))?;
        for thread in threads {
            // Only the last record of a closed thread is imported, so nothing has opened that
            // thread here.
            if let Thread::Closes(thread) = thread {
                self.closed.insert(index, *thread)?;
                self.hold(index)?;
            }
        }

        self.link(index, threads)
    }

    /// Finishes the transaction, once, after all batches: prunes old records and writes the
    /// heading.
    pub fn finish(&mut self, added: u64) -> Result<(), Fault> {
        while self.closed.len()? > self.closed_max {
            let oldest = self.closed.pop_first()?.map(|(index, _)| index.value());
            let Some(oldest) = oldest else { break };
            self.release(oldest)?;
        }

        self.prune(added.saturating_add(PRUNE_EXTRA))?;
        self.meta.commits += 1;
        let bytes = self.meta.bytes();
        self.heading
            .insert(META_KEY, (bytes.as_slice(), &plain_hash(&bytes)))?;
        let size = [self.octets.to_be_bytes(), self.meta.next.to_be_bytes()].concat();
        self.heading
            .insert(SIZE_KEY, (size.as_slice(), &plain_hash(&size)))?;
        Ok(())
    }

    /// Prunes the oldest records beyond the limits, at most `most` of them.
    fn prune(&mut self, most: u64) -> Result<(), Fault> {
        for _ in 0..most {
            let index = self.meta.pruned;
            let records = self.meta.next - index;
            if records <= self.limits.records && (self.octets <= self.limits.octets || records <= 1)
            {
                break;
            }

            let row = self.journal.get(index)?;
            let row = row.map(|row| (row_octets(row.value().2, row.value().3), *row.value().5));
            let Some((octets, hash)) = row else {
                return Err(Fault::Broken {
                    index,
                    why: "it is missing".to_owned(),
                });
            };

            self.octets = self.octets.saturating_sub(octets);
            if self.held.get(index)?.is_none() {
                self.journal.remove(index)?;
            }

            self.meta.pruned = index + 1;
            self.meta.anchor = hash;
        }
        Ok(())
    }

    fn is_open(&self, thread: u64) -> Result<bool, Fault> {
        Ok(self.threads.get((thread, thread))?.is_some())
    }

    fn add(&mut self, thread: u64, index: u64) -> Result<(), Fault> {
        if self.threads.insert((thread, index), ())?.is_none() {
            self.hold(index)?;
        }
        Ok(())
    }

    /// Removes the records of a thread, from this index on.
    fn drop_from(&mut self, thread: u64, index: u64) -> Result<(), Fault> {
        let range = (thread, index)..=(thread, u64::MAX);
        let mut dropped = Vec::new();
        for row in self.threads.extract_if(range, |_, ()| true)? {
            dropped.push(row?.0.value().1);
        }
        dropped
            .into_iter()
            .try_for_each(|index| self.release(index))
    }

    fn hold(&mut self, index: u64) -> Result<(), Fault> {
        let held = self.held.get(index)?.map_or(0, |held| held.value());
        self.held.insert(index, held + 1)?;
        Ok(())
    }

    /// Removes one reason to keep a record, and deletes a pruned record that has none left.
    fn release(&mut self, index: u64) -> Result<(), Fault> {
        let held = self.held.get(index)?.map_or(0, |held| held.value());
        if held > 1 {
            self.held.insert(index, held - 1)?;
            return Ok(());
        }

        self.held.remove(index)?;
        if index < self.meta.pruned {
            self.journal.remove(index)?;
        }

        Ok(())
    }
}

/// redb panics if the definition of a table is damaged. A table that is open meanwhile panics again
/// when it is dropped, and that would abort the process.
fn open_each_alone(transaction: &WriteTransaction) -> Result<(), Fault> {
    drop(transaction.open_table(JOURNAL)?);
    drop(transaction.open_table(THREADS)?);
    drop(transaction.open_table(CLOSED)?);
    drop(transaction.open_table(HELD)?);
    drop(transaction.open_table(STATE)?);
    Ok(())
}

fn row_octets(kind: &str, body: &str) -> u64 {
    (ROW_OCTETS + kind.len() + body.len()) as u64
}

/// The stored size, if it is valid: a program that does not count may have added records since.
fn read_size((bytes, hash): (&[u8], &Hash), next: u64) -> Option<u64> {
    let (octets, at) = bytes.split_first_chunk::<8>()?;
    let counted = plain_hash(bytes) == *hash && *at == next.to_be_bytes();
    counted.then(|| u64::from_be_bytes(*octets))
}

/// Estimates how many bytes the unpruned records take, from a sample.
fn estimate(journal: &redb::Table<'_, u64, Row<'static>>, meta: &Meta) -> Result<u64, Fault> {
    let records = meta.next - meta.pruned;
    let samples = records.min(SAMPLES);
    let mut octets = 0;
    for nth in 0..samples {
        if let Some(row) = journal.get(meta.pruned + nth * records / samples)? {
            octets += row_octets(row.value().2, row.value().3);
        }
    }

    Ok((octets * records).checked_div(samples).unwrap_or_default())
}

// ── reading ──

type Journal = redb::ReadOnlyTable<u64, Row<'static>>;

/// All tables as they are at one moment.
pub(super) struct View {
    pub transaction: redb::ReadTransaction,
    pub meta: Meta,
}

impl View {
    pub fn new(transaction: redb::ReadTransaction) -> Result<Self, Fault> {
        let meta = match transaction.open_table(META)?.get(META_KEY)? {
            Some(row) => Meta::read(row.value().0, row.value().1)?,
            None => return Err(Fault::Unreadable(NOT_OURS.to_owned())),
        };
        Ok(Self { transaction, meta })
    }

    /// The records with the `most` indices from `from` on, without pruned ones.
    pub fn records(&self, from: u64, most: usize) -> Result<Vec<StoredRecord>, Fault> {
        let journal = self.transaction.open_table(JOURNAL)?;
        let mut records = Vec::new();
        for row in journal.range(from..from.saturating_add(most as u64))? {
            let (index, row) = row?;
            records.push(record(index.value(), row.value())?);
        }
        Ok(records)
    }

    /// Passes all records of the wanted kinds to `visit`, in order.
    pub fn scan(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        mut visit: impl FnMut(StoredRecord),
    ) -> Result<(), Fault> {
        for row in self.transaction.open_table(JOURNAL)?.iter()? {
            let (index, row) = row?;
            let row = row.value();
            if is_wanted(row.2) {
                visit(record(index.value(), row)?);
            }
        }
        Ok(())
    }

    /// What must be read back at a restart, in order.
    pub fn replay(&self) -> Result<Vec<ReplayedRecord>, Fault> {
        let journal = self.transaction.open_table(JOURNAL)?;
        let mut indices = std::collections::BTreeMap::new();
        for row in self.transaction.open_table(CLOSED)?.iter()? {
            indices.insert(row?.0.value(), false);
        }

        for row in self.transaction.open_table(THREADS)?.iter()? {
            let (thread, index) = row?.0.value();
            *indices.entry(index).or_default() |= thread == index;
        }

        let mut replayed = Vec::with_capacity(indices.len());
        for (index, open) in indices {
            let Some(row) = journal.get(index)? else {
                return Err(Fault::Broken {
                    index,
                    why: "it is missing".to_owned(),
                });
            };
            replayed.push(ReplayedRecord {
                record: record(index, row.value())?,
                open,
            });
        }

        Ok(replayed)
    }

    /// All keys of the state with their values.
    pub fn state(&self) -> Result<Vec<(String, String)>, Fault> {
        let mut state = Vec::new();
        for row in self.transaction.open_table(STATE)?.iter()? {
            let (key, row) = row?;
            let (value, hash) = row.value();
            if state_hash(key.value(), value) != *hash {
                return Err(Fault::Unreadable(format!(
                    "the value of `{}` is damaged",
                    key.value()
                )));
            }

            state.push((key.value().to_owned(), value.to_owned()));
        }

        Ok(state)
    }

    /// Checks every record and every link of the chain. Returns the number of records.
    pub fn verify(&self) -> Result<u64, Fault> {
        let journal: Journal = self.transaction.open_table(JOURNAL)?;
        let meta = &self.meta;
        let broken = |index: u64, why: &str| {
            Err(Fault::Broken {
                index,
                why: why.to_owned(),
            })
        };
        let mut expected = meta.pruned;
        let mut previous = meta.anchor;
        let mut epoch = 0;
        let mut count = 0;
        for row in journal.iter()? {
            let (index, row) = row?;
            let index = index.value();
            let row = row.value();
            record(index, row)?;
            count += 1;
            let held_back = index < meta.pruned;
            if !held_back {
                if index != expected {
                    return broken(expected, "it is missing");
                }
                if *row.4 != previous {
                    return broken(index, "it does not link to the previous record");
                }
                expected = index + 1;
                previous = *row.5;
            }

            if row.0 < epoch || row.0 > meta.epoch {
                return broken(index, &format!("its epoch {} is out of order", row.0));
            }

            epoch = row.0;
        }

        if expected != meta.next {
            return broken(expected, "it is missing");
        }

        if previous != meta.head {
            return broken(
                meta.next.saturating_sub(1),
                "it is not the record that was written last",
            );
        }

        Ok(count)
    }
}

/// Reads a row, and checks it against its hash.
fn record(index: u64, row: Row<'_>) -> Result<StoredRecord, Fault> {
    let (epoch, at, kind, body, previous, hash) = row;
    if (Link {
        previous,
        index,
        epoch,
        at,
        kind,
        body,
    })
    .hash()
        != *hash
    {
        return Err(Fault::Broken {
            index,
            why: "its hash does not match its content".to_owned(),
        });
    }

    let at = Timestamp::from_microsecond(at).map_err(|why| Fault::Broken {
        index,
        why: format!("its timestamp is invalid: {why}"),
    })?;
    Ok(StoredRecord {
        index,
        epoch,
        at,
        kind: kind.to_owned(),
        body: body.to_owned(),
    })
}
