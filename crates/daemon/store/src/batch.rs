//! Types for writing to the store and reading from it.

use pointsman_base::Timestamp;
use pointsman_store_protocol::frame::Frame;
use pointsman_workflow as workflow;
use pointsman_workflow::{Mark, Stamp, Thread, Token};

/// Records and changes of state that are stored together or not at all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    /// Records for the journal, in order.
    pub entries: Vec<NewRecord>,
    /// Keys of the state with their new values, as JSON; `None` removes a key.
    pub puts: Vec<(String, Option<String>)>,
    /// Frames for the recording of answers, in order.
    pub frames: Vec<Frame>,
}

impl Batch {
    /// Adds a record that belongs to no thread.
    pub fn record(
        &mut self,
        at: Timestamp,
        kind: impl Into<String>,
        body: &impl serde::Serialize,
    ) -> &mut Self {
        let body = serde_json::to_string(body).expect("journal records have string keys");
        self.entries.push(NewRecord {
            at,
            kind: kind.into(),
            body,
            threads: Vec::new(),
        });
        self
    }

    /// Sets a key of the state.
    pub(crate) fn put(
        &mut self,
        key: impl Into<String>,
        value: &impl serde::Serialize,
    ) -> &mut Self {
        let value = serde_json::to_string(value).expect("stored values have string keys");
        self.puts.push((key.into(), Some(value)));
        self
    }

    /// Removes a key of the state.
    pub fn remove(&mut self, key: impl Into<String>) -> &mut Self {
        self.puts.push((key.into(), None));
        self
    }

    /// Adds the records and marks that the workflow engine wants to be written.
    pub fn workflow(&mut self, entries: Vec<workflow::Entry>) -> &mut Self {
        for entry in entries {
            if let Some(mark) = entry.mark {
                self.put(mark.key(), &mark.generation);
            }

            let at = entry.at;
            let body = entry.body;
            let threads = entry.threads;
            self.entries.push(NewRecord {
                at,
                kind: entry.kind.to_owned(),
                body,
                threads,
            });
        }
        self
    }
}

/// A record to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewRecord {
    /// The wall clock; the store keeps it in microseconds.
    pub at: Timestamp,
    /// Kind of the record, such as `workflow.started`.
    pub kind: String,
    /// Content of the record, as JSON.
    pub body: String,
    /// The threads that the record belongs to, which decide what is read back at a restart.
    pub threads: Vec<Thread>,
}

/// A record as it was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredRecord {
    /// Index of the record in the journal.
    pub index: u64,
    /// Epoch of the process that wrote it.
    pub epoch: u64,
    /// The wall clock when it was written.
    pub at: Timestamp,
    /// Kind of the record, such as `workflow.started`.
    pub kind: String,
    /// Content of the record, as JSON.
    pub body: String,
}

/// A record that is read back at a restart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplayedRecord {
    /// The record.
    pub record: StoredRecord,
    /// Whether the thread that it opened is still open.
    pub open: bool,
}

/// The workflow engine's records among those that were read back, for
/// [`workflow::Engine::restore`].
///
/// # Errors
/// The index of a record that this program cannot read, and why.
pub fn workflow_records(
    replayed: &[ReplayedRecord],
) -> Result<Vec<workflow::Replayed>, (u64, String)> {
    let mut records = Vec::new();
    for ReplayedRecord { record, open } in replayed {
        let Some(read) = workflow::Record::read(&record.kind, &record.body) else {
            continue;
        };

        let read = read.map_err(|why| (record.index, why))?;
        let stamp = Stamp {
            token: Token {
                epoch: record.epoch,
                index: record.index,
            },
            at: record.at,
        };
        records.push(workflow::Replayed {
            stamp,
            record: read,
            open: *open,
        });
    }

    Ok(records)
}

/// The workflow engine's marks in the state, for [`workflow::Engine::restore`].
pub fn marks<'a>(state: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<Mark> {
    state
        .into_iter()
        .filter_map(|(key, value)| Mark::read(key, value.parse().ok()?))
        .collect()
}

/// The records of another journal that a restart needs.
///
/// They keep their indices and epochs, because execution IDs and fencing tokens consist of those.
/// The store's own records may have the same indices, so they are renumbered to follow the imported
/// ones, and remain as history only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportedJournal {
    /// The records with their threads, ordered by index.
    pub records: Vec<(StoredRecord, Vec<Thread>)>,
    /// The lowest index that the other journal has not used.
    pub next: u64,
    /// The store's epoch is raised to this value, which must be above the epochs of all records.
    pub epoch: u64,
}
