//! Guards of writers: a process on each database host keeps a lease in the sites' etcd, and exits
//! when its server may no longer accept writes. systemd then stops the server.
//!
//! ```text
//!  guard ──renews── …/lease/NAME ──ends with the guard──► a promotion waits until it is gone
//!    └────reads──── …/barred ◄──written before that── the new writer is elsewhere
//! ```
//!
//! This proves that an unreachable writer has stopped: either its guard stopped it because the
//! lease could not be renewed, or systemd stopped it because the guard died or hung. Both happen
//! before the lease expires. While `barred` exists, the server starts only as a standby, which
//! needs no lease. Its guard keeps `…/present/NAME` instead, so that readiness can tell whether the
//! guard would take a lease when the bar is lifted.
//!
//! A guard *vouches* for its server while etcd may have its record, and stops it only then. It
//! withdraws the record before a clean exit, while the server runs where systemd would not stop it,
//! and once another server has taken its address ([`ServerPlacement`]). Promotions then ask.
//!
//! While no unattended failover can start, a guard *stands down*: it withdraws its record too, but
//! still stops its writer when it reads a bar (`stand_down`).
//!
//! If etcd is lost completely, no lease can be renewed. A writer then continues for as long as
//! every site reports to the guard that it cannot reach etcd either, because no site promotes
//! without etcd. A site that reconnects waits until such a report has expired before it promotes
//! past a guard.
//!
//! If etcd goes backwards, leases and bars are lost. The leader site writes the bars again.
//! Until then no guard lets a stopped writer start (`trust`), and a promotion waits
//! for a full lease.
//!
//! A lease need not run out. The process that follows one which has stopped a barred server
//! verifies that the server is gone, and hands the lease back. systemd starts no server until a
//! guard has said that it may run, so that proof stays true.
//!
//! A stopped server starts as a primary only if the record of the database's writer names it
//! (`recorded_writer`). The guard of a primary publishes how far its log has got (`position`).
//!
//! A guard also reports what its server does (`activity`), and restarts it after a crash
//! (`restarts`). A report makes the sites wait, hurry or ask. It never permits a promotion.
//!
//! [`Guard`] is a state machine without I/O. `pointsman guard` connects it to etcd and systemd, and
//! the simulation to their models. The promotion's side is in `pointsman_attempt`.

mod activity;
mod exchange;
mod guard;
mod output;
mod patroni;
mod position;
mod reading;
mod recorded_writer;
mod renewal;
mod restarts;
mod role;
mod rules;
mod stand_down;
mod stored;
mod terms;
mod trust;
mod twin;

pub use activity::{
    ProcessPhase, ServerActivity, ServerEnding, UnitExit, UnitJob, UnitPhase, UnitStatus,
};
pub use guard::{Guard, GuardPredecessor};
pub use output::{GuardOutput, GuardRequestId};
pub use reading::keys_of_sites;
pub use role::{GuardedRole, ServerPlacement, ServerSighting};
pub use rules::FORCED_STATUS;
pub use stored::{
    ALLOWED, ALLOWED_FOR, BARRED, Bar, GuardRecord, GuardSetup, StoredGuards, StoredPosition,
    StoredReport, VOIDED, Voided, forgetting, keys_of_guards, unregistering,
};
pub use terms::{ASK_MAX, GuardTerms};
