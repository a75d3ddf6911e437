//! Compares the histories of servers: which one is newer, and which commits only one of them has.

use std::cmp::Ordering;

use super::snapshot::{Log, Reachable, ReportedState, Snapshot, WriteRole};
use crate::fence_record::RejoinStage;

/// The commits that one server has and another lacks. The variants are ordered by how much that may
/// be.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Surplus {
    /// There are none.
    None,
    /// They are within this many bytes of log, or they are this many transactions.
    Known(u64),
    /// The histories have diverged at an unknown point.
    Unknown,
}

impl Surplus {
    fn of(amount: u64) -> Self {
        if amount == 0 {
            Self::None
        } else {
            Self::Known(amount)
        }
    }
}

/// Which of two servers has the later recorded promotion in its history.
pub(super) fn compare_by_promotion(one: &ReportedState, other: &ReportedState) -> Ordering {
    let lacks = |one: &ReportedState, other: &ReportedState| {
        other.promotion().is_some_and(|token| one.predates(token))
    };
    lacks(other, one).cmp(&lacks(one, other))
}

/// Which of two servers has the newer history. Timelines alone are not enough: a manual promotion,
/// a restore and a Patroni failover each start a new timeline, even on a server that a promotion
/// has replaced.
pub(super) fn compare_by_history(one: &ReportedState, other: &ReportedState) -> Ordering {
    compare_by_promotion(one, other).then(one.timeline().cmp(&other.timeline()))
}

/// The primary with the newest history. A primary that accepts writes wins a tie.
pub(super) fn newest_primary(snapshot: &Snapshot) -> Option<Reachable<'_>> {
    newest(snapshot.reachable().filter(|(_, state)| state.is_primary()))
}

/// The server with the newest history. Ties go to a server that accepts writes, and then to the
/// longest log.
pub(super) fn newest<'a>(servers: impl Iterator<Item = Reachable<'a>>) -> Option<Reachable<'a>> {
    let rank = |state: &ReportedState| (state.role == WriteRole::Writer, state.log.position());
    servers.max_by(|(_, one), (_, other)| {
        compare_by_history(one, other).then(rank(one).cmp(&rank(other)))
    })
}

/// Whether a standby replicates a log that `source` continues, and only has yet to replay its
/// newest record.
pub(super) fn only_lags_behind(
    snapshot: &Snapshot,
    standby: &ReportedState,
    source: &ReportedState,
) -> bool {
    // Two promotions can choose the same timeline, so the standby may follow a rival of `source`.
    let origin = snapshot
        .upstream(standby)
        .and_then(|upstream| snapshot.chain(upstream).last());
    let may_follow_rival = match origin.filter(|(_, origin)| origin.is_primary()) {
        Some((_, primary)) => compare_by_promotion(primary, source).is_lt(),
        None => source.is_primary() && snapshot.absent().next().is_some(),
    };
    let continues = match standby.log {
        Log::Wal { .. } => standby.timeline() == source.timeline() && !may_follow_rival,
        Log::Gtids { .. } | Log::Offsets(_) => surplus(standby, source) == Surplus::None,
    };
    !standby.is_primary() && standby.stream.is_some() && continues
}

/// Whether the last promotion of `other` may lie in the part of a standby's log that it has not
/// replayed.
pub(super) fn may_have_unreplayed_promotion(
    standby: &ReportedState,
    other: &ReportedState,
) -> bool {
    match &standby.log {
        Log::Wal {
            timeline,
            received,
            replayed,
            ..
        } => {
            received > replayed
                && other
                    .record
                    .as_ref()
                    .is_some_and(|record| record.timeline <= *timeline)
        }
        Log::Gtids { executed, received } => executed != received,
        Log::Offsets(_) => false,
    }
}

/// The commits that `server` has and `other` lacks.
pub(super) fn surplus(server: &ReportedState, other: &ReportedState) -> Surplus {
    match (&server.log, &other.log) {
        (
            Log::Gtids { received, .. },
            Log::Gtids {
                received: others, ..
            },
        ) => Surplus::of(others.lacks(received)),
        (Log::Offsets(own), Log::Offsets(others)) => {
            others.lacks(own).map_or(Surplus::Unknown, Surplus::of)
        }
        _ if ends_at_shared_fence(server, other) => Surplus::None,
        (
            Log::Wal {
                timeline,
                received,
                forked_at,
                ..
            },
            Log::Wal {
                timeline: others_timeline,
                received: others,
                forked_at: others_fork,
                ..
            },
        ) => {
            let beyond = |fork: &Option<u64>| match *fork {
                Some(fork) if timeline.abs_diff(*others_timeline) == 1 => {
                    Surplus::of(received.saturating_sub(fork))
                }
                _ => Surplus::Unknown,
            };
            match timeline.cmp(others_timeline) {
                // A primary that is behind the fork was restored.
                Ordering::Less
                    if server.is_primary() && others_fork.is_some_and(|fork| *received < fork) =>
                {
                    Surplus::Unknown
                }
                Ordering::Less => beyond(others_fork),
                Ordering::Greater => match forked_at {
                    Some(fork) if others < fork && other.is_primary() => Surplus::Unknown,
                    _ => beyond(&forked_at.map(|fork| fork.min(*others))),
                },
                // Each primary writes a log of its own, whatever the number of its timeline. One
                // that is behind its standby was restored, and has overwritten an unknown part.
                Ordering::Equal
                    if server.is_primary() && (other.is_primary() || received < others) =>
                {
                    Surplus::Unknown
                }
                Ordering::Equal => Surplus::of(received.saturating_sub(*others)),
            }
        }
        _ => Surplus::Unknown,
    }
}

/// Whether `candidate` has every commit of a primary that can commit no more.
pub(super) fn has_all_commits_of(candidate: &ReportedState, primary: &ReportedState) -> bool {
    match primary.log {
        Log::Wal { .. } => ends_at_shared_fence(primary, candidate),
        Log::Gtids { .. } | Log::Offsets(_) => {
            primary.role == WriteRole::Fenced && surplus(primary, candidate) == Surplus::None
        }
    }
}

/// Whether the last commit of `server` is a fence that `other` has replayed. A fenced PostgreSQL
/// server continues to write checkpoints, so its position proves nothing.
fn ends_at_shared_fence(server: &ReportedState, other: &ReportedState) -> bool {
    // One attempt may fence several servers, so the token alone does not identify a record.
    let fence = |state: &ReportedState| {
        let record = state
            .record
            .as_ref()
            .filter(|record| record.stage == RejoinStage::Fenced)?;
        Some((
            record.token,
            record.since,
            record.timeline,
            record.notes.promoted,
            record.notes.own.clone(),
        ))
    };

    let is_replayed =
        matches!(server.log, Log::Wal { received, replayed, .. } if replayed >= received);
    server.role != WriteRole::Writer
        && is_replayed
        && server.late_commits == 0
        && fence(server).is_some()
        && fence(server) == fence(other)
}
