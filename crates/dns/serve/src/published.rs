//! Counters that one thread writes and others read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, PoisonError};

use pointsman_query::{COUNTERS, Counts, Sheet, SheetWriter};
use pointsman_table::Table;

/// One thread's counters, readable by other threads. They have cache lines of their own, aligned to
/// pairs because processors fetch lines in pairs, so that a reader disturbs the writer only in the
/// lines it reads.
#[repr(align(128))]
#[derive(Debug)]
pub(super) struct Published {
    counts: [AtomicU64; COUNTERS],
    /// The thread's sheets of answers by service and region, one for each configuration. A channel,
    /// so that the thread never waits for a reader.
    sheets: Sender<Sheet>,
    new_sheets: Mutex<Receiver<Sheet>>,
}

impl Default for Published {
    fn default() -> Self {
        let (sheets, new_sheets) = channel();
        Self {
            counts: [const { AtomicU64::new(0) }; COUNTERS],
            sheets,
            new_sheets: Mutex::new(new_sheets),
        }
    }
}

impl Published {
    /// Publishes the current counts. Only the counting thread calls this, so plain stores are
    /// enough. A reader may see some counters a batch ahead of others.
    pub(super) fn store(&self, counts: &Counts) {
        for (shown, count) in self.counts.iter().zip(counts.0) {
            shown.store(count, Ordering::Relaxed);
        }
    }

    /// Prepares the thread's tally for this table. To be called before each use of a newly loaded
    /// table.
    #[inline]
    pub(super) fn follow(&self, tally: &mut SheetWriter, table: &Table) {
        if let Some(sheet) = tally.follow(table) {
            // The receiver is a part of `self`, so this cannot fail.
            let _ = self.sheets.send(sheet);
        }
    }

    /// The sheets that the thread has begun since the last call.
    pub(super) fn take_sheets(&self) -> Vec<Sheet> {
        self.new_sheets
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .try_iter()
            .collect()
    }

    /// The counts published last.
    pub(super) fn load(&self) -> Counts {
        let mut counts = Counts::default();
        for (count, shown) in counts.0.iter_mut().zip(&self.counts) {
            *count = shown.load(Ordering::Relaxed);
        }
        counts
    }
}
