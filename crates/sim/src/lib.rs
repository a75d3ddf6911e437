//! Runs a scenario on virtual time, with the daemon's own decision logic. A run uses no real clock, network or
//! disk, so the same scenario or seed always gives the same result.
//!
//! `scenario` reads the file, `world` simulates what the daemon would observe, `kept` is its embedded store, and
//! `run` moves the clock from event to event. The daemon itself is not simulated: the decisions are those of
//! [`pointsman_decide`].
//!
//! [`database`] is a separate simulator, for the rules that move a database's writer.

pub mod database;
mod kept;
mod reported;
mod promotion;
mod run;
mod scenario;
mod world;

pub use kept::SimulatedStore;
pub use run::{Load, run};
pub use scenario::{Scenario, parse};
pub use world::World;
