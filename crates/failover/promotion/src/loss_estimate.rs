//! Estimates what a promotion loses while the old writer is unreachable.

use std::time::Duration;

use pointsman_cluster::{LogMark, WriterLog};

use super::loss::KnownLoss;
use super::request::Case;
use super::snapshot::{Log, ReportedState};

/// What is known of a loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Estimate {
    /// The lower bound.
    pub at_least: Option<KnownLoss>,
    /// Why far more than that may be lost.
    pub doubt: Option<Doubt>,
}

impl Estimate {
    /// The lower bound that a promotion reports.
    ///
    /// A replaced writer may have written more log than its successor, and none of the same. A
    /// bound of zero would then read as if it had all of the successor's commits.
    pub fn reported(self) -> Option<KnownLoss> {
        let has_other_history = matches!(
            self.doubt,
            Some(Doubt::NeverFollowed | Doubt::UnfinishedMove | Doubt::Usurped)
        );
        self.stated()
            .filter(|loss| loss.amount() > 0 || !has_other_history)
    }

    /// The lower bound that a question states. For a writer that has continued unseen, a bound of
    /// zero would suggest that little is lost.
    pub fn stated(self) -> Option<KnownLoss> {
        let has_continued = matches!(
            self.doubt,
            Some(Doubt::Outlived(_) | Doubt::StillCommitting)
        );
        self.at_least
            .filter(|loss| loss.amount() > 0 || !has_continued)
    }
}

/// Why the evidence does not bound a loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Doubt {
    /// Another server was the writer later, and the candidate never followed it.
    NeverFollowed,
    /// An earlier move fenced the writer, and may have promoted a server that does not answer.
    UnfinishedMove,
    /// Two servers have accepted writes, and the candidate has the history of only one.
    Usurped,
    /// No position of the last writer is known.
    NoPosition,
    /// The writer's log went backwards, and the standbys have not followed it since.
    Rewound,
    /// The candidate has no part of the last writer's replication stream, so their offsets cannot
    /// be compared.
    OtherStream,
    /// The writer acknowledges commits that reach neither its disk nor its standbys.
    Unflushed,
    /// Nothing observed the writer for this long before it was found to be lost.
    Unobserved(Duration),
    /// The writer has lived for at least this long after its last known position.
    Outlived(Duration),
    /// The writer works, and no standby that answers gets its log.
    StillCommitting,
}

/// Estimates what is lost if `candidate` becomes the writer. `position`: how much of the log is not
/// lost.
pub(super) fn estimate(
    case: Case<'_>,
    candidate: &ReportedState,
    timeline: u32,
    position: u64,
) -> Estimate {
    let system = match candidate.log {
        Log::Wal { system, .. } => system,
        Log::Gtids { .. } | Log::Offsets(_) => 0,
    };
    let is_offset = matches!(candidate.log, Log::Offsets(_));
    let recorded = case
        .op()
        .writer_log
        .as_deref()
        .filter(|log| log.system == system);
    if case.is_outdated(candidate) {
        let newer = recorded.filter(|log| log.timeline > timeline);
        return Estimate {
            at_least: newer.map(|log| KnownLoss::since(log, position, is_offset)),
            doubt: Some(Doubt::NeverFollowed),
        };
    }

    let recorded = recorded.filter(|log| log.timeline == timeline);
    if let (Log::Offsets(offsets), Some(log)) = (&candidate.log, recorded)
        && log.is_of_other_than(std::slice::from_ref(&offsets.current.id))
    {
        return Estimate {
            at_least: None,
            doubt: Some(Doubt::OtherStream),
        };
    }

    let now = case.snapshot.at;
    let before = |age: Duration| now.saturating_sub(age).unwrap_or(now);
    let standbys = case.snapshot.reachable().map(|(_, state)| state);
    let standbys = standbys.filter(|state| !state.is_primary() && state.timeline() == timeline);
    let standbys = standbys
        .filter(|state| crate::compare_histories::compare_by_promotion(state, candidate).is_eq());

    // A cascading standby's stream says nothing about the writer.
    let streams = standbys
        .clone()
        .filter(|state| case.snapshot.upstream(state).is_none());
    let heard: Vec<LogMark> = streams
        .filter_map(|state| {
            let stream = state.stream.as_ref()?;
            Some(LogMark {
                position: stream.position?,
                at: before(stream.silent_for?),
            })
        })
        .collect();
    let first = || {
        heard
            .first()
            .map(|mark| WriterLog::new(system, timeline, *mark))
    };
    let Some(mut log) = recorded.cloned().or_else(first) else {
        return Estimate {
            at_least: None,
            doubt: Some(Doubt::NoPosition),
        };
    };

    heard.iter().for_each(|mark| log.note(*mark));
    for late in case
        .snapshot
        .late_positions
        .iter()
        .filter(|late| late.timeline == timeline)
    {
        log.note(late.mark);
    }

    // The writer has got at least as far as any standby, at an unknown time.
    for standby in standbys.clone() {
        log.note(LogMark {
            position: standby.log.position(),
            at: log.last().at,
        });
    }

    // If several servers are unreachable, the sender of a stream may be a standby.
    let from_writer = if case.snapshot.absent().count() == 1 {
        heard.iter().map(|mark| mark.at).max()
    } else {
        None
    };
    let newest = standbys
        .filter_map(|state| state.last_commit)
        .map(before)
        .chain(from_writer)
        .max();
    let by_stream = newest
        .map(|at| Duration::try_from(case.request.began.duration_since(at)).unwrap_or_default());
    let unobserved = recorded
        .map(|log| log.unobserved(case.request.began))
        .into_iter()
        .chain(by_stream)
        .min()
        .unwrap_or(Duration::MAX);
    let unseen_life = case.op().context.unseen_life;
    let doubt = if log.was_rewound() {
        Some(Doubt::Rewound)
    } else if unseen_life > case.op().maximum_lag.time {
        Some(Doubt::Outlived(unseen_life))
    } else {
        (unobserved > case.op().maximum_lag.time).then_some(Doubt::Unobserved(unobserved))
    };
    Estimate {
        at_least: Some(KnownLoss::since(&log, position, is_offset)),
        doubt,
    }
}
