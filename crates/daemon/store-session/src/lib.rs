//! A site's session with the etcd cluster in which the sites agree, as a state machine without I/O.
//! `pointsman_store` connects it to a real etcd, and `pointsman_sim` to a model.
//!
//! One lease holds the keys that must disappear with this site: its report, its orders, and its
//! leadership. The epoch of a leader is the revision at which it took the key `leader`; every write
//! of a leader is a transaction that compares this revision, so etcd itself refuses a deposed
//! leader. A write whose answer was lost is sent again: it also compares the key `head`, which each
//! write replaces by a value of its own, so that it is applied at most once. The decisions are in
//! [`pointsman_store_protocol::Feed`].

mod messages;
mod own;
mod read;
mod session;
mod upkeep;

pub use messages::{ProcessIdentity, SessionInput, SessionNote, SessionOutput, SessionRequestId};
pub use read::PagedRead;
pub use session::StoreSession;
