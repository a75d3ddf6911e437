//! Decides which `GlobalService` objects in the regions' Kubernetes clusters are served, and
//! compiles them into services.
//!
//! ```text
//!   list, watch ─► Cluster ─┐                   ┌─► services
//!                           ├─► reconcile ─► Ledger ─► state directory
//!   Ledger ─────────────────┘       └─► verdicts ─► Status
//! ```
//! Invariants:
//! - Only a cluster that is being watched changes its part of the [`AcceptedObjects`].
//! - A name belongs to at most one entry, and to none while the files have it.
//! - The text of an object is untrusted. An object that cannot be read or served affects no other
//!   object.

mod attachment;
mod cluster;
mod deletions;
mod kind;
mod ledger;
mod object;
mod reconcile;
mod resource;
mod rules;
mod sighting;
mod status;
mod status_fields;
mod view;

pub use cluster::{ClusterObjects, Update};
pub use kind::ObjectKind;
pub use ledger::AcceptedObjects;
pub use object::{Object, ObjectKey};
pub use reconcile::{Inputs, Reconciled, reconcile};
pub use rules::{Rejection, StatusReason, services};
pub use status::{Pointing, StatusWrite, status_writes};
pub use view::{ClusterView, DeclaredView, HeldDeletion};
