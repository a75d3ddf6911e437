//! Role `standby` for Redis and Valkey: makes the servers of a region follow the writer.
//!
//! A resynchronisation also overwrites the replicas of a server, so every server with data of its
//! own is detached before any is repointed.

use std::time::Duration;

use pointsman_workflow::{Hazard, LostCommits, RetryAdvice};

use super::rejoin::{STALLED_AFTER, Turn, source};
use super::request::{Case, Request};
use super::snapshot::{Log, Reachable, ReportedState, ServerId, Snapshot, WriteRole};
use super::verdict::{AttemptVerdict, Obstacle};
use crate::compare_histories::{Surplus, surplus};

/// How long a server may take to receive and load a copy. Redis itself ends a transfer that stalls.
const COPIED_WITHIN: Duration = Duration::from_secs(3600);

/// What is known of the servers besides the snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Known<'a> {
    /// For each server, the server that it is set to follow, whether it is connected or not.
    pub sources: &'a [Option<ServerId>],
    /// The servers that this attempt has saved, each with its log at that time.
    pub saved: &'a [(ServerId, Log)],
    /// The servers whose lock the attempt holds.
    pub locked: &'a [ServerId],
    /// The servers that are receiving a copy.
    pub copying: &'a [ServerId],
}

/// A change to one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// End its replication, so that its data stays as it is.
    Detach,
    /// Save its data if its settings allow that, although the writer has all of it.
    SetAside,
    /// Make it follow the writer, which has all of its data.
    Repoint,
    /// Save its data in a file that a resynchronisation does not overwrite.
    Save,
    /// Make it follow the writer, which discards this many bytes of its stream; `None` if that is
    /// unknown.
    Replace(Option<u64>),
}

/// The next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// Change a server.
    Change(ServerId, Change),
    /// This server does not answer, or is set to follow the writer and does not yet.
    Await(ServerId),
    /// All servers follow the writer. The stage is done once they have caught up.
    CatchUp,
}

/// One action of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Take a server's lock. A change is made only if the rules choose it again under the lock.
    Lock(ServerId),
    /// Change a server.
    Change(ServerId, Change),
}

/// The writer, and the next steps. `goal` is the writer's offset when all servers were first seen
/// to follow it.
///
/// # Errors
/// As for [`next`].
pub fn assess(
    snapshot: &Snapshot,
    request: &Request<'_>,
    (known, policy): (Known<'_>, LostCommits),
    (done, goal): (&[Step], &mut Option<u64>),
) -> Result<(ServerId, Turn<Step>), AttemptVerdict> {
    let case = Case { snapshot, request };
    let (writer, next) = next(snapshot, request, known, policy)?;
    let offset = |id| snapshot.state(id).map_or(0, |state| state.log.position());
    let turn = match next {
        Next::Change(id, change) if known.locked.contains(&id) => {
            Turn::step(Step::Change(id, change))
        }
        Next::Change(id, _) => Turn::step(Step::Lock(id)),
        Next::Await(id) => {
            let is_changed = done
                .iter()
                .any(|step| matches!(step, Step::Change(changed, _) if *changed == id));
            awaited(case, (id, writer), is_changed, known.copying.contains(&id))
        }
        Next::CatchUp => {
            let goal = *goal.get_or_insert(offset(writer));
            match targets(snapshot, request)
                .into_iter()
                .map(|id| (offset(id), id))
                .min()
            {
                Some((progress, id)) if progress < goal => {
                    let why = format!(
                        "{} follows the writer, but has only {progress} of {goal} bytes",
                        case.name(id)
                    );
                    Turn::Wait {
                        why,
                        progress,
                        limit: STALLED_AFTER,
                    }
                }
                _ => Turn::Done,
            }
        }
    };

    Ok((writer, turn))
}

fn awaited(
    case: Case<'_>,
    (id, writer): (ServerId, ServerId),
    is_changed: bool,
    is_copying: bool,
) -> Turn<Step> {
    let name = case.name(id);
    let writer = case.name(writer);
    let (why, limit) = match case.snapshot.absent().find(|(absent, _)| *absent == id) {
        // A server refuses commands while it loads a copy, and may not answer while it discards its
        // data.
        Some((_, absence)) => {
            let limit = match (is_changed, absence.down) {
                (true, false) => COPIED_WITHIN,
                (false, true) => Duration::ZERO,
                _ => STALLED_AFTER,
            };
            (format!("{name} does not answer: {}", absence.why), limit)
        }
        None if is_copying => (
            format!("{name} is still receiving a copy from {writer}"),
            COPIED_WITHIN,
        ),
        None => (
            format!("{name} cannot connect to {writer}: check its log, masteruser and masterauth"),
            STALLED_AFTER,
        ),
    };

    Turn::Wait {
        why,
        progress: id as u64,
        limit,
    }
}

/// Whether a server at this offset of the writer's history would keep its data when it follows the
/// writer.
pub fn is_partial(offset: u64, writer: &ReportedState) -> bool {
    writer.backlog_from.is_some_and(|from| from <= offset)
}

/// The servers of the request's region, except a writer.
pub fn targets(snapshot: &Snapshot, request: &Request<'_>) -> Vec<ServerId> {
    let case = Case { snapshot, request };
    let writes = |id: ServerId| {
        snapshot
            .state(id)
            .is_some_and(|state| state.role == WriteRole::Writer)
    };
    (0..snapshot.servers.len())
        .filter(|id| case.is_in_requested_region(*id) && !writes(*id))
        .collect()
}

/// The writer, and the next step.
///
/// # Errors
/// There is no undisputed writer to follow, or an operator must approve the loss.
pub fn next(
    snapshot: &Snapshot,
    request: &Request<'_>,
    known: Known<'_>,
    policy: LostCommits,
) -> Result<(ServerId, Next), AttemptVerdict> {
    let case = Case { snapshot, request };
    let targets = targets(snapshot, request);
    let no_server = || {
        AttemptVerdict::refuse(
            format!("{} has no server", case.op().region),
            RetryAdvice::Never,
        )
    };
    let first = targets
        .first()
        .copied()
        .or((0..snapshot.servers.len()).find(|id| case.is_in_requested_region(*id)));
    let writer = source(snapshot, request, first.ok_or_else(no_server)?)?;
    let state = snapshot.state(writer).ok_or_else(no_server)?;

    let follows = |server @ (_, own): Reachable<'_>| {
        snapshot
            .chain(server)
            .any(|(upstream, _)| upstream == writer)
            && stream_id(own) == stream_id(state)
    };
    let astray = snapshot.reachable().filter(|server @ (id, _)| {
        targets.contains(id) && !follows(*server) && known.sources[*id] != Some(writer)
    });
    let (contained, diverged): (Vec<_>, Vec<_>) =
        astray.partition(|(_, own)| surplus(own, state) == Surplus::None);
    let change = |id: ServerId, change| Ok((writer, Next::Change(id, change)));
    if let Some((id, _)) = diverged
        .iter()
        .find(|(_, own)| own.role != WriteRole::Fenced)
    {
        return change(*id, Change::Detach);
    }

    if let Some(server @ (id, own)) = contained.first() {
        spares_replicas(case, known, *server, state)?;
        let is_safe = is_partial(own.log.position(), state)
            || known.saved.iter().any(|(saved, _)| saved == id);
        return change(
            *id,
            if is_safe {
                Change::Repoint
            } else {
                Change::SetAside
            },
        );
    }

    approved(case, &diverged, (writer, state), policy)?;
    if let Some(server @ (id, own)) = diverged.first() {
        spares_replicas(case, known, *server, state)?;
        let is_saved = known
            .saved
            .iter()
            .any(|(saved, log)| saved == id && *log == own.log);
        return change(
            *id,
            if is_saved {
                Change::Replace(bytes(own, state))
            } else {
                Change::Save
            },
        );
    }

    let waiting = targets
        .into_iter()
        .filter(|id| !snapshot.state(*id).is_some_and(|own| follows((*id, own))));

    // A server that is down ends the attempt, so it comes last.
    let awaited = waiting.min_by_key(|id| {
        snapshot
            .absent()
            .any(|(absent, why)| absent == *id && why.down)
    });
    Ok((writer, awaited.map_or(Next::CatchUp, Next::Await)))
}

