//! Listeners, their certificate, and the limits of the DNS server.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::{Prefix, SourceSpan};

/// Where to listen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listen {
    /// DNS, on UDP and TCP both.
    pub dns: Vec<SocketAddr>,
    /// DNS over TLS (RFC 7858).
    pub tls: Vec<SocketAddr>,
    /// DNS over HTTPS (RFC 8484).
    pub https: Vec<SocketAddr>,
    /// DNS over QUIC (RFC 9250).
    pub quic: Vec<SocketAddr>,
    /// TCP listeners behind load balancers.
    pub proxy: Vec<Balanced>,
    /// HTTP: status, metrics and health for everybody, and reports from targets and Alertmanagers
    /// with a token.
    pub http: Option<SocketAddr>,
    /// HTTPS: everything that the control socket offers, for callers with a credential.
    pub api: Option<SocketAddr>,
    /// HTTP: which regions serve the published services, for everybody.
    pub serving: Option<SocketAddr>,
    /// The same over HAProxy's agent check protocol.
    pub agent_check: Option<SocketAddr>,
    /// The Unix socket that takes an operator's commands.
    pub control: PathBuf,
}

impl Listen {
    /// Most concurrent connections on each of `serving` and `agent_check`.
    pub const POLLERS_MAX: usize = 1024;
}

/// A listener for load balancers only, which first say for which client they connect (PROXY
/// protocol, version 2).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Balanced {
    /// Where to listen, on TCP.
    pub address: SocketAddr,
    /// The networks of the load balancers. Any other client is disconnected: it could claim to be
    /// anybody.
    pub from: Vec<Prefix>,
    /// What is spoken after the PROXY header.
    pub carries: Carries,
}

/// What is spoken on a connection from a load balancer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Carries {
    /// DNS over TCP (RFC 7766).
    #[default]
    Dns,
    /// DNS over TLS (RFC 7858).
    Tls,
    /// DNS over HTTPS (RFC 8484).
    Https,
}

/// The certificate that this server shows, and its key, as PEM files.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The chain, the server's own certificate first.
    pub certificate: PathBuf,
    /// Where the configuration names it.
    pub certificate_place: SourceSpan,
    /// The file of its private key.
    pub key: PathBuf,
    /// Where the configuration names it.
    pub key_place: SourceSpan,
}

/// Limits of the DNS server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsLimits {
    /// Threads that answer UDP, each with a socket of its own per address.
    pub udp_threads: usize,
    /// TCP connections open at once, over all clients. Those over TLS, HTTPS and QUIC together have
    /// a second limit of the same size.
    pub tcp_connections_max: usize,
    /// TCP connections open at once from one IPv4 address or IPv6 /64.
    pub tcp_connections_per_client_max: usize,
    /// An idle TCP connection is closed after this long (RFC 7766 §6.2.3).
    pub tcp_idle: Duration,
    /// DNS opens after this long at the latest, even if the first round of checks is not over.
    pub open_after: Duration,
}
