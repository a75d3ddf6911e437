//! The table of recorded answers ([`pointsman_store_protocol::frame`]). Earlier releases never open
//! it.
//!
//! ```text
//!  frames   position → epoch, time, kind, JSON, hash
//! ```
//! A position counts the bytes of all frames before it, so the table's size follows from its keys.
//! Old frames are deleted only when a whole frame is added, so the newest frames can always be
//! read.

use std::ops::RangeInclusive;

use pointsman_base::Timestamp;
use pointsman_store_protocol::frame::{Frame, FrameHead, FrameKind};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction,
};

use super::chain::{Hash, Link, ROOT};
use super::fault::Fault;

/// How many bytes of frames before the newest whole frame are kept.
pub(super) const OCTETS_MAX: u64 = 64 << 20;
/// Bytes that a frame takes in addition to its content.
const ROW_OCTETS: u64 = 128;

type Row<'a> = (u64, i64, &'a str, &'a str, &'a Hash);

pub(super) const FRAMES: TableDefinition<u64, Row<'static>> = TableDefinition::new("frames");

fn hash(position: u64, epoch: u64, at: i64, kind: &str, body: &str) -> Hash {
    Link {
        previous: &ROOT,
        index: position,
        epoch,
        at,
        kind,
        body,
    }
    .hash()
}

/// Adds frames of the process with this epoch.
pub(super) fn append(
    transaction: &WriteTransaction,
    epoch: u64,
    frames: &[Frame],
    octets_max: u64,
) -> Result<(), Fault> {
    if frames.is_empty() {
        return Ok(());
    }

    let mut table = transaction.open_table(FRAMES)?;
    for frame in frames {
        let position = table.last()?.map_or(0, |(position, row)| {
            let (written_by, _, kind, body, _) = row.value();

            // A later frame of the same process proves as much, unless it follows a gap.
            let is_replaced = kind == FrameKind::Alive.as_str()
                && written_by == epoch
                && frame.kind != FrameKind::Start;
            position.value()
                + if is_replaced {
                    0
                } else {
                    ROW_OCTETS + body.len() as u64
                }
        });
        let at = frame.at.as_microsecond();
        let kind = frame.kind.as_str();
        let body = frame.body.as_str();
        table.insert(
            position,
            (
                epoch,
                at,
                kind,
                body,
                &hash(position, epoch, at, kind, body),
            ),
        )?;
        if frame.kind.is_whole() {
            table.retain_in(..position.saturating_sub(octets_max), |_, _| false)?;
        }
    }

    Ok(())
}

/// `None` if no frame was ever written.
fn open(transaction: &ReadTransaction) -> Result<Option<ReadOnlyTable<u64, Row<'static>>>, Fault> {
    match transaction.open_table(FRAMES) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(why) => Err(why.into()),
    }
}

/// All frames without their content, in order.
pub(super) fn heads(transaction: &ReadTransaction) -> Result<Vec<FrameHead>, Fault> {
    let Some(table) = open(transaction)? else {
        return Ok(Vec::new());
    };

    let mut heads = Vec::new();
    for row in table.iter()? {
        let (position, row) = row?;
        heads.push(head(position.value(), row.value())?);
    }

    Ok(heads)
}

/// The frames at these positions, checked against their hashes.
pub(super) fn read(
    transaction: &ReadTransaction,
    positions: RangeInclusive<u64>,
) -> Result<Vec<Frame>, Fault> {
    let Some(table) = open(transaction)? else {
        return Ok(Vec::new());
    };

    let mut frames = Vec::new();
    for row in table.range(positions)? {
        let (position, row) = row?;
        let (epoch, at, kind, body, stored) = row.value();
        if hash(position.value(), epoch, at, kind, body) != *stored {
            return Err(Fault::Unreadable("a recorded answer is damaged".to_owned()));
        }

        let FrameHead { at, kind, .. } = head(position.value(), row.value())?;
        frames.push(Frame {
            at,
            kind,
            body: body.to_owned(),
        });
    }

    Ok(frames)
}

fn head(position: u64, (epoch, at, kind, ..): Row<'_>) -> Result<FrameHead, Fault> {
    let read = Timestamp::from_microsecond(at)
        .ok()
        .zip(FrameKind::parse(kind));
    let why = "a recorded answer is damaged, or was written by a later release";
    let (at, kind) = read.ok_or_else(|| Fault::Unreadable(why.to_owned()))?;
    Ok(FrameHead {
        position,
        epoch,
        at,
        kind,
    })
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;
    use redb::{Database, ReadableDatabase};

    use super::*;

    #[test]
    fn the_table_stays_small_and_keeps_the_newest_whole_frame() {
        let database = Database::builder()
            .create_with_backend(InMemoryBackend::new())
            .unwrap();
        let add = |epoch, kinds: &[FrameKind]| {
            let frame = |kind: &FrameKind| Frame {
                at: Timestamp::UNIX_EPOCH,
                kind: *kind,
                body: "x".repeat(872),
            };
            let transaction = database.begin_write().unwrap();
            append(
                &transaction,
                epoch,
                &kinds.iter().map(frame).collect::<Vec<_>>(),
                3000,
            )
            .unwrap();
            transaction.commit().unwrap();
            let heads = heads(&database.begin_read().unwrap()).unwrap();
            heads
                .iter()
                .map(|head| head.kind.as_str())
                .collect::<Vec<_>>()
                .join(" ")
        };

        assert_eq!(
            add(1, &[FrameKind::Start, FrameKind::Alive, FrameKind::Alive]),
            "start alive"
        );
        assert_eq!(
            add(1, &[FrameKind::Change; 4]),
            "start change change change change"
        );
        assert_eq!(
            add(1, &[FrameKind::Snapshot, FrameKind::Alive]),
            "change change change snapshot alive"
        );
        assert_eq!(add(2, &[FrameKind::Start]), "change snapshot alive start");
    }
}
