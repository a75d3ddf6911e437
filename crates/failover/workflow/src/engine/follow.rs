//! Keeps the engine of a site that does not lead up to date, record by record.

use pointsman_base::Mono;

use super::Engine;
use crate::record::Replayed;
use crate::trigger_mark::Mark;

impl Engine {
    /// Declares that this engine has been restored from all records before the index `next`.
    pub fn follow_from(&mut self, next: u64) {
        self.next_followed = Some(next);
    }

    /// Applies the records that another site has written, up to the index `next`. Returns whether
    /// they were all records since the last call, and fit the state. Otherwise the caller must
    /// restore another engine.
    pub fn follow(&mut self, records: Vec<Replayed>, next: u64, now: Mono) -> bool {
        let Some(first) = self.next_followed.take() else {
            return false;
        };
        let indexes = records.iter().map(|it| it.stamp.token.index);
        if records.is_empty() || !indexes.eq(first..next) {
            return false;
        }

        for Replayed { stamp, record, .. } in records {
            if self.apply_record(stamp, record, true, now).is_err() {
                return false;
            }
        }

        self.next_followed = Some(next);
        true
    }

    /// Applies a mark that another site has written.
    pub fn follow_mark(&mut self, mark: Mark) {
        self.add_mark(mark);
    }
}
