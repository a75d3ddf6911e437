//! Role `standby`: makes one server follow the writer, by the cheapest safe method.
//!
//! Every product's rejoin runs in a [`Course`], and can be interrupted anywhere. A server whose
//! data will be replaced is first *detached*: restarted as a standby of no server. Its commits
//! cannot change after that, so the count that decides on approval and saving is final.

mod cascade;
mod course;
pub mod gtids;
pub mod wal;

pub use cascade::{Cascade, CascadeResult};
pub use course::{Action, Course, STALLED_AFTER, STARTED_WITHIN, Turn};

use pointsman_workflow::{Hazard, LostCommits, RetryAdvice, TookOver};

use super::loss::Counted;
use super::request::{Case, Request};
use super::snapshot::{Log, Reachable, ReportedState, ServerId, Snapshot, WriteRole};
use super::timelines::Kinship;
use super::verdict::{AttemptVerdict, Obstacle};
use crate::compare_histories::{Surplus, compare_by_promotion, surplus};
use crate::fencing;

/// The state of the server's data directory and process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Installation {
    /// The server runs.
    Running,
    /// It is stopped, and would start as a standby.
    StoppedStandby,
    /// It is stopped, and would start as a primary.
    StoppedPrimary,
}

/// The result of comparing the server's log with the writer's, byte by byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lineage {
    /// The logs are equal up to the fork, or up to the end of the server's log if that comes first.
    Shared(Kinship),
    /// The server has log that was never in the writer's history, even if the timelines have the
    /// same numbers.
    Differs,
    /// One of them no longer has the log file to compare.
    Unknown,
}

/// What the comparison with the writer has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Comparison {
    /// How the logs are related.
    pub lineage: Lineage,
    /// The count against [`cut`], if there is one.
    pub counted: Option<Counted>,
    /// The server is a standby without a source.
    pub is_detached: bool,
    /// Its settings allow a rewind.
    pub can_rewind: bool,
}

/// How the server's data becomes the writer's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// Fetch only the blocks that changed after the fork.
    Rewind,
    /// Fetch everything.
    Copy,
}

/// The replacement of a server's data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replacement {
    /// The method.
    pub method: Method,
    /// The logs were compared, which proves that the count is about the same history.
    pub is_compared: bool,
    /// The commits that only the old data has.
    pub lost: Counted,
}

/// The next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// The server replicates from the writer. The stage is done once it has caught up.
    CatchUp,
    /// The server runs but does not answer.
    AwaitAnswer,
    /// Start the server as it is.
    Start,
    /// Start the server as a standby of no server.
    StartDetached,
    /// Compare the server with the writer, and call [`method`].
    Compare,
    /// Restart the server with the writer as its source. Its data does not change.
    Repoint,
    /// Restart the server as a standby of no server, in preparation for this replacement.
    Detach(Replacement),
    /// Replace the server's data.
    Replace(Replacement),
}

