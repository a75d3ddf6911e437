//! The region in which a database has its writer, and the regions that the writer has left.

use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_database_types::{Departures, Occasion, Promotion};
use serde::{Deserialize, Serialize};

/// How long a move waits for its promotion to become known. The default cooldown is over by then.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(3600);

/// Where the writer was last seen. This is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct WriterRecord {
    /// The region of the server that wrote last.
    pub(crate) region: String,
    /// Regions that had the writer before, and when it was first seen elsewhere.
    #[serde(flatten)]
    pub(crate) left: Departures,
    /// When it came from another region. Unlike `left`, this outlasts the end of a cooldown by an
    /// order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) moved: Option<Timestamp>,
    /// When it had last left its present region, unless that move was routine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fled: Option<Timestamp>,
}

/// The location of one database's writer.
#[derive(Debug, Default)]
pub(crate) struct WriterLocation {
    record: Option<WriterRecord>,
    /// The time of a promotion after which the servers have not been probed.
    unprobed_promotion: Option<Mono>,
}

/// The effect of seeing the writer in a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sighting {
    Unchanged,
    First,
    Moved,
}

impl WriterLocation {
    pub(crate) fn restored(record: WriterRecord) -> Self {
        Self {
            record: Some(record),
            unprobed_promotion: None,
        }
    }

    pub(crate) fn record(&self) -> Option<&WriterRecord> {
        self.record.as_ref()
    }

    pub(crate) fn awaits_probes(&self) -> bool {
        self.unprobed_promotion.is_some()
    }

    /// Records that a stage has made a region the writer.
    pub(crate) fn note_promotion(&mut self, region: &str, now: Now) -> Sighting {
        self.unprobed_promotion = Some(now.mono);
        self.note_writer(region, now.wall)
    }

    /// Records a round that began at `began`, and shows primaries that admit applications in these
    /// regions.
    pub(crate) fn record_round(&mut self, regions: &[&str], began: Mono, now: Now) -> Sighting {
        // A round that began before a promotion may still show the old writer.
        if self
            .unprobed_promotion
            .is_some_and(|promoted| began < promoted)
        {
            return Sighting::Unchanged;
        }
        self.unprobed_promotion = None;

        match regions {
            [region] => self.note_writer(region, now.wall),
            _ => Sighting::Unchanged,
        }
    }

    fn note_writer(&mut self, region: &str, now: Timestamp) -> Sighting {
        let Some(record) = &mut self.record else {
            self.record = Some(WriterRecord {
                region: region.to_owned(),
                left: Departures::default(),
                moved: None,
                fled: None,
            });
            return Sighting::First;
        };
        if record.region == region {
            return Sighting::Unchanged;
        }

        record.fled = record.left.fled(region);
        record.left.leave(&record.region, now);
        record.left.forget(|left| left == region);
        region.clone_into(&mut record.region);
        record.moved = Some(now);
        Sighting::Moved
    }

    /// Forgets that the writer has left a region. Returns whether it had.
    pub(crate) fn end_cooldown(&mut self, region: &str) -> bool {
        self.record
            .as_mut()
            .is_some_and(|record| record.left.forget(|left| left == region))
    }

    /// Marks the last move as routine if its promotion was. Each site sees a writer move by its own
    /// probes, and learns the reason from the leader site before or after that.
    pub(crate) fn explain_move(
        &mut self,
        last_promotion: Option<&Promotion>,
        now: Timestamp,
    ) -> Explanation {
        let Some(record) = &mut self.record else {
            return Explanation::Settled;
        };
        let Some(moved) = record.moved else {
            return Explanation::Settled;
        };

        match last_promotion.filter(|promotion| promotion.region == record.region) {
            Some(promotion)
                if promotion.occasion == Some(Occasion::Routine)
                    && record.left.mark_routine(moved) =>
            {
                Explanation::MarkedRoutine
            }
            None if now.duration_since(moved).unsigned_abs() < EXPLAINED_WITHIN => {
                Explanation::Awaited
            }
            _ => Explanation::Settled,
        }
    }
}

/// The result of looking for the promotion behind a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Explanation {
    /// The promotion may still become known.
    Awaited,
    /// The record has changed, and must be stored.
    MarkedRoutine,
    /// Nothing more is to be learned.
    Settled,
}
