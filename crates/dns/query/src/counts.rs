//! Counters of what happened to queries.

use std::ops::{AddAssign, Index};

use pointsman_wire::Rcode;

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident $word:literal,)*) => {
        /// A counter of the DNS server.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Counter {
            $($(#[$doc])* $name,)*
        }

        impl Counter {
            /// All counters, in the order of [`Counts`].
            pub const ALL: &'static [Counter] = &[$(Self::$name,)*];

            /// The counter's name in the metrics.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)*
                }
            }
        }
    };
}

counters! {
    /// Messages over UDP.
    Udp "udp",
    /// Messages over TCP.
    Tcp "tcp",
    /// Messages over TLS.
    Tls "tls",
    /// Messages over HTTPS.
    Https "https",
    /// Messages over QUIC.
    Quic "quic",
    /// Messages that got no answer: not a query, too short, or dropped by the rate limit.
    Dropped "dropped",
    /// Truncated answers.
    Truncated "truncated",
    /// Referrals to the name servers of another zone.
    Referral "referral",
    /// Answers that the name exists but has no records of the type.
    Nodata "nodata",
    /// Answers from a service, with any response code.
    Dynamic "dynamic",
    /// NOERROR answers, including referrals and NODATA.
    NoError "noerror",
    /// FORMERR.
    FormErr "formerr",
    /// SERVFAIL.
    ServFail "servfail",
    /// NXDOMAIN.
    NxDomain "nxdomain",
    /// NOTIMP.
    NotImp "notimp",
    /// REFUSED.
    Refused "refused",
    /// YXDOMAIN: a DNAME made a name too long.
    YxDomain "yxdomain",
    /// NOTAUTH: an invalid TSIG signature, or a NOTIFY for a zone that is not ours.
    NotAuth "notauth",
    /// BADVERS.
    BadVers "badvers",
    /// BADCOOKIE.
    BadCookie "badcookie",
    /// Queries with a valid server cookie.
    CookieKnown "cookie_known",
    /// Queries with a client cookie only.
    CookieNew "cookie_new",
    /// Queries with an invalid or expired server cookie.
    CookieWrong "cookie_wrong",
    /// Answers dropped by the rate limit.
    RateDropped "rate_dropped",
    /// Answers that the rate limit replaced by truncated ones, so that real clients ask again over
    /// TCP.
    RateSlipped "rate_slipped",
    /// Answers over UDP that the kernel did not accept.
    Unsent "unsent",
    /// Answers copied for a dnstap receiver.
    TapTaken "dnstap_taken",
    /// Copies lost because the dnstap receiver was absent or too slow.
    TapLost "dnstap_lost",
    /// Zones sent whole to secondary servers.
    TransferWhole "transfer_axfr",
    /// Differences between two versions of a zone sent to secondary servers.
    TransferDifference "transfer_ixfr",
    /// Queries for such a difference over UDP, whatever the answer.
    TransferUdp "transfer_ixfr_udp",
    /// Refused zone transfers.
    TransferRefused "transfer_refused",
    /// Transfers that ended early because the client disconnected or stopped reading.
    TransferBroken "transfer_broken",
    /// TCP connections accepted.
    TcpAccepted "tcp_accepted",
    /// TCP connections refused because the client had reached its connection limit.
    TcpRefused "tcp_refused",
    /// TCP connections closed because the client sent no valid DNS, or did not read its answers.
    TcpBroken "tcp_broken",
    /// TLS connections accepted, counted before their handshake.
    TlsAccepted "tls_accepted",
    /// TLS connections refused because the client had reached its connection limit.
    TlsRefused "tls_refused",
    /// TLS connections closed because of a failed handshake, invalid DNS, or unread answers.
    TlsBroken "tls_broken",
    /// HTTPS connections accepted, counted before their handshake.
    HttpsAccepted "https_accepted",
    /// HTTPS connections refused because the client had reached its connection limit.
    HttpsRefused "https_refused",
    /// HTTPS connections closed because of a failed handshake or a breach of HTTP/2.
    HttpsBroken "https_broken",
    /// HTTPS requests that were not DNS queries, and got an HTTP error status (RFC 8484 §4.1).
    HttpsUnfit "https_unfit",
    /// QUIC connections accepted, counted before their handshake.
    QuicAccepted "quic_accepted",
    /// QUIC connections refused because the client had reached its connection limit.
    QuicRefused "quic_refused",
    /// QUIC connections closed because of a failed handshake or a breach of RFC 9250.
    QuicBroken "quic_broken",
    /// Connections closed because their PROXY header was invalid, or because the peer is not a
    /// configured load balancer.
    ProxyRefused "proxy_refused",
    /// Connections of any kind that were closed to make room for new ones, because they had been
    /// idle the longest.
    Displaced "displaced",
    /// Signatures made while answering: for names that do not exist, and for records that come from
    /// a wildcard.
    SealMade "signature_made",
    /// Such signatures that were found in the cache.
    SealFound "signature_found",
    /// Queries that were not signed because the per-second signature budget was exhausted.
    SealRefused "signature_refused",
    /// Questions answered with SERVFAIL because a signature was missing.
    Unsigned "signature_missing",
}

/// How many counters there are.
pub const COUNTERS: usize = Counter::ALL.len();

/// The value of each counter. Plain integers, because each thread counts in its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Counts(pub [u64; COUNTERS]);

impl Default for Counts {
    fn default() -> Self {
        Self([0; COUNTERS])
    }
}

impl Counts {
    /// Adds one to a counter.
    #[inline]
    pub fn add(&mut self, counter: Counter) {
        self.0[counter as usize] += 1;
    }

    /// Counts an answer by its response code.
    #[inline]
    pub(super) fn add_rcode(&mut self, rcode: Rcode) {
        self.add(match rcode {
            Rcode::NOERROR => Counter::NoError,
            Rcode::FORMERR => Counter::FormErr,
            Rcode::NXDOMAIN => Counter::NxDomain,
            Rcode::NOTIMP => Counter::NotImp,
            Rcode::REFUSED => Counter::Refused,
            Rcode::YXDOMAIN => Counter::YxDomain,
            Rcode::NOTAUTH => Counter::NotAuth,
            Rcode::BADVERS => Counter::BadVers,
            Rcode::BADCOOKIE => Counter::BadCookie,
            _ => Counter::ServFail,
        });
    }

    /// Messages received over all transports.
    pub fn messages(&self) -> u64 {
        [
            Counter::Udp,
            Counter::Tcp,
            Counter::Tls,
            Counter::Https,
            Counter::Quic,
        ]
        .into_iter()
        .map(|transport| self[transport])
        .sum()
    }

    /// Each counter with its value.
    pub fn iter(&self) -> impl Iterator<Item = (Counter, u64)> {
        Counter::ALL.iter().copied().zip(self.0)
    }
}

impl Index<Counter> for Counts {
    type Output = u64;
    fn index(&self, counter: Counter) -> &u64 {
        &self.0[counter as usize]
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        for (mine, theirs) in self.0.iter_mut().zip(other.0) {
            *mine += theirs;
        }
    }
}
