//! Free ports on loopback.

use std::net::{TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::{Mutex, PoisonError};

/// Below the range from which the kernel picks ports for outgoing connections, one of which could
/// otherwise take the port before its server starts.
const RANGE: std::ops::Range<u16> = 12_000..32_000;

/// A port that nobody listens on and that no other running test has been given. The reservation is
/// an abstract Unix socket named after the port, which lasts as long as this process.
pub fn free() -> u16 {
    static TAKEN: Mutex<Vec<UnixListener>> = Mutex::new(Vec::new());
    for _ in 0..1000 {
        let port = fastrand::u16(RANGE);
        let name = SocketAddr::from_abstract_name(format!("pointsman-test-port-{port}")).unwrap();
        let Ok(taken) = UnixListener::bind_addr(&name) else {
            continue;
        };

        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            TAKEN
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(taken);
            return port;
        }
    }

    panic!("no free port");
}

/// A port that is free for UDP and for TCP.
pub fn free_for_both() -> u16 {
    let mut candidates = std::iter::repeat_with(free).take(100);
    candidates
        .find(|port| UdpSocket::bind(("127.0.0.1", *port)).is_ok())
        .expect("a free port")
}
