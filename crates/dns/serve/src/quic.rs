//! DNS over QUIC (RFC 9250): each stream carries one query.
//!
//! A QUIC handshake can be started from a forged address. While enough slots are free, a handshake
//! is accepted without address validation. Once more than half of all slots, or of those that this
//! client may have, are taken, the client first has to prove its address (RFC 9000 §8.1.2). So
//! nobody can use up slots in another client's name.
//!
//! At shutdown we first stop reading the socket: later packets wait in it for the process that
//! takes over.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use pointsman_query::{Asker, Transport};
use pointsman_wire::Query;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{
    AsyncUdpSocket, Connection, Endpoint, EndpointConfig, Incoming, ReadToEndError, RecvStream,
    Runtime, SendStream, ServerConfig, TokioRuntime, TransportConfig, UdpPoller, VarInt,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connections::{ConnectionBroken, ConnectionSlot, Connections, QUERY_OCTETS_MAX};
use super::secure::Secure;

// Error codes (RFC 9250 §4.3).
const NO_ERROR: VarInt = VarInt::from_u32(0);
const PROTOCOL_ERROR: VarInt = VarInt::from_u32(2);

/// Maximum concurrent queries per connection.
const STREAMS_MAX: u32 = 100;
/// Octets a client may send before we read them, per query and per connection.
const STREAM_WINDOW: u32 = 8 * 1024;
const CONNECTION_WINDOW: u32 = 64 * 1024;
/// Octets of answers that may wait for the client to read them, per connection.
const SEND_OCTETS_MAX: u64 = 256 * 1024;
/// Limit from the first packet to the end of the handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Number of pauses in [`turns`].
const TURNS: usize = 10;
/// Minimum length of each pause. The total is enough for data that passes through several tasks.
const TURN: Duration = Duration::from_millis(2);

/// Accepts connections until shutdown, and then closes the open ones. The socket is not read before
/// `free` is cancelled.
pub(super) async fn keep(
    socket: UdpSocket,
    free: Option<CancellationToken>,
    connections: Rc<Connections>,
    secure: Secure,
    tasks: TaskTracker,
) {
    if let Some(free) = free
        && connections
            .stop
            .run_until_cancelled(free.cancelled())
            .await
            .is_none()
    {
        return;
    }

    let (endpoint, socket) = match open(socket, &connections, &secure) {
        Ok(opened) => opened,
        Err(why) => return pointsman_log::error!("cannot listen over QUIC: {why}"),
    };
    while let Some(Some(incoming)) = connections
        .closing
        .run_until_cancelled(endpoint.accept())
        .await
    {
        if connections.stop.is_cancelled() {
            // Too late for a handshake. The client repeats its first packet, which then reaches the
            // process that takes over.
            incoming.ignore();
            continue;
        }

        let client = incoming.remote_address().ip().to_canonical();
        if connections.is_crowded(client)
            && incoming.may_retry()
            && !incoming.remote_address_validated()
        {
            // A Retry costs us no memory: only the client keeps the token.
            let _ = incoming.retry();
            continue;
        }

        match connections.enter(Transport::Quic, Some(client)) {
            Some(slot) => {
                drop(tasks.spawn_local(serve(
                    incoming,
                    Asker {
                        client,
                        transport: Transport::Quic,
                    },
                    slot,
                )));
            }
            None => incoming.refuse(),
        }
    }

    socket.closed.store(true, Ordering::Relaxed);

    // Let the tasks answer what was already read, and then let the closing packets leave.
    turns().await;
    endpoint.close(NO_ERROR, b"");
    turns().await;
}

/// Gives the other tasks of this thread time to run. It sleeps several times, because on a busy
/// machine a single long sleep may end before they had their turn.
async fn turns() {
    for _ in 0..TURNS {
        sleep(TURN).await;
    }
}

/// A socket whose reading can be stopped while answers are still sent through it.
#[derive(Debug)]
struct PausableSocket {
    socket: Arc<dyn AsyncUdpSocket>,
    closed: AtomicBool,
}

impl AsyncUdpSocket for PausableSocket {
    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        about: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        if self.closed.load(Ordering::Relaxed) {
            Poll::Pending
        } else {
            self.socket.poll_recv(context, buffers, about)
        }
    }
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.socket).create_io_poller()
    }
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.socket.try_send(transmit)
    }
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
    fn max_transmit_segments(&self) -> usize {
        self.socket.max_transmit_segments()
    }
    fn max_receive_segments(&self) -> usize {
        self.socket.max_receive_segments()
    }
    fn may_fragment(&self) -> bool {
        self.socket.may_fragment()
    }
}

