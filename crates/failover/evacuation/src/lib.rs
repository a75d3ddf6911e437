//! An evacuation: one order that moves many services, and the rules for what moves next.
//!
//! It is no second engine. Each step is an ordinary run of a workflow or a dial, and only the list
//! of steps is stored. Their progress is read from the workflow journal, so another leader site
//! continues where the last one stopped.
//!
//! Invariants: the crate has no I/O and no clock. A step starts only after its dependencies have
//! moved. A shared database is not promoted while one of its services is known to be unable to
//! follow.

mod record;
mod schedule;
mod view;

pub use record::EvacuationState;
pub use record::{Departed, Evacuation, EvacuationEnd, EvacuationStep, StepState};
pub use view::{EvacuationView, StepView};
