//! What is remembered of a server's last answer, to recognise that its log has gone backwards.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{DatabaseFacts, GtidSet};

/// The size of a page of PostgreSQL's log. Only at the end of a page can a flushed log end within a
/// record.
pub(super) const PAGE: u64 = 8192;

/// The end of a server's log when the server last answered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ObservedEnd {
    pub(super) at: Timestamp,
    pub(super) system: u64,
    pub(super) name: String,
    started: u64,
    pub(super) is_primary: bool,
    /// This process was a standby before, so it has never resumed an older state of its timeline.
    pub(super) was_promoted: bool,
    pub(super) timeline: u32,
    /// The end of the flushed log.
    pub(super) position: u64,
    /// The last position on this timeline that is known to be the end of a record.
    pub(super) boundary: u64,
    pub(super) gtids: Option<GtidSet>,
    /// The servers that have GTIDs which this server would use again, with the number of such
    /// GTIDs.
    pub(super) holders: BTreeMap<String, u64>,
    /// Set from a rewind until the server writes again: the standbys that have nothing of the part
    /// that the server has lost.
    pub(super) unaffected: Option<BTreeSet<String>>,
}

impl ObservedEnd {
    /// The end according to `facts`. `previous` is the end in the server's previous answer.
    pub(super) fn new(facts: &DatabaseFacts, previous: Option<&Self>, at: Timestamp) -> Self {
        let same_process = previous.filter(|previous| previous.started == facts.started);
        let was_promoted =
            same_process.is_some_and(|previous| previous.was_promoted || !previous.is_primary);

        // A crash may lose what was not flushed, and no standby has that part.
        let position = facts.received.saturating_sub(facts.unflushed);

        // At the end of a page the log may end within a record, so the previous boundary stays.
        let boundary = if position.is_multiple_of(PAGE) {
            same_process
                .filter(|previous| previous.is_primary)
                .map_or(0, |previous| previous.boundary)
        } else {
            position
        };

        Self {
            at,
            system: facts.system,
            name: facts.name.clone(),
            started: facts.started,
            is_primary: !facts.standby,
            was_promoted,
            timeline: facts.timeline,
            position,
            boundary,
            gtids: facts.gtids.clone(),
            holders: BTreeMap::new(),
            unaffected: None,
        }
    }

    /// Whether this end lies on the same timeline of the same database as the log in `facts`.
    pub(super) fn is_on_timeline_of(&self, facts: &DatabaseFacts) -> bool {
        self.system == facts.system && self.timeline == facts.timeline
    }

    /// Whether the primary that now reports `current` has lost a part of the log that ended here.
    pub(super) fn is_lost_by(&self, current: &DatabaseFacts) -> bool {
        if current.timeline > self.timeline {
            return false;
        }
        if current.received < self.position {
            return true;
        }

        // A busy server may have passed its old position between its restart and our first probe.
        // The position at which it resumed still shows the loss.
        let has_restarted = current.started != self.started;
        if has_restarted
            && current
                .resumed_at
                .is_some_and(|position| position < self.boundary)
        {
            return true;
        }

        // An earlier timeline shows a restore. PostgreSQL must have restarted for that. MySQL's
        // timeline is also 0 if its record has become unreadable, but that takes a transaction on a
        // writer.
        let may_be_restored = if has_wal(current) {
            has_restarted
        } else {
            current.timeline > 0 || current.fenced || current.received == self.position
        };
        current.timeline < self.timeline && may_be_restored
    }
}

/// Whether the server is PostgreSQL, the only system with a system identifier.
pub(super) fn has_wal(facts: &DatabaseFacts) -> bool {
    facts.system != 0
}
