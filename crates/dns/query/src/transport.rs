//! The origin of a query, its transport, and the size limits of UDP.

use std::net::IpAddr;

use super::counts::Counter;

/// Where a query came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asker {
    /// The client's address.
    pub client: IpAddr,
    /// The transport that the query came over.
    pub transport: Transport,
}

/// The transport of a message. It determines how long the answer may be, and whether third parties
/// can read it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    /// UDP: one datagram per message.
    Udp,
    /// TCP: a stream, in which each message is preceded by its length (RFC 7766).
    Tcp,
    /// DNS over TLS, with messages as over TCP (RFC 7858).
    Tls,
    /// DNS over HTTPS: one HTTP request per query (RFC 8484).
    Https,
    /// DNS over QUIC: one stream per query (RFC 9250).
    Quic,
}

impl Transport {
    /// Whether the messages are unreadable for third parties. Only then does it help to hide their
    /// length by padding (RFC 7830).
    pub fn is_encrypted(self) -> bool {
        matches!(self, Self::Tls | Self::Https | Self::Quic)
    }

    /// Whether the transport proves the client's address, so that it cannot be forged.
    pub(crate) fn is_connected(self) -> bool {
        self != Self::Udp
    }

    /// The counter for messages over this transport.
    #[inline]
    pub fn counter(self) -> Counter {
        match self {
            Self::Udp => Counter::Udp,
            Self::Tcp => Counter::Tcp,
            Self::Tls => Counter::Tls,
            Self::Https => Counter::Https,
            Self::Quic => Counter::Quic,
        }
    }
}

/// Largest UDP message that we send or accept. It crosses every IPv6 path without being fragmented
/// (RFC 9715 §3, DNS flag day 2020).
pub const UDP_PAYLOAD: u16 = 1232;

/// Largest UDP message without EDNS (RFC 1035 §2.3.4).
pub(crate) const PLAIN_UDP_PAYLOAD: u16 = 512;
