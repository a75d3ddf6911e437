//! Decides what a guard publishes about the log of its server.
//!
//! Publishing is not part of a renewal, so an etcd that is full or slow to write costs no lease.

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_etcd_protocol::messages::{Compare, Expected, Operation, Range, Transaction};
use pointsman_stored_state::guards::{GuardPosition, GuardedLog, POSITIONS, PrimaryState};

use super::stored::{BARRED, StoredGuards};
use super::terms::GuardTerms;

/// The number of positions that are remembered. Each is published again with every later one.
const MARKS_MAX: usize = 16;

/// Of the positions that are older than this, only the newest is remembered.
const HORIZON: Duration = Duration::from_secs(300);

/// What a server is doing, as far as that matters to its position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sign {
    /// It is stopping, stopped or starting.
    Down,
    /// It runs as a primary.
    Primary,
    /// It runs as a standby, or is read-only.
    Reader,
}

/// What this guard process has seen of its server's time as a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Tenure {
    /// The server has been neither a primary nor down.
    #[default]
    Unseen,
    /// It was down before it was seen as a primary, as after a boot.
    DownAtFirst,
    /// It runs as a primary.
    Open,
    /// It went down as a primary.
    Down,
    /// It runs, and is no primary any more.
    Ended(PrimaryState),
}

/// The positions that this guard process has seen.
#[derive(Debug, Default)]
pub(super) struct Positions {
    tenure: Tenure,
    is_reader: bool,
    log: Option<GuardedLog>,
    /// The positions of that log, each with the time at which it was first seen. Both ascend.
    marks: Vec<(u64, Mono)>,
    /// The time of the last mark on the host's wall clock.
    at: Timestamp,
    /// The revision of the last read of etcd.
    revision: i64,
    primary_since: Option<i64>,
    written_after: i64,
}

impl Positions {
    pub fn note_sign(&mut self, sign: Sign) {
        self.is_reader = sign == Sign::Reader;
        if sign == Sign::Primary && self.tenure != Tenure::Open {
            self.primary_since = None;
        }

        self.tenure = match (sign, self.tenure) {
            (Sign::Primary, _) => Tenure::Open,
            (Sign::Down, Tenure::Unseen) => Tenure::DownAtFirst,
            (Sign::Down, Tenure::Open) => Tenure::Down,
            (Sign::Reader, Tenure::DownAtFirst) => Tenure::Ended(PrimaryState::Rebooted),
            (Sign::Reader, Tenure::Down) => Tenure::Ended(PrimaryState::Restarted),
            (Sign::Reader, Tenure::Open) => Tenure::Ended(PrimaryState::Closed),
            (Sign::Down | Sign::Reader, unchanged) => unchanged,
        };
    }

    /// Whether the server was last seen to run as a standby, or read-only.
    pub fn is_reader(&self) -> bool {
        self.is_reader
    }

    pub fn note_log(&mut self, log: GuardedLog, at: Timestamp, now: Mono) {
        if self.tenure != Tenure::Open || self.log.as_ref() == Some(&log) {
            return;
        }

        // After a promotion or a restore, the earlier positions belong to another history.
        let continues = self.log.as_ref().is_some_and(|last| {
            (last.system, last.timeline) == (log.system, log.timeline)
                && last.position < log.position
        });
        if !continues {
            self.marks.clear();
        }

        self.marks.push((log.position, now));
        self.thin_out(now);
        self.log = Some(log);
        self.at = at;
        self.written_after = self.revision;
    }

    /// Keeps recent times more exactly than old ones. A position whose mark is dropped seems to have
    /// been reached later than it was, so a standby's lag is never overstated.
    fn thin_out(&mut self, now: Mono) {
        while self
            .marks
            .get(1)
            .is_some_and(|(_, at)| now.since(*at) > HORIZON)
        {
            self.marks.remove(0);
        }
        if self.marks.len() <= MARKS_MAX {
            return;
        }

        let relative_gap = |index: usize| {
            let before = self.marks[index - 1].1;
            let after = self.marks[index + 1].1;
            after.since(before).as_secs_f64() / (5.0 + now.since(after).as_secs_f64())
        };
        let least_useful = (1..self.marks.len() - 1)
            .min_by(|left, right| relative_gap(*left).total_cmp(&relative_gap(*right)));
        if let Some(index) = least_useful {
            self.marks.remove(index);
        }
    }

    /// etcd has answered a read at this revision.
    pub fn note_revision(&mut self, revision: i64) {
        self.revision = revision;
        if self.tenure == Tenure::Open {
            self.primary_since.get_or_insert(revision);
        }
    }