fn open(
    socket: UdpSocket,
    connections: &Connections,
    secure: &Secure,
) -> Result<(Endpoint, Arc<PausableSocket>), String> {
    let tls = secure.config(b"doq").ok_or("no TLS")?;
    let tls = QuicServerConfig::try_from(tls).map_err(|why| why.to_string())?;
    let mut config = ServerConfig::with_crypto(Arc::new(tls));
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .receive_window(VarInt::from_u32(CONNECTION_WINDOW))
        .send_window(SEND_OCTETS_MAX)
        .datagram_receive_buffer_size(None)
        // Both sides use the lower of their idle limits. If ours is too long for QUIC to express,
        // we set none.
        .max_idle_timeout(connections.limits.tcp_idle.try_into().ok());
    config.transport_config(Arc::new(transport));
    let opened = TokioRuntime.wrap_udp_socket(socket).and_then(|socket| {
        let socket = Arc::new(PausableSocket {
            socket,
            closed: AtomicBool::new(false),
        });
        let shared = Arc::clone(&socket);
        let runtime = Arc::new(TokioRuntime);
        let endpoint = Endpoint::new_with_abstract_socket(
            EndpointConfig::default(),
            Some(config),
            shared,
            runtime,
        )?;
        Ok((endpoint, socket))
    });
    opened.map_err(|why| why.to_string())
}

async fn serve(incoming: Incoming, asker: Asker, slot: ConnectionSlot) {
    let leave = slot.leave();
    let ended = tokio::select! {
        () = leave.notified() => Ok(()),
        ended = serve_queries(incoming, asker, &slot) => ended,
    };

    // A connection that we close at shutdown does not count as broken.
    if ended.is_err() && !slot.connections.closing.is_cancelled() {
        slot.broken();
    }
}

async fn serve_queries(
    incoming: Incoming,
    asker: Asker,
    slot: &ConnectionSlot,
) -> Result<(), ConnectionBroken> {
    let connections = &slot.connections;
    let connection = match timeout(HANDSHAKE_MAX, incoming).await {
        Ok(Ok(connection)) => connection,
        _ => return Err(ConnectionBroken),
    };
    let queries = TaskTracker::new();
    loop {
        // Only queries keep a connection open, not pings.
        let deadline = Instant::now() + connections.limits.tcp_idle;
        match timeout_at(deadline, connection.accept_bi()).await {
            Ok(Ok((send, receive))) => {
                slot.mark_active();
                let connection = connection.clone();
                let connections = Rc::clone(connections);
                queries.spawn_local(async move {
                    if serve_stream(send, receive, &asker, &connections)
                        .await
                        .is_err()
                    {
                        connection.close(PROTOCOL_ERROR, b"");
                    }
                });
            }
            // Closed by either side, or lost.
            Ok(Err(error)) => {
                return if is_orderly_close(&error, &connection) {
                    Ok(())
                } else {
                    Err(ConnectionBroken)
                };
            }
            // Idle for too long.
            Err(_) => break,
        }
    }

    queries.close();
    let _ = timeout(connections.limits.tcp_idle, queries.wait()).await;
    connection.close(NO_ERROR, b"");
    Ok(())
}

/// Whether a connection ended gracefully, so that it does not count as broken.
fn is_orderly_close(error: &quinn::ConnectionError, connection: &Connection) -> bool {
    use quinn::ConnectionError::*;
    match error {
        ApplicationClosed(_) | ConnectionClosed(_) | TimedOut | Reset => true,
        // We close a connection that is still served only if it breaks the protocol.
        LocallyClosed => connection.close_reason().is_none(),
        _ => false,
    }
}

/// Answers the query on a stream. Fails if the client violates RFC 9250.
async fn serve_stream(
    mut send: SendStream,
    mut receive: RecvStream,
    asker: &Asker,
    connections: &Connections,
) -> Result<(), ConnectionBroken> {
    let time_limit = connections.limits.tcp_idle;
    let framed = match timeout(time_limit, receive.read_to_end(2 + QUERY_OCTETS_MAX)).await {
        Ok(Ok(framed)) => framed,
        Ok(Err(ReadToEndError::TooLong)) => return Err(ConnectionBroken),
        // The client cancelled the stream, or the connection is gone.
        Ok(Err(ReadToEndError::Read(_))) => return Ok(()),
        Err(_) => {
            let _ = send.reset(NO_ERROR);
            return Ok(());
        }
    };

    let query = message(&framed).ok_or(ConnectionBroken)?;
    let frame = |answer: &[u8]| [&(answer.len() as u16).to_be_bytes()[..], answer].concat();
    let answer = connections
        .answer(query, asker, frame)
        .ok_or(ConnectionBroken)?;

    // If the client has cancelled the stream, or reads too slowly, it gets no answer.
    if let Ok(Ok(())) = timeout(time_limit, send.write_all(&answer)).await {
        let _ = send.finish();
    }

    Ok(())
}

/// The DNS message on a stream: exactly one, preceded by its length, with id 0 (RFC 9250 §4.2,
/// §4.2.1).
fn message(framed: &[u8]) -> Option<&[u8]> {
    let (len, message) = framed.split_first_chunk()?;
    let is_whole = usize::from(u16::from_be_bytes(*len)) == message.len();
    (is_whole && message.starts_with(&[0, 0]) && !asks_for_keepalive(message)).then_some(message)
}

