//! The requests that get exactly one response, and their time limits.

use std::time::Duration;

use crate::error::EtcdError;
use crate::messages::{Done, Found, MemberStatus, Page, Range, Transaction};

/// Timeout of one request. Shorter than the 7 s after which etcd gives up on a write without a
/// quorum, so that another member is tried sooner.
pub const REQUEST_WAIT: Duration = Duration::from_secs(2);
/// How long one page of a large range may take. Its size is limited only by its number of keys.
const PAGE_WAIT: Duration = Duration::from_secs(10);
/// Timeout of a TCP connection to a member.
pub const CONNECT_WAIT: Duration = Duration::from_secs(1);
/// Time between the attempts to connect to two members. The nearest member is listed first, and
/// gets a head start.
pub const STAGGER: Duration = Duration::from_millis(50);

/// A request to etcd.
#[derive(Clone, PartialEq, Debug)]
pub enum EtcdRequest {
    /// Reads a range of keys.
    Range(Range),
    /// Reads one page of a range.
    Page(Page),
    /// Runs a transaction.
    Transaction(Transaction),
    /// Creates a lease of this length.
    Grant(Duration),
    /// Renews a lease once.
    Renew(i64),
    /// Asks when a lease ends unless it is renewed.
    TimeToLive(i64),
    /// Ends a lease, which deletes its keys.
    Revoke(i64),
    /// Asks for the status of the member that answers.
    Status,
    /// Discards the history before a revision.
    Compact(i64),
}

impl EtcdRequest {
    /// How long the client waits for the response.
    pub fn time_limit(&self) -> Duration {
        match self {
            Self::Page(page) if !page.end.is_empty() => PAGE_WAIT,
            _ => REQUEST_WAIT,
        }
    }
}

/// A response, and how late its request was sent.
#[derive(Clone, PartialEq, Debug)]
pub struct EtcdAnswer {
    /// What etcd has answered.
    pub response: EtcdResponse,
    /// How long the request had to wait for a connection and a login.
    pub sent_after: Duration,
}

/// The response to an [`EtcdRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum EtcdResponse {
    /// The keys of a range or a page.
    Found(Found),
    /// The result of a transaction.
    Done(Done),
    /// The ID of a new lease.
    Granted(i64),
    /// The answer to a renewal.
    Renewed {
        /// The lease still existed.
        exists: bool,
    },
    /// How long a lease lasts from now, in whole seconds; zero if it has ended.
    TimeLeft(Duration),
    /// The member's status.
    Status(MemberStatus),
    /// A lease was revoked, or the history was compacted.
    Empty,
}

#[allow(
    clippy::missing_errors_doc,
    reason = "each fails for a response of another kind"
)]
impl EtcdResponse {
    /// The keys of a range or a page.
    pub fn found(self) -> Result<Found, EtcdError> {
        match self {
            Self::Found(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }

    /// The result of a transaction.
    pub fn done(self) -> Result<Done, EtcdError> {
        match self {
            Self::Done(done) => Ok(done),
            _ => Err(unexpected()),
        }
    }

    /// The ID of a new lease.
    pub fn lease(self) -> Result<i64, EtcdError> {
        match self {
            Self::Granted(lease) => Ok(lease),
            _ => Err(unexpected()),
        }
    }

    /// How long a lease lasts from now.
    pub fn time_left(self) -> Result<Duration, EtcdError> {
        match self {
            Self::TimeLeft(time) => Ok(time),
            _ => Err(unexpected()),
        }
    }

    /// Whether a renewed lease still existed.
    pub fn lease_exists(self) -> Result<bool, EtcdError> {
        match self {
            Self::Renewed { exists } => Ok(exists),
            _ => Err(unexpected()),
        }
    }
}

fn unexpected() -> EtcdError {
    EtcdError::other("the response does not match the request")
}

/// The range of all keys with this prefix.
pub fn below(prefix: &str) -> Range {
    let mut end = prefix.as_bytes().to_vec();
    // A prefix ends with a slash, so incrementing its last byte cannot overflow.
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    Range {
        key: prefix.into(),
        end,
    }
}
