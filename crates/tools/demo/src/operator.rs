//! The orders that the demo gives in the user's name.

use pointsman_control::Handle;
use pointsman_decide::{EvenIf, Order, OrderKind, Reply};

use super::files::FAILOVER;
use super::region::Region;

/// The order that moves the database and its service to a region.
pub fn switchover(to: Region) -> OrderKind {
    OrderKind::Run {
        workflow: FAILOVER.to_owned(),
        activate: Some(to.name().to_owned()),
        deactivate: to.other().name().to_owned(),
        parameters: Default::default(),
        even_if: EvenIf::default(),
    }
}

/// Gives an order.
///
/// # Errors
/// The daemon has stopped.
pub async fn order(handle: &Handle, what: OrderKind, reason: &str) -> Result<Reply, String> {
    let order = Order {
        owner: "you".to_owned(),
        reason: reason.to_owned(),
        what,
    };
    handle.order(order).await.map_err(|gone| gone.to_string())
}
