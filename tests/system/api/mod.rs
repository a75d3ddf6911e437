//! The API listener: credentials, roles, limits, and the command line with `--server`.
#![allow(clippy::unwrap_used, reason = "tests")]

mod credentials;
mod limits;
mod remote;
mod roles;
pub mod site;