    /// The transaction that brings the guard's key up to date; `None` if it is.
    ///
    /// `has_other_writer`: the record names another server.
    pub fn change(
        &mut self,
        terms: &GuardTerms,
        stored: &StoredGuards,
        has_other_writer: bool,
    ) -> Option<Transaction> {
        if self.is_reader && has_other_writer {
            *self = Self {
                is_reader: true,
                ..Self::default()
            };
        }

        let published = stored.positions.get(&terms.name);
        let published_position = published.map(|it| &it.position);
        let wanted = if self.is_reader && has_other_writer {
            None
        } else {
            self.wanted(published_position)
        };
        if wanted.as_ref() == published_position {
            return None;
        }

        // A late copy of this request must not replace a newer position. Nor may it follow a bar,
        // whose author has relied on the key as it was.
        let key = terms.own_key(POSITIONS);
        let unchanged =
            published.map_or(Expected::Version(0), |it| Expected::Revision(it.revision));
        let when = vec![
            Compare::new(&key, unchanged),
            Compare::new(
                &format!("{}{BARRED}", terms.region_prefix),
                Expected::Version(0),
            ),
        ];
        let operation = match wanted {
            Some(position) => Operation::put(key, serde_json::json!(position).to_string(), 0),
            None => Operation::Delete(Range::key(key)),
        };
        Some(Transaction {
            when,
            ..Transaction::of([operation])
        })
    }

    fn wanted(&self, published: Option<&GuardPosition>) -> Option<GuardPosition> {
        let with_state = |state| {
            let position = published?.clone();
            Some(GuardPosition { state, ..position })
        };
        let published_state = published.map(|it| it.state);

        match self.tenure {
            Tenure::Open | Tenure::Down => Some(self.own(PrimaryState::Open)),
            Tenure::Ended(PrimaryState::Rebooted)
                if published_state == Some(PrimaryState::Closed) =>
            {
                published.cloned()
            }
            Tenure::Ended(PrimaryState::Rebooted) => with_state(PrimaryState::Rebooted),
            Tenure::Ended(state) => Some(self.own(state)),
            // No guard was watching when the server became read-only.
            Tenure::Unseen if self.is_reader && published_state == Some(PrimaryState::Open) => {
                with_state(PrimaryState::Closed)
            }
            Tenure::Unseen | Tenure::DownAtFirst => published.cloned(),
        }
    }

    fn own(&self, state: PrimaryState) -> GuardPosition {
        let mut earlier = Vec::new();
        if let Some(((end, ended_at), before)) = self.marks.split_last() {
            for (position, at) in before {
                earlier.push((end - position, ended_at.since(*at).as_secs()));
            }
        }

        GuardPosition {
            log: self.log.clone(),
            at: self.at,
            earlier,
            primary_since: self.primary_since.unwrap_or(self.revision),
            written_after: self.written_after,
            state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: u64) -> Mono {
        Mono(Duration::from_secs(number))
    }

    fn log(timeline: u32, position: u64) -> GuardedLog {
        GuardedLog {
            system: 7,
            timeline,
            position,
            gtids: None,
        }
    }

    fn after(signs: &[Sign], published: Option<PrimaryState>) -> Option<PrimaryState> {
        let mut positions = Positions::default();
        for sign in signs {
            positions.note_sign(*sign);
        }
        let published = published.map(|state| GuardPosition {
            state,
            ..GuardPosition::default()
        });
        Some(positions.wanted(published.as_ref())?.state)
    }

    #[test]
    fn only_a_primary_that_went_down_open_counts_as_restarted() {
        use PrimaryState::{Closed, Open, Rebooted, Restarted};
        use Sign::{Down, Primary, Reader};

        assert_eq!(after(&[Primary, Down, Reader], Some(Open)), Some(Restarted));
        assert_eq!(after(&[Down, Reader], Some(Open)), Some(Rebooted));
        assert_eq!(after(&[Down, Reader], Some(Restarted)), Some(Rebooted));

        assert_eq!(
            after(&[Primary, Reader, Down, Reader], Some(Open)),
            Some(Closed)
        );
        assert_eq!(after(&[Down, Reader], Some(Closed)), Some(Closed));
        assert_eq!(after(&[Reader], Some(Open)), Some(Closed));
        assert_eq!(after(&[Down, Reader], None), None);
    }

    #[test]
    fn the_marks_understate_a_lag_by_less_than_half_and_never_overstate_it() {
        let mut positions = Positions::default();
        positions.note_sign(Sign::Primary);

        for now in 1..2000 {
            positions.note_log(log(1, now * 100), Timestamp::UNIX_EPOCH, second(now));
            let earlier = positions.own(PrimaryState::Open).earlier;
            assert!(earlier.len() < MARKS_MAX);

            for lag in [8, 12, 20, 60, 200].into_iter().filter(|lag| *lag < now) {
                let first_missed = earlier.iter().find(|(before, _)| *before <= lag * 100);
                let shown = first_missed.map_or(0, |(_, seconds)| *seconds);
                assert!(
                    shown <= lag && shown * 2 > lag,
                    "{shown} for {lag} at {now}"
                );
            }
        }
    }

    #[test]
    fn a_restore_or_a_new_timeline_begins_another_history() {
        for next in [log(1, 150), log(2, 900)] {
            let mut positions = Positions::default();
            positions.note_sign(Sign::Primary);
            positions.note_log(log(1, 100), Timestamp::UNIX_EPOCH, second(1));
            positions.note_log(log(1, 200), Timestamp::UNIX_EPOCH, second(4));
            assert_eq!(positions.own(PrimaryState::Open).earlier, [(100, 3)]);

            positions.note_log(next.clone(), Timestamp::UNIX_EPOCH, second(5));
            let published = positions.own(PrimaryState::Open);
            assert_eq!((published.log, published.earlier), (Some(next), Vec::new()));
        }
    }
}
