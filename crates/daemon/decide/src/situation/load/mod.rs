//! The load of regions. Load never changes health, never counts in the self-check and never starts
//! a workflow.

mod drain;
mod number;
mod readings;
mod view;

pub use drain::{Drain, DrainCause, DrainEnd, Ended, Progress, stored_drain};
pub(crate) use drain::{DrainInputs, Drains};
pub use number::show_load;
pub use readings::Readings;
pub use view::{LoadState, LoadView};
