//! Compares two PostgreSQL logs as the agent does: by their history files, and then by their
//! content.

use pointsman_promotion::rejoin::Lineage;
use pointsman_promotion::{Kinship, Timelines, lsn};

use crate::database::log::{Change, Log};

fn timelines(log: &Log) -> Option<Timelines> {
    let forks =
        (0..log.len()).filter(|entry| matches!(log.entries()[*entry].change, Change::Timeline));
    let line = |entry: usize| {
        format!(
            "{}\t{}\n",
            1 + log.after(entry).forks,
            lsn(log.after(entry).position)
        )
    };

    Timelines::parse(1 + log.end().forks, &forks.map(line).collect::<String>())
}

/// How the history files relate two logs. `pg_rewind` knows no more than this.
pub(super) fn claimed(own: &Log, writers: &Log) -> Option<Kinship> {
    timelines(own)?.within(&timelines(writers)?)
}

/// The position up to which two logs are equal.
pub(super) fn equal_until(own: &Log, writers: &Log) -> u64 {
    own.after(own.common_entries(writers)).position
}

/// `is_recycled`: the log file to compare is gone.
pub(super) fn lineage(own: &Log, writers: &Log, is_recycled: bool) -> Lineage {
    let Some(kinship) = claimed(own, writers) else {
        return Lineage::Differs;
    };

    let shared = match kinship {
        Kinship::Same => own.end().position,
        Kinship::ForkedAt(fork) => own.end().position.min(fork),
    };
    match (is_recycled, equal_until(own, writers) >= shared) {
        (true, _) => Lineage::Unknown,
        (false, true) => Lineage::Shared(kinship),
        (false, false) => Lineage::Differs,
    }
}
