//! Measures how fast load leaves a region that is drained, lost or dialled away from.
//!
//! Each site measures alone, from what is in force there, so it does not matter which site received
//! an order.

mod advance;
mod drains;
mod measurement;
mod text;

pub(crate) use advance::DrainInputs;
pub(crate) use drains::Drains;
pub use drains::stored_drain;
pub use measurement::{Drain, DrainCause, DrainEnd, Ended, Progress};
