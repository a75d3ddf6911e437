//! Turns the positions that guards have published into logs.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_cluster::{LogMark, WriterLog};
use pointsman_guard::StoredGuards;
use pointsman_store_protocol::guards::GuardPosition;

/// The logs of a region's primaries.
pub(crate) fn guarded_logs(stored: &StoredGuards, now: Timestamp) -> Vec<WriterLog> {
    let positions = stored.current_positions();
    positions.filter_map(|it| log_of(it, now)).collect()
}

fn log_of(published: &GuardPosition, now: Timestamp) -> Option<WriterLog> {
    let end = published.log.as_ref()?;

    // The guard's clock may be ahead of this site's.
    let ended_at = published.at.min(now);
    let mut marks = Vec::new();
    for &(before, seconds) in published.earlier.iter().chain(&[(0, 0)]) {
        marks.push(LogMark {
            position: end.position.checked_sub(before)?,
            at: ended_at.checked_sub(Duration::from_secs(seconds)).ok()?,
        });
    }

    let mut log = WriterLog::new(end.system, end.timeline, marks[0]);
    for mark in marks {
        log.note(mark);
    }
    Some(log)
}
