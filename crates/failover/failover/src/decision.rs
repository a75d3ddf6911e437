//! The results of a decision, each with its evidence.

use std::fmt;

use pointsman_base::{Health, Mono, Timestamp};
use pointsman_policy::Override;
use pointsman_region::Why;

use crate::{UnfitRegion, WriterRecovery};

/// Whether to fail over. Even after `Move`, a trigger starts nothing before its hold-down is over.
#[derive(Clone, PartialEq, Debug)]
pub enum MoveDecision<'a> {
    /// No move is needed.
    Stay(Stay<'a>),
    /// Do not move yet. The reason may end without an operator.
    Wait(Wait<'a>),
    /// An operator must decide.
    Ask(FailoverQuestion<'a>),
    /// Start or continue the workflow.
    Move,
}

/// Why no move is needed.
#[derive(Clone, PartialEq, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Stay<'a> {
    /// No part of the scope is in the source region.
    NothingToMove { source: &'a str },
    /// The sites agree that the region works again.
    Recovered { region: &'a str, since: Timestamp },
}

/// Why the scope must not move yet.
#[derive(Clone, PartialEq, Debug)]
pub enum Wait<'a> {
    /// The region was already failing when the scope arrived, and may recover because of that move.
    Arrived,
    /// A writer in the source region may be back soon.
    WriterRecovers(WriterRecovery<'a>),
    /// Both regions were down, and the target recovered at this time. The source may be about to
    /// recover too.
    TargetRecovered(Mono),
    /// The target may be used again at this time. The source still serves, so no client suffers
    /// until then.
    Cooldown(Timestamp),
    /// Another workflow must run first. That workflow reports its own problems.
    Behind(String),
    /// A blocker prevents the move. Operators are notified if it outlasts the hold-down.
    Blocked(Blocker<'a>),
}

/// What prevents an automatic move for as long as it lasts.
#[derive(Clone, PartialEq, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Blocker<'a> {
    /// The region was never seen healthy, so its checks may be misconfigured.
    NeverHealthy { region: &'a str },
    /// No region has the cluster's quorum.
    WholeClusterLost { region: &'a str, why: &'a Why },
    /// The workflow cannot choose its regions, for this reason.
    NoTarget(String),
    /// An operator has forced the source region into service.
    KeptInService {
        source: &'a str,
        order: &'a Override,
    },
    /// A workflow that must run first is stuck.
    Dependency(String),
    /// The target cannot take over.
    UnfitTarget(UnfitRegion<'a>),
}

/// What an operator must decide.
#[derive(Clone, PartialEq, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum FailoverQuestion<'a> {
    /// Whether the loss is real. The workflow starts, and asks before its first stage.
    Confirm {
        doubt: LossDoubt,
        region: &'a str,
        target: &'a str,
        why: &'a Why,
    },
    /// The configured sites can never agree on the loss.
    TooFewVoters {
        region: &'a str,
        health: Health,
        why: String,
    },
    /// The move would include a database that works.
    Bystander { source: &'a str, database: &'a str },
    /// The source is drained, so its failure may be planned.
    Drained {
        source: &'a str,
        health: Health,
        order: &'a Override,
        holds: Option<Vec<String>>,
    },
    /// The scope would move back to a region that it has left recently.
    Cooldown {
        source: &'a str,
        health: Health,
        target: &'a str,
        left: Timestamp,
        until: Timestamp,
    },
}

/// Why a loss may not be real.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LossDoubt {
    /// A silent writer may still serve its own region.
    SilentWriter,
    /// A new or changed check has never passed.
    UnprovenCheck,
}

impl fmt::Display for Stay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NothingToMove { source } => write!(f, "nothing to move out of {source}"),
            Self::Recovered { region, since } => {
                write!(f, "{region} has been serving again since {since:.0}")
            }
        }
    }
}

impl fmt::Display for Wait<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Arrived => f.write_str("the region has only just taken over"),
            Self::WriterRecovers(recovery) => recovery.fmt(f),
            Self::TargetRecovered(_) => f.write_str("the target region has only just recovered"),
            Self::Cooldown(until) => {
                write!(f, "the target region is in its cooldown until {until:.0}")
            }
            Self::Behind(why) => f.write_str(why),
            Self::Blocked(blocker) => blocker.fmt(f),
        }
    }
}

impl fmt::Display for Blocker<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverHealthy { region } => {
                write!(
                    f,
                    "{region} was never seen healthy: role changes are not armed for it"
                )
            }
            Self::WholeClusterLost { region, why } => {
                write!(
                    f,
                    "a whole cluster is lost ({why}), not just {region}: a failover would not fix \
                     it"
                )
            }
            Self::NoTarget(why) | Self::Dependency(why) => f.write_str(why),
            Self::KeptInService { source, order } => write!(
                f,
                "{source} is kept in service ({order}); `pointsman region release {source}` allows \
                 the workflow to start"
            ),
            Self::UnfitTarget(unfit) => unfit.fmt(f),
        }
    }
}

impl fmt::Display for FailoverQuestion<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Confirm {
                doubt: LossDoubt::SilentWriter,
                region,
                target,
                why,
            } => write!(
                f,
                "The writer in {region} is probably lost ({}), but it may still serve its own \
                 region. Nothing has been changed yet; `silent_means: no_quorum` omits this \
                 question. Fail over to {target}?",
                why.description
            ),
            Self::Confirm {
                doubt: LossDoubt::UnprovenCheck,
                region,
                target,
                why,
            } => write!(
                f,
                "Clients may be unaffected: {region} fails by a new or changed check that has \
                 never passed ({why}). Nothing has been changed yet. If the check is wrong, \
                 correct it and reload. Fail over to {target}?"
            ),
            Self::Bystander { source, database } => {
                write!(
                    f,
                    "it would also move `{database}`, which works in {source}"
                )
            }
            Self::TooFewVoters {
                region,
                health,
                why,
            } => write!(f, "{region} is {health}, and {why}"),
            Self::Drained {
                source,
                health,
                order,
                holds,
            } => {
                let holds = match holds {
                    Some(parts) => parts.join(" and "),
                    None => "the workflow's services and writers".to_owned(),
                };
                write!(
                    f,
                    "{source} is {health} and drained ({order}), with {holds} still there"
                )
            }
            Self::Cooldown {
                source,
                health,
                target,
                left,
                until,
            } => write!(
                f,
                "{source} is {health}, and {target} was left at {left:.0}: the cooldown prevents \
                 an automatic move back until {until:.0}"
            ),
        }
    }
}
