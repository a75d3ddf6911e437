//! Listening sockets opened by another process: by systemd (socket activation, sd_listen_fds(3)),
//! or by the daemon that this process takes over from.
//!
//! With systemd's sockets the unit needs no capabilities, and the port stays open during a restart.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::LazyLock;

use socket2::{SockRef, Type};

/// The environment variable that tells a successor about a socket unit.
pub(super) const OF_SYSTEMD: &str = "POINTSMAN_SOCKET_UNIT";

static HAS_SOCKET_UNIT: LazyLock<bool> = LazyLock::new(|| {
    ["LISTEN_FDS", OF_SYSTEMD]
        .iter()
        .any(|name| std::env::var_os(name).is_some())
});

/// The sockets that were passed in.
#[derive(Debug, Default)]
pub struct PassedSockets {
    udp: Vec<UdpSocket>,
    tcp: Vec<TcpListener>,
}

impl PassedSockets {
    /// Takes the sockets that systemd passed. Call it once per process.
    ///
    /// # Errors
    /// One of them is neither a UDP socket nor a TCP listener.
    pub fn take() -> Result<Self, String> {
        // The next call removes the variable.
        LazyLock::force(&HAS_SOCKET_UNIT);
        let mut fds = listenfd::ListenFd::from_env();
        let mut passed = Self::default();
        for position in 0..fds.len() {
            if let Ok(Some(socket)) = fds.take_udp_socket(position) {
                passed.udp.push(socket);
            } else if let Ok(Some(listener)) = fds.take_tcp_listener(position) {
                passed.tcp.push(listener);
            } else {
                return Err(format!(
                    "socket {position} passed by systemd is neither UDP nor TCP; \
                     use ListenDatagram= and ListenStream= with an address and a port"
                ));
            }
        }

        Ok(passed)
    }

    /// Sorts the sockets that a previous daemon hands over.
    ///
    /// # Errors
    /// One of them is neither a UDP nor a TCP socket.
    pub fn of(sockets: Vec<OwnedFd>) -> Result<Self, String> {
        let mut passed = Self::default();
        for socket in sockets {
            match SockRef::from(&socket).r#type() {
                Ok(Type::DGRAM) => passed.udp.push(socket.into()),
                Ok(Type::STREAM) => passed.tcp.push(socket.into()),
                other => {
                    return Err(format!(
                        "a descriptor that was handed over is neither a UDP nor a TCP socket: \
                         {other:?}"
                    ));
                }
            }
        }

        Ok(passed)
    }

    /// The UDP sockets bound to an address: one from systemd, or one per thread from a previous
    /// daemon; empty if none was passed.
    pub fn udp(&mut self, address: SocketAddr) -> Vec<UdpSocket> {
        self.udp
            .extract_if(.., |socket| {
                socket.local_addr().is_ok_and(|bound| bound == address)
            })
            .collect()
    }

    /// The TCP listener bound to an address, if one was passed.
    pub fn tcp(&mut self, address: SocketAddr) -> Option<TcpListener> {
        let fits =
            |listener: &TcpListener| listener.local_addr().is_ok_and(|bound| bound == address);
        self.tcp
            .iter()
            .position(fits)
            .map(|position| self.tcp.swap_remove(position))
    }

    /// Whether a socket unit has opened sockets for this process or a predecessor.
    pub fn are_of_systemd() -> bool {
        *HAS_SOCKET_UNIT
    }

    /// Addresses of the sockets that were not taken, because the configuration does not list them.
    pub fn left_over(&self) -> Vec<SocketAddr> {
        let udp = self
            .udp
            .iter()
            .filter_map(|socket| socket.local_addr().ok());
        let tcp = self
            .tcp
            .iter()
            .filter_map(|listener| listener.local_addr().ok());
        udp.chain(tcp).collect()
    }
}
