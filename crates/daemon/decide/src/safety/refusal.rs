//! Reasons to refuse an order or the start of a workflow.

use pointsman_order::{OrderGuard, OrderKind};
use pointsman_workflow::ObligationId;

/// A reason to refuse an order or a start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Objection {
    pub(crate) why: String,
    pub(crate) kind: Obstacle,
}

/// The kind of an objection, which determines how it can be overcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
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

impl Objection {
    pub(crate) fn new(kind: Obstacle, why: String) -> Self {
        Self { why, kind }
    }
}

/// The order with the flags that override these objections.
///
/// # Errors
/// An obligation that must be settled first, because no flag overrides it.
pub(crate) fn overriding_all(
    what: OrderKind,
    objections: Vec<Objection>,
) -> Result<OrderKind, ObligationId> {
    objections
        .into_iter()
        .try_fold(what, |what, objection| match objection.kind {
            Obstacle::Guard(guard) => Ok(what.overriding(guard)),
            Obstacle::Owed(obligation) => Err(obligation),
            _ => Ok(what),
        })
}
