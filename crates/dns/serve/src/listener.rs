//! Listening sockets, and the protocol layers of the connections that they accept.
//!
//! ```text
//!          balancers only        tls, https
//! accept ──► PROXY header ──► TLS handshake ──► messages (stream) or requests (https)
//! ```
//!
//! Each step has a time limit and counts towards the connection limits; a connection that fails one
//! is closed.

use std::io;
use std::net::{IpAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Prefix;
use pointsman_config::Carries;
use pointsman_query::{Asker, Counter, Transport};
use rustls::ProtocolVersion;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::TaskTracker;

use super::connections::{ConnectionBroken, ConnectionSlot, Connections};
use super::secure::Secure;
use super::stream::serve_queries;
use super::{https, proxy};

/// `POINTSMAN_LOG` filters select this file's events by this name.
const LOG_TARGET: &str = "pointsman::serve::door";
/// Wait after a failed accept(2) when the system lacks descriptors or memory.
const FAULT_PAUSE: Duration = Duration::from_millis(100);
/// Limit for the PROXY header, and for the TLS handshake. Both start as soon as the connection is
/// open, so that only lost packets delay them.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Time for the closing exchange of a connection: ours and the client's.
const CLOSE_MAX: Duration = Duration::from_millis(100);

/// A TCP socket that accepts connections.
#[derive(Debug)]
pub(super) struct StreamListener {
    pub(super) listener: TcpListener,
    pub(super) carries: Carries,
    /// Networks of the load balancers that may connect; each names its client in a PROXY header.
    /// `None`: clients connect directly, from anywhere.
    pub(super) balancers: Option<Arc<[Prefix]>>,
}

impl StreamListener {
    fn transport(&self) -> Transport {
        match self.carries {
            Carries::Dns => Transport::Tcp,
            Carries::Tls => Transport::Tls,
            Carries::Https => Transport::Https,
        }
    }

    /// Accepts connections until shutdown.
    pub(super) async fn keep(
        self,
        connections: Rc<Connections>,
        secure: Option<Secure>,
        tasks: TaskTracker,
    ) {
        let transport = self.transport();
        let balancers = self.balancers;
        let acceptor = secure.and_then(|secure| secure.acceptor(transport));
        if acceptor.is_none() && transport.is_encrypted() {
            // Refuse all clients rather than serve an encrypted listener in clear text.
            return pointsman_log::error!(
                target: LOG_TARGET,
                "a listener for TLS has no certificate"
            );
        }

        let listener = match tokio::net::TcpListener::from_std(self.listener) {
            Ok(listener) => listener,
            Err(error) => {
                return pointsman_log::error!(target: LOG_TARGET, %error, "cannot listen over TCP");
            }
        };
        let stop = connections.stop.clone();
        while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
            match accepted {
                Ok((stream, peer)) => {
                    let peer = peer.ip().to_canonical();
                    if balancers
                        .as_ref()
                        .is_some_and(|known| !known.iter().any(|known| known.contains(peer)))
                    {
                        connections.count(Counter::ProxyRefused);
                        continue;
                    }

                    let known = balancers.is_none().then_some(peer);
                    let Some(slot) = connections.enter(transport, known) else {
                        continue;
                    };

                    let visit = AcceptedConnection {
                        stream,
                        peer,
                        transport,
                        acceptor: acceptor.clone(),
                        proxied: balancers.is_some(),
                    };
                    tasks.spawn_local(visit.serve(slot));
                }
                Err(error) => {
                    // `ConnectionAborted`: the client left before we accepted.
                    if error.kind() != io::ErrorKind::ConnectionAborted {
                        if let Some(untold) = connections.permit_log_line() {
                            pointsman_log::warn!(
                                target: LOG_TARGET,
                                %error,
                                untold,
                                "cannot accept a TCP connection"
                            );
                        }
                        sleep(FAULT_PAUSE).await;
                    }
                }
            }
        }
    }
}

/// An accepted connection, before any protocol layer.
struct AcceptedConnection {
    stream: TcpStream,
    peer: IpAddr,
    transport: Transport,
    acceptor: Option<TlsAcceptor>,
    proxied: bool,
}

impl AcceptedConnection {
    /// Serves the connection until it ends or is displaced by another.
    async fn serve(self, slot: ConnectionSlot) {
        let leave = slot.leave();
        tokio::select! {
            () = leave.notified() => {}
            () = self.run(slot) => {}
        }
    }

    async fn run(mut self, mut slot: ConnectionSlot) {
        // Answers are written whole, so delaying them to fill packets gains nothing. Failing to set
        // the option is harmless.
        let _ = self.stream.set_nodelay(true);
        let mut client = self.peer;
        if self.proxied {
            client = match self.client(&slot.connections).await {
                Ok(client) => client,
                Err(ConnectionBroken) => return slot.connections.count(Counter::ProxyRefused),
            };
            let Some(taken) = slot.taken_by(client) else {
                return;
            };
            slot = taken;
        }

        let asker = Asker {
            client,
            transport: self.transport,
        };
        if self.serve_queries(asker, &slot).await.is_err() {
            slot.broken();
        }
    }

    /// The client's address: from the PROXY header, or the balancer's own if it connects for
    /// itself.
    async fn client(&mut self, connections: &Connections) -> Result<IpAddr, ConnectionBroken> {
        let header = timeout(HANDSHAKE_MAX, proxy::read(&mut self.stream));
        match connections.closing.run_until_cancelled(header).await {
            Some(Ok(client)) => Ok(client?.unwrap_or(self.peer)),
            _ => Err(ConnectionBroken),
        }
    }

    async fn serve_queries(
        mut self,
        asker: Asker,
        slot: &ConnectionSlot,
    ) -> Result<(), ConnectionBroken> {
        let Some(acceptor) = self.acceptor else {
            let outcome = serve_queries(&mut self.stream, asker, slot, false).await;
            return close_gracefully(&mut self.stream, outcome).await;
        };

        let handshake = timeout(HANDSHAKE_MAX, acceptor.accept(self.stream));
        let mut stream = match slot
            .connections
            .closing
            .run_until_cancelled(handshake)
            .await
        {
            None => return Ok(()),
            Some(Ok(Ok(stream))) => stream,
            Some(_) => return Err(ConnectionBroken),
        };

        if asker.transport == Transport::Https {
            let served = https::serve(&mut stream, asker, slot).await;
            return close_gracefully(&mut stream, served).await;
        }

        // Zones are sent over TLS 1.3 only (RFC 9103 §7.2); other queries may come over 1.2.
        let is_old_tls = stream.get_ref().1.protocol_version() != Some(ProtocolVersion::TLSv1_3);
        let outcome = serve_queries(&mut stream, asker, slot, is_old_tls).await;
        close_gracefully(&mut stream, outcome).await
    }
}

/// Closes a connection gracefully. TLS needs its closing alert, or the client could not tell the
/// end of the connection from a truncation attack (RFC 8446 §6.1). What the client has sent must be
/// read: the kernel resets a TCP connection that is closed with unread data, and a reset can
/// destroy answers still on their way. Queries read here get no answer; the client has to repeat
/// them on a new connection (RFC 7766 §6.2.4).
async fn close_gracefully(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    outcome: Result<(), ConnectionBroken>,
) -> Result<(), ConnectionBroken> {
    let leaving = async {
        stream.shutdown().await?;
        match &outcome {
            Ok(()) => tokio::io::copy(stream, &mut tokio::io::sink()).await,
            Err(ConnectionBroken) => Ok(0),
        }
    };

    // Do not wait longer for a client that does not close its side.
    let _ = timeout(CLOSE_MAX, leaving).await;
    outcome
}
