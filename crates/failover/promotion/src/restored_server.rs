//! Decides whether a replaced primary was restored from an older copy.
//!
//! Lost commits are counted from the last transaction id or GTID that the new writer has. Suppose
//! that this is 100, and the old primary is restored to 94 and commits 13 transactions. It ends at
//! 107, so the count would be 7.

use pointsman_workflow::TookOver;

use crate::loss::Counted;

/// Whether the transaction ids of a server mean the same as those of a cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Continuity {
    /// The server continues the log of the cut.
    Continues,
    /// The server has resumed its log before the end of the cut.
    Restored,
    /// The server has restarted, and does not show from which data.
    Unknown,
}

/// The start of a PostgreSQL primary's present process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PrimaryStart {
    /// In microseconds since 1970.
    pub at: i64,
    /// Where it has resumed its log. After a clean start, that is known until the next checkpoint.
    pub position: Option<u64>,
    /// The first transaction id that it has assigned, which is known until the next checkpoint.
    pub first_id: Option<i64>,
}

impl PrimaryStart {
    /// `next_id`: the first transaction id beyond the cut. `was_fenced`: the server admits
    /// applications again after a fence, as a copy from before that fence would.
    pub fn continuity(self, cut: &TookOver, next_id: i64, was_fenced: bool) -> Continuity {
        if cut.written_until.is_some_and(|last| self.at <= last) {
            return Continuity::Continues;
        }

        let has_whole_cut = match self.first_id {
            Some(first_id) if first_id >= next_id => Some(true),
            _ => self.position.map(|position| position >= cut.position),
        };
        match has_whole_cut {
            // A restored server may have written past the cut, and restarted once more.
            Some(true) if was_fenced => Continuity::Unknown,
            Some(true) => Continuity::Continues,
            // Without the time, this may be the process that has written the cut.
            Some(false) if cut.written_until.is_some() => Continuity::Restored,
            Some(false) | None => Continuity::Unknown,
        }
    }
}

impl Counted {
    /// Marks the count as a lower bound unless the server continues the log of the cut.
    ///
    /// A mere doubt leaves a count of zero exact. A restored server would have had to stop exactly
    /// at the end of the cut, whereas old primaries restart all the time.
    #[must_use]
    pub fn given(self, continuity: Continuity) -> Self {
        let is_complete = match continuity {
            Continuity::Continues => true,
            Continuity::Restored => false,
            Continuity::Unknown => self.transactions == 0,
        };
        Self {
            exact: self.exact && is_complete,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Continues, Restored, Unknown};
    use super::*;

    /// The cut ends at the time 50 and the position 5000, before transaction 100.
    fn cut() -> TookOver {
        TookOver {
            position: 5000,
            written_until: Some(50),
            ..TookOver::default()
        }
    }

    fn start(at: i64, position: Option<u64>, first_id: Option<i64>) -> PrimaryStart {
        PrimaryStart {
            at,
            position,
            first_id,
        }
    }

    #[test]
    fn a_primary_was_restored_if_it_has_resumed_within_the_cut() {
        for (start, expected, after_fence) in [
            (start(40, Some(10), Some(3)), Continues, Continues),
            (start(60, Some(5000), None), Continues, Unknown),
            (start(60, Some(4900), Some(100)), Continues, Unknown),
            (start(60, Some(4900), Some(94)), Restored, Restored),
            (start(60, Some(4900), None), Restored, Restored),
            (start(60, None, None), Unknown, Unknown),
        ] {
            assert_eq!(start.continuity(&cut(), 100, false), expected, "{start:?}");
            assert_eq!(
                start.continuity(&cut(), 100, true),
                after_fence,
                "{start:?}"
            );
        }
    }

    #[test]
    fn a_cut_without_a_time_proves_no_restore() {
        let cut = TookOver {
            written_until: None,
            ..cut()
        };
        let continuity = |position| start(60, Some(position), None).continuity(&cut, 100, false);
        assert_eq!([4900, 5000].map(continuity), [Unknown, Continues]);
    }

    #[test]
    fn a_doubt_does_not_turn_no_loss_into_an_unknown_one() {
        let count = |transactions| Counted {
            transactions,
            bytes: None,
            exact: true,
        };
        assert!(count(0).given(Unknown).is_nothing());
        assert!(!count(0).given(Restored).is_nothing());
        assert!(!count(7).given(Unknown).exact && count(7).given(Continues).exact);
    }
}
