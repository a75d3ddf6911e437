//! Client-facing DNS options: server identity, cookies and rate limits. A reload can change all of
//! them.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::{Prefix, SecretRef, SourceSpan};

/// The longest text, in octets, that a server may give as its identity: every reply has room for
/// it.
pub(crate) const IDENTITY_OCTETS_MAX: usize = 64;
/// Cookie secrets in use at once: the previous, the current and the next one.
pub(crate) const COOKIE_SECRETS_MAX: usize = 3;
/// Networks that may be exempt from the rate limit. They are searched one by one.
pub(crate) const EXEMPT_MAX: usize = 256;

/// DNS options that concern clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DnsOptions {
    /// The server's identity for queries that ask for it with the NSID option (RFC 5001). Not sent
    /// by default.
    pub nsid: Option<String>,
    /// The server's identity for queries in the class CHAOS.
    pub chaos: Chaos,
    /// DNS cookies.
    pub cookies: Cookies,
    /// The longest answer, in octets, that a client without a valid cookie gets over UDP. A longer
    /// one is truncated, so that the client retries over TCP.
    pub unverified_udp_max: Option<u16>,
    /// Response rate limiting. Off by default: the clients of a traffic manager are few large
    /// resolvers, which a limit that fits other servers would hit first.
    pub rate_limit: Option<RateLimit>,
    /// Signatures that each thread may make in a second for names that do not exist or that
    /// wildcards stand for. Queries beyond that are sent to TCP. `None`: the online signer's
    /// default.
    pub signatures_per_second: Option<u32>,
    /// The dnstap receiver.
    pub dnstap: Option<Dnstap>,
    /// Counters of answers by service and region. Off by default.
    pub count_answers: Option<CountAnswers>,
    /// For how long the daemon keeps answering after SIGTERM, while it reports that it is not
    /// ready.
    pub shutdown_delay: Duration,
    /// For how long nothing must be wrong before the site is announced normally, instead of as a
    /// last resort.
    pub announce_after: Duration,
}

/// Which services have their answers counted by region.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CountAnswers {
    /// The names of the services; `None`: all services.
    pub services: Option<Vec<String>>,
    /// How many pairs of a service and a region get a Prometheus series of their own.
    pub series_max: usize,
}

/// A receiver of copies of answers (dnstap).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dnstap {
    /// The socket that it listens on.
    pub socket: PathBuf,
    /// One in this many answers is copied.
    pub one_in: u32,
    /// The server's name in the copies.
    pub identity: String,
}

/// The server's identity in the class CHAOS (RFC 4892). Queries for what is not set are REFUSED.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Chaos {
    /// The answer to `id.server` and `hostname.bind`.
    pub id: Option<String>,
    /// The answer to `version.server` and `version.bind`.
    pub version: Option<String>,
}

/// DNS cookies (RFC 7873, RFC 9018): a client that returns the server's cookie does not spoof its
/// address.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cookies {
    /// What they are used for.
    pub handling: CookieHandling,
    /// 128 bits each, as 32 hexadecimal digits. The first one makes cookies; cookies made with any
    /// of them are accepted. Without any, the daemon makes a random one at each start.
    pub secrets: Vec<(SecretRef, SourceSpan)>,
}

/// What cookies are used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CookieHandling {
    /// Clients that send a cookie of their own are given the server's. Those that return it are not
    /// rate-limited.
    #[default]
    Offer,
    /// Like `Offer`, but no client is answered over UDP without the server's cookie: those that
    /// send one of their own get BADCOOKIE, the others a truncated reply that sends them to TCP.
    /// For times of attack.
    Require,
    /// Cookies are ignored: for a site that shares its address with servers that do not have its
    /// secret.
    Off,
}

/// Response rate limiting: bounds how many similar answers, and how many answers in all, go over
/// UDP to clients of one network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RateLimit {
    /// Answers per second, to one network of clients, about one name, of one kind.
    pub responses_per_second: u32,
    /// Answers of all kinds per second to one network of clients.
    pub all_per_second: u32,
    /// One in this many withheld answers, drawn at random, is replaced by a truncated one, which
    /// makes a real client retry over TCP; 0: none.
    pub slip: u32,
    /// The maximum number of seconds for which a network stays limited after its query rate drops.
    pub window: u32,
    /// IPv4 clients that share this many leading bits count as one network.
    pub ipv4_prefix: u8,
    /// IPv6 clients that share this many leading bits count as one network.
    pub ipv6_prefix: u8,
    /// Networks that are never limited.
    pub exempt: Vec<Prefix>,
}
