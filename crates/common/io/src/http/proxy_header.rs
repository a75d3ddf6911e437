//! The header of the PROXY protocol, which a server behind a load balancer may require.

use std::net::{IpAddr, SocketAddr};

use pointsman_config::{HostPort, ProxyVersion};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::{Contact, Failure, failure};

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Version 2, and the command PROXY.
const COMMAND: u8 = 0x21;
const TCP_OVER_IPV4: u8 = 0x11;
const TCP_OVER_IPV6: u8 = 0x21;

/// Sends the connection's own addresses, so that the server sees this site as the client.
pub(super) async fn send(
    contact: &Contact,
    stream: &mut TcpStream,
    to: &HostPort,
    version: ProxyVersion,
) -> Result<(), Failure> {
    let sent = contact.bound(async {
        let header = header(version, stream.local_addr()?, stream.peer_addr()?);
        stream.write_all(&header).await
    });
    sent.await?
        .map_err(|error| failure::of_talk(&error, to, false))
}

/// Both addresses are of one socket, and so of one family.
fn header(version: ProxyVersion, from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    if version == ProxyVersion::V1 {
        let family = if from.is_ipv4() { "TCP4" } else { "TCP6" };
        let addresses = format!("{} {} {} {}", from.ip(), to.ip(), from.port(), to.port());
        return format!("PROXY {family} {addresses}\r\n").into_bytes();
    }

    let mut addresses = Vec::new();
    for address in [from, to] {
        match address.ip() {
            IpAddr::V4(ip) => addresses.extend(ip.octets()),
            IpAddr::V6(ip) => addresses.extend(ip.octets()),
        }
    }
    addresses.extend(from.port().to_be_bytes());
    addresses.extend(to.port().to_be_bytes());

    let family = if from.is_ipv4() {
        TCP_OVER_IPV4
    } else {
        TCP_OVER_IPV6
    };
    let length = (addresses.len() as u16).to_be_bytes();
    [SIGNATURE, &[COMMAND, family], &length, &addresses].concat()
}
