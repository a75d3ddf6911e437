//! The query with which the daemon tests its own UDP sockets.
//!
//! The thread that receives it replies directly, so that it is not counted, copied to dnstap or
//! rate-limited. The query is the same in every process, because two processes read the sockets
//! during an upgrade.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

/// `self.pointsman. CH TXT`.
const QUERY: &[u8] = b"pm\0\0\0\x01\0\0\0\0\0\0\x04self\x09pointsman\0\0\x10\0\x03";
/// The octet of the header that has the flag QR, and that flag.
const RESPONSE: (usize, u8) = (2, 0x80);
/// Attempts are counted instead of time, so that a process that was suspended does not blame its
/// sockets.
const ATTEMPTS: usize = 4;
const ATTEMPT_WAIT: Duration = Duration::from_millis(150);

#[inline]
pub(super) fn is_self_query(query: &[u8], client: IpAddr) -> bool {
    query == QUERY && client.to_canonical().is_loopback()
}

#[cold]
pub(super) fn reply(out: &mut [u8]) -> Option<usize> {
    out.get_mut(..QUERY.len())?.copy_from_slice(QUERY);
    *out.get_mut(RESPONSE.0)? |= RESPONSE.1;
    Some(QUERY.len())
}

/// Queries the UDP socket that is bound to this address. Blocks for up to 600 ms. A socket that
/// cannot be tested passes, for example if the process has no descriptor left.
///
/// # Errors
/// No reply has come.
pub fn query_own_socket(bound: SocketAddr) -> io::Result<()> {
    let loopback: IpAddr = match bound {
        SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        SocketAddr::V6(bound) if bound.scope_id() == 0 => Ipv6Addr::LOCALHOST.into(),
        // A link-local address cannot be reached from the loopback address.
        SocketAddr::V6(_) => return Ok(()),
    };
    let server = if bound.ip().is_unspecified() {
        SocketAddr::new(loopback, bound.port())
    } else {
        bound
    };

    // From the loopback address, the query cannot reach another site that has the same anycast
    // address.
    let Ok(socket) = UdpSocket::bind((loopback, 0)) else {
        return Ok(());
    };

    socket.set_read_timeout(Some(ATTEMPT_WAIT))?;
    let mut failure = io::Error::from(ErrorKind::TimedOut);
    for _ in 0..ATTEMPTS {
        let sent = socket.connect(server).and_then(|()| socket.send(QUERY));
        match sent.and_then(|_| socket.recv(&mut [0; 512])) {
            Ok(_) => return Ok(()),
            Err(why) if why.kind() == ErrorKind::WouldBlock => {}
            Err(why) => {
                failure = why;
                thread::sleep(ATTEMPT_WAIT);
            }
        }
    }

    Err(failure)
}
