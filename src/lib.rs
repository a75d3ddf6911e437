//! Pointsman: a health-sensing global traffic manager.
//!
//! An operator delegates a DNS zone to Pointsman and runs one daemon per edge site. The daemon checks every region in
//! layers, up to quorum loss of the stateful system inside it, swaps its answers atomically, and drives the recovery
//! workflow that the operator wrote as YAML.
//!
//! The folders follow the path of the data; each one passes one type on to the next:
//!
//! ```text
//! config ─► probe ─► health ─► cluster ─► region ─► table ─► dns ─► serve
//! Config    Sample   Verdict   Standing   Flip      Table    answer bytes
//!                                          └─► workflow ─► agent
//!                                              Call        Outcome
//! ```
//!
//! A module imports only from those above it in this file (`tests/integration/layers.rs` enforces it). Everything
//! before [`io`] is pure: it has no clock, socket, file or randomness of its own, so that the daemon, the simulator
//! and the tests make the same decisions. ARCHITECTURE.md has the whole picture on one page.

#[cfg(test)]
#[path = "../tests/common/times.rs"]
mod times;

// ── pure: the same input always gives the same output ──
pub mod base;
pub mod wire;
pub mod zone;
pub mod sign;
pub mod config;
pub mod geo;
pub mod health;
pub mod cluster;
pub mod region;
pub mod transfer;
pub mod update;
pub mod table;
pub mod dns;
pub mod workflow;
pub mod promotion;
pub mod decide;
pub mod sim;
pub mod convert;
// ── the rim: everything with sockets, files or clocks; these modules never import each other, apart from io ──
pub mod io;
pub mod probe;
pub mod agent;
pub mod serve;
pub mod notify;
pub mod store;
pub mod sys;
// ── the daemon ──
pub mod control;
pub mod admin;
pub mod demo;
pub mod cli;

/// The tests use the daemon's allocator, which is faster as well.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
