//! Reads the store, either inside the daemon that owns it or while no daemon runs.

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use pointsman_base::Timestamp;
use pointsman_store_protocol::frame::{Frame, FrameHead};
use redb::{Database, ReadableDatabase};

use super::batch::{ReplayedRecord, StoredRecord};
use super::database::Base;
use super::fault::Fault;
use super::file::{Disk, Lock};
use super::import::Import;
use super::overlay::Overlay;
use super::tables::{Limits, RECORDS_MAX, View};
use super::{StoreError, database, file, frames, import, snapshot};

/// The database that readers use. `None` while the writer opens it again after a failure.
pub(super) type Shared = Arc<RwLock<Option<Base>>>;

/// Reads the store. Clones read the same store.
#[derive(Clone)]
pub struct Reader {
    pub(super) shared: Shared,
    pub(super) path: PathBuf,
    /// Keeps a daemon from opening the store while it is read directly.
    pub(super) _lock: Option<Arc<Lock>>,
}

/// Where the journal begins and ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalBounds {
    /// Epoch of the process that owns the store, or owned it last.
    pub epoch: u64,
    /// The index of the next record.
    pub next: u64,
    /// Records below this index are pruned, apart from those that are needed at a restart.
    pub pruned: u64,
}

/// How far back the journal is complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalReach {
    /// The time of the oldest record that is not pruned; `None` if there is none.
    pub from: Option<Timestamp>,
    /// Older records were pruned.
    pub pruned: bool,
}

/// A journal that was checked from end to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Verified {
    /// How many records it holds.
    pub records: u64,
    /// Where it begins and ends.
    pub head: JournalBounds,
}

impl Reader {
    /// Reads a store that no daemon owns now, without changing it. This also works if the daemon
    /// was killed: the repair that the database then needs stays in memory.
    ///
    /// # Errors
    /// [`StoreError::Missing`], [`StoreError::InUse`] (ask the daemon instead), or why it cannot be
    /// read.
    pub fn open(directory: &Path) -> Result<Self, StoreError> {
        let (disk, lock) = Disk::open_read_only(directory)?;
        let path = file::path(directory);
        let unreadable = |why: String| StoreError::Unreadable {
            file: path.clone(),
            why,
        };
        let overlay = Overlay::new(disk).map_err(|why| StoreError::Io {
            doing: "read",
            file: path.clone(),
            why,
        })?;
        if redb::StorageBackend::len(&overlay).unwrap_or_default() == 0 {
            return Err(unreadable("it is empty".to_owned()));
        }

        let database = database::database(overlay).map_err(&unreadable)?;
        Ok(Self {
            shared: Arc::new(RwLock::new(Some(database))),
            path,
            _lock: lock.map(Arc::new),
        })
    }

    /// Where the journal begins and ends.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn head(&self) -> Result<JournalBounds, StoreError> {
        self.view(|view| Ok(head(view)))
    }

    /// The records with the `most` indices from `from` on. Pruned records are left out.
    ///
    /// # Errors
    /// The first record that is broken, or why it cannot be read.
    pub fn records(&self, from: u64, most: usize) -> Result<Vec<StoredRecord>, StoreError> {
        self.view(|view| view.records(from, most))
    }

    /// Passes all records of the wanted kinds to `visit`, in order. The writer continues meanwhile.
    ///
    /// # Errors
    /// The first wanted record that is broken, or why the journal cannot be read.
    pub fn scan(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        visit: impl FnMut(StoredRecord),
    ) -> Result<JournalReach, StoreError> {
        self.view(|view| {
            view.scan(is_wanted, visit)?;
            let from = view
                .records(view.meta.pruned, 1)?
                .first()
                .map(|record| record.at);
            Ok(JournalReach {
                from,
                pruned: view.meta.pruned > 0,
            })
        })
    }

    /// Reads recorded answers. `select` gets all frames without their content, and the store's
    /// epoch. It returns the positions of the frames to read, and a result that is passed on.
    ///
    /// # Errors
    /// Why they cannot be read.
    pub fn frames<T>(
        &self,
        select: impl FnOnce(&[FrameHead], u64) -> (Option<RangeInclusive<u64>>, T),
    ) -> Result<(Vec<Frame>, T), StoreError> {
        self.view(|view| {
            let (positions, result) = select(&frames::heads(&view.transaction)?, view.meta.epoch);
            let frames = positions
                .map(|positions| frames::read(&view.transaction, positions))
                .transpose()?;
            Ok((frames.unwrap_or_default(), result))
        })
    }

    /// What is read back at a restart: all records of open threads, and the last record of each
    /// closed one.
    ///
    /// # Errors
    /// The first record that is broken, or why it cannot be read.
    pub fn replay(&self) -> Result<Vec<ReplayedRecord>, StoreError> {
        self.view(|view| view.replay())
    }

    /// The keys of the state and their values, as JSON.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn state(&self) -> Result<Vec<(String, String)>, StoreError> {
        self.view(|view| view.state())
    }

    /// Checks every record and every link of the chain.
    ///
    /// # Errors
    /// The first record that is broken, or why it cannot be read.
    pub fn verify(&self) -> Result<Verified, StoreError> {
        self.view(|view| {
            Ok(Verified {
                records: view.verify()?,
                head: head(view),
            })
        })
    }

    /// Writes a consistent copy of the store into an empty file. The writer continues meanwhile.
    ///
    /// # Errors
    /// Why the store cannot be read, or the file cannot be written.
    pub fn copy_to(&self, file: &File) -> Result<(), StoreError> {
        let failed = |why| StoreError::Io {
            doing: "copy",
            file: self.path.clone(),
            why,
        };
        let file = file.try_clone().map_err(failed)?;
        let copied = self.view(|view| Ok(snapshot::write(&view.transaction, file)))?;
        copied.map_err(|fault| failed(std::io::Error::other(fault.to_string())))
    }

    /// Shows the store as it would be after an import. Only for a reader from [`Reader::open`],
    /// which never changes the file.
    ///
    /// # Errors
    /// The first record that is broken, or why the store cannot be read.
    pub fn import_in_memory(&self, import: Import) -> Result<(), StoreError> {
        self.import(RECORDS_MAX.into(), import)
    }

    pub(super) fn import(&self, limits: Limits, import: Import) -> Result<(), StoreError> {
        self.with(|database| import::apply(database, limits, import))
    }

    fn view<T>(&self, read: impl FnOnce(&View) -> Result<T, Fault>) -> Result<T, StoreError> {
        self.with(|database| read(&View::new(database.begin_read()?)?))
    }

    fn with<T>(&self, work: impl FnOnce(&Database) -> Result<T, Fault>) -> Result<T, StoreError> {
        let guard = self.shared.read().unwrap_or_else(PoisonError::into_inner);
        let Some(base) = guard.as_ref() else {
            return Err(self.unreadable("it is being reopened after a failure".to_owned()));
        };

        match base.with(work) {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(fault)) => Err(self.error(fault)),
            Err(why) => Err(self.unreadable(why)),
        }
    }

    pub(super) fn error(&self, fault: Fault) -> StoreError {
        match fault {
            Fault::Broken { index, why } => StoreError::Broken {
                file: self.path.clone(),
                index,
                why,
            },
            fault => self.unreadable(fault.to_string()),
        }
    }

    fn unreadable(&self, why: String) -> StoreError {
        StoreError::Unreadable {
            file: self.path.clone(),
            why,
        }
    }
}

fn head(view: &View) -> JournalBounds {
    JournalBounds {
        epoch: view.meta.epoch,
        next: view.meta.next,
        pruned: view.meta.pruned,
    }
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}
