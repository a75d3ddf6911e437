//! What operators can order, the permissions and the command line of each order, and its reply.

mod actions;
mod command;
mod order;
mod reply;
mod request;
mod revocation;

pub use command::{command, suggested};
pub use order::{EvenIf, Guard, OVERRIDE_SPAN_MAX, Off, Order, OrderKind};
pub use reply::{Accepted, AcceptedKind, Refused, RefusedKind, Reply};
pub use request::{IdempotencyKey, OrderRequest};
pub use revocation::{AccessKey, AccessRecord, Revocable, Revocations};
