//! Why an execution was started, which orders can steer it, and who gave them.

use std::fmt;

use pointsman_base::Health;
use serde::{Deserialize, Serialize};

use super::identity::Identity;

/// The value of [`By::who`] for the daemon's own orders.
pub(crate) const DAEMON: &str = "pointsman";

/// The value of [`By::who`] for an execution that a trigger has started without a flip.
const TRIGGER: &str = "trigger";

/// Why an execution was started.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A region flipped.
    Flip {
        /// The region.
        region: String,
        /// The region's health after the flip.
        health: Health,
        /// The region's count of flips. Each flip starts at most one execution of a workflow.
        generation: u64,
        /// What was found, for operators.
        why: String,
    },
    /// An operator started the execution. A trigger without a flip also uses this variant, because
    /// earlier releases could not read a new one; see [`By::trigger`].
    Person(By),
}

/// Who gave an order, and why.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct By {
    /// Name of the operator, or `pointsman` for the daemon itself.
    pub who: String,
    /// The reason that was given.
    pub why: String,
}

impl By {
    /// The daemon itself gives the order, because of what it observes.
    pub fn daemon(why: &str) -> Self {
        Self {
            who: DAEMON.to_owned(),
            why: why.to_owned(),
        }
    }

    /// A trigger has started the execution, because a replaced writer has returned or another
    /// execution has promoted a database.
    pub fn trigger(why: String) -> Self {
        Self {
            who: TRIGGER.to_owned(),
            why,
        }
    }

    /// Who gave the order.
    pub fn identity(&self) -> Identity {
        Identity::parse(&self.who)
    }
}

impl Cause {
    /// Whether a trigger has started the execution.
    pub fn is_automatic(&self) -> bool {
        match self {
            Self::Flip { .. } => true,
            Self::Person(by) => by.who == TRIGGER,
        }
    }
}

impl fmt::Display for By {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.who, self.why)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flip {
                region,
                health,
                generation,
                why,
            } => {
                write!(
                    f,
                    "{region} turned {health} (generation {generation}): {why}"
                )
            }
            Self::Person(by) => by.fmt(f),
        }
    }
}

/// The orders that an operator may give.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderVerb {
    /// To a stage that asks: continue.
    Approve,
    /// To a stage that asks: do not continue.
    Decline,
    /// To an execution: start nothing new.
    Pause,
    /// To a paused execution: continue.
    Resume,
    /// To an execution: end as soon as no call is in flight.
    Cancel,
    /// To a failed stage: try again. To a stage with an unknown outcome: check again. To a stage
    /// that asks: check again whether approval is needed.
    Retry,
    /// To a stage: continue without it.
    Skip,
    /// To a stage whose outcome is unknown: it was done. To an obligation: it is settled.
    Applied,
    /// To a stage whose outcome is unknown: it was not done, and can no longer happen.
    NotApplied,
}

impl OrderVerb {
    /// Whether the order is for a stage, and not for an execution as a whole.
    pub fn is_for_a_stage(self) -> bool {
        !matches!(self, Self::Pause | Self::Resume | Self::Cancel)
    }

    /// The order as written on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Approve => "approve",
            Self::Decline => "decline",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Cancel => "cancel",
            Self::Retry => "retry",
            Self::Skip => "skip",
            Self::Applied => "resolve applied",
            Self::NotApplied => "resolve not-applied",
        }
    }
}

impl fmt::Display for OrderVerb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
