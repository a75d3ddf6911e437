//! Finds the frames that describe a time, or the reason why none do.

use std::fmt;
use std::ops::RangeInclusive;

use pointsman_base::Timestamp;
use pointsman_store_protocol::frame::{FrameHead, FrameKind};
use serde::{Deserialize, Serialize};

use crate::history::precise;

/// A period for which the answers are not recorded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Gap {
    /// Why they are not.
    pub kind: GapKind,
    /// The last recorded time before it; `None` if there is none.
    pub from: Option<Timestamp>,
    /// The first recorded time after it; `None` if there is none.
    pub until: Option<Timestamp>,
}

/// Why the answers of a period are not recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapKind {
    /// The period is before the oldest frame.
    TooOld,
    /// The daemon had stopped.
    NotRunning,
    /// The daemon ended without a last frame.
    Crashed,
    /// One process was handing over to the next.
    Upgrade,
    /// A process that recorded nothing had the store.
    OtherProcess,
    /// The store accepted no writes.
    StoreFailed,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |at: Option<Timestamp>| at.map_or_else(|| "now".to_owned(), precise);
        let from = show(self.from);
        let until = show(self.until);
        let why = match self.kind {
            GapKind::TooOld if self.until.is_none() => {
                return f.write_str(
                    "the journal has no answers: they are recorded only while DNS is served",
                );
            }
            GapKind::TooOld => {
                return write!(
                    f,
                    "the journal does not reach back that far: its answers begin at {until}"
                );
            }
            GapKind::NotRunning => {
                return write!(
                    f,
                    "the daemon was not running (or had no store) from {from} until {until}"
                );
            }
            GapKind::Crashed => {
                "early in that period, the daemon was killed, crashed or lost its store"
            }
            GapKind::Upgrade => "the daemon was handing over to a new process",
            GapKind::OtherProcess => {
                "the daemon was not running, did not serve DNS, or was a release that records no \
                 answers"
            }
            GapKind::StoreFailed => "the store accepted no writes",
        };

        write!(
            f,
            "no answers are recorded from {from} until {until}: {why}"
        )
    }
}

/// Where the recording describes a time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Located {
    /// The time of the oldest frame that can be read.
    pub recorded_from: Option<Timestamp>,
    /// The positions of the frames up to that time, from the last whole one on.
    pub frames: Option<RangeInclusive<u64>>,
    /// Set if those frames describe only an earlier time.
    pub gap: Option<Gap>,
    /// The clock was set back, so the time occurred more than once. The frames are those of the
    /// last occurrence.
    pub is_repeated: bool,
}

/// Finds a time among all stored frames, to the millisecond. `epoch`: that of this process.
/// `is_current`: this process records, and has stored all its frames up to that time.
pub fn locate(heads: &[FrameHead], at: Timestamp, epoch: u64, is_current: bool) -> Located {
    let heads = &heads[heads
        .iter()
        .position(|head| head.kind.is_whole())
        .unwrap_or(heads.len())..];
    let recorded_from = heads.first().map(|head| head.at);
    let is_past = |head: &FrameHead| head.at.as_millisecond() <= at.as_millisecond();
    let is_last = |nth: &usize| is_past(&heads[*nth]) && !heads.get(nth + 1).is_some_and(is_past);
    let mut found = (0..heads.len()).rev().filter(is_last);
    let Some(nth) = found.next() else {
        let gap = Gap {
            kind: GapKind::TooOld,
            from: None,
            until: recorded_from,
        };
        return Located {
            recorded_from,
            frames: None,
            gap: Some(gap),
            is_repeated: false,
        };
    };

    let last = heads[nth];
    let next = heads.get(nth + 1);
    let next_epoch = next.map_or(epoch, |next| next.epoch);
    let continues = next.map_or(is_current, |next| next.kind != FrameKind::Start);
    let kind = match (last.kind, next_epoch.saturating_sub(last.epoch)) {
        (_, 0) if continues => None,
        (_, 0) => Some(GapKind::StoreFailed),
        (FrameKind::Stop, 1) => Some(GapKind::NotRunning),
        (FrameKind::Handover, 1) => Some(GapKind::Upgrade),
        (_, 1) => Some(GapKind::Crashed),
        _ => Some(GapKind::OtherProcess),
    };

    // This process runs and has recorded nothing, so "not running until now" would be wrong.
    let kind = kind.map(|kind| {
        if next.is_none() && last.epoch != epoch {
            GapKind::OtherProcess
        } else {
            kind
        }
    });
    let whole = heads[..=nth].iter().rfind(|head| head.kind.is_whole());
    Located {
        recorded_from,
        frames: whole.map(|whole| whole.position..=last.position),
        gap: kind.map(|kind| Gap {
            kind,
            from: Some(last.at),
            until: next.map(|next| next.at),
        }),
        is_repeated: found.next().is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::FrameKind::{Alive, Change, Handover, Snapshot, Start, Stop};
    use super::*;

    fn find(
        frames: &[(i64, u64, FrameKind)],
        second: i64,
        epoch: u64,
        is_current: bool,
    ) -> Located {
        let time = |second| Timestamp::from_second(second).unwrap();
        let head = |(position, &(at, epoch, kind))| FrameHead {
            position,
            epoch,
            at: time(at),
            kind,
        };
        locate(
            &(0..).zip(frames).map(head).collect::<Vec<_>>(),
            time(second),
            epoch,
            is_current,
        )
    }

    #[test]
    fn only_a_time_between_two_connected_frames_is_known() {
        let frames = [
            (0, 1, Change),
            (10, 1, Snapshot),
            (20, 1, Stop),
            (30, 2, Start),
            (40, 2, Alive),
            (50, 3, Start),
            (60, 3, Start),
            (70, 3, Handover),
            (80, 4, Start),
            (90, 4, Stop),
            (100, 6, Start),
        ];
        let expected = [
            Some(GapKind::TooOld),
            None,
            Some(GapKind::NotRunning),
            None,
            Some(GapKind::Crashed),
            Some(GapKind::StoreFailed),
            None,
            Some(GapKind::Upgrade),
            None,
            Some(GapKind::OtherProcess),
            None,
        ];
        let gap = |second, epoch, is_current| {
            find(&frames, second, epoch, is_current)
                .gap
                .map(|gap| gap.kind)
        };
        assert_eq!(
            frames.map(|(second, ..)| gap(second + 5, 6, true)),
            expected
        );
        assert_eq!(gap(105, 6, false), Some(GapKind::StoreFailed));
        assert_eq!(gap(105, 7, false), Some(GapKind::OtherProcess));
        assert_eq!(find(&frames, 45, 6, true).frames, Some(3..=4));
    }

    #[test]
    fn a_time_that_occurred_twice_is_reported() {
        let frames = [
            (10, 1, Start),
            (30, 1, Change),
            (20, 1, Change),
            (40, 1, Change),
        ];
        let [once, twice] = [15, 25].map(|second| find(&frames, second, 1, true));
        assert_eq!(
            (once.is_repeated, twice.is_repeated, twice.frames),
            (false, true, Some(0..=2))
        );
    }
}
