//! Counters that one thread writes and others read.

use std::sync::atomic::{AtomicU64, Ordering};

use pointsman_dns::{COUNTERS, Counts};

/// One thread's counters, readable by other threads. They have cache lines of their own, aligned to pairs
/// because processors fetch lines in pairs, so that a reader disturbs the writer only in the lines it reads.
#[repr(align(128))]
#[derive(Debug)]
pub(super) struct Published([AtomicU64; COUNTERS]);

impl Default for Published {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; COUNTERS])
    }
}

impl Published {
    /// Publishes the current counts. Only the counting thread calls this, so plain stores are enough. A
    /// reader may see some counters a batch ahead of others.
    pub(super) fn store(&self, counts: &Counts) {
        for (shown, count) in self.0.iter().zip(counts.0) {
            shown.store(count, Ordering::Relaxed);
        }
    }

    /// The counts published last.
    pub(super) fn load(&self) -> Counts {
        let mut counts = Counts::default();
        for (count, shown) in counts.0.iter_mut().zip(&self.0) {
            *count = shown.load(Ordering::Relaxed);
        }
        counts
    }
}
