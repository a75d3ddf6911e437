//! Runs the daemon's own decision logic on virtual time. A run uses no real clock, network or disk,
//! so the same input always gives the same result. The daemon itself is not simulated: the
//! decisions are those of [`pointsman_decide`].
//!
//! [`SimulatedSite`] drives one daemon, `kept` is its embedded store, and [`etcd`] is the shared
//! store. `simulation` moves the clock from event to event, and `world` simulates what a daemon
//! would observe. [`predict`] uses them to play a loss for `pointsman what-if`, and [`expect`]
//! checks an operator's assertions about the result.

mod clock;
pub mod etcd;
pub mod expect;
mod kept;
pub mod predict;
mod promotion;
mod simulation;
mod site;
mod world;

pub use clock::{VirtualClock, VirtualSleep};
pub use kept::SimulatedStore;
pub use simulation::{Happening, Simulation, SiteHost, Surroundings};
pub use site::{SimulatedSite, SiteInput, SiteOutput, SiteTimer, TICK};
pub use world::{World, show};
