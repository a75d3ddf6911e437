//! Probe targets, and requests to probe one ahead of its schedule.

use pointsman_base::{CheckId, GroupId, Mono};

/// Something that is probed at regular intervals.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Target {
    /// The target of one check.
    Check(CheckId),
    /// All members of a group, probed together in one round.
    Group(GroupId),
}

/// A request to probe a target ahead of its schedule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlyProbe {
    /// The target to probe.
    pub target: Target,
    /// When to probe it.
    pub at: Mono,
    /// Why to probe it.
    pub cause: ProbeCause,
}

/// Why a target is probed early. The most important cause sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProbeCause {
    /// A verdict waits for the result.
    Retry,
    /// The target has failed, and a hint about another target of its layer suggests a rolling
    /// restart, so this target may be back.
    Recovery,
    /// Only a [`Hint`] suggests a change.
    Hint,
}

/// A reason to suspect that a target has failed, before any probe has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hint {
    /// The server of a check has closed an idle connection.
    Check(CheckId),
    /// One member of a group has closed an idle connection.
    Member(GroupId),
    /// A member of a group has ended a stream that requires a leader.
    Leader(GroupId),
}
