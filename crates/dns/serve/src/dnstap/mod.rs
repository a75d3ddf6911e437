//! Sends a sample of the answers to a dnstap receiver, such as `fstrm_capture` or `dnscollector`.
//!
//! The answering threads pass copies to a writer thread, and never wait for it. If the writer falls
//! behind or no receiver is connected, copies are dropped and counted.

mod frames;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_config::Dnstap;
use pointsman_io::Clock;
use pointsman_query::{Asker, Counter, Counts};
use pointsman_table::Table;

use self::frames::{Copied, Frames};

/// Capacity of the queue to the writer thread.
const WAITING_MAX: usize = 1024;
/// Interval between attempts to connect to the receiver.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// One answering thread's handle to the writer thread.
#[derive(Clone, Debug)]
pub(super) struct Tap {
    copies: SyncSender<Copied>,
    /// Set while no receiver is connected.
    is_disconnected: Arc<AtomicBool>,
    /// Answers until the next one that is copied.
    left: u32,
}

impl Tap {
    /// Starts the thread that writes. It ends with the last `Tap`.
    pub(super) fn start(table: Arc<ArcSwap<Table>>) -> io::Result<(Self, JoinHandle<()>)> {
        let (copies, received) = sync_channel(WAITING_MAX);
        let is_disconnected = Arc::new(AtomicBool::new(true));
        let writer = Writer {
            table,
            is_disconnected: Arc::clone(&is_disconnected),
            frames: None,
            has_logged_failure: false,
        };
        let thread = thread::Builder::new()
            .name("dnstap".to_owned())
            .spawn(move || writer.run(&received))?;
        Ok((
            Self {
                copies,
                is_disconnected,
                left: 0,
            },
            thread,
        ))
    }

    /// A tap without a writer thread.
    #[cfg(test)]
    pub(super) fn disconnected() -> Self {
        Self {
            copies: sync_channel(1).0,
            is_disconnected: Arc::new(AtomicBool::new(true)),
            left: 0,
        }
    }

    /// Copies one in `one_in` answers.
    #[inline]
    pub(super) fn offer(
        &mut self,
        dnstap: Option<&Dnstap>,
        query: &[u8],
        answer: &[u8],
        asker: &Asker,
        counts: &mut Counts,
    ) {
        let Some(dnstap) = dnstap else { return };
        match self.left.checked_sub(1) {
            Some(left) => self.left = left,
            None => {
                self.left = dnstap.one_in - 1;
                counts.add(self.copy(query, answer, asker));
            }
        }
    }

    #[cold]
    fn copy(&self, query: &[u8], answer: &[u8], asker: &Asker) -> Counter {
        if self.is_disconnected.load(Ordering::Relaxed) {
            return Counter::TapLost;
        }

        let query = query.to_vec();
        let answer = answer.to_vec();
        let copied = Copied {
            query,
            answer,
            asker: *asker,
            at: Clock.now().wall,
        };
        match self.copies.try_send(copied) {
            Ok(()) => Counter::TapTaken,
            Err(_) => Counter::TapLost,
        }
    }
}

/// Writes copies to the configured receiver.
struct Writer {
    table: Arc<ArcSwap<Table>>,
    is_disconnected: Arc<AtomicBool>,
    frames: Option<(PathBuf, Frames)>,
    /// The connection failure has already been logged.
    has_logged_failure: bool,
}

impl Writer {
    fn run(mut self, received: &Receiver<Copied>) {
        loop {
            let table = self.table.load_full();
            let dnstap = table.dns_runtime().dns_options.dnstap.as_ref();
            self.connect(dnstap.map(|dnstap| dnstap.socket.as_path()));
            match received.recv_timeout(RECONNECT_INTERVAL) {
                Ok(copied) => self.write(dnstap, &copied),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        if let Some((_, frames)) = self.frames {
            frames.finish();
        }
    }

    /// Connects to this socket if necessary, or disconnects for `None`.
    fn connect(&mut self, socket: Option<&Path>) {
        if self.frames.as_ref().map(|(path, _)| path.as_path()) == socket {
            return;
        }
        if let Some((_, frames)) = self.frames.take() {
            frames.finish();
        }

        if let Some(path) = socket {
            match Frames::open(path) {
                Ok(frames) => {
                    pointsman_log::info!(path = %path.display(), "answers are copied to dnstap");
                    self.frames = Some((path.to_owned(), frames));
                    self.has_logged_failure = false;
                }
                Err(why) if !std::mem::replace(&mut self.has_logged_failure, true) => {
                    pointsman_log::warn!(
                        path = %path.display(),
                        "cannot connect to the dnstap receiver, so dnstap messages are dropped: \
                         {why}"
                    );
                }
                Err(_) => {}
            }
        }

        self.is_disconnected
            .store(self.frames.is_none(), Ordering::Relaxed);
    }

    fn write(&mut self, dnstap: Option<&Dnstap>, copied: &Copied) {
        let (Some(dnstap), Some((path, frames))) = (dnstap, &mut self.frames) else {
            return;
        };
        if let Err(why) = frames.write(&dnstap.identity, copied) {
            pointsman_log::warn!(
                path = %path.display(),
                "lost the connection to the dnstap receiver: {why}"
            );
            self.frames = None;
            self.is_disconnected.store(true, Ordering::Relaxed);
        }
    }
}
