//! Errors of the embedded store.

use std::path::PathBuf;

/// What is wrong, with which file, and what to do.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has the store open.
    #[error(
        "{} is in use by another process{}; only one daemon may own it",
        file.display(),
        named(.holder.as_deref())
    )]
    InUse {
        /// The store's file.
        file: PathBuf,
        /// The other process, if it left a note.
        holder: Option<String>,
    },
    /// The directory has no store.
    #[error("there is no store at {}; the daemon creates one when it starts", .0.display())]
    Missing(PathBuf),
    /// An I/O operation has failed.
    #[error("cannot {doing} {}: {why}", file.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory.
        file: PathBuf,
        /// The system's error.
        why: std::io::Error,
    },
    /// The file is not a store, has another version, or is damaged beyond reading.
    #[error(
        "{} cannot be read as a store: {why}; move it away and restore a copy, or start with an \
         empty one",
        file.display()
    )]
    Unreadable {
        /// The store's file.
        file: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// A record of the journal is missing, or is not what was written.
    #[error("record {index} of the journal in {} is broken: {why}; nothing from there on can be \
             trusted", file.display())]
    Broken {
        /// The store's file.
        file: PathBuf,
        /// Index of the record.
        index: u64,
        /// What is wrong with it.
        why: String,
    },
    /// The store is being closed.
    #[error("the store is closed")]
    Closed,
    /// Too many batches are waiting to be written.
    #[error("the store's queue is full: {0} batches are waiting to be written")]
    Full(usize),
}

fn named(holder: Option<&str>) -> String {
    holder
        .map(|holder| format!(" (most likely {holder})"))
        .unwrap_or_default()
}
