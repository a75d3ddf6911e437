//! Runs the daemon's own decision logic on virtual time. A run uses no real clock, network or disk, so the same input
//! always gives the same result. The daemon itself is not simulated: the decisions are those of [`pointsman_decide`].
//!
//! `simulation` moves the clock from event to event, `world` simulates what a daemon would observe, `kept` is its
//! embedded store, and [`etcd`] is the shared store. They have two users:
//! - `run` plays the scripts of the project's own tests, which `scenario` reads.
//! - [`predict`] plays a loss for `pointsman what-if`, and [`expect`] checks an operator's assertions about the result.
//!
//! [`database`] is a separate simulator, for the rules that move a database's writer.

pub mod database;
pub mod etcd;
pub mod expect;
mod kept;
pub mod predict;
mod reported;
mod promotion;
mod run;
mod scenario;
mod simulation;
mod world;

pub use kept::SimulatedStore;
pub use run::{Load, run};
pub use scenario::{Scenario, parse};
pub use world::World;
