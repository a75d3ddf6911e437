//! Agents that get their calls over Kafka. Several may share a topic; whoever is first carries a call out.
//!
//! ```text
//!  daemon ── request ──► etcd ◄── lock, started, result ── agents    (`semaphore`, `keys`)
//!    └────── command ──► Kafka ──────────────────────────────┘       (`command`, `topic`)
//! ```
//! Kafka only wakes the agents. What may still be done, who does it, and what came of it is decided in etcd.

mod client;
mod command;
mod keys;
mod readiness;
mod semaphore;
mod taker;
mod topic;
mod trial;

pub(super) use client::perform;
pub(super) use readiness::ready;
pub use taker::Taker;
pub use trial::{Restart, Tried, try_agents};
