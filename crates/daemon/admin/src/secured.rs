//! A listener for connections whose TLS handshake is done. Slow handshakes delay no other client.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use futures_util::future::BoxFuture;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Most concurrent handshakes.
const HANDSHAKES_MAX: usize = 128;

/// Gives the configuration for the next handshake.
pub(super) type Configure = Box<dyn Fn() -> BoxFuture<'static, Arc<ServerConfig>> + Send>;

pub(super) struct Secured {
    address: SocketAddr,
    streams: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
}

impl Secured {
    /// `handshake_max`: how long a client may take for its part of the handshake.
    pub(super) fn new(
        mut listener: impl Listener<Io = TcpStream, Addr = SocketAddr>,
        handshake_max: Duration,
        configure: Configure,
    ) -> Self {
        let (send, streams) = mpsc::channel(1);
        let address = listener
            .local_addr()
            .unwrap_or(SocketAddr::from(([0, 0, 0, 0], 0)));
        tokio::spawn(async move {
            let mut pending: Vec<(IpAddr, AbortHandle)> = Vec::new();
            while !send.is_closed() {
                let (stream, from) = listener.accept().await;
                make_room(&mut pending);

                // Otherwise the response would wait for the acknowledgement of the session tickets.
                let _ = stream.set_nodelay(true);
                let config = configure();
                let send = send.clone();
                let task = tokio::spawn(async move {
                    let handshake = async { TlsAcceptor::from(config.await).accept(stream).await };
                    if let Ok(Ok(stream)) = tokio::time::timeout(handshake_max, handshake).await {
                        let _ = send.send((stream, from)).await;
                    }
                });
                pending.push((from.ip(), task.abort_handle()));
            }
        });
        Self { address, streams }
    }
}

/// At the limit, ends the oldest handshake of the address that has the most.
fn make_room(pending: &mut Vec<(IpAddr, AbortHandle)>) {
    pending.retain(|(_, task)| !task.is_finished());
    if pending.len() < HANDSHAKES_MAX {
        return;
    }

    let mut counts = HashMap::<IpAddr, usize>::new();
    for (address, _) in &*pending {
        *counts.entry(*address).or_default() += 1;
    }

    let most = counts.values().max();
    if let Some(oldest) = pending
        .iter()
        .position(|(address, _)| counts.get(address) == most)
    {
        pending.remove(oldest).1.abort();
    }
}

impl Listener for Secured {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.streams.recv().await {
            Some(stream) => stream,
            // Unreachable: the accepting task runs until this listener is dropped.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        Ok(self.address)
    }
}
