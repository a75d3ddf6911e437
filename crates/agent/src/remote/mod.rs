//! Agents on other machines.
//!
//! ```text
//!  daemon ──POST /v1/calls──► agent ──► what it is told    (`client`, `wire`)
//!                               │
//!                               └─ remembers for each stage: the newest token, and what came of it    (`ledger`)
//! ```
//! That memory is what makes a stage happen once. A repeated call gets the first one's outcome, a check learns what
//! became of a call whose answer was lost, and a call that arrives after such a check is refused.

mod client;
mod ledger;
mod wire;
mod worker;

pub(super) use client::{Place, perform, ready};
pub use wire::Order;
pub use worker::Worker;
