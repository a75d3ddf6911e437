//! The engine's answers compared with those of other authoritative servers, and with published test
//! cases.
#![allow(clippy::unwrap_used, missing_docs, reason = "a test may")]

mod differential;
mod dig;
mod ferret;
mod limits;
mod reply;
