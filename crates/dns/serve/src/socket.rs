//! The sockets that queries arrive on: bound here, or passed in by systemd or by a running daemon.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use pointsman_base::Prefix;
use pointsman_config::Carries;
use pointsman_io::Certificate;
use socket2::{Domain, Protocol, Socket, Type};
use tokio_util::sync::CancellationToken;

use super::listener::StreamListener;
use super::mmsg::{enable_packet_info, ignore_path_mtu};
use super::udp::WAKE;

/// Kernel buffer for queries that wait while all threads are busy, as far as `net.core.rmem_max`
/// allows.
const QUEUE_OCTETS: usize = 4 << 20;
/// Length of the queue of connections that wait to be accepted.
const BACKLOG: i32 = 1024;
/// With port 0, how many ports are tried to find one that is free for both UDP and TCP.
const PORTS_TRIED: usize = 16;

/// All sockets of the DNS server.
#[derive(Debug, Default)]
pub struct Sockets {
    pub(super) udp: Vec<Udp>,
    pub(super) listeners: Vec<StreamListener>,
    pub(super) quic: Vec<UdpSocket>,
    pub(super) quic_free: Option<CancellationToken>,
    pub(super) certificate: Option<Arc<Certificate>>,
}

#[derive(Debug)]
pub(super) struct Udp {
    pub(super) socket: UdpSocket,
    /// Bound to all addresses, so that the kernel has to say which one a query was sent to.
    pub(super) has_packet_info: bool,
}

/// A socket could not be set up.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} ({transport}): {error}{}", hint(error, *address))]
pub struct BindError {
    address: SocketAddr,
    transport: &'static str,
    error: io::Error,
}

impl Sockets {
    /// Binds UDP and TCP sockets to each address. For UDP there is one socket per thread, and the
    /// kernel distributes clients among them. Port 0 selects a port that is free for both.
    ///
    /// # Errors
    /// Names the address and, where known, what to do about it.
    pub fn bind(addresses: &[SocketAddr], udp_threads: usize) -> Result<Self, BindError> {
        let mut sockets = Self::default();
        for address in addresses {
            let mut tried = 1;
            loop {
                match bind_both(*address, udp_threads) {
                    Ok((udp, tcp)) => {
                        sockets.udp.extend(udp);
                        sockets.listeners.push(plain(tcp));
                        break;
                    }
                    Err(BindError {
                        transport: "UDP",
                        error,
                        ..
                    }) if address.port() == 0
                        && error.kind() == io::ErrorKind::AddrInUse
                        && tried < PORTS_TRIED =>
                    {
                        tried += 1;
                    }
                    Err(error) => return Err(error),
                }
            }
        }

        Ok(sockets)
    }

    /// Takes over sockets that are already bound, by systemd or by the daemon that this one
    /// replaces. They stay bound after we close our copies. `udp` groups the sockets by address.
    /// Each socket gets at least one thread; if a group has fewer sockets than there are threads,
    /// several threads share a socket.
    ///
    /// # Errors
    /// A socket is of the wrong kind, or an option cannot be set.
    pub fn adopt(
        udp: Vec<Vec<UdpSocket>>,
        tcp: Vec<TcpListener>,
        udp_threads: usize,
    ) -> Result<Self, BindError> {
        let mut sockets = Self::default();
        for group in udp {
            let threads = udp_threads.max(group.len());
            for socket in group.iter().cycle().take(threads) {
                let address = socket.local_addr().map_err(|error| unbound("UDP", error))?;
                let wrong = |error| BindError {
                    address,
                    transport: "UDP",
                    error,
                };
                let socket = Socket::from(socket.try_clone().map_err(wrong)?);
                sockets
                    .udp
                    .push(prepare_udp(socket, address).map_err(wrong)?);
            }
        }

        for socket in tcp {
            let address = socket.local_addr().map_err(|error| unbound("TCP", error))?;
            let wrong = |error| BindError {
                address,
                transport: "TCP",
                error,
            };
            socket.set_nonblocking(true).map_err(wrong)?;
            sockets.listeners.push(plain(socket));
        }

        Ok(sockets)
    }

