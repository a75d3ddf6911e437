//! What a guard asks its process to do.

use pointsman_base::Mono;
use pointsman_etcd_protocol::{ConnectionChoice, EtcdRequest};
use pointsman_stored_state::guards::WriterRecord;

/// Identifies a request to etcd, so that its response can be matched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct GuardRequestId(pub(crate) u64);

/// An action of a guard. The caller must perform the actions in order.
#[derive(Clone, PartialEq, Debug)]
pub enum GuardOutput {
    /// Send a request to etcd, and pass the result to [`crate::Guard::handle_response`].
    Send {
        /// Identifies the response.
        id: GuardRequestId,
        /// The connection to use.
        connection: ConnectionChoice,
        /// What to send.
        request: EtcdRequest,
    },
    /// Send a request over the connection that has just answered, and ignore the result.
    /// [`GuardOutput::CancelRequests`] does not concern it.
    Publish(EtcdRequest),
    /// Stop waiting for all requests to etcd.
    CancelRequests,
    /// Ask every site whether it has lost etcd. If all have, pass this time to
    /// [`crate::Guard::handle_sites_alone`].
    AskSites(Mono),
    /// Read Patroni's configuration from its store, and pass the result to
    /// [`crate::Guard::handle_patroni`].
    AskPatroni,
    /// Show the service manager that the guard is alive. The first `may_run` lets the server start,
    /// and starts the watchdog.
    Report {
        /// The server may run.
        may_run: bool,
        /// The line that `systemctl status` shows.
        status: String,
        /// The watchdog must end the guard at this time, unless it has reported again.
        watchdog_at: Mono,
    },
    /// Show the service manager that the guard is alive although it was asked to stop.
    DelayStop,
    /// Set whether the end of the guard stops the server, and pass the result to
    /// [`crate::Guard::handle_armed`].
    Arm(bool),
    /// Set whether the service manager refuses to start the server as a primary. It does not at
    /// first.
    RefusePrimary(bool),
    /// Kill the server's process.
    KillServer,
    /// Have the service manager start the server's unit.
    StartServer,
    /// The server has died, and is not restarted for this reason.
    ServerStaysDown(&'static str),
    /// Leave this time for the next process, as [`crate::GuardPredecessor::permitted_until`].
    PassOnPermission(Mono),
    /// Leave this for the next process, as [`crate::GuardPredecessor::stood_down_since`].
    PassOnStandDown(Option<i64>),
    /// Keep this record until the host reboots, for an operator's order that may override it.
    PassOnRecord(WriterRecord),
    /// Delete [`crate::GuardPredecessor::forced`], which is settled for this reason.
    EndForcedOrder(&'static str),
    /// The guard ends although it could not delete its record, for this reason.
    RecordRemains(String),
    /// End the process. An error is the reason why the server must stop.
    Exit(Result<(), String>),
}
