//! Persistence. The embedded store keeps the journal and the daemon's state in one file. The shared
//! store (`etcd`) holds what several sites share.
//!
//! ```text
//!   owner ── append(batch) ──► queue ──► writer thread ──► one transaction, one sync ──► file
//!     ▲                                        │
//!     └───────── stored(first index), or failed, for each batch in order ◄────────────────┘
//! ```
//! A batch is stored whole or not at all, and the answer is always certain. Each process that opens
//! the store for writing takes a new epoch first. Records are chained by their hashes, so that
//! later changes and losses are found, with the index of the first wrong record.
//!
//! redb commits atomically and checks its pages. This crate adds what happens after a write or a
//! sync has failed (`careful`), reading a store whose process was killed (`overlay`), and how much
//! is kept (`tables`).

mod batch;
mod careful;
mod chain;
mod database;
mod error;
mod etcd;
mod event;
mod fault;
mod file;
mod frames;
mod import;
mod open;
mod overlay;
mod reader;
mod snapshot;
mod tables;
mod writer;

#[cfg(test)]
mod tests;

pub use batch::{
    Batch, ImportedJournal, NewRecord, ReplayedRecord, StoredRecord, marks, workflow_records,
};
pub use error::StoreError;
pub use etcd::{SharedStore, identify_process, read_shared};
pub use event::{BatchTicket, WriterEvent};
pub use import::{Contents, Import};
pub use open::{EmbeddedStore, Opened};
pub use pointsman_store_session::ProcessIdentity;
pub use reader::{JournalBounds, JournalReach, Reader, Verified};
pub use tables::RECORDS_MAX;
