//! Probe targets, and requests to probe one before its next scheduled turn.

use pointsman_base::{CheckId, GroupId, Mono};

/// Something that is probed at regular intervals.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Target {
    /// The target of one check.
    Check(CheckId),
    /// All members of a group, probed together in one round.
    Group(GroupId),
}

/// A request to probe a target before its next scheduled turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlyProbe {
    /// The target to probe.
    pub target: Target,
    /// When to probe it.
    pub at: Mono,
}
