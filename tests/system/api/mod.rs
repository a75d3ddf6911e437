//! The API listener: credentials, roles, limits, and the command line with `--server`.
#![allow(clippy::unwrap_used, reason = "tests")]

mod audit;
mod credentials;
mod limits;
pub mod provider;
mod remote;
mod revocation;
mod roles;
mod sign_in;
pub mod site;
mod team_roles;
mod teams;
