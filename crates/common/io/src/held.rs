//! Connections that stay open after a probe, so that the death of the server is noticed at once.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

/// An idle connection on which a request was answered. Dropping it closes the connection.
pub struct Held {
    /// Address of the server.
    pub peer: SocketAddr,
    /// Keeps the connection alive, and completes when the connection is of no more use.
    pub ended: Pin<Box<dyn Future<Output = Ending> + Send>>,
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Held({})", self.peer)
    }
}

/// Why a held connection has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The server closed the connection, or announced that it will.
    Closed,
    /// The rest of the answer is too long or too slow, so the connection never became idle.
    Unfinished,
}

/// Receives the last connection of one probe. See [`Net::holding`](crate::Net::holding).
#[derive(Clone, Default, Debug)]
pub struct ConnectionHolder(Arc<Mutex<Offers>>);

#[derive(Default, Debug)]
struct Offers {
    newest: Option<Held>,
    /// Requests of the probe that are in progress.
    requests: usize,
}

impl ConnectionHolder {
    /// Takes the connection that the probe has left open, if any.
    pub fn take(&self) -> Option<Held> {
        self.offers().newest.take()
    }

    /// Registers a request of the probe, and closes the connection of the previous one: a server
    /// with a single worker would not answer while that connection is open.
    pub(crate) fn request(&self) -> Offer {
        let mut offers = self.offers();
        offers.newest = None;
        offers.requests += 1;
        Offer(self.clone())
    }

    fn offers(&self) -> MutexGuard<'_, Offers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request in progress, whose connection may be held afterwards.
#[derive(Debug)]
pub(crate) struct Offer(ConnectionHolder);

impl Offer {
    /// Hands the connection over, unless another request of the probe is still waiting for the
    /// server.
    pub(crate) fn hold(
        self,
        peer: Option<SocketAddr>,
        ended: impl Future<Output = Ending> + Send + 'static,
    ) {
        let mut offers = self.0.offers();
        if offers.requests == 1 {
            offers.newest = peer.map(|peer| Held {
                peer,
                ended: Box::pin(ended),
            });
        }
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.0.offers().requests -= 1;
    }
}

/// Waits until the server closes an idle connection. Anything that it sends unasked is its
/// farewell.
pub(crate) async fn closed(mut stream: impl AsyncRead + Unpin) -> Ending {
    let _ = stream.read_u8().await;
    Ending::Closed
}

/// A stream that can send its end (TLS's close_notify, then FIN) when it is dropped. A server that
/// waits for the next request would otherwise log the RST of
/// [`Close::Abruptly`](crate::Close::Abruptly) as an error.
#[derive(Debug)]
pub(crate) struct Parting<S: AsyncWrite + Unpin> {
    stream: S,
    sends_end: bool,
}

impl<S: AsyncWrite + Unpin> Parting<S> {
    pub(crate) fn new(stream: S, sends_end: bool) -> Self {
        Self { stream, sends_end }
    }
}

impl<S: AsyncWrite + Unpin> Drop for Parting<S> {
    fn drop(&mut self) {
        if self.sends_end {
            // One attempt is enough: the send buffer of an idle socket is empty.
            let _ =
                Pin::new(&mut self.stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Parting<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Parting<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