/// The writer that the server must follow. The caller asks again after it has stopped the server,
/// immediately before it changes any data.
///
/// # Errors
/// The server accepts writes, or no other server is the undisputed writer.
pub fn source(
    snapshot: &Snapshot,
    request: &Request<'_>,
    id: ServerId,
) -> Result<ServerId, AttemptVerdict> {
    let case = Case { snapshot, request };
    let name = case.name(id);
    let own = snapshot.state(id);
    let refuse = |why: String| Err(AttemptVerdict::refuse(why, RetryAdvice::Backoff));
    let writers: Vec<Reachable<'_>> = case
        .others(id)
        .filter(|(_, state)| state.role == WriteRole::Writer)
        .collect();
    if own.is_some_and(|own| own.role == WriteRole::Writer) {
        return if writers.is_empty() {
            Err(AttemptVerdict::refuse(
                format!("{name} is the writer: move the writer first"),
                RetryAdvice::Never,
            ))
        } else {
            refuse(format!(
                "{name} accepts writes: fence it first, with a `role: reader` stage"
            ))
        };
    }

    let [(writer, state)] = writers[..] else {
        return refuse(match writers.len() {
            0 => {
                format!("no server that answers accepts writes, so {name} has no writer to follow")
            }
            _ => {
                format!("several servers accept writes: fence all but one before {name} follows it")
            }
        });
    };

    let writer_name = case.name(writer);
    let is_replaced = case
        .op()
        .promoted
        .is_some_and(|promotion| state.predates(promotion))
        || snapshot
            .reachable()
            .any(|(_, other)| compare_by_promotion(other, state).is_gt());
    if is_replaced {
        return refuse(format!(
            "{writer_name} accepts writes, but a later promotion has replaced it"
        ));
    }

    // The attempt that has waited for a synchronous standby locks the writer as soon as that
    // standby streams.
    let is_verifying = state
        .record
        .as_ref()
        .is_some_and(|record| !record.is_fence() && record.notes.awaits_standby)
        && own
            .and_then(|own| snapshot.upstream(own))
            .is_some_and(|(upstream, _)| upstream == writer);
    if (state.busy && !is_verifying) || state.has_unfinished_fence() {
        return refuse(format!("the writer is being moved away from {writer_name}"));
    }

    if own.is_some_and(|own| system(own) != system(state)) {
        let why = format!(
            "{name} holds another database than {writer_name}: their system identifiers differ"
        );
        return Err(AttemptVerdict::refuse(why, RetryAdvice::Never));
    }

    Ok(writer)
}

/// The reason for waiting for a server that runs.
fn await_answer(case: Case<'_>, id: ServerId) -> String {
    let absence = case.snapshot.absent().find(|(absent, _)| *absent == id);
    format!(
        "{} runs, but does not answer: {}",
        case.name(id),
        absence.map_or("", |(_, it)| &it.why)
    )
}

fn system(state: &ReportedState) -> Option<u64> {
    match state.log {
        Log::Wal { system, .. } => Some(system),
        _ => None,
    }
}

/// The next step, as far as it does not depend on a [`Comparison`].
pub fn next(
    snapshot: &Snapshot,
    id: ServerId,
    writer: ServerId,
    installation: Installation,
) -> Next {
    match (installation, snapshot.state(id), snapshot.state(writer)) {
        (Installation::StoppedStandby, ..) => Next::Start,
        (Installation::StoppedPrimary, ..) => Next::StartDetached,
        (Installation::Running, Some(own), Some(state)) => {
            // A standby that has diverged connects too, briefly and again and again, but never
            // replays the promotion. One that is ahead of a restored writer has that promotion, and
            // would seem to have caught up.
            let follows = snapshot
                .chain((id, own))
                .any(|(upstream, _)| upstream == writer)
                && own.timeline() == state.timeline()
                && own.promotion() == state.promotion()
                && own.log.position() <= state.log.position();
            if follows {
                Next::CatchUp
            } else {
                Next::Compare
            }
        }
        (Installation::Running, ..) => Next::AwaitAnswer,
    }
}

/// What the server's commits are counted against; `None` if no recorded promotion has replaced its
/// history.
pub fn cut(
    snapshot: &Snapshot,
    request: &Request<'_>,
    id: ServerId,
    writer: ServerId,
) -> Option<TookOver> {
    let writer = (writer, snapshot.state(writer)?);
    fencing::cut_to_count_against(
        Case { snapshot, request },
        snapshot.state(id)?,
        Some(writer),
    )
}

