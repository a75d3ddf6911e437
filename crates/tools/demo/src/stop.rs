//! Handles signals such as Ctrl-C, so that an early end of the demo also ends and removes
//! everything it started.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that end the demo early.
#[derive(Debug)]
pub struct Stop {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Stop {
    /// Listens for the signals, which no longer end the process from now on.
    ///
    /// # Errors
    /// The signals cannot be listened for.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Runs `work`, but drops it unfinished when a signal arrives.
    ///
    /// # Errors
    /// The error of `work`, or that the demo was interrupted.
    pub async fn unless<T>(
        &mut self,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        tokio::select! {
            done = work => done,
            () = self.signalled() => stopped(),
        }
    }

    /// Waits until a signal arrives.
    pub async fn signalled(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}

/// The result of a story that the user has ended early.
pub fn stopped<T>() -> Result<T, String> {
    Err("interrupted; everything that the demo had started is ended".to_owned())
}
