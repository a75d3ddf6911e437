//! The workflow engine's journal in the shared store.
//!
//! ```text
//!  journal/THREAD/INDEX → record   records of threads that are open
//!  ended/INDEX          → record   the last record of each thread that was closed
//! ```
//! Threads have the same meaning as in the embedded store (`store/tables.rs`). A record that
//! belongs to two threads is stored under both. The keys are therefore exactly the records that the
//! next leader must replay.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use pointsman_store_protocol::{Changes, ENDED, OPEN, STATE};
use pointsman_workflow::{Entry, ExecutionOrder, Record, Replayed, Stamp, Thread, Token};
use serde::{Deserialize, Serialize};

/// Maximum number of ended executions that are kept.
const ENDED_MAX: usize = 1000;

/// The stored form of a record.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Row {
    epoch: u64,
    at: Timestamp,
    kind: String,
    body: String,
}

/// The changes of one write, by key: etcd refuses a transaction that changes a key twice.
type Transaction = BTreeMap<String, Option<String>>;

/// The indexes of the records that the store has.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Journal {
    /// The index of the next record.
    pub next: u64,
    /// The records of each open thread.
    threads: BTreeMap<u64, BTreeSet<u64>>,
    /// The last record of each closed thread.
    ended: BTreeSet<u64>,
}

impl Journal {
    /// Finds the records among the keys of the store.
    pub fn of<'a>(keys: impl Iterator<Item = &'a String>, next: u64) -> Self {
        let mut journal = Self {
            next,
            ..Self::default()
        };
        for RecordKey { thread, index } in keys.filter_map(|key| RecordKey::parse(key)) {
            match thread {
                Some(thread) => journal.threads.entry(thread).or_default().insert(index),
                None => journal.ended.insert(index),
            };
        }

        journal
    }

    /// Adds records, and returns the changes of the store.
    pub fn append(&mut self, epoch: u64, entries: &[Entry]) -> Changes {
        let rows = entries.iter().map(|entry| {
            let row = Row {
                epoch,
                at: entry.at,
                kind: entry.kind.to_owned(),
                body: entry.body.clone(),
            };
            (row, entry.threads.as_slice())
        });
        self.add_rows(rows)
    }

    /// Converts the records that a restart replays from an embedded journal to the shared format.
    pub fn import(records: &[Replayed], next: u64) -> Changes {
        let mut journal = Self::default();
        let mut changes = Changes::new();
        for replayed in records {
            let Token { epoch, index } = replayed.stamp.token;
            let row = Row {
                epoch,
                at: replayed.stamp.at,
                kind: replayed.record.kind().to_owned(),
                body: replayed.record.body(),
            };
            let threads: Vec<Thread> = replayed
                .record
                .threads()
                .into_iter()
                .filter(|thread| replayed.open || *thread != Thread::Opens)
                .collect();

            // Of a closed thread, only the closing record is replayed. Open the thread here,
            // because `add_rows` ignores a record that closes an unknown thread.
            for thread in &threads {
                if let Thread::Closes(thread) = thread {
                    journal.threads.entry(*thread).or_default().insert(*thread);
                }
            }

            journal.next = index;
            changes.extend(journal.add_rows(std::iter::once((row, threads.as_slice()))));
        }

        journal.next = next;
        changes
    }

    /// Numbers the rows, and adds each to its threads. Returns the changes of the store.
    fn add_rows<'a>(&mut self, rows: impl Iterator<Item = (Row, &'a [Thread])>) -> Changes {
        let first_unwritten = self.next;
        let mut changes = Transaction::new();
        for (row, threads) in rows {
            let index = self.next;
            self.next += 1;
            let text =
                serde_json::to_string(&row).expect("a record consists of strings and numbers");

            for thread in threads {
                match *thread {
                    Thread::Opens => self.add_to_thread(index, index, &text, &mut changes),
                    Thread::Continues(thread) if self.is_open(thread) => {
                        self.add_to_thread(thread, index, &text, &mut changes);
                    }
                    Thread::Replaces(thread) if self.is_open(thread) => {
                        self.truncate_thread(thread, first_unwritten, &mut changes);
                        self.add_to_thread(thread, index, &text, &mut changes);
                    }
                    Thread::Closes(thread) if self.is_open(thread) => {
                        self.remove_thread(thread, &mut changes);
                        changes.insert(ended_key(index), Some(text.clone()));
                        self.ended.insert(index);
                    }
                    Thread::Ends(thread) if self.is_open(thread) => {
                        self.remove_thread(thread, &mut changes);
                    }
                    Thread::Continues(_)
                    | Thread::Replaces(_)
                    | Thread::Closes(_)
                    | Thread::Ends(_) => {}
                }
            }
        }

        while self.ended.len() > ENDED_MAX
            && let Some(oldest) = self.ended.pop_first()
        {
            changes.insert(ended_key(oldest), None);
        }

        changes.into_iter().collect()
    }

    fn is_open(&self, thread: u64) -> bool {
        self.threads.contains_key(&thread)
    }

    fn add_to_thread(&mut self, thread: u64, index: u64, text: &str, changes: &mut Transaction) {
        self.threads.entry(thread).or_default().insert(index);
        changes.insert(open_key(thread, index), Some(text.to_owned()));
    }

    /// Removes all records of a thread except its first. Records from the index `first_unwritten`
    /// on are not in the store yet, so they are only dropped from the transaction.
    fn truncate_thread(&mut self, thread: u64, first_unwritten: u64, changes: &mut Transaction) {
        let records = self.threads.entry(thread).or_default();
        for index in records.split_off(&(thread + 1)) {
            if index >= first_unwritten {
                changes.remove(&open_key(thread, index));
            } else {
                changes.insert(open_key(thread, index), None);
            }
        }
    }

    /// Removes a whole thread with one change, however long the thread is.
    fn remove_thread(&mut self, thread: u64, changes: &mut Transaction) {
        self.threads.remove(&thread);

        let prefix = format!("{OPEN}{thread:020}/");
        changes.retain(|key, _| !key.starts_with(&prefix));
        changes.insert(prefix, None);
    }
}

