//! Opens the redb database, and contains its panics.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

use redb::{Database, StorageBackend};

/// Memory for the page cache, in bytes. The journal is written at its end and hardly ever read, but
/// fills any cache in the end.
pub(super) const CACHE_BYTES: usize = 4 << 20;

/// A database whose panics are caught.
///
/// Damaged pages on disk can make redb panic when it reads them. The daemon must still answer DNS,
/// so panics are caught here. After a panic the database is not even closed: closing reads pages as
/// well, and may wait for a lock that the panic has left behind.
pub(super) struct Base {
    database: Option<Database>,
    panicked: AtomicBool,
}

impl Base {
    /// Runs `work` on the database. Fails if it panics, or if an earlier call has panicked.
    pub fn with<T>(&self, work: impl FnOnce(&Database) -> T) -> Result<T, String> {
        let database = if self.panicked() {
            None
        } else {
            self.database.as_ref()
        };
        let Some(database) = database else {
            return Err(DAMAGED.to_owned());
        };

        guarded(|| work(database)).inspect_err(|_| self.panicked.store(true, Ordering::Release))
    }

    /// Whether the database has panicked, and can no longer be used.
    pub fn panicked(&self) -> bool {
        self.panicked.load(Ordering::Acquire)
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        let database = self.database.take();
        if self.panicked() {
            std::mem::forget(database);
        } else {
            let _ = guarded(|| drop(database));
        }
    }
}

/// Opens the database on a file.
pub(super) fn database(backend: impl StorageBackend) -> Result<Base, String> {
    let opened = guarded(|| {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES);
        builder.create_with_backend(backend)
    })?;
    let database = opened.map_err(|why| why.to_string())?;
    Ok(Base {
        database: Some(database),
        panicked: AtomicBool::new(false),
    })
}

const DAMAGED: &str = "its pages are damaged";

fn guarded<T>(act: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(act)).map_err(|_| DAMAGED.to_owned())
}
