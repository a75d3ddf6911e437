//! A simulated disk: it keeps what was synced, shows what was written, and fails on request.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::{BackendError, StorageBackend};

/// A fault of the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// There is no space for this write, or for this extension.
    Enospc,
    /// Half of this write is made, then it fails.
    Short,
    /// This sync fails. What it should have kept is lost, but still reads as written.
    Sync,
    /// The machine stops here.
    Crash,
}

#[derive(Clone, Debug)]
enum Change {
    Write(u64, Vec<u8>),
    SetLen(u64),
}

#[derive(Debug, Default)]
struct Inner {
    durable: Vec<u8>,
    shown: Vec<u8>,
    dirty: Vec<Change>,
    operations: u64,
    faults: Vec<(u64, Fault)>,
    /// Whether the disk is full, so that every write fails.
    full: bool,
    stopped: bool,
}

/// Clones share the same disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Platter(Arc<Mutex<Inner>>);

impl Platter {
    /// A disk with an empty store on it, and with faults by number of operation, counted from now.
    pub fn with(faults: &[(u64, Fault)]) -> Self {
        let platter = Self::default();
        super::super::open::make(platter.clone(), std::path::Path::new("platter")).unwrap();
        let mut inner = platter.lock();
        inner.operations = 0;
        inner.faults = faults.to_vec();
        drop(inner);
        platter
    }

    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
    }

    /// Simulates a power cut. Everything that was synced is there; of the rest, any part may be, in
    /// any order, and a write may be incomplete.
    pub fn reboot(&self, rng: &mut fastrand::Rng) -> Self {
        let inner = self.lock();
        let mut durable = inner.durable.clone();
        let mut dirty = inner.dirty.clone();
        rng.shuffle(&mut dirty);
        for change in dirty {
            match change {
                Change::Write(offset, data) if rng.bool() => {
                    let cut = if rng.u8(..8) == 0 {
                        rng.usize(..=data.len())
                    } else {
                        data.len()
                    };
                    write(&mut durable, offset, &data[..cut]);
                }
                Change::SetLen(len) if rng.bool() && len as usize > durable.len() => {
                    set_len(&mut durable, len as usize);
                }
                _ => {}
            }
        }

        let shown = durable.clone();
        Self(Arc::new(Mutex::new(Inner {
            durable,
            shown,
            ..Inner::default()
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Like `Vec::resize`, which sets each byte separately in a build without optimisation: that took a
/// third of these tests' time.
fn set_len(bytes: &mut Vec<u8>, len: usize) {
    if len > bytes.len() {
        let mut longer = vec![0; len];
        longer[..bytes.len()].copy_from_slice(bytes);
        *bytes = longer;
    } else {
        bytes.truncate(len);
    }
}

fn write(bytes: &mut Vec<u8>, offset: u64, data: &[u8]) {
    let end = offset as usize + data.len();
    if bytes.len() < end {
        set_len(bytes, end);
    }
    bytes[offset as usize..end].copy_from_slice(data);
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write(offset, data) => write(bytes, *offset, data),
        Change::SetLen(len) => set_len(bytes, *len as usize),
    }
}

impl Inner {
    /// Counts an operation that changes something. Returns the fault that it is to have.
    fn fault(&mut self) -> io::Result<Option<Fault>> {
        if self.stopped {
            return Err(io::Error::other("the machine has stopped"));
        }

        let number = self.operations;
        self.operations += 1;
        let fault = self
            .faults
            .iter()
            .find(|(at, _)| *at == number)
            .map(|(_, fault)| *fault);
        if fault == Some(Fault::Crash) {
            self.stopped = true;
            return Err(io::Error::other("the machine has stopped"));
        }

        Ok(fault)
    }

    fn change(&mut self, change: Change) {
        apply(&mut self.shown, &change);
        self.dirty.push(change);
    }
}

impl StorageBackend for Platter {
    fn len(&self) -> Result<u64, BackendError> {
        let inner = self.lock();
        if inner.stopped {
            return Err(io::Error::other("the machine has stopped").into());
        }
        Ok(inner.shown.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let inner = self.lock();
        if inner.stopped {
            return Err(io::Error::other("the machine has stopped").into());
        }

        let from = offset as usize;
        let bytes = inner
            .shown
            .get(from..from + out.len())
            .ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut inner = self.lock();
        let fault = inner.fault()?;
        if inner.full || matches!(fault, Some(Fault::Enospc | Fault::Short)) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        inner.change(Change::SetLen(len));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut inner = self.lock();
        match inner.fault()? {
            _ if inner.full => Err(io::Error::from(io::ErrorKind::StorageFull).into()),
            Some(Fault::Enospc) => Err(io::Error::from(io::ErrorKind::StorageFull).into()),
            Some(Fault::Short) => {
                inner.change(Change::Write(offset, data[..data.len() / 2].to_vec()));
                Err(io::Error::from(io::ErrorKind::WriteZero).into())
            }
            _ => {
                inner.change(Change::Write(offset, data.to_vec()));
                Ok(())
            }
        }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut inner = self.lock();
        let fault = inner.fault()?;
        let dirty = std::mem::take(&mut inner.dirty);
        if matches!(fault, Some(Fault::Sync)) {
            // As on Linux: the error is reported once, and the pages are clean from then on.
            return Err(io::Error::other("writeback failed").into());
        }

        for change in &dirty {
            apply(&mut inner.durable, change);
        }

        Ok(())
    }
}
