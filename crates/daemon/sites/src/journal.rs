//! The workflow engine's journal in the shared store.
//!
//! ```text
//!  journal/THREAD/INDEX → record   records of threads that are open
//!  ended/INDEX          → record   the last record of each thread that was closed
//! ```
//! The threads have the same meaning as in the embedded store (`store/tables.rs`); a record that
//! belongs to two threads is kept below both. So the keys are exactly what the next leader must
//! read back.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use pointsman_store_protocol::{Changes, ENDED, OPEN, STATE};
use pointsman_workflow::{Entry, ExecutionOrder, Record, Replayed, Stamp, Thread, Token};
use serde::{Deserialize, Serialize};

/// Maximum number of ended executions that are kept.
const ENDED_MAX: usize = 1000;

/// A record as the store has it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Row {
    epoch: u64,
    at: Timestamp,
    kind: String,
    body: String,
}

/// Which records each thread has, and the index of the next record.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Journal {
    /// The index of the next record.
    pub next: u64,
    threads: BTreeMap<u64, BTreeSet<u64>>,
    ended: BTreeSet<u64>,
}

impl Journal {
    /// Reads which records there are.
    pub fn of<'a>(keys: impl Iterator<Item = &'a String>, next: u64) -> Self {
        let mut journal = Self {
            next,
            ..Self::default()
        };
        for key in keys {
            match place(key) {
                Some((Some(thread), index)) => {
                    journal.threads.entry(thread).or_default().insert(index);
                }
                Some((None, index)) => drop(journal.ended.insert(index)),
                None => {}
            }
        }

        journal
    }

    /// Adds records; returns what changes in the store.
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
        self.add(rows)
    }

    /// The content of an embedded journal, as far as a restart would read it back.
    pub fn import(replayed: &[Replayed], next: u64) -> Changes {
        let mut journal = Self::default();
        let mut changes = Changes::new();
        for Replayed {
            stamp,
            record,
            open,
        } in replayed
        {
            let threads = record
                .threads()
                .into_iter()
                .filter(|thread| *open || *thread != Thread::Opens);
            let threads: Vec<Thread> = threads.collect();
            let Token { epoch, index } = stamp.token;
            let row = Row {
                epoch,
                at: stamp.at,
                kind: record.kind().to_owned(),
                body: record.body(),
            };

            // The first records of a thread that was closed are not read back, only the one that
            // closed it.
            for thread in &threads {
                if let Thread::Closes(thread) = thread {
                    journal.threads.entry(*thread).or_default().insert(*thread);
                }
            }

            journal.next = index;
            changes.extend(journal.add(std::iter::once((row, threads.as_slice()))));
        }

        journal.next = next;
        changes
    }

    fn add<'a>(&mut self, rows: impl Iterator<Item = (Row, &'a [Thread])>) -> Changes {
        let first = self.next;
        let mut changes: BTreeMap<String, Option<String>> = BTreeMap::new();
        for (row, threads) in rows {
            let index = self.next;
            self.next += 1;
            let text =
                serde_json::to_string(&row).expect("a record consists of strings and numbers");
            for thread in threads {
                match *thread {
                    Thread::Opens => self.keep(index, index, &text, &mut changes),
                    Thread::Continues(thread) if self.is_open(thread) => {
                        self.keep(thread, index, &text, &mut changes);
                    }
                    Thread::Replaces(thread) if self.is_open(thread) => {
                        let later = self
                            .threads
                            .entry(thread)
                            .or_default()
                            .split_off(&(thread + 1));
                        later
                            .into_iter()
                            .for_each(|index| forget(thread, index, first, &mut changes));
                        self.keep(thread, index, &text, &mut changes);
                    }
                    Thread::Closes(thread) if self.is_open(thread) => {
                        self.close(thread, &mut changes);
                        changes.insert(format!("{ENDED}{index:020}"), Some(text.clone()));
                        self.ended.insert(index);
                    }
                    Thread::Ends(thread) if self.is_open(thread) => {
                        self.close(thread, &mut changes)
                    }
                    Thread::Continues(_)
                    | Thread::Replaces(_)
                    | Thread::Closes(_)
                    | Thread::Ends(_) => {}
                }
            }
        }

        while self.ended.len() > ENDED_MAX {
            let Some(oldest) = self.ended.pop_first() else {
                break;
            };
            changes.insert(format!("{ENDED}{oldest:020}"), None);
        }

        changes.into_iter().collect()
    }

    fn is_open(&self, thread: u64) -> bool {
        self.threads.contains_key(&thread)
    }

    fn keep(
        &mut self,
        thread: u64,
        index: u64,
        text: &str,
        changes: &mut BTreeMap<String, Option<String>>,
    ) {
        self.threads.entry(thread).or_default().insert(index);
        changes.insert(key(thread, index), Some(text.to_owned()));
    }

    /// Forgets a whole thread with one change, however long it is.
    fn close(&mut self, thread: u64, changes: &mut BTreeMap<String, Option<String>>) {
        self.threads.remove(&thread);
        let below = format!("{OPEN}{thread:020}/");
        changes.retain(|key, _| !key.starts_with(&below));
        changes.insert(below, None);
    }
}

