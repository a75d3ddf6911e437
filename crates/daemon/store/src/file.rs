//! The store's file: one owner at a time, and plain reads and writes at given positions.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use redb::{BackendError, StorageBackend};

use super::StoreError;

/// Name of the store's file in its directory.
const NAME: &str = "pointsman.redb";
/// Name of a new store until it is complete.
const NEW: &str = "pointsman.redb.new";
/// How many times a lock that another process holds is tried.
const LOCK_TRIES: u32 = 20;
/// Pause between two attempts to take the lock.
const LOCK_PAUSE: Duration = Duration::from_millis(10);
/// How many times an owner starts over while only readers hold the lock, which comes to about half
/// a minute.
const READER_WAITS: u32 = 150;
/// The process that has locked this file owns the store. The file contains that process's number.
const LOCK: &str = "pointsman.lock";
/// The journal records who did what and why, so only the owner may read it.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o750;
/// Maximum number of bytes that are read of the lock file, which another program may have written.
const HOLDER_MAX: u64 = 200;

/// Path of a directory's store.
pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join(NAME)
}

/// The lock on the store. The kernel releases it when the process ends, however that happens.
#[derive(Debug)]
pub(super) struct Lock(#[expect(dead_code, reason = "it is held, not used")] File);

/// The file, open.
#[derive(Debug)]
pub(super) struct Disk {
    file: File,
    path: PathBuf,
}

impl Disk {
    /// Opens the store's file for writing. If there is none, `make` fills a new one, which gets its
    /// final name only when it is complete.
    pub fn own(
        directory: &Path,
        make: impl FnOnce(Self) -> Result<(), StoreError>,
    ) -> Result<(Self, Lock), StoreError> {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(directory)
            .map_err(io("create the directory", directory))?;
        let lock_path = directory.join(LOCK);
        let mut lock = writable(&lock_path)?;
        own(&lock, after_readers(&lock), directory)?;

        // Only a hint for operators, so a failure does not matter.
        let _ = lock
            .set_len(0)
            .and_then(|()| write!(lock, "process {}", std::process::id()));
        let path = path(directory);
        if !path.try_exists().map_err(io("look for", &path))? {
            let new = directory.join(NEW);
            match std::fs::remove_file(&new) {
                Err(why) if why.kind() != ErrorKind::NotFound => {
                    return Err(io("remove", &new)(why));
                }
                _ => {}
            }

            make(Self {
                file: writable(&new)?,
                path: new.clone(),
            })?;
            std::fs::rename(&new, &path).map_err(io("rename", &new))?;

            // The new name must survive a power cut as well.
            File::open(directory)
                .and_then(|directory| directory.sync_all())
                .map_err(io("sync", directory))?;
        }

        Ok((
            Self {
                file: writable(&path)?,
                path,
            },
            Lock(lock),
        ))
    }

    /// Opens the store's file for reading, while no daemon owns it.
    pub fn open_read_only(directory: &Path) -> Result<(Self, Option<Lock>), StoreError> {
        let path = path(directory);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(why) if why.kind() == ErrorKind::NotFound => return Err(StoreError::Missing(path)),
            Err(why) => return Err(io("open", &path)(why)),
        };

        // A copy of a store has no lock file, and needs none.
        let lock = File::open(directory.join(LOCK)).ok();
        if let Some(lock) = &lock {
            own(lock, retry_lock(|| lock.try_lock_shared()), directory)?;
        }

        Ok((Self { file, path }, lock.map(Lock)))
    }

    /// Fails if the file was deleted or replaced. This process would then keep writing to a file
    /// that no other process can find, and those writes would be lost.
    fn still_there(&self) -> io::Result<()> {
        let ours = self.file.metadata()?;
        let named = std::fs::metadata(&self.path);
        if named.is_ok_and(|named| (named.dev(), named.ino()) == (ours.dev(), ours.ino())) {
            Ok(())
        } else {
            Err(io::Error::new(
                ErrorKind::NotFound,
                format!(
                    "{} was deleted or replaced while it was in use: put it back, or restart the \
                     daemon",
                    self.path.display()
                ),
            ))
        }
    }
}

fn io(doing: &'static str, file: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let file = file.to_owned();
    move |why| StoreError::Io { doing, file, why }
}

fn writable(path: &Path) -> Result<File, StoreError> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE);
    options.open(path).map_err(io("open", path))
}

/// Tries for a moment. A lock that was released can still be held by a program that this process
/// has just started: until that program has replaced its process image, it has a copy of every open
/// file.
fn retry_lock(mut lock: impl FnMut() -> Result<(), TryLockError>) -> Result<(), TryLockError> {
    for _ in 1..LOCK_TRIES {
        match lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            locked => return locked,
        }
    }
    lock()
}

/// Takes the lock as the owner. Readers such as `pointsman check` finish within seconds, and must
/// not make the start of a daemon fail, so they are waited for. Another owner is not.
fn after_readers(lock: &File) -> Result<(), TryLockError> {
    for _ in 1..READER_WAITS {
        match retry_lock(|| lock.try_lock()) {
            Err(TryLockError::WouldBlock) => {
                lock.try_lock_shared()?;
                lock.unlock().map_err(TryLockError::Error)?;
            }
            locked => return locked,
        }
    }
    lock.try_lock()
}

fn own(lock: &File, locked: Result<(), TryLockError>, directory: &Path) -> Result<(), StoreError> {
    let file = path(directory);
    locked.map_err(|why| match why {
        TryLockError::WouldBlock => {
            let mut note = String::new();
            let read = (&*lock).take(HOLDER_MAX).read_to_string(&mut note);
            let holder = read
                .is_ok()
                .then(|| note.trim().to_owned())
                .filter(|note| !note.is_empty());
            StoreError::InUse { file, holder }
        }
        TryLockError::Error(why) => StoreError::Io {
            doing: "lock",
            file,
            why,
        },
    })
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()?;
        Ok(self.still_there()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.file.write_all_at(data, offset)?)
    }
}
