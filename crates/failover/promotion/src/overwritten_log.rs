//! Recognises a PostgreSQL standby whose log is no longer the one that it has replayed.
//!
//! A standby that reconnects fetches its current log file again from the beginning. If its source
//! was restored meanwhile, that overwrites the standby's own history. The logs then compare as
//! equal, and a restart replays the source's log over the commits that only the standby has.

use pointsman_workflow::RetryAdvice;

use super::request::{Case, Request};
use super::snapshot::{Log, ServerId, Snapshot};
use super::verdict::Obstacle;

/// The sizes of a page of the log, of its header, of the header of a file's first page, and of a
/// record's header.
const PAGE: u64 = 8192;
const PAGE_HEADER: u64 = 24;
const FILE_HEADER: u64 = 40;
const RECORD_HEADER: u64 = 24;
/// No record is longer.
const RECORD_MAX: u64 = 1 << 30;

/// The bytes at which a standby's replay waits, read as the header of a record (`XLogRecord`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NextRecord {
    length: u64,
    /// The position of the record before it; `None` if that field is on the next page.
    previous: Option<u64>,
}

impl NextRecord {
    /// Reads the record at an offset of a log file.
    pub fn read(file: &[u8], offset: u64) -> Self {
        // A record begins after the header of its page.
        let start = if offset == 0 {
            FILE_HEADER
        } else if offset.is_multiple_of(PAGE) {
            offset + PAGE_HEADER
        } else {
            offset
        };
        let record = usize::try_from(start)
            .ok()
            .and_then(|start| file.get(start..))
            .unwrap_or_default();

        // Bytes 0 to 3 are the length, and bytes 8 to 15 are the position of the previous record.
        let length = record
            .first_chunk()
            .map_or(0, |bytes| u32::from_ne_bytes(*bytes));
        let left_on_page = PAGE - start % PAGE;
        let previous = if left_on_page >= 16 {
            record.get(8..).and_then(<[u8]>::first_chunk)
        } else {
            None
        };

        Self {
            length: length.into(),
            previous: previous.map(|bytes| u64::from_ne_bytes(*bytes)),
        }
    }

    /// Whether this is a record whose end has not arrived. A stream ends within a record only at
    /// the end of a page.
    fn is_unfinished(self, replayed: u64, received: u64) -> bool {
        // The bytes of another log would hardly look like the header of the next record.
        let has_valid_length = (RECORD_HEADER..=RECORD_MAX).contains(&self.length);
        let has_valid_link = self
            .previous
            .is_none_or(|previous| previous < replayed && replayed - previous <= 2 * RECORD_MAX);

        // Each page that the record touches adds a header. This is an upper bound.
        let pages = self.length / (PAGE - PAGE_HEADER) + 2;
        let latest_end = replayed + self.length + pages * FILE_HEADER;

        has_valid_length && has_valid_link && received.is_multiple_of(PAGE) && latest_end > received
    }
}

/// Makes sure that a restart keeps a standby's commits. `awaited` is `None` unless its replay waits
/// for more log.
///
/// # Errors
/// The standby's log was overwritten, or is being overwritten.
pub fn log_is_intact(
    snapshot: &Snapshot,
    request: &Request<'_>,
    (id, writer): (ServerId, ServerId),
    awaited: Option<NextRecord>,
) -> Result<(), Obstacle> {
    let (Some(own), Some(state)) = (snapshot.state(id), snapshot.state(writer)) else {
        return Ok(());
    };

    let Log::Wal {
        received, replayed, ..
    } = own.log
    else {
        return Ok(());
    };

    // The replay waits although log has arrived, so that log does not continue what was replayed.
    let is_stuck = received > replayed
        && awaited.is_some_and(|record| !record.is_unfinished(replayed, received));

    // A standby can be ahead of its own source only if that source was restored.
    let is_being_overwritten = snapshot.upstream_id(own) == Some(writer)
        && own.timeline() == state.timeline()
        && received > state.log.position();

    // After a recorded rewind, the rejoin asks an operator to accept that.
    if (!is_stuck && !is_being_overwritten) || request.op.have_diverged(id, writer) {
        return Ok(());
    }

    let case = Case { snapshot, request };
    let name = case.name(id);
    let writer = case.name(writer);
    let why = format!(
        "{name} receives a log that does not continue its own, as after a restore of {writer}. It \
         may have commits that {writer} lacks, and a restart would destroy them: dump what you \
         need while {name} runs, then rebuild it by hand"
    );
    Err(Obstacle::refuse(why, RetryAdvice::Backoff))
}