/// Removes a record of a thread. One that is not in the store yet is simply not written.
fn forget(thread: u64, index: u64, first: u64, changes: &mut BTreeMap<String, Option<String>>) {
    if index >= first {
        changes.remove(&key(thread, index));
    } else {
        changes.insert(key(thread, index), None);
    }
}

fn key(thread: u64, index: u64) -> String {
    format!("{OPEN}{thread:020}/{index:020}")
}

/// The thread (`None` if it is closed) and the index of the record below a key; `None` for any
/// other key.
pub(super) fn place(key: &str) -> Option<(Option<u64>, u64)> {
    if let Some(index) = key.strip_prefix(ENDED) {
        return Some((None, index.parse().ok()?));
    }
    let (thread, index) = key.strip_prefix(OPEN)?.split_once('/')?;
    Some((Some(thread.parse().ok()?), index.parse().ok()?))
}

/// The order to an execution that a key holds, and its time; `None` for any other key.
pub(super) fn order_in(key: &str, text: &str) -> Option<(Timestamp, ExecutionOrder)> {
    let row: Row = key
        .starts_with(OPEN)
        .then(|| serde_json::from_str(text).ok())??;
    match (row.kind == "workflow.order").then(|| Record::read(&row.kind, &row.body))?? {
        Ok(Record::Order(order)) => Some((row.at, order)),
        _ => None,
    }
}

/// What the next leader reads back, in the order of the journal.
///
/// # Errors
/// A record that this program cannot read, and why.
/// `parsed`: records that need not be parsed again, by index.
pub(super) fn replay(
    content: &BTreeMap<String, String>,
    mut parsed: BTreeMap<u64, Replayed>,
) -> Result<Vec<Replayed>, String> {
    let mut rows: BTreeMap<u64, (&String, bool)> = BTreeMap::new();

    // The state sorts after the journal, and can have very many keys.
    for (key, text) in content.range(..STATE.to_owned()) {
        let Some((thread, index)) = place(key) else {
            continue;
        };
        rows.entry(index).or_insert((text, false)).1 |= thread == Some(index);
    }

    let mut replayed = Vec::with_capacity(rows.len());
    for (index, (text, open)) in rows {
        if let Some(known) = parsed.remove(&index) {
            replayed.push(Replayed { open, ..known });
            continue;
        }

        let broken =
            |why: String| format!("record {index} of the shared journal cannot be read: {why}");
        let row: Row = serde_json::from_str(text).map_err(|why| broken(why.to_string()))?;
        let record = Record::read(&row.kind, &row.body)
            .ok_or_else(|| broken(format!("its kind `{}` is unknown", row.kind)))?;
        let stamp = Stamp {
            token: Token {
                epoch: row.epoch,
                index,
            },
            at: row.at,
        };
        replayed.push(Replayed {
            stamp,
            record: record.map_err(broken)?,
            open,
        });
    }

    Ok(replayed)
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