    /// Adds a listening socket: `passed` if given, otherwise a new one bound to `address`. With
    /// `balancers`, only these load balancers may connect to it; without, any client may.
    ///
    /// # Errors
    /// Names the address and, where known, what to do about it.
    pub fn add_listener(
        &mut self,
        address: SocketAddr,
        carries: Carries,
        balancers: Option<&[Prefix]>,
        passed: Option<TcpListener>,
    ) -> Result<(), BindError> {
        let transport = match carries {
            Carries::Dns => "TCP",
            Carries::Tls => "TLS",
            Carries::Https => "HTTPS",
        };
        let wrong = |error| BindError {
            address,
            transport,
            error,
        };
        let listener = match passed {
            None => bind_tcp(address).map_err(wrong)?,
            Some(listener) => {
                listener.set_nonblocking(true).map_err(wrong)?;
                listener
            }
        };

        self.listeners.push(StreamListener {
            listener,
            carries,
            balancers: balancers.map(Arc::from),
        });
        Ok(())
    }

    /// Adds a QUIC socket: `passed` if given, otherwise a new one bound to `address`.
    ///
    /// # Errors
    /// Names the address and, where known, what to do about it.
    pub fn add_quic(
        &mut self,
        address: SocketAddr,
        passed: Option<UdpSocket>,
    ) -> Result<(), BindError> {
        let wrong = |error| BindError {
            address,
            transport: "QUIC",
            error,
        };
        self.quic.push(match passed {
            None => bind_quic(address).map_err(wrong)?,
            Some(socket) => socket,
        });
        Ok(())
    }

    /// Leaves the QUIC sockets unread until the returned token is cancelled. If two processes read
    /// the same socket, each takes packets that belong to the other's connections.
    pub fn hold_quic(&mut self) -> CancellationToken {
        self.quic_free.get_or_insert_default().clone()
    }

    /// Sets the certificate for TLS, HTTPS and QUIC.
    pub fn set_certificate(&mut self, certificate: Arc<Certificate>) {
        self.certificate = Some(certificate);
    }

    /// Merges two groups of sockets, such as those from systemd and those that the configuration
    /// names.
    pub fn and(mut self, others: Self) -> Self {
        self.udp.extend(others.udp);
        self.listeners.extend(others.listeners);
        self.quic.extend(others.quic);
        self.quic_free = self.quic_free.or(others.quic_free);
        self.certificate = self.certificate.or(others.certificate);
        self
    }

    /// Addresses that UDP is served on, each once.
    pub fn udp_addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<_> = self
            .udp
            .iter()
            .filter_map(|udp| udp.socket.local_addr().ok())
            .collect();
        addresses.dedup();
        addresses
    }

    /// Addresses that TCP is served on for clients that connect directly.
    pub fn tcp_addresses(&self) -> Vec<SocketAddr> {
        self.addresses(Carries::Dns, false)
    }

    /// Addresses of the listeners for this protocol: those for load balancers if `proxied`,
    /// otherwise those for clients that connect directly.
    pub fn addresses(&self, carries: Carries, proxied: bool) -> Vec<SocketAddr> {
        let listeners = self.listeners.iter();
        let listeners = listeners
            .filter(|entry| entry.carries == carries && entry.balancers.is_some() == proxied);
        listeners
            .filter_map(|entry| entry.listener.local_addr().ok())
            .collect()
    }

    /// Addresses that QUIC is served on.
    pub fn quic_addresses(&self) -> Vec<SocketAddr> {
        self.quic
            .iter()
            .filter_map(|socket| socket.local_addr().ok())
            .collect()
    }

    /// The TLS server certificate.
    pub fn certificate(&self) -> Option<&Arc<Certificate>> {
        self.certificate.as_ref()
    }

    /// A copy of one of the UDP sockets.
    pub fn udp_socket(&self, nth: usize) -> Option<UdpSocket> {
        self.udp.get(nth)?.socket.try_clone().ok()
    }

    /// Copies of all sockets, to pass to the daemon that takes over.
    ///
    /// # Errors
    /// Those of dup(2).
    pub fn descriptors(&self) -> io::Result<Vec<OwnedFd>> {
        let udp = self.udp.iter().map(|udp| udp.socket.as_fd());
        let quic = self.quic.iter().map(UdpSocket::as_fd);
        let listeners = self.listeners.iter().map(|entry| entry.listener.as_fd());
        udp.chain(quic)
            .chain(listeners)
            .map(|socket| socket.try_clone_to_owned())
            .collect()
    }
}

