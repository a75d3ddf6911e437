//! Ramp, floor, spill and the forecast, through the daemon's own decisions and its compiled table,
//! on virtual time.
#![allow(clippy::unwrap_used, reason = "tests")]

mod closed_loop;
mod floor;
mod forecast;
mod ramp;
mod site;
mod spill;
