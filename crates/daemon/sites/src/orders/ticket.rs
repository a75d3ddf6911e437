//! Identifies the write that will store an order, so that the reply can wait for that write.

use pointsman_base::stable_hash;
use pointsman_order::OrderKind;
use pointsman_store_protocol::Outbox;

use super::may_be_owed;

/// Identifies the write that will store an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ticket {
    /// The epoch of the leader that writes the order to the shared store; `None` if the order goes
    /// to the embedded store.
    pub(super) epoch: Option<u64>,
    /// The round of the outbox in which the order is queued.
    pub(super) round: u64,
    /// The next leader gets the order if this leader cannot write it.
    pub(super) may_be_owed: bool,
    /// For a dial: the hash of the service's name.
    service_hash: Option<u64>,
    /// For a dynamic update: the number of commits that must be served before it is answered.
    pub(super) commits: Option<u64>,
}

impl Ticket {
    /// The ticket of an order that is queued in `outbox` now. `epoch` is given if that is a
    /// leader's outbox.
    pub fn new(kind: &OrderKind, outbox: &Outbox, epoch: Option<u64>) -> Self {
        let service_hash = match kind {
            OrderKind::Dial { service, .. } => Some(stable_hash(service.as_bytes())),
            _ => None,
        };

        Self {
            epoch,
            round: outbox.ticket(),
            may_be_owed: may_be_owed(kind),
            service_hash,
            commits: None,
        }
    }

    /// The epoch of the leader that writes the order; `None` if it goes to the embedded store.
    pub fn epoch(self) -> Option<u64> {
        self.epoch
    }

    /// Whether the outbox in which the order was queued has written it.
    pub fn is_written(self, outbox: &Outbox) -> bool {
        outbox.has_written(self.round)
    }

    /// The ticket of a dynamic update, which is answered once this many commits are served.
    pub fn after_commits(self, commits: u64) -> Self {
        Self {
            commits: Some(commits),
            ..self
        }
    }

    /// Whether this many commits include the order. Always true unless it is a dynamic update.
    pub fn is_served(self, commits: u64) -> bool {
        self.commits.is_none_or(|needed| needed <= commits)
    }

    /// The ticket of an order that repeats another one, and so leaves nothing for the next leader.
    pub fn of_repetition(self) -> Self {
        Self {
            may_be_owed: false,
            ..self
        }
    }

    /// Whether the order is a dial of this service.
    pub(super) fn is_dial_of(self, service: &str) -> bool {
        self.service_hash == Some(stable_hash(service.as_bytes()))
    }
}
