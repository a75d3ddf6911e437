//! Opens the store, and provides the handle that its owner keeps.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use redb::{Database, StorageBackend};

use super::batch::{Batch, ReplayedRecord};
use super::careful::RecoverableFile;
use super::database::database;
use super::event::{BatchTicket, WriterEvent};
use super::fault::Fault;
use super::file::{Disk, Lock};
use super::import::{Contents, Import};
use super::reader::Reader;
use super::tables::{Limits, RECORDS_MAX, Tables};
use super::writer::{Job, Writer};
use super::{StoreError, file};

/// Maximum number of batches that may wait to be written.
const QUEUE_MAX: usize = 4096;
/// How often the file is tried when the store is opened, without a pause.
const OPEN_TRIES: u32 = 3;

/// A store that was opened for writing, with what it has kept.
#[derive(Debug)]
pub struct Opened {
    /// The store.
    pub store: EmbeddedStore,
    /// All records of open threads, and the last record of each closed one, in order.
    pub replay: Vec<ReplayedRecord>,
    /// The keys of the state and their values, as JSON.
    pub state: Vec<(String, String)>,
}

/// The store, owned by this process alone. Dropping it writes everything that was submitted, then
/// closes the file.
#[derive(Debug)]
pub struct EmbeddedStore {
    jobs: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
    closing: Arc<AtomicBool>,
    reader: Reader,
    epoch: u64,
    tickets: u64,
    /// Declared last, so that the lock is released after everything else.
    _lock: Option<Lock>,
}

impl EmbeddedStore {
    /// Opens a directory's store for writing, creates it if there is none, and takes a new epoch,
    /// which is durable when this returns. `notify` is called from the writer's thread and must not
    /// block.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if another process has it open; otherwise why it cannot be used. The
    /// daemon can answer DNS without it.
    pub fn open(
        directory: &Path,
        notify: impl FnMut(WriterEvent) + Send + 'static,
    ) -> Result<Opened, StoreError> {
        Self::open_with(directory, notify, |_| None)
    }

    /// Like [`EmbeddedStore::open`], but first applies the import that `plan` derives from the
    /// store's contents.
    ///
    /// # Errors
    /// As for [`EmbeddedStore::open`]. After an error the file holds either all of the import or
    /// nothing of it.
    pub fn open_with(
        directory: &Path,
        notify: impl FnMut(WriterEvent) + Send + 'static,
        plan: impl FnOnce(Contents<'_>) -> Option<Import>,
    ) -> Result<Opened, StoreError> {
        let path = file::path(directory);
        let (disk, lock) = Disk::own(directory, |disk| make(disk, &path))?;
        Self::open_on_with(disk, Some(lock), &path, RECORDS_MAX, Box::new(notify), plan)
    }

    pub(super) fn open_on_with(
        medium: impl StorageBackend,
        lock: Option<Lock>,
        path: &Path,
        limits: impl Into<Limits>,
        notify: Box<dyn FnMut(WriterEvent) + Send>,
        plan: impl FnOnce(Contents<'_>) -> Option<Import>,
    ) -> Result<Opened, StoreError> {
        let limits = limits.into();
        let unreadable = |why: String| StoreError::Unreadable {
            file: path.to_owned(),
            why,
        };

        // The database would fill an empty file as a new one, and the store would seem to have no
        // history.
        if medium.len().is_ok_and(|len| len == 0) {
            return Err(unreadable("it is empty".to_owned()));
        }

        let reader = Reader {
            shared: Arc::default(),
            path: path.to_owned(),
            _lock: None,
        };
        let closing = Arc::new(AtomicBool::new(false));
        let medium = RecoverableFile::new(medium);
        let refused = |error| unwritten(&medium, path).unwrap_or(error);
        let mut writer = Writer::new(
            reader.shared.clone(),
            medium.clone(),
            limits,
            notify,
            closing.clone(),
        );
        let mut tries = 0;
        let mut epoch = loop {
            tries += 1;
            match writer.reopen_now().and_then(|_| writer.take_epoch()) {
                Ok(Ok(epoch)) => break epoch,
                // One failure of a disk should not cost a restart. Also, lost writes can be
                // repeated only while this process has them in memory.
                _ if tries < OPEN_TRIES => {}
                Ok(Err(fault)) => return Err(refused(reader.error(fault))),
                Err(why) => return Err(refused(unreadable(why))),
            }
        };

        let mut replay = reader.replay()?;
        let mut state = reader.state()?;
        if let Some(import) = plan(Contents {
            epoch,
            replay: &replay,
            state: &state,
        }) {
            reader.import(limits, import).map_err(refused)?;
            epoch = reader.head()?.epoch;
            replay = reader.replay()?;
            state = reader.state()?;
        }

        let (jobs, queue) = mpsc::sync_channel(QUEUE_MAX);
        let thread = std::thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || writer.run(&queue))
            .map_err(|why| StoreError::Io {
                doing: "start a thread for",
                file: path.to_owned(),
                why,
            })?;
        let store = Self {
            jobs: Some(jobs),
            thread: Some(thread),
            closing,
            reader,
            epoch,
            tickets: 0,
            _lock: lock,
        };
        Ok(Opened {
            store,
            replay,
            state,
        })
    }

    /// Submits a batch. Its answer comes as an [`WriterEvent`] with this ticket. An empty batch
    /// tests whether the store can be written to.
    ///
    /// # Errors
    /// [`StoreError::Full`] or [`StoreError::Closed`]: it was not taken.
    pub fn append(&mut self, batch: Batch) -> Result<BatchTicket, StoreError> {
        let ticket = BatchTicket(self.tickets + 1);
        self.send(Job::Batch(ticket, batch))?;
        self.tickets += 1;
        Ok(ticket)
    }

    /// Accepts batches again after one has failed.
    ///
    /// # Errors
    /// [`StoreError::Full`] or [`StoreError::Closed`].
    pub fn resume(&mut self) -> Result<(), StoreError> {
        self.send(Job::Resume)
    }

    fn send(&self, job: Job) -> Result<(), StoreError> {
        let jobs = self.jobs.as_ref().ok_or(StoreError::Closed)?;
        jobs.try_send(job).map_err(|refused| match refused {
            TrySendError::Full(_) => StoreError::Full(QUEUE_MAX),
            TrySendError::Disconnected(_) => StoreError::Closed,
        })
    }

    /// The epoch of this process: higher than that of any before it.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// A reader that can be used in parallel with the writer.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }
}

impl Drop for EmbeddedStore {
    fn drop(&mut self) {
        // The writer ends once the queue is closed and empty.
        self.jobs = None;
        self.closing.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

/// Creates an empty store in a new file.
pub(super) fn make(medium: impl StorageBackend, path: &Path) -> Result<(), StoreError> {
    let fill = |database: &Database| -> Result<(), Fault> {
        let transaction = database.begin_write()?;
        Tables::make(&transaction)?;
        Ok(transaction.commit()?)
    };
    let medium = RecoverableFile::new(medium);
    let made = database(medium.clone())
        .and_then(|base| base.with(fill)?.map_err(|fault| fault.to_string()));
    made.map_err(|why| {
        unwritten(&medium, path).unwrap_or_else(|| StoreError::Unreadable {
            file: path.to_owned(),
            why,
        })
    })
}

/// The system's error, if there was one. It takes precedence, so that a full disk is not reported
/// as a damaged store.
fn unwritten(medium: &RecoverableFile, path: &Path) -> Option<StoreError> {
    let why = medium.take_refusal()?;
    Some(StoreError::Io {
        doing: "write to",
        file: path.to_owned(),
        why,
    })
}
