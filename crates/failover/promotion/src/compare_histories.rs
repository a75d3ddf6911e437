//! Compares the histories of servers: which one is newer, and which commits only one of them has.

use std::cmp::Ordering;

use super::snapshot::{Log, Reachable, ReportedState, Snapshot, WriteRole};
use crate::fence_record::{FenceRecord, RejoinStage};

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

/// Which of two servers has the later recorded promotion in its history. `Greater` means that
/// `other` certainly lacks the last promotion of `one`. `Equal` also covers the case that the
/// records do not decide.
pub(super) fn compare_by_promotion(one: &ReportedState, other: &ReportedState) -> Ordering {
    let one_is_behind = other.promotion().is_some_and(|token| one.predates(token));
    let other_is_behind = one.promotion().is_some_and(|token| other.predates(token));

    match (one_is_behind, other_is_behind) {
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
        _ => Ordering::Equal,
    }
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
    let tie_breaker = |state: &ReportedState| (state.is_writer(), state.log.position());
    servers.max_by(|(_, one), (_, other)| {
        compare_by_history(one, other).then(tie_breaker(one).cmp(&tie_breaker(other)))
    })
}

/// Whether a standby replicates a log that `source` continues, and only has yet to replay its
/// newest record.
pub(super) fn only_lags_behind(
    snapshot: &Snapshot,
    standby: &ReportedState,
    source: &ReportedState,
) -> bool {
    if standby.is_primary() || standby.stream.is_none() {
        return false;
    }

    match standby.log {
        Log::Wal { .. } => {
            standby.timeline() == source.timeline() && !may_follow_rival(snapshot, standby, source)
        }
        Log::Gtids { .. } | Log::Offsets(_) => surplus(standby, source) == Surplus::None,
    }
}

/// Whether a standby may get its log from a primary that `source` has replaced. Two promotions can
/// choose the same timeline, so equal timelines do not exclude that.
fn may_follow_rival(snapshot: &Snapshot, standby: &ReportedState, source: &ReportedState) -> bool {
    let origin = snapshot
        .upstream(standby)
        .and_then(|upstream| snapshot.chain(upstream).last());

    match origin {
        Some((_, origin)) if origin.is_primary() => compare_by_promotion(origin, source).is_lt(),
        // The origin of the log is unknown, so it may be a server that does not answer.
        _ => source.is_primary() && snapshot.absent().next().is_some(),
    }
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
            let has_timeline_of_record = other
                .record
                .as_ref()
                .is_some_and(|record| record.timeline <= *timeline);
            received > replayed && has_timeline_of_record
        }
        Log::Gtids { executed, received } => executed != received,
        Log::Offsets(_) => false,
    }
}

/// The commits that `server` has and `other` lacks.
pub(super) fn surplus(server: &ReportedState, other: &ReportedState) -> Surplus {
    match (&server.log, &other.log) {
        (
            Log::Gtids { received: own, .. },
            Log::Gtids {
                received: others, ..
            },
        ) => Surplus::of(others.lacks(own)),
        (Log::Offsets(own), Log::Offsets(others)) => {
            others.lacks(own).map_or(Surplus::Unknown, Surplus::of)
        }
        _ if ends_at_shared_fence(server, other) => Surplus::None,
        (Log::Wal { .. }, Log::Wal { .. }) => wal_surplus(server, other),
        _ => Surplus::Unknown,
    }
}

/// The bytes of log that `server` has and `other` lacks, judged by PostgreSQL's positions.
fn wal_surplus(server: &ReportedState, other: &ReportedState) -> Surplus {
    let own_end = server.log.position();
    let others_end = other.log.position();

    if server.timeline() == other.timeline() {
        // Each primary writes a log of its own, whatever the number of its timeline. One that is
        // behind its standby was restored, and has overwritten an unknown part.
        if server.is_primary() && (other.is_primary() || own_end < others_end) {
            return Surplus::Unknown;
        }
        return Surplus::of(own_end.saturating_sub(others_end));
    }

    // Different timelines can be compared only if one has forked directly from the other, at a
    // known position.
    let (older, newer) = if server.timeline() < other.timeline() {
        (server, other)
    } else {
        (other, server)
    };
    let Log::Wal {
        forked_at: Some(fork),
        ..
    } = newer.log
    else {
        return Surplus::Unknown;
    };
    if newer.timeline() - older.timeline() != 1 {
        return Surplus::Unknown;
    }

    // A primary that is behind the fork was restored.
    let older_end = older.log.position();
    if older.is_primary() && older_end < fork {
        return Surplus::Unknown;
    }

    let shared_end = fork.min(older_end);
    Surplus::of(own_end.saturating_sub(shared_end))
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
    let (Some(own), Some(others)) = (proven_fence(server), proven_fence(other)) else {
        return false;
    };

    let is_replayed =
        matches!(server.log, Log::Wal { received, replayed, .. } if replayed >= received);
    let is_last_commit = !server.is_writer() && is_replayed && server.late_commits == 0;

    // One attempt may fence several servers, so the token alone does not identify a record.
    let is_same_fence = own.token == others.token
        && own.since == others.since
        && own.timeline == others.timeline
        && own.notes.promoted == others.notes.promoted
        && own.notes.own == others.notes.own;

    is_last_commit && is_same_fence
}

/// A server's record, if it is a fence that was completed.
fn proven_fence(state: &ReportedState) -> Option<&FenceRecord> {
    state
        .record
        .as_ref()
        .filter(|record| record.stage == RejoinStage::Fenced)
}
