//! Decides whether a guard may believe what it reads in etcd.
//!
//! An etcd that was restored, wiped or replaced has lost recent bars, and may have old ones again.
//! A missing bar then allows nothing, and an old bar forbids nothing:
//!
//! - A guard that holds the permission to write keeps it. It would have seen a bar that was set
//!   before.
//! - Any other guard gets the permission only after the sites have vouched for the store for some
//!   time.
//! - A guard that has stopped its server counts as holding the permission until that has ended, but
//!   obeys every bar and every doubt.
//!
//! A guard that has just started cannot tell a restored snapshot from the current store. It has to
//! give the sites the time to notice the rollback, and the keys of sites that are gone the time to
//! expire.

use std::fmt;
use std::time::Duration;

use pointsman_base::{Mono, show_span};
use pointsman_stored_state::guards::WriterRecord;

use super::stored::Bar;

/// How long the sites may take to connect and report a rollback, in addition to their lease.
const REPORT_TIME: Duration = Duration::from_secs(3);

/// Why the store may lack a bar.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Doubt {
    /// No leader has written to it.
    Empty,
    /// The sites have found it older than their copies, and have not finished writing a copy back.
    Restoring,
    /// The leader has not rebuilt the bars yet.
    Unverified,
    /// No site is connected, so nobody would notice a rollback.
    NoSite,
    /// Nothing is wrong with it, but the sites have this much time left to report a rollback.
    Unconfirmed(Duration),
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            Self::Empty => "etcd has no state of the sites",
            Self::Restoring => {
                "etcd went backwards, and the sites have not restored their state yet"
            }
            Self::Unverified => {
                "etcd went backwards, and the leading site has not rebuilt the bars yet"
            }
            Self::NoSite => "no site is connected to etcd",
            Self::Unconfirmed(left) => {
                let left = show_span(Duration::from_secs(left.as_secs() + 1));
                return write!(
                    f,
                    "waiting {left} for the sites to report whether etcd went backwards"
                );
            }
        };
        write!(
            f,
            "{reason}, so the primary may be in another region: see `pointsman status`. If this \
             server is the only primary, run `pointsman guard CLUSTER REGION --forget`"
        )
    }
}

/// How far a store has got. Neither number ever falls in a store that keeps its history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Position {
    /// The revision of the whole store.
    pub revision: i64,
    /// The revision of the key `head`; 0 if it is missing.
    pub head: i64,
}

impl Position {
    fn is_behind(self, earlier: Self) -> bool {
        self.revision < earlier.revision || self.head < earlier.head
    }
}

/// One atomic read of the store.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    pub position: Position,
    /// The leader maintains the records of writers.
    pub has_series: bool,
    /// The record of the database's writer, if it belongs to that series.
    pub record: Option<WriterRecord>,
    /// Why the leader has ordered the region's guards to stand down.
    pub stand_down: Option<String>,
    /// Another region in which a site sees a writer. Only a guard without a permission reads that.
    pub writer_elsewhere: Option<String>,
    pub bar: Option<Bar>,
    /// The reason for doubt that follows from the sites' keys.
    pub doubt: Option<Doubt>,
    /// An operator has just allowed this region to have the writer.
    pub overridden: bool,
}

/// What the store means for a writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Permission {
    Granted,
    /// This execution and stage moved the writer to another region.
    Barred(String),
    Withheld(Doubt),
    /// The server would start as a primary, and the record names another. The text says so.
    Refused(String),
}

/// What one guard process has seen of the store.
#[derive(Debug)]
pub(super) struct Trust {
    /// How long the store must be free of doubt.
    confirmation: Duration,
    position: Position,
    /// Since when every read has succeeded and given no reason for doubt.
    clean_since: Option<Mono>,
    /// The execution and stage whose bar ends the current permission.
    obeyed: Option<String>,
    /// The bars that were seen before the current permission, and so have been lifted. There is one
    /// per move.
    lifted: Vec<Bar>,
    /// The end of the previous process's permission, unless a bar has been seen since.
    inherited_until: Option<Mono>,
}

impl Trust {
    pub(super) fn new(lease_of_sites: Duration) -> Self {
        let confirmation = lease_of_sites + REPORT_TIME;
        Self {
            confirmation,
            position: Position::default(),
            clean_since: None,
            obeyed: None,
            lifted: Vec::new(),
            inherited_until: None,
        }
    }

