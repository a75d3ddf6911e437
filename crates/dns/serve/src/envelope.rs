//! What the kernel passes with a datagram, as octets: the sender's address, and control messages
//! (cmsg(3)).

use std::mem::{offset_of, size_of};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Size of `struct sockaddr_in6`, the longest address that we handle.
pub(super) const NAME_OCTETS: usize = size_of::<libc::sockaddr_in6>();
/// Offset of a control message's data: after its header, whose size is already aligned (cmsg(3)).
const CONTROL_DATA: usize = size_of::<libc::cmsghdr>();
/// Room for the one control message that we ask the kernel for, with some to spare.
pub(super) const RECEIVED_OCTETS: usize = 64;
/// Size of the control message that holds the segment length, a u16.
const SEGMENT_OCTETS: usize =
    (CONTROL_DATA + size_of::<u16>()).next_multiple_of(size_of::<usize>());
/// Room for both control messages.
pub(super) const CONTROL_OCTETS: usize = RECEIVED_OCTETS + SEGMENT_OCTETS;

/// The sender's port, in network byte order. Both address families have it in the same place.
#[inline]
pub(super) fn port(name: &[u8; NAME_OCTETS]) -> u16 {
    u16::from_ne_bytes([name[2], name[3]])
}

/// The sender's address; `None` for port 0 and for unknown address families.
#[inline]
pub(super) fn client(name: &[u8; NAME_OCTETS]) -> Option<IpAddr> {
    // The family is in host byte order, port and address are in network order.
    let [f0, f1, p0, p1, a, b, c, d, ..] = *name;
    if (p0, p1) == (0, 0) {
        return None;
    }

    match libc::c_int::from(u16::from_ne_bytes([f0, f1])) {
        libc::AF_INET => Some(Ipv4Addr::new(a, b, c, d).into()),
        libc::AF_INET6 => {
            let address = name
                .get(offset_of!(libc::sockaddr_in6, sin6_addr)..)?
                .first_chunk::<16>()?;
            Some(Ipv6Addr::from(*address).into())
        }
        _ => None,
    }
}

/// Turns the control message that says which local address a query was sent to into the one that
/// sets a reply's source address. Returns its length, 0 if there is none.
///
/// The interface is cleared, so that routing chooses it: a reply need not leave where the query
/// came in. Link-local addresses keep theirs, because they mean nothing without it.
pub(super) fn from_destination(control: &mut [u8; CONTROL_OCTETS], len: usize) -> usize {
    if len < CONTROL_DATA {
        return 0;
    }

    let int_at = |at: usize| {
        control
            .get(at..)
            .and_then(|rest| rest.first_chunk())
            .map(|int| libc::c_int::from_ne_bytes(*int))
    };
    let level = int_at(offset_of!(libc::cmsghdr, cmsg_level));
    let kind = int_at(offset_of!(libc::cmsghdr, cmsg_type));
    let data = &mut control[CONTROL_DATA..];
    match (level, kind) {
        (Some(libc::IPPROTO_IP), Some(libc::IP_PKTINFO)) => {
            // struct in_pktinfo: interface, local address, destination in the header (ip(7)). The
            // reply is sent from the local address, which differs from the destination only for
            // broadcasts.
            const INTERFACE: usize = offset_of!(libc::in_pktinfo, ipi_ifindex);
            data[INTERFACE..INTERFACE + 4].fill(0);
            len
        }
        (Some(libc::IPPROTO_IPV6), Some(libc::IPV6_PKTINFO)) => {
            // struct in6_pktinfo: local address, interface (RFC 3542 §6.2).
            const INTERFACE: usize = offset_of!(libc::in6_pktinfo, ipi6_ifindex);
            let link_local = data[0] == 0xfe && data[1] & 0xc0 == 0x80;
            if !link_local {
                data[INTERFACE..INTERFACE + 4].fill(0);
            }
            len
        }
        _ => 0,
    }
}

/// Appends the control message that has the kernel split the data into segments of this length
/// (udp(7)). Returns the new total length. There is always room: the kernel may fill only the first
/// `RECEIVED_OCTETS` octets.
pub(super) fn add_segment(control: &mut [u8; CONTROL_OCTETS], len: usize, segment: u16) -> usize {
    let start = len
        .min(RECEIVED_OCTETS)
        .next_multiple_of(size_of::<usize>());
    let message = &mut control[start..start + SEGMENT_OCTETS];
    message.fill(0);
    let mut put = |at: usize, octets: &[u8]| message[at..at + octets.len()].copy_from_slice(octets);
    put(0, &(CONTROL_DATA + size_of::<u16>()).to_ne_bytes());
    put(
        offset_of!(libc::cmsghdr, cmsg_level),
        &libc::SOL_UDP.to_ne_bytes(),
    );
    put(
        offset_of!(libc::cmsghdr, cmsg_type),
        &libc::UDP_SEGMENT.to_ne_bytes(),
    );
    put(CONTROL_DATA, &segment.to_ne_bytes());
    start + SEGMENT_OCTETS
}
