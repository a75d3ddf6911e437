//! What the daemon knows when it first misses a writer, so that a promotion can be prepared.

use std::time::Duration;

use crate::ServerId;

/// A writer that has stopped working, and may soon count as lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissedWriter {
    /// The time until it counts as lost.
    pub lost_in: Duration,
    /// The servers of its region that have not answered.
    pub silent: Vec<ServerId>,
    /// The servers that answer. A writer whose disk is full is among them.
    pub answering: Vec<ServerId>,
}
