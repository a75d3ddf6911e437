//! The load of regions. Load never changes health, never counts in the self-check and never starts a workflow.

mod readings;

pub use readings::Readings;
