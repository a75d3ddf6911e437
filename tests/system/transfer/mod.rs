//! Zone transfers to secondary servers: the shipped binary with `dig` and `kdig`, and with real
//! Knot, NSD and BIND secondaries.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

mod aliases;
mod asked;
mod mistakes;
mod private;
mod secondaries;
mod serials;
mod signing;
mod steps;
pub mod world;