    /// The previous process had the permission until this time. No promotion can have finished
    /// before then, so a store without a bar needs no confirmation.
    pub(super) fn inherit(&mut self, until: Option<Mono>) {
        self.inherited_until = until;
    }

    /// Whether a bar has ended the present permission.
    pub(super) fn obeys_bar(&self) -> bool {
        self.obeyed.is_some()
    }

    /// A read has failed. The store may be another one when it answers again.
    pub(super) fn interrupt(&mut self) {
        self.clean_since = None;
    }

    /// The time until which a reading cannot be trusted, if it shows that the store went backwards.
    pub(super) fn rollback_shows_by(&self, reading: &Reading, now: Mono) -> Option<Mono> {
        reading
            .position
            .is_behind(self.position)
            .then_some(now + self.confirmation)
    }

    /// `permitted`: the guard's permission to write has not run out.
    pub(super) fn judge(&mut self, reading: &Reading, permitted: bool, now: Mono) -> Permission {
        let before = std::mem::replace(&mut self.position, reading.position);
        let went_back = reading.position.is_behind(before);
        if went_back || permitted || reading.doubt.is_some() {
            self.clean_since = None;
        }

        if permitted {
            // The previous read found no valid bar, so one that is not newer than that read comes
            // from another history. Ignoring it is safe: a promotion sets its own bar, and waits
            // for the lease that this guard keeps. So does a bar that was lifted, although it looks
            // new if a snapshot replaces a store that was wiped.
            let is_valid = |bar: &&Bar| {
                !went_back && bar.revision > before.revision && !self.lifted.contains(bar)
            };

            // A renewal can fail after this verdict, and leave the permission in force. So the bar
            // is remembered.
            self.obeyed = self.obeyed.take().or_else(|| {
                reading
                    .bar
                    .as_ref()
                    .filter(is_valid)
                    .map(|bar| bar.by.clone())
            });
            return self
                .obeyed
                .clone()
                .map_or(Permission::Granted, Permission::Barred);
        }

        self.obeyed = None;
        if let Some(bar) = reading
            .bar
            .as_ref()
            .filter(|bar| !self.lifted.contains(bar))
        {
            self.lifted.push(bar.clone());
        }

        if reading.bar.is_some() {
            self.inherited_until = None;
        }
        let is_inherited = self.inherited_until.is_some_and(|until| now < until);

        let doubt = reading.doubt.or_else(|| {
            let confirmed = *self.clean_since.get_or_insert(now) + self.confirmation;
            (now < confirmed && !is_inherited).then(|| Doubt::Unconfirmed(confirmed.since(now)))
        });
        match (&reading.bar, doubt) {
            (Some(bar), _) => Permission::Barred(bar.by.clone()),
            (None, Some(doubt)) if !reading.overridden => Permission::Withheld(doubt),
            (None, _) => Permission::Granted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(revision: i64, head: i64) -> Reading {
        Reading {
            has_series: false,
            record: None,
            stand_down: None,
            writer_elsewhere: None,
            position: Position { revision, head },
            bar: None,
            doubt: None,
            overridden: false,
        }
    }

    fn barred(reading: Reading, revision: i64) -> Reading {
        Reading {
            bar: Some(Bar {
                by: "move-7".to_owned(),
                rebuilt: false,
                revision,
            }),
            ..reading
        }
    }

    fn doubted(reading: Reading) -> Reading {
        Reading {
            doubt: Some(Doubt::Restoring),
            ..reading
        }
    }

    /// One letter for each reading, four seconds apart: `g`ranted, `b`arred, `w`ithheld, or `-` for
    /// a failed read. The confirmation takes eight seconds.
    fn verdicts<const N: usize>(mut permitted: bool, readings: [Option<Reading>; N]) -> String {
        let mut trust = Trust::new(Duration::from_secs(5));
        trust.position = Position {
            revision: 50,
            head: 40,
        };
        let each = readings.iter().zip(0..).map(|(reading, nth)| {
            let Some(reading) = reading else {
                trust.interrupt();
                return '-';
            };

            let permission = trust.judge(reading, permitted, Mono(Duration::from_secs(4 * nth)));
            permitted = permission == Permission::Granted;
            match permission {
                Permission::Refused(_) => unreachable!("the record is judged elsewhere"),
                Permission::Granted => 'g',
                Permission::Barred(_) => 'b',
                Permission::Withheld(_) => 'w',
            }
        });
        each.collect()
    }

    #[test]
    fn a_stopped_writer_starts_only_after_an_unbroken_time_without_doubt() {
        let clean = || Some(at(50, 40));
        assert_eq!(verdicts(false, [clean(), clean(), clean()]), "wwg");
        assert_eq!(
            verdicts(
                false,
                [
                    clean(),
                    Some(doubted(at(50, 40))),
                    clean(),
                    clean(),
                    clean()
                ]
            ),
            "wwwwg"
        );
        assert_eq!(
            verdicts(false, [clean(), None, clean(), clean(), clean()]),
            "w-wwg"
        );
    }

    #[test]
    fn a_bar_that_vanishes_in_a_rollback_allows_nothing() {
        let bar = || Some(barred(at(50, 40), 45));
        assert_eq!(
            verdicts(false, [bar(), bar(), Some(at(51, 40))]),
            "bbg",
            "a promotion has lifted it"
        );
        assert_eq!(verdicts(false, [bar(), bar(), Some(at(44, 40))]), "bbw");
        assert_eq!(
            verdicts(false, [bar(), bar(), Some(at(9000, 30))]),
            "bbw",
            "restored with a raised revision"
        );
    }

    #[test]
    fn a_running_writer_outlives_a_rollback_and_obeys_new_bars() {
        assert_eq!(
            verdicts(true, [Some(doubted(at(1, 0))), Some(barred(at(5, 3), 5))]),
            "gb"
        );
        assert_eq!(verdicts(true, [Some(barred(at(51, 40), 51))]), "b");
        let old = |revision| Some(barred(at(revision, 10), 8));
        assert_eq!(
            verdicts(
                true,
                [
                    old(20),
                    old(21),
                    None,
                    old(60),
                    Some(barred(at(61, 10), 61))
                ]
            ),
            "gg-gb"
        );
        assert_eq!(
            verdicts(true, [Some(barred(at(70, 60), 8))]),
            "g",
            "the store has caught up between two reads"
        );
    }

    #[test]
    fn a_lifted_bar_stays_lifted_if_a_snapshot_replaces_a_wiped_store() {
        let old = || Some(barred(at(50, 40), 45));
        let wiped = Some(doubted(at(1, 0)));
        let new = Some(barred(at(52, 40), 52));
        assert_eq!(
            verdicts(false, [old(), old(), Some(at(51, 40)), wiped, old(), new]),
            "bbgggb"
        );
    }

    #[test]
    fn a_bar_stays_valid_if_the_renewal_that_saw_it_fails() {
        let mut trust = Trust::new(Duration::from_secs(5));
        for _ in 0..2 {
            let permission = trust.judge(&barred(at(51, 40), 51), true, Mono::default());
            assert_eq!(permission, Permission::Barred("move-7".to_owned()));
        }
    }

    #[test]
    fn an_inherited_permission_saves_the_confirmation_only_until_it_ends_or_a_bar_is_seen() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let is_granted = |readings: &[Reading], now| {
            let mut trust = Trust::new(Duration::from_secs(5));
            trust.inherit(Some(second(20)));
            let each = readings
                .iter()
                .map(|it| trust.judge(it, false, second(now)));
            each.collect::<Vec<_>>().pop() == Some(Permission::Granted)
        };

        assert!(is_granted(&[at(50, 40)], 19));
        assert!(!is_granted(&[at(50, 40)], 20));
        assert!(!is_granted(&[doubted(at(50, 40))], 19));
        assert!(!is_granted(&[barred(at(50, 40), 45), at(44, 40)], 19));
    }

    #[test]
    fn an_operator_overrides_a_doubt_but_not_a_bar() {
        let overridden = Reading {
            overridden: true,
            ..doubted(at(1, 0))
        };
        assert_eq!(
            verdicts(
                false,
                [Some(barred(overridden.clone(), 1)), Some(overridden)]
            ),
            "bg"
        );
    }
}
