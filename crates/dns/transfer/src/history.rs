//! The changes between the newest versions of a zone, in bounded memory.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use super::Serial;
use super::record::TransferRecords;

/// Limit in octets for all deltas of a zone together. A secondary that is further behind fetches
/// the whole zone.
const HISTORY_OCTETS_MAX: usize = 1 << 20;
/// Maximum number of deltas kept.
const STEPS_MAX: usize = 512;

/// The change from one version to the next. Records are in the form that [`TransferRecords`] reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delta {
    /// The version before the change.
    pub from: Serial,
    /// The version after the change.
    pub to: Serial,
    /// The SOA record before the change.
    pub old_soa: Vec<u8>,
    /// The SOA record after the change.
    pub new_soa: Vec<u8>,
    /// Deleted records, without the SOA record.
    pub deleted: Vec<u8>,
    /// Added records, without the SOA record.
    pub added: Vec<u8>,
}

/// The difference between an older version and the newest one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The SOA record of the older version.
    pub old_soa: Vec<u8>,
    /// Deleted records.
    pub deleted: Vec<u8>,
    /// Added records.
    pub added: Vec<u8>,
}

impl Delta {
    fn octets(&self) -> usize {
        self.old_soa.len() + self.new_soa.len() + self.deleted.len() + self.added.len()
    }
}

/// The most recent deltas, oldest first. Each starts at the version where the previous one ends.
#[derive(Clone, Debug, Default)]
pub struct History(VecDeque<Arc<Delta>>);

impl History {
    /// Adds a delta. If it does not start where the last one ends, all earlier deltas are dropped.
    /// If it alone exceeds the size limit, the history becomes empty, and every secondary has to
    /// fetch the whole zone.
    pub fn push(&mut self, step: Delta) {
        if self.0.back().is_some_and(|last| last.to != step.from) {
            self.0.clear();
        }

        // If a serial is reused, the new version must not be confused with the old version that had
        // the same serial.
        if let Some(at) = self.0.iter().rposition(|old| old.from == step.to) {
            self.0.drain(..=at);
        }

        self.0.push_back(Arc::new(step));
        let mut octets: usize = self.0.iter().map(|step| step.octets()).sum();
        while octets > HISTORY_OCTETS_MAX || self.0.len() > STEPS_MAX {
            let Some(oldest) = self.0.pop_front() else {
                break;
            };
            octets -= oldest.octets();
        }
    }

    /// Number of deltas.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no deltas.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The difference between this version and the newest, with all deltas condensed into one (RFC
    /// 1995 §5): a record that was added and deleted again in between is left out. `None` if no
    /// delta begins with this version.
    pub fn since(&self, from: Serial) -> Option<Difference> {
        let start = self.0.iter().position(|step| step.from == from)?;
        let mut steps = self.0.range(start..);
        let first = steps.next()?;
        if steps.len() == 0 {
            let deleted = first.deleted.clone();
            let added = first.added.clone();
            return Some(Difference {
                old_soa: first.old_soa.clone(),
                deleted,
                added,
            });
        }

        // −1 for deleted, 1 for added, 0 if both. The order of first appearance is kept.
        let mut fate: HashMap<&[u8], i32> = HashMap::new();
        let mut order = Vec::new();
        for step in self.0.range(start..) {
            for (records, by) in [(&step.deleted, -1), (&step.added, 1)] {
                for record in TransferRecords(records) {
                    *fate.entry(record.octets).or_insert_with(|| {
                        order.push(record.octets);
                        0
                    }) += by;
                }
            }
        }

        let with = |fate_is: i32| -> Vec<u8> {
            order
                .iter()
                .filter(|record| fate[**record] == fate_is)
                .flat_map(|record| record.iter().copied())
                .collect()
        };

        Some(Difference {
            old_soa: first.old_soa.clone(),
            deleted: with(-1),
            added: with(1),
        })
    }
}

#[cfg(test)]
mod tests {
    use pointsman_wire::RecordType;

    use super::super::record::push_record;
    use super::*;

    fn records(hosts: &str) -> Vec<u8> {
        let mut out = Vec::new();
        for host in hosts.bytes() {
            push_record(
                &mut out,
                &[1, host, 0],
                RecordType::A,
                300,
                &[192, 0, 2, host],
            );
        }

        out
    }

    fn step(from: u32, to: u32, deleted: &str, added: &str) -> Delta {
        let soa = |serial: u32| serial.to_be_bytes().to_vec();
        Delta {
            from: Serial(from),
            to: Serial(to),
            old_soa: soa(from),
            new_soa: soa(to),
            deleted: records(deleted),
            added: records(added),
        }
    }

    fn between(history: &History, from: u32) -> Option<(Vec<u8>, Vec<u8>)> {
        history.since(Serial(from)).map(|difference| {
            assert_eq!(difference.old_soa, from.to_be_bytes());
            (difference.deleted, difference.added)
        })
    }

    #[test]
    fn several_deltas_are_condensed() {
        let mut history = History::default();
        history.push(step(1, 2, "a", "bc"));
        history.push(step(2, 5, "b", "ad"));
        history.push(step(5, 6, "d", "e"));
        assert_eq!(between(&history, 1), Some((vec![], records("ce"))));
        assert_eq!(between(&history, 2), Some((records("b"), records("ae"))));
        assert_eq!(between(&history, 5), Some((records("d"), records("e"))));
        assert_eq!(between(&history, 6), None);
        assert_eq!(between(&history, 4), None);
    }

    #[test]
    fn a_gap_clears_the_history() {
        let mut history = History::default();
        history.push(step(1, 2, "a", "b"));
        history.push(step(3, 4, "c", "d"));
        assert_eq!(between(&history, 1), None);
        assert!(between(&history, 3).is_some());

        // Serial 3 is used again: the old version 3 is not the one that is current now.
        history.push(step(4, 3, "e", "f"));
        assert_eq!(between(&history, 3), None);
        assert_eq!(between(&history, 4), Some((records("e"), records("f"))));
    }

    #[test]
    fn memory_is_bounded() {
        let mut history = History::default();
        for serial in 0..2 * STEPS_MAX as u32 {
            history.push(step(serial, serial + 1, "a", "b"));
        }

        assert_eq!(history.len(), STEPS_MAX);
        let newest = 2 * STEPS_MAX as u32;
        let mut big = step(newest, newest + 1, "", "");
        big.added = vec![0; HISTORY_OCTETS_MAX - 100];
        history.push(big);
        assert_eq!(history.len(), 3, "the newest, and what fits beside it");
        let mut too_big = step(newest + 1, newest + 2, "", "");
        too_big.added = vec![0; HISTORY_OCTETS_MAX];
        history.push(too_big);
        assert!(history.is_empty());
    }
}
