//! Stopping with a delay, the advice for BGP speakers, and `site drain`.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod bgp;
mod busy;
mod drains;
mod process;
mod site;