fn open_key(thread: u64, index: u64) -> String {
    format!("{OPEN}{thread:020}/{index:020}")
}

fn ended_key(index: u64) -> String {
    format!("{ENDED}{index:020}")
}

/// The parts of a record's key.
pub(super) struct RecordKey {
    /// `None` if the record has closed its thread.
    thread: Option<u64>,
    pub index: u64,
}

impl RecordKey {
    /// `None` for a key that is not a record's.
    pub(super) fn parse(key: &str) -> Option<Self> {
        if let Some(index) = key.strip_prefix(ENDED) {
            return Some(Self {
                thread: None,
                index: index.parse().ok()?,
            });
        }

        let (thread, index) = key.strip_prefix(OPEN)?.split_once('/')?;
        Some(Self {
            thread: Some(thread.parse().ok()?),
            index: index.parse().ok()?,
        })
    }
}

/// If a key holds an order to an execution, returns the order's time and the order.
pub(super) fn parse_execution_order(key: &str, text: &str) -> Option<(Timestamp, ExecutionOrder)> {
    if !key.starts_with(OPEN) {
        return None;
    }
    let row: Row = serde_json::from_str(text).ok()?;
    if row.kind != "workflow.order" {
        return None;
    }

    match Record::read(&row.kind, &row.body)? {
        Ok(Record::Order(order)) => Some((row.at, order)),
        _ => None,
    }
}

/// The records that the next leader replays, in the order of the journal. `parsed` has records that
/// need not be parsed again, by index.
///
/// # Errors
/// This release cannot read one of the records.
pub(super) fn replay(
    content: &BTreeMap<String, String>,
    mut parsed: BTreeMap<u64, Replayed>,
) -> Result<Vec<Replayed>, String> {
    struct Stored<'a> {
        text: &'a str,
        /// The record is the first of a thread that is still open.
        opens_thread: bool,
    }

    // Stop before the state, which sorts after the journal and can have very many keys.
    let mut records: BTreeMap<u64, Stored<'_>> = BTreeMap::new();
    for (key, text) in content.range(..STATE.to_owned()) {
        let Some(RecordKey { thread, index }) = RecordKey::parse(key) else {
            continue;
        };
        let stored = records.entry(index).or_insert(Stored {
            text,
            opens_thread: false,
        });
        stored.opens_thread |= thread == Some(index);
    }

    let mut replayed = Vec::with_capacity(records.len());
    for (index, stored) in records {
        let open = stored.opens_thread;
        let record = match parsed.remove(&index) {
            Some(record) => Replayed { open, ..record },
            None => parse_record(index, stored.text, open).map_err(|why| {
                format!("record {index} of the shared journal cannot be read: {why}")
            })?,
        };
        replayed.push(record);
    }

    Ok(replayed)
}