fn stream_id(state: &ReportedState) -> Option<&str> {
    match &state.log {
        Log::Offsets(offsets) => Some(&offsets.current.id),
        Log::Wal { .. } | Log::Gtids { .. } => None,
    }
}

fn bytes(own: &ReportedState, writer: &ReportedState) -> Option<u64> {
    if let Surplus::Known(bytes) = surplus(own, writer) {
        Some(bytes)
    } else {
        None
    }
}

/// Refuses to resynchronise a server whose replica in another region would lose data that is saved
/// nowhere. The resynchronisation also reaches the replicas of its replicas.
fn spares_replicas(
    case: Case<'_>,
    known: Known<'_>,
    (id, own): Reachable<'_>,
    writer: &ReportedState,
) -> Result<(), Obstacle> {
    let sources = |of: ServerId| {
        std::iter::successors(known.sources[of], |source| known.sources[*source])
            .take(known.sources.len())
    };
    let at_risk = case.others(id).find(|(other, state)| {
        sources(*other).any(|source| source == id)
            && [own, writer]
                .into_iter()
                .all(|holder| surplus(state, holder) != Surplus::None)
    });
    let Some((other, _)) = at_risk else {
        return Ok(());
    };

    let name = case.name(id);
    let replica = case.name(other);
    let region = case.region(other);
    let why = format!(
        "{replica} is a replica of {name}, and may have data of its own: rejoin {region} first"
    );
    Err(Obstacle::refuse(why, RetryAdvice::Backoff))
}

fn approved(
    case: Case<'_>,
    diverged: &[Reachable<'_>],
    (writer, state): Reachable<'_>,
    policy: LostCommits,
) -> Result<(), Obstacle> {
    // Redis counts the bytes of its stream, but not the writes in them.
    let hazard = |(id, _): &Reachable<'_>| Hazard::Discards {
        server: case.address(*id),
        commits: None,
    };
    let hazards: Vec<Hazard> = diverged.iter().map(hazard).collect();
    if policy == LostCommits::Save || !case.needs_approval(&hazards) {
        return Ok(());
    }

    let writer = case.name(writer);
    let each = diverged
        .iter()
        .map(|(id, own)| match (case.name(*id), bytes(own, state)) {
            (name, Some(bytes)) => {
                format!("{name} has {bytes} bytes of replication stream that {writer} lacks")
            }
            (name, None) => {
                format!(
                    "{name} shares no replication ID with {writer}, and may have writes that \
                     {writer} lacks"
                )
            }
        });
    let question = format!(
        "{}. Following {writer} discards these writes. Each server first saves an RDB file, so \
         that you can still read them. Make {} a standby?",
        each.collect::<Vec<_>>().join(". "),
        case.op().region
    );
    Err(Obstacle::Ask { question, hazards })
}
