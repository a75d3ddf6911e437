//! The daemon's state, prepared for the status page.
//!
//! The control loop only copies state, in [`crate::Daemon::capture`]. Judging, describing and sorting it is left to
//! [`Snapshot::of`], which needs no access to the daemon.

mod commands;
mod daemon;
mod model;
mod offers;
mod rows;
mod timeline;

pub use commands::{execution_commands, region_commands};
pub use daemon::Capture;
pub use model::Snapshot;
pub use offers::Offer;
pub use rows::{ClusterRow, ExecutionRow, RegionRow, ServiceRow, SiteRow};
pub use timeline::{Happening, HappeningKind};