/// The records that some changes add, in the order of the journal; `None` if one cannot be read.
pub(super) fn added_records(changes: &Changes) -> Option<Vec<Replayed>> {
    let mut texts = BTreeMap::new();
    for (key, text) in changes {
        if let (Some(key), Some(text)) = (RecordKey::parse(key), text) {
            texts.insert(key.index, text);
        }
    }

    let parse = |(index, text): (u64, &String)| parse_record(index, text, true).ok();
    texts.into_iter().map(parse).collect()
}

fn parse_record(index: u64, text: &str, open: bool) -> Result<Replayed, String> {
    let row: Row = serde_json::from_str(text).map_err(|why| why.to_string())?;
    let Some(record) = Record::read(&row.kind, &row.body) else {
        return Err(format!("its kind `{}` is unknown", row.kind));
    };

    let token = Token {
        epoch: row.epoch,
        index,
    };
    Ok(Replayed {
        stamp: Stamp { token, at: row.at },
        record: record?,
        open,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(threads: &[Thread]) -> Entry {
        let at = Timestamp::UNIX_EPOCH;
        Entry {
            at,
            kind: "workflow.x",
            body: "{}".to_owned(),
            threads: threads.to_vec(),
            mark: None,
        }
    }

    /// A store that takes changes as etcd does: no key may be touched twice in one transaction.
    fn apply(content: &mut BTreeMap<String, String>, changes: Changes) {
        for (nth, (key, _)) in changes.iter().enumerate() {
            let twice = changes.iter().enumerate().any(|(other, (below, _))| {
                other != nth && (below == key || (key.ends_with('/') && below.starts_with(key)))
            });
            assert!(!twice, "{key} is touched twice: {changes:?}");
        }
        for (key, text) in changes {
            match text {
                Some(text) => drop(content.insert(key, text)),
                None if key.ends_with('/') => content.retain(|known, _| !known.starts_with(&key)),
                None => drop(content.remove(&key)),
            }
        }
    }

    /// Whatever is written, and however it is cut into writes, the store has exactly what a reader
    /// of the whole journal would keep, and a new leader continues from the same state.
    #[test]
    fn keeps_what_a_restart_needs() {
        let mut rng = fastrand::Rng::with_seed(7);
        for _ in 0..300 {
            let mut content = BTreeMap::new();
            let mut journal = Journal {
                next: 1,
                ..Journal::default()
            };
            let mut whole: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
            let mut closed = BTreeSet::new();
            for _ in 0..rng.usize(1..20) {
                let mut batch = Vec::new();
                for _ in 0..rng.usize(1..6) {
                    let index = journal.next + batch.len() as u64;
                    let known: Vec<u64> = whole.keys().copied().collect();
                    let mut threads = Vec::new();
                    if let Some(thread) = rng.choice(&known).copied() {
                        let kind = rng.u8(0..6);
                        let records = whole.get_mut(&thread).unwrap();
                        match kind {
                            0 => {
                                threads.push(Thread::Closes(thread));
                                whole.remove(&thread);
                                closed.insert(index);
                            }
                            1 => {
                                threads.push(Thread::Ends(thread));
                                whole.remove(&thread);
                            }
                            2 => {
                                threads.push(Thread::Replaces(thread));
                                *records = BTreeSet::from([thread, index]);
                            }
                            _ => {
                                threads.push(Thread::Continues(thread));
                                records.insert(index);
                            }
                        }
                    }

                    if threads.is_empty() || rng.u8(0..4) == 0 {
                        threads.push(Thread::Opens);
                        whole.insert(index, BTreeSet::from([index]));
                    }

                    batch.push(entry(&threads));
                }

                apply(&mut content, journal.append(3, &batch));
                assert_eq!(Journal::of(content.keys(), journal.next), journal);
            }

            assert_eq!((&journal.threads, &journal.ended), (&whole, &closed));
        }
    }
}
