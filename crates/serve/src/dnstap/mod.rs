//! Copies of answers for a dnstap receiver, such as `fstrm_capture` or `dnscollector`: one in so many.
//!
//! The threads that answer hand copies to a thread that writes, and never wait for it. If it cannot keep up, or nobody
//! receives, copies are lost and counted.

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
use pointsman_dns::{Asker, Counter, Counts};
use pointsman_io::Clock;
use pointsman_table::Table;

use self::frames::{Copied, Frames};

/// Copies that may wait for the thread that writes them.
const WAITING_MAX: usize = 1024;
/// How often to look for a receiver that is not there.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// One thread's way to the receiver.
#[derive(Clone, Debug)]
pub(super) struct Tap {
    copies: SyncSender<Copied>,
    /// Nobody receives at the moment.
    away: Arc<AtomicBool>,
    /// Answers until the next one that is copied.
    left: u32,
}

impl Tap {
    /// Starts the thread that writes. It ends with the last `Tap`.
    pub(super) fn start(table: Arc<ArcSwap<Table>>) -> io::Result<(Self, JoinHandle<()>)> {
        let (copies, received) = sync_channel(WAITING_MAX);
        let away = Arc::new(AtomicBool::new(true));
        let writer = Writer { table, away: Arc::clone(&away), frames: None, complained: false };
        let thread = thread::Builder::new().name("dnstap".to_owned()).spawn(move || writer.run(&received))?;
        Ok((Self { copies, away, left: 0 }, thread))
    }

    /// A way that leads nowhere.
    #[cfg(test)]
    pub(super) fn of_nobody() -> Self {
        Self { copies: sync_channel(1).0, away: Arc::new(AtomicBool::new(true)), left: 0 }
    }

    /// Copies this answer if it is its turn.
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
        if self.away.load(Ordering::Relaxed) {
            return Counter::TapLost;
        }
        let (query, answer) = (query.to_vec(), answer.to_vec());
        let copied = Copied { query, answer, asker: *asker, at: Clock.now().wall };
        match self.copies.try_send(copied) {
            Ok(()) => Counter::TapTaken,
            Err(_) => Counter::TapLost,
        }
    }
}

/// Writes copies to the receiver that the configuration names, while there is one.
struct Writer {
    table: Arc<ArcSwap<Table>>,
    away: Arc<AtomicBool>,
    frames: Option<(PathBuf, Frames)>,
    /// The log says already that nobody receives.
    complained: bool,
}

impl Writer {
    fn run(mut self, received: &Receiver<Copied>) {
        loop {
            let table = self.table.load_full();
            let dnstap = table.dns_runtime().dns_options.dnstap.as_ref();
            self.connect(dnstap.map(|dnstap| dnstap.socket.as_path()));
            match received.recv_timeout(LOOK_AGAIN_AFTER) {
                Ok(copied) => self.write(dnstap, &copied),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        if let Some((_, frames)) = self.frames {
            frames.finish();
        }
    }

    /// Sees to it that copies go to this socket, or nowhere.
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
                    (self.frames, self.complained) = (Some((path.to_owned(), frames)), false);
                }
                Err(why) if !std::mem::replace(&mut self.complained, true) => {
                    pointsman_log::warn!(path = %path.display(), "nobody receives dnstap, and copies are lost: {why}");
                }
                Err(_) => {}
            }
        }
        self.away.store(self.frames.is_none(), Ordering::Relaxed);
    }

    fn write(&mut self, dnstap: Option<&Dnstap>, copied: &Copied) {
        let (Some(dnstap), Some((path, frames))) = (dnstap, &mut self.frames) else { return };
        if let Err(why) = frames.write(&dnstap.identity, copied) {
            pointsman_log::warn!(path = %path.display(), "the dnstap receiver is gone: {why}");
            self.frames = None;
            self.away.store(true, Ordering::Relaxed);
        }
    }
}