fn bind_both(
    address: SocketAddr,
    udp_threads: usize,
) -> Result<(Vec<Udp>, TcpListener), BindError> {
    // TCP first: unlike UDP ports, its port is not shared, so that a second daemon on the same
    // address fails here.
    let tcp = bind_tcp(address).map_err(|error| BindError {
        address,
        transport: "TCP",
        error,
    })?;
    let address = tcp.local_addr().map_err(|error| BindError {
        address,
        transport: "TCP",
        error,
    })?;
    let udp = (0..udp_threads.max(1))
        .map(|_| bind_udp(address))
        .collect::<io::Result<_>>();
    Ok((
        udp.map_err(|error| BindError {
            address,
            transport: "UDP",
            error,
        })?,
        tcp,
    ))
}

/// Whether no interface has this address at the moment.
pub fn is_missing_address(mut address: SocketAddr) -> bool {
    address.set_port(0);
    UdpSocket::bind(address).is_err_and(|why| why.kind() == io::ErrorKind::AddrNotAvailable)
}

/// A missing address is bound too. Its socket begins to work when an interface gets the address.
fn bind(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    match socket.bind(&address.into()) {
        Err(why) if why.kind() == io::ErrorKind::AddrNotAvailable => {
            // This option applies to IPv6 too.
            socket.set_freebind_v4(true)?;
            socket.bind(&address.into())
        }
        bound => bound,
    }
}

/// Opens a non-blocking listener, even on an address that is [missing](is_missing_address).
///
/// # Errors
/// Those of bind(2).
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;

    // Allows a restart while old connections still linger in the kernel.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }

    bind(&socket, address)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn plain(listener: TcpListener) -> StreamListener {
    StreamListener {
        listener,
        carries: Carries::Dns,
        balancers: None,
    }
}

/// Binds one socket for all clients. With one per thread, a QUIC connection whose client changes
/// its address (RFC 9000 §9) could end up on another thread's socket.
fn bind_quic(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }

    // The kernel may grant less than this; smaller buffers are no reason not to serve.
    let _ = socket.set_recv_buffer_size(QUEUE_OCTETS);
    let _ = socket.set_send_buffer_size(QUEUE_OCTETS);
    bind(&socket, address)?;
    Ok(socket.into())
}

fn bind_udp(address: SocketAddr) -> io::Result<Udp> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    socket.set_reuse_port(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }

    let udp = prepare_udp(socket, address)?;
    bind(&socket2::SockRef::from(&udp.socket), address)?;
    Ok(udp)
}

fn prepare_udp(socket: Socket, address: SocketAddr) -> io::Result<Udp> {
    // The kernel may grant less than this; smaller buffers are no reason not to serve.
    let _ = socket.set_recv_buffer_size(QUEUE_OCTETS);
    let _ = socket.set_send_buffer_size(QUEUE_OCTETS);
    socket.set_nonblocking(false)?;
    socket.set_read_timeout(Some(WAKE))?;
    ignore_path_mtu(&socket, address.is_ipv6())?;
    let has_packet_info = address.ip().is_unspecified();
    if has_packet_info {
        enable_packet_info(&socket, address.is_ipv6())?;
    }

    Ok(Udp {
        socket: socket.into(),
        has_packet_info,
    })
}

fn unbound(transport: &'static str, error: io::Error) -> BindError {
    BindError {
        address: SocketAddr::new(IpAddr::from([0, 0, 0, 0]), 0),
        transport,
        error,
    }
}

/// A hint on how to fix the error; empty if there is none.
fn hint(error: &io::Error, address: SocketAddr) -> String {
    let port = address.port();
    let hint: &dyn fmt::Display = match error.kind() {
        io::ErrorKind::AddrInUse => &format_args!(
            "another process uses this address; `ss -lnup sport = :{port}` and `ss -lntp sport = \
             :{port}` show which"
        ),
        io::ErrorKind::PermissionDenied => {
            &"ports below 1024 require a capability; in the systemd unit: \
              AmbientCapabilities=CAP_NET_BIND_SERVICE"
        }
        _ => return String::new(),
    };

    format!("; {hint}")
}
