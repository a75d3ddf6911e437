//! Writes log records without letting a stalled reader stop the daemon.
//!
//! The thread that logs a record normally writes it, so that a crash loses none. If the reader
//! stalls, records wait in a backlog that another thread writes.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_log::warn;

/// How long a thread waits for the reader, once for each stall.
pub(super) const WAIT: Duration = Duration::from_millis(100);
/// Beyond this size of the backlog, new records are dropped.
const BACKLOG_BYTES_MAX: usize = 8 << 20;

/// Where records go.
pub(super) trait Sink: Send + Sync + 'static {
    /// Writes the beginning of a record, and returns its length: 0 if the reader has taken nothing
    /// for [`WAIT`]. After any other failure the record counts as written, because there is nowhere
    /// to report that.
    fn write(&self, record: &[u8]) -> usize;
}

pub(super) struct Outlet {
    sink: Box<dyn Sink>,
    /// `None` while the reader keeps up.
    backlog: Mutex<Option<Backlog>>,
    emptied: Condvar,
}

#[derive(Default)]
struct Backlog {
    records: VecDeque<Vec<u8>>,
    bytes: usize,
    dropped: u64,
}

impl Backlog {
    fn push(&mut self, record: &[u8]) {
        if self.bytes >= BACKLOG_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.bytes += record.len();
        self.records.push_back(record.to_vec());
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        self.records
            .pop_front()
            .inspect(|record| self.bytes -= record.len())
    }
}

impl Outlet {
    pub fn new(sink: impl Sink) -> Arc<Self> {
        Arc::new(Self {
            sink: Box::new(sink),
            backlog: Mutex::default(),
            emptied: Condvar::new(),
        })
    }

    pub fn submit(self: &Arc<Self>, record: &[u8]) {
        let mut backlog = self.backlog();
        let rest = if backlog.is_some() {
            record
        } else {
            self.write_until_stall(record)
        };
        if rest.is_empty() {
            return;
        }

        if backlog.is_none() {
            let outlet = Arc::clone(self);
            let thread = std::thread::Builder::new()
                .name("log".to_owned())
                .spawn(move || outlet.drain());
            *backlog = thread.ok().map(|_| Backlog::default());
        }

        if let Some(backlog) = &mut *backlog {
            backlog.push(rest);
        }
    }

    /// Waits until the backlog is written, but no longer than `limit`.
    pub fn flush(&self, limit: Duration) {
        drop(
            self.emptied
                .wait_timeout_while(self.backlog(), limit, |backlog| backlog.is_some()),
        );
    }

    /// Returns what is not written.
    fn write_until_stall<'r>(&self, mut record: &'r [u8]) -> &'r [u8] {
        while !record.is_empty() {
            match self.sink.write(record) {
                0 => break,
                written => record = &record[written..],
            }
        }
        record
    }

    fn drain(&self) {
        let dropped = loop {
            let mut backlog = self.backlog();
            let Some(record) = backlog.as_mut().and_then(Backlog::pop) else {
                break backlog.take().map_or(0, |ended| ended.dropped);
            };

            drop(backlog);
            let mut rest = &record[..];
            while !rest.is_empty() {
                rest = self.write_until_stall(rest);
            }
        };

        if dropped > 0 {
            warn!(
                event = "log.dropped",
                dropped, "{dropped} log lines were dropped, because the log was not read"
            );
        }

        self.emptied.notify_all();
    }

    fn backlog(&self) -> MutexGuard<'_, Option<Backlog>> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes at most 1,000 bytes at a time, and nothing while it is `None`.
    #[derive(Clone, Default)]
    struct Reader(Arc<Mutex<Option<Vec<u8>>>>);

    impl Sink for Reader {
        fn write(&self, record: &[u8]) -> usize {
            let part = &record[..record.len().min(1000)];
            let taken = self
                .0
                .lock()
                .unwrap()
                .as_mut()
                .map(|read| read.extend_from_slice(part));
            if taken.is_none() {
                std::thread::sleep(Duration::from_millis(1));
            }

            taken.map_or(0, |()| part.len())
        }
    }

    #[test]
    fn a_stalled_reader_gets_whole_records_in_order_up_to_the_limit() {
        const RECORD: usize = 1 << 20;
        let reader = Reader::default();
        let outlet = Outlet::new(reader.clone());
        (0..20).for_each(|nth| outlet.submit(&vec![nth; RECORD]));
        *reader.0.lock().unwrap() = Some(Vec::new());
        outlet.flush(Duration::from_secs(60));
        outlet.submit(&[99]);

        let read = reader.0.lock().unwrap().take().unwrap();
        let records: Vec<_> = read
            .chunk_by(u8::eq)
            .map(|run| (run[0], run.len()))
            .collect();
        let (last, kept) = records.split_last().unwrap();

        // One more record fits if the thread has taken the first in time.
        assert!(
            (8..=9).contains(&kept.len()) && *last == (99, 1),
            "{records:?}"
        );
        assert!(
            kept[..8]
                .iter()
                .copied()
                .eq((0..8).map(|nth| (nth, RECORD))),
            "{records:?}"
        );
    }
}
