//! Measures how long a connection has been idle.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use pointsman_io::Clock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Activity on a client's connection.
#[derive(Debug)]
pub(super) struct Activity {
    /// When bytes were last sent, in milliseconds of the monotonic clock.
    moved: AtomicU64,
    /// Requests that are being answered.
    open: AtomicUsize,
}

impl Activity {
    pub(super) fn new() -> Self {
        Self {
            moved: AtomicU64::new(now()),
            open: AtomicUsize::new(0),
        }
    }

    /// How long the connection has been idle. A client that waits for an answer is not idle; one
    /// that does not read its answer is.
    pub(super) fn idle(&self) -> Duration {
        match self.open.load(Ordering::Relaxed) {
            0 => Duration::from_millis(now().saturating_sub(self.moved.load(Ordering::Relaxed))),
            _ => Duration::ZERO,
        }
    }

    /// Counts a request as being answered until the returned value is dropped.
    pub(super) fn asked(&self) -> Asked<'_> {
        self.open.fetch_add(1, Ordering::Relaxed);
        Asked(self)
    }

    fn moved(&self) {
        self.moved.store(now(), Ordering::Relaxed);
    }
}

/// A request that is being answered.
pub(super) struct Asked<'a>(&'a Activity);

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        self.0.moved();
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

fn now() -> u64 {
    Clock.mono().0.as_millis() as u64
}

/// A connection that records when bytes are sent. Received bytes do not count, so that a client
/// cannot keep its place by sending a header slowly.
pub(super) struct Watched<I> {
    pub(super) io: I,
    pub(super) activity: Arc<Activity>,
}

impl<I: AsyncRead + Unpin> AsyncRead for Watched<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, out)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Watched<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        octets: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(context, octets);
        if written.is_ready() {
            self.activity.moved();
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
