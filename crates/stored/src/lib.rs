//! What the daemon exchanges with its stores: the keys of the state, the protocol with etcd, and the frames of recorded
//! answers. Both sides depend on this crate, so that neither depends on the other.
//!
//! Keys and serialised values are released formats (`tests/released`).

mod feed;
pub mod frame;
mod key;
mod protocol;
mod state_key;

pub use feed::{Attempt, Campaign, Feed, Interruption, KeyChange};
pub use key::{COPY, ENDED, Key, OPEN, STATE, is_copy_key, state_key_of_copy};
pub use protocol::{Changes, Head, Leader, LeaderWrite, SharedEvent, SharedWork, StoreUsage};
pub use state_key::{CEILING, SETS, StateKey, ZONES};
