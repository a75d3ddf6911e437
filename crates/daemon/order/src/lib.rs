//! What operators can order, the permissions and the command line of each order, and its reply.

mod actions;
mod claim;
mod command;
mod order;
mod reply;
mod request;
mod revocation;
mod text;

pub use claim::{CHOSEN_PREFIX, Fingerprint, GENERATED_PREFIX, KeyClaim};
pub use command::{command, suggested};
pub use order::{
    EvacuationVerb, EvenIf, Goal, OVERRIDE_SPAN_MAX, Off, Order, OrderGuard, OrderKind,
};
pub use reply::{Accepted, AcceptedKind, Refused, RefusedKind, Reply};
pub use request::{IdempotencyKey, OrderRequest};
pub use revocation::{AccessKey, AccessRecord, Revocable, Revocations};
pub use text::{describe_shares, moment};
