//! Orders on virtual time, with one site or with two that share a store.
#![allow(clippy::unwrap_used, reason = "tests")]

mod keys;
mod knowledge;
mod once;
mod previews;
mod questions;
pub(crate) mod sites;
mod year;
