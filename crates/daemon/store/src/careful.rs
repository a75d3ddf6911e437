//! Repairs the file after a failed sync, when its content can no longer be trusted.
//!
//! When writeback fails, Linux reports it once and marks the pages clean: they still read as they
//! were written, the next sync succeeds, and their content is lost with the next power cut.
//! (PostgreSQL found this in 2018, "fsyncgate"; it now crashes and writes everything again from its
//! log.) This store keeps everything written since the last successful sync in memory, and rewrites
//! it before the file is used again.
//!
//! A failed write needs no repair: the database aborts its transaction, so whatever part of it
//! reached the file does not matter.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use redb::{BackendError, StorageBackend};

/// A file, with its unsynced writes. Clones share both.
#[derive(Clone, Debug)]
pub(super) struct RecoverableFile {
    inner: Arc<dyn StorageBackend>,
    unsynced: Arc<Mutex<Unsynced>>,
}

#[derive(Debug, Default)]
struct Unsynced {
    changes: Vec<Change>,
    /// Whether a sync has failed since the last one that succeeded.
    suspect: bool,
    /// The last error that the system has reported for a write or a sync.
    refusal: Option<io::Error>,
}

#[derive(Debug)]
enum Change {
    Write(u64, Vec<u8>),
    SetLen(u64),
}

impl RecoverableFile {
    pub fn new(inner: impl StorageBackend) -> Self {
        Self {
            inner: Arc::new(inner),
            unsynced: Arc::default(),
        }
    }

    /// If a sync has failed, writes everything since the last successful one again, and syncs.
    pub fn repair(&self) -> io::Result<()> {
        let mut unsynced = self.lock();
        if !unsynced.suspect {
            return Ok(());
        }

        for change in &unsynced.changes {
            match change {
                Change::Write(offset, data) => self.inner.write(*offset, data)?,
                Change::SetLen(len) => self.inner.set_len(*len)?,
            }
        }

        self.inner.sync_data()?;
        *unsynced = Unsynced::default();
        Ok(())
    }

    /// Takes the system's last error for a write or a sync, if there was one. Without it, the
    /// database would report a damaged file.
    pub fn take_refusal(&self) -> Option<io::Error> {
        self.lock().refusal.take()
    }

    /// Remembers an error that the system reports.
    fn record_error<T>(&self, done: Result<T, BackendError>) -> io::Result<T> {
        done.map_err(io::Error::from).inspect_err(|why| {
            let copy = || io::Error::new(why.kind(), why.to_string());
            let why = why
                .raw_os_error()
                .map_or_else(copy, io::Error::from_raw_os_error);
            self.lock().refusal = Some(why);
        })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Unsynced> {
        // The list of changes is consistent at any time, even after a panic.
        self.unsynced.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for RecoverableFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.record_error(self.inner.set_len(len))?;
        self.lock().changes.push(Change::SetLen(len));
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let synced = self.record_error(self.inner.sync_data());
        let mut unsynced = self.lock();
        match synced {
            // After a failed sync, a later success says nothing about what was written before.
            Ok(()) if !unsynced.suspect => {
                unsynced.changes.clear();
                Ok(())
            }
            Ok(()) => Err(io::Error::other("an earlier sync has failed").into()),
            Err(why) => {
                unsynced.suspect = true;
                Err(why.into())
            }
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.record_error(self.inner.write(offset, data))?;
        self.lock()
            .changes
            .push(Change::Write(offset, data.to_vec()));
        Ok(())
    }
}
