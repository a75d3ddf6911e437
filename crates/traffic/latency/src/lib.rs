//! Turns measured round-trip times into a map that orders regions for each group of clients.
//!
//! ```text
//! lines ──► Sample ──► Samples ──build──► Map ◄──► file
//!                      bounded     ▲
//!                                  └── the previous map
//! ```
//!
//! Samples come from the public, so some are wrong or forged. Only medians are used, and one
//! network has a limited weight in any wider group. The same samples give the same map, in whatever
//! order they are added.
//!
//! The crate does no I/O and reads no clock.

mod build;
mod columns;
mod file;
mod group;
mod map;
mod sample;
mod samples;

pub use build::{SAMPLES_MIN, build, is_clearly_faster};
pub use columns::Columns;
pub use file::MapError;
pub use group::{ClientGroup, Place};
pub use map::{Map, MapEntry, STALE_AFTER};
pub use sample::{RoundTrip, SampleError};
pub use samples::{SAMPLES_KEPT, Samples};
