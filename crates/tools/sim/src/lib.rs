//! Runs the daemon's own decision logic on virtual time. A run uses no real clock, network or disk,
//! so the same input always gives the same result. The daemon itself is not simulated: the
//! decisions are those of [`pointsman_decide`].
//!
//! `simulation` moves the clock from event to event, `world` simulates what a daemon would observe,
//! `kept` is its embedded store, and [`etcd`] is the shared store. [`predict`] uses them to play a
//! loss for `pointsman what-if`, and [`expect`] checks an operator's assertions about the result.

pub mod etcd;
pub mod expect;
mod kept;
pub mod predict;
mod promotion;
mod simulation;
mod world;

pub use kept::SimulatedStore;
pub use simulation::{Happening, SimulatedSite, Simulation, Surroundings};
pub use world::{World, show};
