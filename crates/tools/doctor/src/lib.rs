//! Turns what `pointsman doctor` observes into findings, each with its fix.
//!
//! The crate does no I/O. What could not be observed is reported as unchecked, and never passes.
//! Rules that exist elsewhere are not repeated: the configuration's diagnostics, the daemon's
//! problems, readiness and predictions are only translated.

pub mod addresses;
pub mod certificates;
pub mod clocks;
pub mod configuration;
mod coverage;
pub mod daemon;
pub mod dns;
pub mod etcd;
pub mod files;
mod finding;
mod logins;
mod report;
pub mod survival;

pub use finding::{Area, Diagnosis, Kind, Urgency};
pub use report::Examination;
