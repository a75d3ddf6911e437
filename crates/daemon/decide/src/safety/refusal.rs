//! Reasons to refuse an order or the start of a workflow.

use pointsman_order::{OrderGuard, OrderKind};
use pointsman_workflow::ObligationId;

/// A reason to refuse an order or a start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OrderBlocker {
    pub(crate) why: String,
    pub(crate) kind: BlockerKind,
}

/// The kind of a blocker, which determines how it can be overcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BlockerKind {
    /// No workflow can start now, for example because automation is off or the store is lost.
    Closed,
    /// Another execution holds the workflow or one of its databases.
    Busy,
    /// A flag overrides this guard.
    Guard(OrderGuard),
    /// The obligation must be fulfilled first. The daemon does that by fencing the region's
    /// database as soon as it can.
    Owed(ObligationId),
}

impl OrderBlocker {
    pub(crate) fn new(kind: BlockerKind, why: String) -> Self {
        Self { why, kind }
    }
}

/// The order with the flags that override these blockers.
///
/// # Errors
/// An obligation that must be settled first, because no flag overrides it.
pub(crate) fn overriding_all(
    what: OrderKind,
    blockers: Vec<OrderBlocker>,
) -> Result<OrderKind, ObligationId> {
    blockers
        .into_iter()
        .try_fold(what, |what, blocker| match blocker.kind {
            BlockerKind::Guard(guard) => Ok(what.overriding(guard)),
            BlockerKind::Owed(obligation) => Err(obligation),
            _ => Ok(what),
        })
}
