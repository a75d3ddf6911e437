//! IPv6 addresses that contain the IPv4 address of a client: the IPv4 address locates the client.
//!
//! A database knows no more about a 6to4 or NAT64 address than about the embedded IPv4 address. All
//! of these embeddings work for a shortened address, too: the leading bits decide, and the rest is
//! taken as zeros, as with any client subnet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::runs::Runs;

/// A range of IPv6 addresses with an IPv4 address inside.
pub(super) struct Embedding {
    /// The first address of the range.
    pub(super) first: u128,
    /// The length of the range's prefix.
    pub(super) len: u8,
    /// Number of bits before the IPv4 address.
    pub(super) skip: u8,
    /// The IPv4 address is written with all its bits inverted.
    pub(super) inverted: bool,
}

/// All embeddings. IPv4-mapped addresses are turned into IPv4 before they come here
/// ([`pointsman_base::Prefix`]); they are listed so that the scope of no other network covers them.
pub(super) const EMBEDDINGS: [Embedding; 4] = [
    // IPv4-mapped, RFC 4291 §2.5.5.2.
    Embedding {
        first: 0xffff << 32,
        len: 96,
        skip: 96,
        inverted: false,
    },
    // NAT64 and SIIT-DC, RFC 6052 §2.1: in SIIT-DC (RFC 7755) it is the client's address.
    Embedding {
        first: 0x64_ff9b << 96,
        len: 96,
        skip: 96,
        inverted: false,
    },
    // Teredo, RFC 4380 §4: the client's address comes after the server's address, flags and port,
    // and is inverted. Databases alias the range by the bits after the prefix, which are the
    // server's address.
    Embedding {
        first: 0x2001_0000 << 96,
        len: 32,
        skip: 96,
        inverted: true,
    },
    // 6to4, RFC 3056 §2.
    Embedding {
        first: 0x2002 << 112,
        len: 16,
        skip: 16,
        inverted: false,
    },
];

impl Embedding {
    /// The last address of the range.
    pub(super) fn last(&self) -> u128 {
        self.first | (u128::MAX >> self.len)
    }

    /// The IPv4 address inside an address of this range.
    pub(super) fn inner(&self, address: u128) -> u32 {
        let bits = (address >> (96 - self.skip)) as u32;
        if self.inverted { !bits } else { bits }
    }
}

/// The embedding of each IPv6 address, counted from 1; 0 outside of all embeddings.
pub(super) fn embedding_runs() -> Runs<u128> {
    let ranges = EMBEDDINGS
        .iter()
        .zip(1..)
        .map(|(range, number)| (range.first, range.last(), number));
    let mut ranges: Vec<_> = ranges.collect();
    ranges.sort_unstable();
    Runs::nest(ranges.into_iter())
}

/// The IPv4 address in an IPv6 address, if there is one.
pub(super) fn embedded(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let address = address.to_bits();
    let embedding = EMBEDDINGS
        .iter()
        .find(|range| (range.first..=range.last()).contains(&address))?;
    Some(Ipv4Addr::from_bits(embedding.inner(address)))
}

/// The address that locates a client: the IPv4 address inside an IPv6 address, or else the address
/// itself.
pub fn without_embedding(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(v6) => embedded(v6).map_or(address, IpAddr::V4),
        IpAddr::V4(_) => address,
    }
}
