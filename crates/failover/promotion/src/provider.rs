//! What a provider adds to the rules. SQL still shows the state, fences applications, and records
//! the promotion.
//!
//! ```text
//!  planned:  SQL fence ─► SwitchOver ─► token ─► Promote
//!  forced:   Fence, if the API answers ─► Force ─► obligation: Fence, SQL fence, count
//! ```
//!
//! The declarations show how far a move has got, so an attempt needs no memory of earlier ones. An
//! accepted change proves nothing: each rule waits until the server reports its new role.

mod replaced;
mod transfer;

pub(crate) use replaced::add_provider_fence;
pub use replaced::{Rejoin, rejoin, repointing};
pub use transfer::demoted;
pub(crate) use transfer::{Transfer, may_be_promoted, wait_for_declared_role};
