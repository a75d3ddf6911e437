//! What a session receives, and what it asks its caller to do.

use pointsman_etcd_protocol::messages::Watched;
use pointsman_etcd_protocol::{EtcdError, EtcdRequest, EtcdResponse};
use pointsman_store_protocol::{Changes, LeaderWrite, SharedEvent};

/// How a process appears in the shared store.
#[derive(Clone, Debug)]
pub struct ProcessIdentity {
    /// The site's name.
    pub site: String,
    /// Equal only for processes that lock the same state directory, of which one runs at a time.
    /// Such a process may replace another without waiting for its lease.
    pub instance: String,
    /// The name that is stored in the state directory, and so in its copies. Release 0.1 uses it as
    /// the instance.
    pub stored: String,
}

/// Identifies a request to etcd, so that its response can be matched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SessionRequestId(pub(crate) u64);

/// Something that happens to a session.
#[derive(Debug)]
pub enum SessionInput {
    /// The time of [`crate::StoreSession::poll_timeout`] has come.
    Timeout,
    /// The leader's next write. There is one at a time.
    Write(LeaderWrite),
    /// Keys of this site's own. A later value replaces an earlier one that was not written yet.
    Own(Changes),
    /// Whether this site is fit to lead.
    Stands(bool),
    /// Ends the session.
    End {
        /// Another site should become the leader at once. Otherwise this site will reconnect
        /// shortly.
        leaves: bool,
    },
    /// The result of [`SessionOutput::Connect`], [`SessionOutput::OpenRenewals`] or
    /// [`SessionOutput::OpenWatch`].
    Opened(Result<(), EtcdError>),
    /// The result of [`SessionOutput::Send`].
    Response(SessionRequestId, Result<EtcdResponse, EtcdError>),
    /// etcd has renewed the lease for this many seconds; 0: the lease has ended.
    Renewed(i64),
    /// The watch has reported this.
    Watched(Watched),
    /// One of the two streams has failed or ended.
    StreamFailed(EtcdError),
}

/// An action of a session. The caller must perform the actions in order.
#[derive(Debug)]
pub enum SessionOutput {
    /// Connect to the first member that proves a quorum.
    Connect,
    /// Close the connection. Nothing that was under way on it may reach the session afterwards.
    Disconnect,
    /// Send a request, and wait for at most its time limit.
    Send(SessionRequestId, EtcdRequest),
    /// Open the stream of renewals, and renew this lease once.
    OpenRenewals(i64),
    /// Renew this lease over that stream.
    Renew(i64),
    /// Watch the keys below the store's prefix, from this revision on.
    OpenWatch(i64),
    /// Pass this to the daemon.
    Event(SharedEvent),
    /// Log this.
    Note(SessionNote),
    /// The session has ended.
    Ended,
}

/// Something for the log.
#[derive(Debug)]
pub enum SessionNote {
    /// A store that was reached is lost, for this reason.
    Away(String),
    /// The connection has failed, and another member is tried.
    ConnectionFailed(EtcdError),
    /// A request has failed.
    RequestFailed(EtcdError),
    /// etcd has not compacted its history.
    CompactionFailed(EtcdError),
    /// etcd does not report its size, for example because this user lacks the privilege.
    NoStatus(EtcdError),
}
