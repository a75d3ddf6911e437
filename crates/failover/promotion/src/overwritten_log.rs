//! Recognises a PostgreSQL standby whose log is no longer the one that it has replayed.
//!
//! A standby that reconnects fetches its current log file again from the beginning. If its source
//! was restored meanwhile, that overwrites the standby's own history. The logs then compare as
//! equal, and a restart replays the source's log over the commits that only the standby has.

use pointsman_workflow::RetryAdvice;

use super::request::{Case, Request};
use super::snapshot::{Log, ServerId, Snapshot};
use super::verdict::AttemptVerdict;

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
        let offset = match offset {
            0 => FILE_HEADER,
            _ if offset.is_multiple_of(PAGE) => offset + PAGE_HEADER,
            _ => offset,
        };
        let rest = usize::try_from(offset)
            .ok()
            .and_then(|offset| file.get(offset..))
            .unwrap_or_default();
        let previous = if PAGE - offset % PAGE >= 16 {
            rest.get(8..).and_then(<[u8]>::first_chunk)
        } else {
            None
        };
        Self {
            length: rest
                .first_chunk()
                .map_or(0, |bytes| u32::from_ne_bytes(*bytes).into()),
            previous: previous.map(|bytes| u64::from_ne_bytes(*bytes)),
        }
    }

    /// Whether this is a record whose end has not arrived. A stream ends within a record only at
    /// the end of a page.
    fn is_unfinished(self, replayed: u64, received: u64) -> bool {
        let with_page_headers =
            self.length + (self.length / (PAGE - PAGE_HEADER) + 2) * FILE_HEADER;
        let is_earlier =
            |previous: u64| previous < replayed && replayed - previous <= 2 * RECORD_MAX;
        received.is_multiple_of(PAGE)
            && (RECORD_HEADER..=RECORD_MAX).contains(&self.length)
            && replayed + with_page_headers > received
            && self.previous.is_none_or(is_earlier)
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
) -> Result<(), AttemptVerdict> {
    let (Some(own), Some(state)) = (snapshot.state(id), snapshot.state(writer)) else {
        return Ok(());
    };

    let Log::Wal {
        received, replayed, ..
    } = own.log
    else {
        return Ok(());
    };

    let is_stuck = received > replayed
        && awaited.is_some_and(|record| !record.is_unfinished(replayed, received));
    let is_being_overwritten = snapshot
        .upstream(own)
        .is_some_and(|(upstream, _)| upstream == writer)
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
    Err(AttemptVerdict::refuse(why, RetryAdvice::Backoff))
}
