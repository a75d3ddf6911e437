//! Agents that receive their calls over Kafka. Several agents may share a topic, and the first to
//! take a call performs it.
//!
//! ```text
//!  daemon ── request ──► etcd ◄── lock, started, result ── agents    (`semaphore`, `keys`)
//!    └────── command ──► Kafka ──────────────────────────────┘       (`command`, `topic`)
//! ```
//!
//! Kafka only wakes the agents. etcd decides whether a call may still be performed, which agent
//! performs it, and what its outcome is.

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