/// The next step for a server that runs and does not follow the writer.
///
/// # Errors
/// An operator must approve the loss.
pub fn method(
    snapshot: &Snapshot,
    request: &Request<'_>,
    (id, writer): (ServerId, ServerId),
    comparison: Comparison,
    policy: LostCommits,
) -> Result<Next, AttemptVerdict> {
    let case = Case { snapshot, request };
    let (Some(own), Some(state)) = (snapshot.state(id), snapshot.state(writer)) else {
        return Ok(Next::AwaitAnswer);
    };
    if case.op().have_diverged(id, writer) {
        return Ok(after_rewind(case, (id, own), writer, comparison, policy)?);
    }

    let end = own.log.position();
    let method = match comparison.lineage {
        Lineage::Shared(Kinship::Same) if !own.is_primary() => return Ok(Next::Repoint),
        Lineage::Shared(Kinship::ForkedAt(fork)) if !own.is_primary() && end <= fork => {
            return Ok(Next::Repoint);
        }
        // A primary that ends before the fork writes other log there when it stops, which a rewind
        // would not notice.
        Lineage::Shared(Kinship::ForkedAt(fork)) if end >= fork && comparison.can_rewind => {
            Method::Rewind
        }
        Lineage::Shared(_) | Lineage::Differs | Lineage::Unknown => Method::Copy,
    };

    let has_only_fallen_behind = !own.is_primary()
        && compare_by_promotion(own, state).is_eq()
        && surplus(own, state) == Surplus::None;
    let lost = comparison.counted.unwrap_or(Counted {
        transactions: 0,
        bytes: None,
        exact: has_only_fallen_behind,
    });

    // Transaction ids mean nothing across different histories.
    let lost = Counted {
        exact: lost.exact && comparison.lineage != Lineage::Differs,
        ..lost
    };
    approved(case, (id, writer), lost, policy)?;
    let replacement = Replacement {
        method,
        is_compared: comparison.lineage != Lineage::Unknown,
        lost,
    };
    Ok(if comparison.is_detached {
        Next::Replace(replacement)
    } else {
        Next::Detach(replacement)
    })
}

/// The next step for a server that a rewind separates from the writer. A standby fetches its last
/// log file again whenever it connects, so even equal logs prove nothing, and a restart may replay
/// the writer's log over its own commits.
fn after_rewind(
    case: Case<'_>,
    (id, own): Reachable<'_>,
    writer: ServerId,
    comparison: Comparison,
    policy: LostCommits,
) -> Result<Next, Obstacle> {
    let lost = Counted {
        transactions: comparison.counted.map_or(0, |it| it.transactions),
        bytes: None,
        exact: false,
    };
    let hazards = vec![Hazard::Discards {
        server: case.address(id),
        commits: None,
    }];
    if !own.is_primary() && !comparison.is_detached && case.needs_approval(&hazards) {
        let name = case.name(id);
        let writer = case.name(writer);
        let question = format!(
            "{name} may have commits that {writer} lacks, because the writer's log went backwards. \
             Its data directory is saved, but may not show them after a restart, so dump what you \
             need while {name} runs. Rebuild {name}?"
        );
        return Err(Obstacle::Ask { question, hazards });
    }

    approved(case, (id, writer), lost, policy)?;
    let replacement = Replacement {
        method: Method::Copy,
        is_compared: false,
        lost,
    };
    Ok(if own.is_primary() {
        Next::Detach(replacement)
    } else {
        Next::Replace(replacement)
    })
}

/// Asks an operator before a server gives up commits, unless that is approved or waived.
fn approved(
    case: Case<'_>,
    (id, writer): (ServerId, ServerId),
    lost: Counted,
    policy: LostCommits,
) -> Result<(), Obstacle> {
    let hazards = vec![Hazard::Discards {
        server: case.address(id),
        commits: lost.exact.then_some(lost.transactions),
    }];
    if !lost.is_nothing() && policy == LostCommits::Ask && case.needs_approval(&hazards) {
        let name = case.name(id);
        let writer = case.name(writer);
        let question = format!(
            "{name} has {} that {writer} lacks. To follow {writer}, it must give them up. Its data \
             directory is saved first, so that you can still read them. Make {name} a standby?",
            lost.quantity()
        );
        return Err(Obstacle::Ask { question, hazards });
    }

    Ok(())
}
