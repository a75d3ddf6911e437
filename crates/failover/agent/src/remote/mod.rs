//! Agents on other machines.
//!
//! ```text
//! daemon ──POST /v1/calls──► agent ──► the operation    (`client`, `wire`)
//!                              │
//!                              └─ records for each stage the newest token and the outcome    (`ledger`)
//! ```
//!
//! The ledger makes a stage take effect at most once. A repeated call gets the outcome of the first
//! call, a check learns the outcome of a call whose answer was lost, and a call that arrives after
//! such a check is refused.

mod client;
pub(crate) mod ledger;
pub(crate) mod wire;

pub(super) use client::{Place, ask, ask_host, perform, ready};
pub use wire::RemoteCall;