/// Whether the message has the edns-tcp-keepalive option. It is forbidden over QUIC, which has an
/// idle timeout of its own (RFC 9250 §5.5.2).
fn asks_for_keepalive(message: &[u8]) -> bool {
    matches!(Query::read(message), Ok(Query { edns: Some(edns), .. }) if edns.options.keepalive)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use pointsman_io::{Certificate, PemFiles};
    use pointsman_wire::{Name, RecordType, ask};
    use quinn::ClientConfig;
    use quinn::crypto::rustls::QuicClientConfig;
    use rcgen::{CertificateParams, KeyPair};
    use rustls::RootCertStore;
    use tokio::task::LocalSet;

    use super::super::connections::tests::connections;
    use super::*;

    fn framed(message: &[u8]) -> Vec<u8> {
        [&(message.len() as u16).to_be_bytes()[..], message].concat()
    }

    #[test]
    fn takes_one_message_with_id_zero() {
        let query = |id, edns| ask(id, &Name::parse("a.example").unwrap(), RecordType::A, edns);
        let good = framed(&query(0, Some(1232)));
        assert_eq!(message(&good), Some(&good[2..]));
        assert_eq!(message(&framed(&query(1, None))), None);
        assert_eq!(message(&good[..good.len() - 1]), None);
        assert_eq!(message(&[&good[..], b"x"].concat()), None);
        assert_eq!(message(&[0]), None);
    }

    #[test]
    fn keepalive_has_no_place_here() {
        let query = ask(
            0,
            &Name::parse("a.example").unwrap(),
            RecordType::A,
            Some(1232),
        );
        let with = |options: &[u8]| {
            let mut query = query.clone();
            let end = query.len();
            query[end - 1] = options.len() as u8;
            framed(&[&query[..], options].concat())
        };
        assert!(message(&with(&[0, 10, 0, 2, 1, 2])).is_some());
        assert!(message(&with(&[0, 11, 0, 0])).is_none());
        assert!(message(&with(&[0, 12, 0, 1, 0, 0, 11, 0, 0])).is_none());
    }

    /// A socket, a certificate for `localhost`, and a client that trusts it.
    fn place() -> (UdpSocket, Secure, Endpoint) {
        static PLACES: AtomicUsize = AtomicUsize::new(0);
        let nth = PLACES.fetch_add(1, Ordering::Relaxed);
        let directory =
            std::env::temp_dir().join(format!("pointsman-quic-{}-{nth}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let files = PemFiles {
            certificate: directory.join("pem"),
            key: directory.join("key"),
        };
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(&files.certificate, certificate.pem()).unwrap();
        std::fs::write(&files.key, key.serialize_pem()).unwrap();
        let secure = Secure::new(Certificate::open(files).unwrap());
        std::fs::remove_dir_all(directory).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).unwrap();
        let provider = Arc::new(pointsman_io::crypto_provider());
        let trust = rustls::ClientConfig::builder_with_provider(provider);
        let trust = trust
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap();
        let mut trust = trust.with_root_certificates(roots).with_no_client_auth();
        trust.alpn_protocols = vec![b"doq".to_vec()];
        let mut client = Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
        client.set_default_client_config(ClientConfig::new(Arc::new(
            QuicClientConfig::try_from(trust).unwrap(),
        )));
        (UdpSocket::bind("127.0.0.1:0").unwrap(), secure, client)
    }

    /// Until `free` is cancelled another process reads the socket, and the packets belong to its
    /// connections.
    #[tokio::test]
    async fn the_socket_is_not_read_before_it_is_free() {
        let (socket, secure, client) = place();
        let free = CancellationToken::new();
        let reads = socket.try_clone().unwrap();
        let serving = async {
            tokio::task::spawn_local(keep(
                reads,
                Some(free.clone()),
                connections(),
                secure,
                TaskTracker::new(),
            ));
            let connecting = client
                .connect(socket.local_addr().unwrap(), "localhost")
                .unwrap();
            sleep(Duration::from_millis(50)).await;
            socket.set_nonblocking(true).unwrap();
            assert!(
                socket.peek(&mut [0; 2000]).is_ok(),
                "the first packet still waits"
            );
            free.cancel();
            connecting.await.unwrap();
        };

        LocalSet::new().run_until(serving).await;
    }

    /// The ending process may already have read the client's first packet.
    #[tokio::test]
    async fn a_client_during_shutdown_is_served_by_the_successor() {
        let (socket, secure, client) = place();
        let keep = |connections: &Rc<Connections>| {
            let socket = socket.try_clone().unwrap();
            let connections = Rc::clone(connections);
            tokio::task::spawn_local(keep(
                socket,
                None,
                connections,
                secure.clone(),
                TaskTracker::new(),
            ))
        };

        let serving = async {
            let ending = connections();
            let successor = connections();
            let ends = keep(&ending);
            ending.stop.cancel();
            let connecting = client
                .connect(socket.local_addr().unwrap(), "localhost")
                .unwrap();
            sleep(Duration::from_millis(50)).await;
            ending.closing.cancel();
            ends.await.unwrap();
            keep(&successor);
            let connection = connecting.await.unwrap();
            assert!(
                timeout(Duration::from_millis(100), connection.closed())
                    .await
                    .is_err()
            );
        };

        LocalSet::new().run_until(serving).await;
    }
}
