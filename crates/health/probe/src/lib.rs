//! Probes targets, and returns a sample for a check or the view of each voter for a group. There is
//! one file per kind of check, and one per clustered system under `cluster`. [`Probes`] schedules
//! and runs all of them.
//!
//! A probe takes no longer than its timeout, keeps a bounded part of what the target sends, and
//! describes its finding for people. Probes only collect evidence; other crates turn it into
//! verdicts.

mod checks;
pub mod cluster;
mod dns;
mod exec;
mod finding;
mod grpc;
mod habits;
mod holding;
mod http;
mod icmp;
mod inbox;
mod kubernetes;
mod load;
mod lock;
mod pauses;
mod prometheus;
mod report;
mod rounds;
mod schedule;
mod servers;
mod tcp;
mod timetable;
mod tls;

pub use checks::{check, check_with_notes};
pub use inbox::{Inbox, InboxRefusal, LoadReport, Notification, PushReport, PushStatus};
pub use load::load;
pub use report::ProbeReport;
pub use schedule::Probes;
